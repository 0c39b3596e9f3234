"""The mapping stage stays within the smallest memory budget of a node, however much its input expands."""

import io
import json
import re
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import fastavro
import pyarrow.parquet as pq
import pytest

from aws import Account
from cluster import KEY, eventually
from database import Shop, succeed
from destinations import create, delivered
from registry import Registry
from test_decoding import avro_schema, connect, put

BUDGET_MIB = 256
DELIVERIES_SHARE_MIB = 24


class SmallNode(Account):
    def start(self, *arguments):
        with patch.dict(self.environment, THALWEG_MEMORY_BYTES=f"{BUDGET_MIB}MiB"):
            return super().start(*arguments)

    def used_mib(self):
        """Without the pages of the program file, which are large in a debug build."""
        status = Path(f"/proc/{self.nodes[0].pid}/status").read_text()
        return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) // 1_024


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(SmallNode(tmp_path_factory.mktemp("small"), 1, KEY)) as node:
        yield node


@pytest.fixture
def registry(cluster):
    with closing(Registry()) as running:
        connect(cluster, running, "a-token")
        yield running


def encoded(registry, schema, rows):
    prefix = registry.register("orders", {"schema": json.dumps(schema)})["id"].to_bytes(5, "big")
    parsed = fastavro.parse_schema(schema)
    for row in rows:
        record = io.BytesIO()
        fastavro.schemaless_writer(record, parsed, row)
        yield prefix + record.getvalue()


def deliver_within_budget(table, records):
    for start in range(0, len(records), 100):
        put(table, *records[start : start + 100])

    def deliver():
        create(table, "id int", "--registry", "schemas", "--every", "1s")
        # A busy machine needs longer for all records than one wait allows.
        for count in range(100, len(records), 100):
            eventually(lambda count=count: table.describe()["health"]["records_done"] >= count)
        return delivered(table, "id")

    with ThreadPoolExecutor() as pool:
        rows = pool.submit(deliver)
        while not wait([rows], timeout=0.01).done:
            assert table.cluster.used_mib() < BUDGET_MIB
    assert rows.result() == [(number,) for number in range(len(records))]


def test_small_avro_records_that_expand_to_more_than_the_budget(table, registry):
    symbol = "A" * 2_000
    schema = avro_schema(flags={"type": "array", "items": {"type": "enum", "name": "Flag", "symbols": [symbol]}})
    flags = [symbol] * 100
    rows = ({"id": number, "flags": flags} for number in range(1_400))
    deliver_within_budget(table, list(encoded(registry, schema, rows)))
    if not isinstance(table, Shop):
        # The default --size alone keeps one delivery below the budget. Smaller batches show that it reserves memory.
        files = table.cluster.delivered.glob(f"*/{table.name}/**/*.parquet")
        batch_rows_max = max(pq.read_metadata(file).num_rows for file in files)
        assert batch_rows_max * len(json.dumps(flags)) < DELIVERIES_SHARE_MIB * 2**20


def test_a_schema_and_new_field_names_for_every_record(table, registry):
    records = []
    for number in range(600):
        names = [f"field_{number}_{nth}_{'x' * 100}" for nth in range(200)]
        schema = avro_schema(**dict.fromkeys(names, "int"))
        records += encoded(registry, schema, [dict.fromkeys(["id", *names], number)])
    deliver_within_budget(table, records)
    assert len(eventually(lambda: table.describe()["health"]["unmapped_fields"])) <= 64


def test_deliveries_that_each_outgrow_their_loan_all_complete(cluster, shop):
    shop.sql("CREATE TABLE orders (id int)")
    copies = [option for number in range(100) for option in ("--map", f"copy{number}=a")]
    names = [f"{shop.name}-{number}" for number in range(4)]
    for name in names:
        succeed(cluster, "deliver", "create", name, *shop.options(), *copies)

    def has_all_rows():
        assert cluster.used_mib() < BUDGET_MIB
        return shop.ids() == [1] * len(names)

    with ThreadPoolExecutor() as pool:
        pool.submit(shop.sql, "LOCK orders IN SHARE MODE; SELECT pg_sleep(3)")
        shop.put([{"id": 1, "a": "x" * 150_000}])
        eventually(has_all_rows)
