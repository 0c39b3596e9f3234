"""An Iceberg catalog, a gateway before it with logins and faults, and three readers of its tables."""

import json
import runpy
import shutil
import subprocess
import threading
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from importlib.resources import files
from itertools import count
from pathlib import Path
from urllib.parse import parse_qsl, urlencode

import duckdb
import pyarrow as pa
import pytest
from pyiceberg.catalog.rest import RestCatalog

from cluster import PATIENCE_SECONDS, eventually
from database import Delivery, succeed

HERE = Path(__file__).parent
CLOUD = runpy.run_path(str(HERE / "../clients/firehose/cloud.py"))
TOKEN = "a-token-of-the-catalog"
CLIENT = ("loader", "a secret & more")
NUMBERS = count()


@contextmanager
def running(version=""):
    """The catalog, with its default version of Iceberg Java or this one."""
    if not shutil.which("mvn"):
        pytest.skip("the catalog needs a JDK and Maven")
    command = [HERE / "iceberg_catalog/run", "0", "file:///nowhere", version]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield Catalog(int(process.stdout.readline()))
        finally:
            process.kill()


class Catalog:
    def __init__(self, port):
        self.port = port
        self.url = f"http://127.0.0.1:{port}"
        self.client = RestCatalog("lake", uri=self.url, **{"py-io-impl": "pyiceberg.io.pyarrow.PyArrowFileIO"})
        # The servlet asks for `%2E`, which pyiceberg sends as a dot. It accepts the default separator too.
        self.client._namespace_separator = "\x1f"

    def call(self, method, path, body=None):
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_SECONDS)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
            reply = connection.getresponse()
            return reply.status, reply.read()


class Gateway(CLOUD["Server"]):
    """What Apache's servlet lacks: tokens, a prefix, and a warehouse in the folder `location`."""

    def __init__(self, catalog, location):
        super().__init__(GatewayHandler)
        self.catalog = catalog
        self.location = location
        self.token = TOKEN
        self.faults = []
        self.commits = []
        """The catalog's status for each commit with a snapshot."""

    def at_commit(self, fault):
        """`fault` gets a function that passes the commit on, and returns an answer or none. Returns its end."""
        self.faults.append((fault, ended := threading.Event()))
        return ended


class GatewayHandler(CLOUD["Handler"]):
    def do_GET(self):  # noqa: N802
        if answer := self.route():
            status, body = answer
            with suppress(ConnectionError):
                self.answer(status, body if isinstance(body, bytes) else json.dumps(body).encode())

    do_POST = do_GET  # noqa: N815

    def route(self):
        gateway = self.server
        if self.path in ("/v1/oauth/tokens", "/realm/token"):
            return self.token(dict(parse_qsl(self.body.decode())))
        if self.headers["Authorization"] != f"Bearer {gateway.token}":
            return 401, {"error": {"message": f"unknown: {self.headers['Authorization']}"}}
        if self.path.startswith("/v1/config"):
            return 200, {"defaults": {"prefix": "wrong"}, "overrides": {"prefix": "houses/a%7Cb"}}
        if not self.path.startswith("/v1/houses/a%7Cb/"):
            return 400, {"error": {"message": "no such warehouse"}}
        body = json.loads(self.body or "null")
        if self.path.endswith("/tables"):
            body.setdefault("location", f"{gateway.location}/{body['name']}")
        is_commit = b'"add-snapshot"' in self.body

        def send():
            answer = gateway.catalog.call(self.command, self.path.replace("/houses/a%7Cb", ""), body)
            if is_commit:
                gateway.commits.append(answer[0])
            return answer

        if not (is_commit and gateway.faults):
            return send()
        fault, ended = gateway.faults.pop(0)
        answer = fault(send)
        ended.set()
        return answer

    def token(self, form):
        if (form["grant_type"], form["client_id"], form["client_secret"]) != ("client_credentials", *CLIENT):
            return 401, {"error": "invalid_client", "error_description": self.body.decode()}
        if form["scope"] != "PRINCIPAL_ROLE:ALL":
            return 400, {"error": "invalid_scope"}
        return 200, {"access_token": self.server.token, "token_type": "bearer"}


