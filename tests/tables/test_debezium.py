"""A PostgreSQL table is mirrored through real Debezium while nodes are killed."""

import json
from collections import Counter
from contextlib import ExitStack, closing
from datetime import UTC, date, datetime
from decimal import Decimal

import duckdb
import psycopg
import pytest

import database
import debezium_table as source
from cluster import Cluster, eventually
from database import PASSWORD, Shop, succeed
from debezium import JSON_CONVERTER, Debezium, postgres_connector
from registry import Registry

ROUNDS = 3
ROWS = 14
# What events without a schema do not state. Bit strings and arrays of decimals cannot be read without one.
CONVERSIONS = {"price": "decimal(2)", "huge": "decimal(20)", "cash": "decimal(2)", "local": "us", "local_ms": "ms"}
CONVERSIONS |= {"clock": "time(us)", "clock_ms": "time(ms)"}
NEED_A_SCHEMA = ["bits", "prices"]


class Twin(Shop):
    """A copy of `public.orders` that one feed maintains."""

    def __init__(self, cluster, server, feed, *options, without=()):
        super().__init__(cluster, server)
        self.topic = f"{feed}.public.orders"
        self.columns = ["id", "version", *(name for name in source.COLUMNS if name not in without)]
        cluster.run("stream", "create", self.topic, "--partitions", "6", "--shards", "3")
        self.sql("CREATE TABLE orders (LIKE public.orders INCLUDING ALL)")
        self.create("--change-events", "debezium", "--key", "id", *options, *(f"--map={name}=" for name in without))

    def options(self, table=None):
        return ["--stream", self.topic, "--to", f"{self.url}/postgres/{self.name}.orders", "--connection", self.name]

    def is_current(self):
        assert not (reasons := self.refused()), "\n".join(reasons)
        versions = "SELECT id, version FROM {} ORDER BY id"
        return self.sql(versions.format("orders")) == self.sql(versions.format("public.orders"))

    def refused(self):
        """The reasons alone, because Avro records are not text."""
        return {
            json.loads(line)["errorMessage"] for text in self.error_objects().values() for line in text.splitlines()
        }

    def checksum(self, table):
        return self.sql(f"SELECT md5(string_agg(({', '.join(self.columns)})::text, '' ORDER BY id)) FROM {table}")

    def differences(self):
        one = "SELECT '{0}', left(s.{0}::text, 60), left(t.{0}::text, 60) FROM public.orders s FULL JOIN orders t"
        one += " USING (id) WHERE s.{0}::text IS DISTINCT FROM t.{0}::text"
        return self.sql(" UNION ".join(one.format(name) for name in self.columns))


def create_change_log(cluster):
    to = ["--to", "file:///log/", "--format", "parquet", "--errors", "file:///log-errors/", "--from", "oldest"]
    # Parquet has no infinite times.
    rules = [f"--map={name}={name}::text" for name in source.COLUMNS if name.startswith("distant")]
    stream = ["--stream", "json.public.orders", "--change-events", "debezium"]
    succeed(cluster, "deliver", "create", "log", *stream, *to, *rules)


def change(admin, first):
    """Inserts rows from the id `first` on, and changes and deletes some of them."""
    admin(source.insert(range(first, first + ROWS)))
    admin(source.replace(first))
    admin(source.enlarge(first + 1))
    admin(f"UPDATE public.orders SET id = -id WHERE id = {first + 2}")
    admin(f"DELETE FROM public.orders WHERE id IN ({first + 3}, {first + 4})")
    admin(source.insert([first + 4]))
    # The rows of the snapshot stay as they are, except for the large one.
    admin("UPDATE public.orders SET version = version + 1 WHERE id = 0 OR abs(id) >= 100")


