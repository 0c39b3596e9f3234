"""What a delivery leaves in its bucket and in the logs of shards, also if its node fails."""

import json
import threading
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import patch

import pytest

from aws import Account, DeliveryStream, bucket
from cluster import KEY, eventually
from database import succeed
from test_postgres_managing import Tenfold


class SealedNode(Account):
    def start(self, *arguments):
        key = self.folder / "sealing"
        key.write_text("0123456789abcdef" * 4)
        key.chmod(0o600)
        with patch.dict(self.environment, THALWEG_SEALING_KEY_FILE=str(key)):
            return super().start(*arguments)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(SealedNode(tmp_path_factory.mktemp("sealed"), 1, KEY)) as node:
        yield node


@contextmanager
def serving(handler):
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Handler(BaseHTTPRequestHandler):
    def body(self):
        return self.rfile.read(int(self.headers["Content-Length"]))

    def respond(self, status, body=b""):
        self.send_response(status)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_the_results_of_a_function_are_deleted_after_a_crash(cluster, method):
    objects = {}
    crashed = threading.Event()

    class Bucket(Handler):
        def crashes(self):
            if crashed.is_set() or self.command != method or "_thalweg/" not in self.path:
                return False
            cluster.restart(0)
            crashed.set()
            return True

        def do_PUT(self):
            objects[self.path] = self.body()
            if not self.crashes():
                self.respond(200)

        def do_DELETE(self):
            if not self.crashes():
                objects.pop(self.path, None)
                self.respond(204)

    name = method.lower()
    with serving(Bucket) as storage, serving(Tenfold) as function:
        succeed(cluster, "stream", "create", name, "--shards", "1")
        succeed(cluster, "function", "create", name, "--url", function)
        succeed(cluster, "connection", "put", name, "--url", storage, "--key-id", "id", given="secret")
        options = ["--to", "s3://lake/rows/", "--connection", name, "--function", name, "--every", "2s"]
        succeed(cluster, "deliver", "create", name, "--stream", name, *options)
        cluster.put(name, [("k", {"id": 2})])
        eventually(crashed.is_set)
        eventually(lambda: cluster.attempt("deliver", "flush", name).returncode == 0)
        eventually(lambda: list(objects.values()) == [b'{"id": 20}\n'])


def test_the_token_in_a_url_reaches_neither_the_disk_nor_a_key_that_may_only_describe(cluster):
    requests = []

    class Endpoint(Handler):
        def do_POST(self):
            request = json.loads(self.body())
            requests.append((self.path, request["requestId"]))
            if len(requests) == 1:
                cluster.restart(0)
            else:
                self.respond(200, json.dumps({"requestId": request["requestId"], "timestamp": 1}).encode())

    path = "/in?token=hush-in-url"
    with serving(Endpoint) as origin:
        stream = DeliveryStream(cluster, "logs", "HttpEndpoint", cluster.team("logs"))
        stream.create({"EndpointConfiguration": {"Url": origin + path}, "S3Configuration": bucket("logs")})
        stream.deliver(b"a-plain-record")
    assert len(requests) > 1
    assert set(requests) == {(path, requests[0][1])}
    found = set()
    for file in (cluster.folder / "node-0").rglob("*"):
        with suppress(IsADirectoryError, FileNotFoundError):
            content = file.read_bytes()
            found |= {text for text in (b"a-plain-record", b"hush-in-url") if text in content}
    assert found == {b"a-plain-record"}
    assert stream.destination()["EndpointConfiguration"]["Url"] == origin + path
    [key] = cluster.run("admin", "access-key", "create", "--allow", "DescribeDelivery")
    described = DeliveryStream(cluster, "logs", "HttpEndpoint", (key["id"], key["secret"])).destination()
    assert described["EndpointConfiguration"]["Url"] == f"{origin}/in?token=***"