class Lake(Delivery):
    """A stream, a connection and a delivery of one name, for the table `NAME.shop.orders`."""

    def __init__(self, cluster, catalog, shards=1):
        self.cluster = cluster
        self.catalog = catalog
        self.name = f"lake{next(NUMBERS)}"
        self.identifier = f"{self.name}.shop.orders"
        self.folder = cluster.delivered / "warehouse" / self.name / "orders"
        self.gateway = Gateway(catalog, self.folder.parent.as_uri())
        self.url = self.gateway.url
        cluster.run("stream", "create", self.name, "--shards", str(shards))
        self.connect(TOKEN)

    def connect(self, secret, *options, path=""):
        succeed(self.cluster, "connection", "put", self.name, "--url", self.url + path, *options, given=secret)

    def options(self, table=None):
        to = f"iceberg+{self.url}/{table or self.identifier}"
        return ["--stream", self.name, "--to", to, "--connection", self.name]

    def make(self, fields=(("id", "int64"),), properties=None):
        """Creates the table as another program."""
        client = self.catalog.client
        client.create_namespace_if_not_exists((self.name, "shop"))
        return client.create_table(
            self.identifier, pa.schema(fields), self.folder.as_uri(), properties=properties or {}
        )

    def table(self):
        return self.catalog.client.load_table(self.identifier)

    def set_properties(self, properties):
        self.table().transaction().set_properties(properties).commit_transaction()

    def wait_for_status(self, text, is_shown=True):
        """Waits until `status` reports this text about the delivery, or until it no longer does."""

        def shows():
            ended = self.cluster.attempt("status")
            return any(self.name in line and text in line for line in (ended.stdout + ended.stderr).splitlines())

        eventually(lambda: shows() == is_shown)

    def append(self, *ids):
        """Appends rows as another program."""
        self.table().append(pa.table({"id": ids}))

    def commit(self, *ids):
        self.put_ids(ids)
        self.flush()

    def rows(self, where="true"):
        """The rows by `id`, on which pyiceberg and DuckDB agree."""
        table = self.table()
        rows = table.scan(where).to_arrow().sort_by("id").to_pylist()
        metadata = self.cluster.folder / f"{next(NUMBERS)}.metadata.json"
        metadata.write_text(table.metadata.model_dump_json())
        with duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False}) as duck:
            for name in ("avro", "iceberg"):
                folder = files(f"duckdb_extension_{name}") / "extensions" / f"v{duckdb.__version__}"
                duck.load_extension(str(folder / f"{name}.duckdb_extension"))
            found = duck.sql(f"FROM iceberg_scan('{metadata}') WHERE {where} ORDER BY id").to_arrow_table()
        for row, other in zip(rows, found.to_pylist(), strict=True):
            assert row == other, {name: (value, other[name]) for name, value in row.items() if value != other[name]}
        return rows

    def ids(self, where="true"):
        return [row["id"] for row in self.rows(where)]

    def java(self, action, argument=""):
        """The numbers that an action of Launcher.java prints."""
        query = urlencode({"table": self.identifier, "argument": argument})
        status, body = self.catalog.call("POST", f"/java/{action}?{query}")
        assert status == 200, body.decode()
        return [int(line) for line in body.split()]

    def stored(self):
        return {str(path) for ending in ("avro", "parquet") for path in self.folder.rglob(f"*.{ending}")}

    def named(self):
        """The files that any snapshot names."""
        table = self.table()
        manifests = {one.manifest_path: one for snapshot in table.snapshots() for one in snapshot.manifests(table.io)}
        data = [entry.data_file.file_path for one in manifests.values() for entry in one.fetch_manifest_entry(table.io)]
        lists = [snapshot.manifest_list for snapshot in table.snapshots()]
        return {path.removeprefix("file://") for path in [*lists, *manifests, *data]}

    def close(self):
        super().close()
        self.gateway.shutdown()
        self.gateway.server_close()