@pytest.fixture(scope="module")
def twins(tmp_path_factory):
    """The twins after a snapshot and several rounds of changes, each with a killed node."""
    with ExitStack() as stack:
        server = stack.enter_context(database.running("--wal_level=logical"))
        cluster = stack.enter_context(closing(Cluster(tmp_path_factory.mktemp("cluster"), 3)))
        registry = stack.enter_context(closing(Registry()))
        admin = stack.enter_context(psycopg.connect(server.connection, autocommit=True)).execute
        admin(f"{source.CREATE}; {source.insert(range(ROWS))}; {source.enlarge(0)}")
        admin(f"CREATE USER debezium REPLICATION PASSWORD '{PASSWORD}'; GRANT SELECT ON orders TO PUBLIC")
        admin("CREATE PUBLICATION dbz_publication FOR TABLE orders")
        succeed(cluster, "connection", "create", "registry", "--url", registry.url)
        rules = [f"--map={name}={name}::{conversion}" for name, conversion in CONVERSIONS.items()]
        twins = {
            "json": Twin(cluster, server, "json"),
            "avro": Twin(cluster, server, "avro", "--registry", "registry"),
            "schemaless": Twin(cluster, server, "schemaless", *rules, without=NEED_A_SCHEMA),
        }
        create_change_log(cluster)
        feeds = {
            "json": {},
            "avro": {"converter": "AvroConverter", "converter.schema.registry.url": registry.url},
            "schemaless": {"converter": JSON_CONVERTER, "converter.schemas.enable": "false"},
        }
        connectors = [postgres_connector(server, feed, converter) for feed, converter in feeds.items()]
        debezium = stack.enter_context(closing(Debezium(tmp_path_factory.mktemp("connect"), cluster, connectors)))

        def wait_for(condition):
            eventually(lambda: debezium.check() or all(map(condition, twins.values())))

        wait_for(Twin.is_current)
        for node in range(ROUNDS):
            first = 100 * (node + 1)
            change(admin, first)
            # The node dies while these changes are being delivered and the next ones are being captured.
            eventually(lambda first=first: debezium.check() or any(first in twin.ids() for twin in twins.values()))
            change(admin, first + 50)
            cluster.restart(node)
        for twin in twins.values():
            twin.sql("ALTER TABLE orders ADD added date")
            twin.columns.append("added")
        admin("ALTER TABLE orders ADD added date")
        admin("UPDATE orders SET added = '2026-01-02', version = version + 1 WHERE id >= 300")
        wait_for(Twin.is_current)
        yield twins


@pytest.mark.parametrize("feed", ["json", "avro", "schemaless"])
def test_the_twin_equals_the_source(twins, feed):
    twin = twins[feed]
    twin.flush()
    assert not twin.refused()
    assert twin.checksum("orders") == twin.checksum("public.orders"), str(twin.differences())


def test_the_change_log_has_each_event_once_and_typed_columns(twins):
    cluster = twins["json"].cluster
    eventually(lambda: cluster.attempt("deliver", "flush", "log").returncode == 0)
    assert not list(cluster.delivered.glob("log-errors/*"))
    log = duckdb.read_parquet(f"{cluster.delivered}/log/**/*.parquet", union_by_name=True)
    events = [record for record in cluster.records(twins["json"].topic) if not record.get("tombstone")]
    positions = sorted((event["shard"], event["sequence_number"]) for event in events)
    assert sorted(log.select("_shard, _seq").fetchall()) == positions
    # Connect's producer is not idempotent, so the topic itself repeats a batch whose response was lost with its node.
    log = log.query("events", "SELECT DISTINCT ON (id, version, _op, _source_time) * FROM events")
    operations = Counter(operation for (operation,) in log.select("_op").fetchall())
    changes = 2 * ROUNDS
    assert [operations[name] for name in ("snapshot", "insert", "delete")] == [ROWS, changes * (ROWS + 2), changes * 3]
    assert log.filter("id = 1").select("price, bytes, day, instant, prices, _source_table").fetchall() == [
        (
            Decimal("19.90"),
            b"\0\xff",
            date(2026, 1, 2),
            datetime(2026, 1, 1, 21, 34, 5, 678901, UTC),
            [Decimal("1.50"), Decimal("-0.01")],
            "orders",
        )
    ]
    unchanged = log.filter("id = 0 AND _op = 'update'").select("list_sort(_unchanged), note").fetchall()
    assert unchanged == [(sorted(source.LARGE), None)] * changes
