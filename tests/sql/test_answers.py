"""Queries have the answers that DuckDB has for the same records, and push-down changes only how much is read."""

import contextlib
import json
import re
from datetime import datetime
from decimal import Decimal
from pathlib import Path

import duckdb
import pytest

from conftest import connect

QUERIES = (Path(__file__).parent / "queries.sql").read_text().splitlines()[1:]


def filled(query, orders):
    early, late = orders[len(orders) // 4 + 9], orders[len(orders) * 3 // 4 + 9]
    return query.format(early=early["arrived"], late=late["arrived"], shard=late["shard"], seq=late["sequence_number"])


def plain(value):
    """A value without the differences in how the two print it."""
    if isinstance(value, dict):
        return {name: plain(member) for name, member in value.items()}
    if isinstance(value, list):
        return [plain(element) for element in value]
    if isinstance(value, int | float | Decimal) and not isinstance(value, bool):
        return round(float(value), 6)
    if isinstance(value, datetime):
        return value.timestamp()
    if isinstance(value, str) and re.match(r"\d{4}-\d\d-\d\d", value):
        with contextlib.suppress(ValueError):
            return datetime.fromisoformat(value).timestamp()
    return value


def table(rows, query):
    values = [json.dumps(plain(list(row.values())), sort_keys=True) for row in rows]
    return values if re.search(r"ORDER BY [^)]*$", query) else sorted(values)


@pytest.fixture(scope="module")
def duck(cluster, orders, tmp_path_factory):
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "TimeZone": "UTC"})
    for stream in ("orders", "customers"):
        file = tmp_path_factory.mktemp("duck") / "rows.json"
        names = {
            "_time": "arrived",
            "_key": "partition_key",
            "_shard": "shard",
            "_seq": "sequence_number",
            "_data": "data",
        }
        rows = [
            json.loads(it["data"]) | {own: it[name] for own, name in names.items()} for it in cluster.records(stream)
        ]
        file.write_text("".join(json.dumps(row) + "\n" for row in rows))
        found = "read_json(?, dateformat = 'none', timestampformat = 'none')"
        database.execute(
            f"CREATE TABLE {stream} AS SELECT * REPLACE (_time::TIMESTAMPTZ AS _time) FROM {found}", [str(file)]
        )
    return database


@pytest.fixture(scope="module", params=[[], ["--no-pushdown"]], ids=["pushed-down", "whole"])
def answers(request, cluster, orders):
    """The rows of each query. One process runs them all, with a row between them."""
    script = "".join(f"{filled(query, orders)} SELECT true AS is_end;\n" for query in QUERIES)
    found = [[]]
    for row in cluster.run("sql", *request.param, given=script):
        found.append([]) if "is_end" in row else found[-1].append(row)
    return dict(zip(QUERIES, found[:-1], strict=True))


def test_a_hundred_queries_have_the_answers_of_duckdb(answers, duck, orders):
    assert len(answers) == 100
    differences = {}
    for query, rows in answers.items():
        as_json = f"SELECT to_json(answer) FROM ({filled(query, orders).rstrip(';')}) AS answer"
        expected = [json.loads(row) for (row,) in duck.execute(as_json).fetchall()]
        assert expected, query
        if table(rows, query) != table(expected, query):
            differences[query] = (table(rows, query)[:3], table(expected, query)[:3])
    assert not differences, "\n".join(map(str, differences.items()))


def test_a_hundred_queries_have_the_same_answers_over_postgres(answers, listener, orders, request):
    # One run asks in the simple protocol for texts, the other in the extended one for binary values.
    binary = request.node.callspec.id == "whole"
    with connect(listener) as connection:
        for query, rows in answers.items():
            found = connection.execute(filled(query, orders), binary=binary)
            assert [column.name for column in found.description] == list(rows[0]), query
            # An object is a record, which has no names.
            expected = [row | {"address": tuple(row["address"].values())} if "address" in row else row for row in rows]
            assert table([dict(enumerate(row)) for row in found], query) == table(expected, query), query


@pytest.mark.parametrize(
    "rest",
    [
        "WHERE _time > '{late}'",
        "WHERE _time < '{early}'",
        "WHERE _key = 'customer-7'",
        "WHERE _shard = '{shard}'",
        "LIMIT 3",
    ],
)
def test_time_key_shard_and_limit_spare_reading(cluster, orders, rest):
    said = cluster.attempt("sql", "--stats", filled(f"SELECT id FROM orders {rest}", orders)).stderr
    assert 0 < int(re.match(r"read (\d+) records", said)[1]) < len(orders) * 0.6


def test_a_key_is_found_that_was_written_with_an_explicit_hash_key(cluster):
    cluster.run("stream", "create", "placed", "--shards", "2")
    for hash_key in (0, 2**128 - 1):
        cluster.run("put", "placed", "{}", "--key", "k", "--hash-key", str(hash_key))
    assert cluster.run("sql", "SELECT count(*) AS n FROM placed WHERE _key = 'k'") == [{"n": 2}]
