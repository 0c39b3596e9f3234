"""S3, STS and an HTTP proxy on this machine."""

import contextlib
import re
import select
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

SECRET = "hush"


class Server(ThreadingHTTPServer):
    def __init__(self, handler):
        super().__init__(("127.0.0.1", 0), handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}"
        self.requests = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    def parse_request(self):
        is_valid = super().parse_request()
        self.body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.query = dict(parse_qsl(urlsplit(self.path).query))
        self.server.requests.append(self)
        return is_valid

    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    def refuse(self, status, code):
        self.answer(status, f"<Error><Code>{code}</Code></Error>".encode())

    def log_message(self, *_):
        pass


class Storage(Server):
    """It checks signatures, has no bulk deletes, and fails its first delete. The bucket `google` refuses checksums."""

    def __init__(self):
        super().__init__(StorageHandler)
        self.objects = {}
        """The request that has written each object."""

    def below(self, prefix):
        return [upload for name, upload in list(self.objects.items()) if name.startswith(prefix)]


class StorageHandler(Handler):
    def is_signed(self):
        form = r"Credential=(.*?)/\d+/(.*?)/.*SignedHeaders=(.*?), ?Signature=(.*)"
        self.key_id, region, signed, signature = re.search(form, self.headers["Authorization"]).groups()
        headers = {name: self.headers[name] for name in signed.split(";")}
        request = AWSRequest(self.command, self.server.url + urlsplit(self.path).path, headers, params=self.query)
        request.context["timestamp"] = self.headers["X-Amz-Date"]
        signer = S3SigV4Auth(Credentials(self.key_id, SECRET), "s3", region)
        return signature == signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)

    def do_GET(self):
        objects = self.server.objects
        self.name = unquote(urlsplit(self.path).path)[1:]
        if not self.is_signed():
            self.refuse(403, "SignatureDoesNotMatch")
        elif self.name.startswith("google") and any("checksum" in header for header in self.headers):
            self.refuse(400, "InvalidArgument")
        elif self.command == "PUT":
            objects[self.name] = self
            self.answer(200)
        elif self.command == "DELETE" and sum(seen.command == "DELETE" for seen in self.server.requests) == 1:
            self.refuse(503, "SlowDown")
        elif self.command == "DELETE":
            objects.pop(self.name, None)
            self.answer(204)
        elif "list-type" in self.query:
            listed = "".join(
                f"<Contents><Key>{upload.name.split('/', 1)[1]}</Key><Size>{len(upload.body)}</Size>"
                "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                for upload in self.server.below(f"{self.name}/{self.query.get('prefix', '')}")
            )
            self.answer(200, f"<ListBucketResult>{listed}</ListBucketResult>".encode())
        elif self.name in objects:
            self.answer(200, objects[self.name].body)
        else:
            self.refuse(404, "NoSuchKey")

    do_PUT = do_HEAD = do_DELETE = do_GET


class Sts(Handler):
    """Its keys are called like the token, and have expired at once."""

    def do_POST(self):
        token = self.query["WebIdentityToken"]
        if token.startswith("wrong"):
            self.refuse(400, "InvalidIdentityToken")
            return
        key = (
            f"<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{token}</AccessKeyId>"
            f"<SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken>{self.query['RoleArn']}</SessionToken>"
            "<Expiration>2020-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></Response>"
        )
        self.answer(200, key.encode())


class Proxy(Handler):
    """It connects only to this machine."""

    def do_CONNECT(self):
        self.port = int(self.path.rsplit(":", 1)[1])
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        self.relay(b"")

    def do_GET(self):
        self.port = urlsplit(self.path).port
        headers = "".join(f"{name}: {value}\r\n" for name, value in self.headers.items())
        self.relay(f"{self.requestline}\r\n{headers}\r\n".encode() + self.body)

    do_PUT = do_HEAD = do_DELETE = do_POST = do_GET

    def relay(self, first):
        with socket.create_connection(("127.0.0.1", self.port)) as service, contextlib.suppress(ConnectionError):
            service.sendall(first)
            others = {service: self.connection, self.connection: service}
            while data := (ready := select.select(list(others), [], [])[0][0]).recv(65_536):
                others[ready].sendall(data)
