"""What goes in comes out: from Parquet with DuckDB and pyarrow as the manual says, from SQL, and through filters.

`VALUES_SEEDS=100:200 tests/sql/run BINARY -k generated` tries other records.
"""

import base64
import datetime
import json
import operator
import os
import re
from decimal import Decimal
from pathlib import Path
from random import Random

import duckdb
import pyarrow.dataset
import pyarrow.parquet
import pytest

from cluster import Cluster
from values import assert_same, batches, braced, exact

SEEDS = range(*map(int, os.environ.get("VALUES_SEEDS", "0:4").split(":")))
PAGE = (Path(__file__).parents[2] / "docs/using/parquet.md").read_text()
RECORD_COLUMNS = ("_time", "_key", "_shard", "_seq", "_data", "_error")


class Archive:
    """A stream with a delivery to Parquet."""

    def __init__(self, cluster, name, *options, folders="", shards=1):
        self.cluster, self.name, self.folder = cluster, name, cluster.delivered / name
        cluster.run("stream", "create", name, "--shards", str(shards))
        to = ["--to", f"file:///{name}/{folders}", "--format", "parquet"]
        cluster.run("deliver", "create", name, "--stream", name, *to, *options)

    def deliver(self, *objects):
        for records in objects:
            self.cluster.put(self.name, enumerate(records))
            self.cluster.run("deliver", "flush", self.name)
        return self

    def example(self, language):
        code = re.search(f"```{language}\n(.*?)```", PAGE, re.DOTALL)[1]
        return code.replace("/tmp/dev/delivered/lake/orders", str(self.folder))

    def with_duckdb(self):
        def rows(source):
            found = duckdb.connect().sql(f"SELECT * EXCLUDE (_time) {source}")
            return [dict(zip(found.columns, row, strict=True)) for row in found.fetchall()]

        try:
            return rows(re.search("FROM .*", self.example("sql"))[0])
        except duckdb.InternalException as error:
            # The fault of DuckDB 2.0.1 that the page names. It has it with files of pyarrow too.
            assert "non-flat vector" in str(error)
            files = " UNION ALL BY NAME ".join(f"FROM '{file}'" for file in self.folder.rglob("*.parquet"))
            return rows(f"FROM ({files})")

    def with_pyarrow(self):
        names = {}
        exec(self.example("python"), names)
        return names["table"].drop_columns("_time").to_pylist()

    def with_sql(self, query):
        ended = self.cluster.attempt("sql", "--archive-dir", str(self.cluster.delivered), query)
        assert ended.returncode == 0, ended.stderr
        return [exact(line) for line in ended.stdout.splitlines()]

    def refused(self):
        files = (self.cluster.delivered / "errors" / self.name).rglob("*.failed")
        lines = [line for file in files for line in file.read_text().splitlines()]
        return [base64.b64decode(json.loads(line)["rawData"]).decode() for line in lines]

    def assert_has(self, records):
        assert self.refused() == []
        assert_rows(records, self.with_duckdb(), "DuckDB")
        assert_rows(records, self.with_pyarrow(), "pyarrow")


def assert_rows(records, rows, reader, lower=False):
    for nth, (record, row) in enumerate(zip(records, sorted(rows, key=lambda row: row["id"]), strict=True)):
        columns = {name: value for name, value in row.items() if name not in RECORD_COLUMNS}
        sent = exact(record)
        if row.get("_error"):
            # A query says so if a value has another shape than its column. The row's numbers still arrive.
            kind, found = re.search(r"` is (\w+).*?, but the record has (.)", row["_error"]).groups()
            assert kind in ("array", "struct", "boolean") or found in '[{"tf', row["_error"]
            sent = {name: sent[name] for name in ("id", "e", "E")}
            columns = {name: row[name] for name in ("id", "e", "e__2")}
        assert_same(sent, columns, f"{reader}: {nth}", lower)


@pytest.fixture(scope="module", params=SEEDS)
def generated(cluster, request):
    made = batches(request.param)
    return Archive(cluster, f"values_{request.param}").deliver(*made), [record for batch in made for record in batch]


def test_generated_values_come_out_of_parquet_unchanged(generated):
    archive, records = generated
    archive.assert_has(records)


def test_generated_values_come_out_of_sql_unchanged_or_with_an_error(generated):
    archive, records = generated
    for table in (archive.name, f"history.{archive.name}"):
        assert_rows(records, archive.with_sql(f"SELECT * FROM {table}"), table, lower=True)


def test_generated_numbers_are_found_by_filters(cluster, generated):
    archive, records = generated
    records, random = list(map(exact, records)), Random(archive.name)
    for member in ("e", "E"):
        for sign, holds in (("=", operator.eq), ("<", operator.lt)):
            number = random.choice(records)[member]
            passed = cluster.records(archive.name, "--where", f'"{member}" {sign} {number}')
            assert [exact(found["data"]) for found in passed] == [one for one in records if holds(one[member], number)]


