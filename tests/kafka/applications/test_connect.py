"""Kafka Connect with Debezium, standalone and distributed. No topic exists beforehand."""

import json
import subprocess
import tempfile
from contextlib import suppress
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from cluster import PATIENCE_SECONDS
from compacted import survivors
from jvm import existing, running, write_properties
from ports import free_address
from postgresql import PROGRAMS, Server

TOPIC = "shop.public.orders"
JSON_CONVERTER = "org.apache.kafka.connect.json.JsonConverter"


class Source:
    """A PostgreSQL table, and the Debezium connector that captures it."""

    def __init__(self, server, host):
        self.server = server
        self.connector = {
            "name": "shop",
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "plugin.name": "pgoutput",
            "database.hostname": host,
            "database.port": server.port,
            "database.user": "analyst",
            "database.dbname": "postgres",
            "topic.prefix": "shop",
        }
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, total int)")
        self.sql("INSERT INTO orders SELECT id, id FROM generate_series(1, 20) id")

    def sql(self, statement):
        return subprocess.check_output([PROGRAMS / "psql", "-Atc", statement, self.server.connection], text=True)

    def rows(self):
        return dict(map(int, line.split("|")) for line in self.sql("SELECT id, total FROM orders").splitlines())

    def is_mirrored(self, cluster):
        rows = {}
        for record in topic.read() if (topic := existing(cluster, TOPIC)) else []:
            after = record.value and json.loads(record.value)["payload"]["after"]
            rows[json.loads(record.key)["payload"]["id"]] = after and after["total"]
        return {key: total for key, total in rows.items() if total is not None} == self.rows()


@pytest.fixture
def source():
    host, port = free_address().split(":")
    with tempfile.TemporaryDirectory() as folder:
        server = Server(folder, f"--listen_addresses={host}", "--wal_level=logical", port=int(port))
        try:
            server.start()
            yield Source(server, host)
        finally:
            server.stop()


def worker(cluster, address):
    return {
        "bootstrap.servers": cluster.servers,
        "key.converter": JSON_CONVERTER,
        "value.converter": JSON_CONVERTER,
        # By default, the worker listens on all interfaces and scans every class for plugins.
        "listeners": f"http://{address}",
        "plugin.discovery": "service_load",
    }


def operations(cluster):
    """The operation of each change event, and "-" for a tombstone."""
    records = existing(cluster, TOPIC).read()
    return "".join(json.loads(record.value)["payload"]["op"] if record.value else "-" for record in records)


def task_status(topic):
    return max((record for record in survivors(topic) if record.key == b"status-task-shop-0"), default=None)


def test_a_standalone_worker_creates_its_topic(cluster, source, tmp_path):
    settings = worker(cluster, free_address()) | {"offset.storage.file.filename": tmp_path / "offsets"}
    files = [write_properties(tmp_path / "worker", settings), write_properties(tmp_path / "shop", source.connector)]
    with running(tmp_path, "apache", "org.apache.kafka.connect.cli.ConnectStandalone", *files) as connect:
        connect.until(lambda: source.is_mirrored(cluster))
        source.sql("DELETE FROM orders WHERE id = 2; UPDATE orders SET total = -1 WHERE id = 1")
        connect.until(lambda: source.is_mirrored(cluster))
    assert operations(cluster) == "r" * 20 + "d-u"


def test_a_distributed_worker_reloads_its_connector_and_its_position(cluster, source, tmp_path):
    address = free_address()
    topics = {f"{kind}.storage.topic": f"connect-{kind}" for kind in ("config", "offset", "status")}
    settings = write_properties(tmp_path / "worker", worker(cluster, address) | topics | {"group.id": "connect"})
    command = ("apache", "org.apache.kafka.connect.cli.ConnectDistributed", settings)

    def call(method, path, body=None):
        data, headers = body and json.dumps(body).encode(), {"Content-Type": "application/json"}
        request = Request(f"http://{address}/connectors/shop/{path}", data, headers, method=method)
        with suppress(OSError), build_opener(ProxyHandler({})).open(request, timeout=PATIENCE_SECONDS) as response:
            return json.load(response)
        return None

    def stored():
        return [survivors(existing(cluster, name)) for name in topics.values()]

    def reconfigure(connect, total):
        """A changed setting restarts the task, which overwrites its configuration, its position and its status."""
        status = existing(cluster, "connect-status")
        before = task_status(status)
        source.connector["max.batch.size"] = str(1_000 + total)
        connect.until(lambda: call("PUT", "config", source.connector))
        connect.until(lambda: (now := task_status(status)) != before and b"RUNNING" in now.value)
        source.sql(f"UPDATE orders SET total = {-total} WHERE id = 1")
        connect.until(lambda: source.is_mirrored(cluster))

    with running(tmp_path, *command) as connect:
        connect.until(lambda: call("PUT", "config", source.connector))
        connect.until(lambda: source.is_mirrored(cluster))
        reconfigure(connect, updates := 1)
        first_state = stored()
        cluster.restart_coordinator()
        while any(set(first) <= set(now) for first, now in zip(first_state, stored(), strict=True)):
            assert updates < 20, "compaction has not removed records from all three topics"
            reconfigure(connect, updates := updates + 1)
    source.sql("INSERT INTO orders VALUES (21, 21)")
    with running(tmp_path, *command) as connect:
        connect.until(lambda: source.is_mirrored(cluster))
        assert connect.until(lambda: call("GET", "config"))["max.batch.size"] == source.connector["max.batch.size"]
    # A worker that had lost its position would take a second snapshot.
    assert operations(cluster) == "r" * 20 + "u" * updates + "c"