def test_a_query_and_a_filter_find_a_number_by_its_digits(cluster):
    pairs = {
        "x": ("94.95886283158103", "94.95886283158104"),
        "big": ("1234567890123456789", "1234567890123456790"),
        "huge": ("18446744073709551617", "18446744073709551616"),
        "money": ("99999999999999.99", "99999999999999.98"),
    }
    records = [braced({"id": str(nth)} | {name: pair[nth] for name, pair in pairs.items()}) for nth in (0, 1)]
    archive = Archive(cluster, "digits").deliver(records)
    archive.assert_has(records)
    for name, (number, _) in pairs.items():
        assert [found["data"] for found in cluster.records("digits", "--where", f"{name} = {number}")] == records[:1]
        assert archive.with_sql(f"SELECT id FROM digits WHERE {name} = {number}") == [{"id": 0}], name


def test_given_columns_take_a_value_as_it_is_meant_or_refuse_its_record(cluster):
    unfit = ['{"day": "01/02/2026"}', '{"day": 20815}', '{"x": 9007199254740993}', '{"total": 1e16}']
    archive = Archive(cluster, "given", "--columns", "total decimal(18,2), day date, x double")
    archive.deliver(['{"total": 99999999999999.99, "day": "20261228", "x": 94.95886283158103}', *unfit])
    expected = (Decimal("99999999999999.99"), datetime.date(2026, 12, 28), 94.95886283158103)
    for rows in (archive.with_duckdb(), archive.with_pyarrow()):
        assert [(row["total"], row["day"], row["x"]) for row in rows] == [expected]
    assert archive.refused() == unfit


def test_one_record_never_costs_the_others(cluster):
    odd = [{"_time": 1}, {f"wide{nth}": nth for nth in range(3_000)}, {"deep": json.loads("[" * 200 + "]" * 200)}]
    with_ids = [{f"user{nth}": nth, "by": {f"user{nth}": {"n": nth}}} for nth in range(2_100)]
    records = [json.dumps({"id": nth} | record) for nth, record in enumerate([{}, *odd, *with_ids])]
    archive = Archive(cluster, "odd").deliver(records[:2], records[2:])
    archive.assert_has(records)
    assert len(archive.with_duckdb()[0]) < 10


def test_columns_are_kept_through_the_loss_of_each_node(tmp_path):
    cluster = Cluster(tmp_path, 3)
    try:
        archive = Archive(cluster, "totals")
        archive.deliver([{"customer": "a", "total": 10, "n": None}], [{"customer": "a", "total": 0.25, "n": 1}] * 100)
        assert duckdb.connect().sql(archive.example("sql")).fetchall() == [("a", 35)]
        assert sum(row["total"] for row in archive.with_pyarrow()) == 35
        before = set(archive.folder.rglob("*.parquet"))
        for nth in range(3):
            cluster.restart(nth)
        archive.deliver([{"total": 1, "n": None}])
        (newest,) = set(archive.folder.rglob("*.parquet")) - before
        types = {field.name: str(field.type) for field in pyarrow.parquet.read_schema(newest)}
        assert [types[name] for name in ("customer", "total", "n")] == ["string", "double", "int64"]
    finally:
        cluster.close()


def test_objects_that_widen_the_columns_at_the_same_time_can_be_unified(cluster):
    records = [record for batch in batches(SEEDS[0], 8) for record in batch]
    Archive(cluster, "racing", "--size", "2KiB", shards=4).deliver(records).assert_has(records)


def test_readers_get_the_values_of_partitions_as_they_were(cluster):
    texts = ["a/b", "a", "a%2Fb", "x=y", "50% + ä", "a\\b", "*?[", "..", "007", "NULL", "#:'\""]
    times = [1_798_416_000, 1_798_416_000_000, "2026-12-28T10:00:00Z", "20261228"]
    keys = ["--partition-by", "c=.text", "--partition-by", 'day=.at | strftime("%Y/%m/%d")']
    archive = Archive(cluster, "folders", *keys, folders="!{partitionKeyFromQuery:day}/c=!{partitionKeyFromQuery:c}/")
    archive.deliver([{"text": text, "at": times[nth % len(times)]} for nth, text in enumerate(texts)])
    by_pyarrow = pyarrow.dataset.dataset(archive.folder / "2026/12/28", partitioning="hive").to_table(["text", "c"])
    for rows in (archive.with_duckdb(), by_pyarrow.to_pylist()):
        assert {row["text"]: row["c"] for row in rows} == {text: text for text in texts}
