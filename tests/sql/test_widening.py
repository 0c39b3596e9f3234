"""Numbers that the sample of a stream does not show are in the answer, and what a schedule misses is in its counts."""

import json
import time

import pytest

from cluster import eventually, padded

LARGE = 2**64 - 1


@pytest.fixture(scope="module")
def drifting(cluster):
    """20,000 records. The 300 that differ are neither in the first, the middle nor the last page."""
    cluster.run("stream", "create", "drifting")
    usual = ("k", padded({"total": 10, "id": 1, "items": [{"n": 1}], "count": 1}))
    other = ("k", {"total": 99.5, "id": LARGE, "items": [{"n": 0.5}], "count": "many"})
    cluster.put("drifting", [usual] * 1_700 + [other] * 300)
    for _ in range(9):
        cluster.put("drifting", [usual] * 2_000)
    types = {row["column_name"]: row["data_type"] for row in cluster.run("sql", "DESCRIBE drifting")}
    assert types["total"] == "Int64"


def test_numbers_outside_the_sample_are_never_left_out(cluster, drifting):
    ended = cluster.attempt("sql", "SELECT sum(total) AS sum, max(id) AS id, min(items[1]['n']) AS n FROM drifting")
    assert (json.loads(ended.stdout), "do not fit" in ended.stderr) == ({"sum": 226_850, "id": LARGE, "n": 0.5}, False)
    assert sum(row["total"] for row in cluster.run("sql", "SELECT total FROM drifting")) == 226_850
    assert cluster.run("sql", "SELECT count(*) AS n FROM drifting WHERE total > 10") == [{"n": 300}]


def test_given_types_stay_and_what_does_not_fit_is_mentioned(cluster, drifting):
    for arguments in (
        ["SELECT sum(total) FROM drifting", "--columns", "drifting=total bigint"],
        ["SELECT sum(count) FROM drifting"],
    ):
        assert "were read as null: 300" in cluster.attempt("sql", *arguments).stderr


def test_a_result_that_has_begun_with_a_narrow_column_fails_and_names_the_columns(cluster):
    cluster.run("stream", "create", "exported")
    # The fraction is far from the first, the middle and the last page, and the stream is too large to be sampled whole.
    integers = [("k", padded({"n": 1}))] * 2_000
    for records in [integers] * 20 + [[("k", {"n": 0.5})]] + [integers] * 6:
        cluster.put("exported", records)
    ended = cluster.attempt(
        "sql", "SELECT n, repeat(_key, 4200) AS wide FROM exported", "-o", "parquet", "--to", "/dev/null"
    )
    assert (ended.returncode, "--columns 'exported=n double'" in ended.stderr) == (1, True), ended.stderr


def test_a_schedule_widens_its_columns_and_counts_each_row_that_it_misses(cluster):
    for stream in ("takings", "summed", "keyed"):
        cluster.run("stream", "create", stream)
    cluster.put("takings", [("k", {"at": time.time(), "total": 10, "id": 1})])
    for name, condition in (("summed", "true"), ("keyed", "_key = 'k'")):
        query = f"SELECT sum(total) AS total, max(id) AS id FROM takings WHERE {condition} HAVING count(*) > 0"
        timing = ["--every", "3s", "--by", "at", "--delay", "8s", "--from", "-20s"]
        cluster.run("sql", "schedule", "create", name, query, "--into", name, *timing)
    now = time.time()
    missed = [("other", {"at": at, "total": 1}) for at in (now - 3_600, now - 7_200, now + 3_600, None)]
    cluster.put("takings", [("k", {"at": now, "total": 99.5, "id": LARGE}), *missed])

    def rows(stream):
        return [json.loads(record["data"]) for record in cluster.records(stream)]

    worker = cluster.start("sql", "worker")
    try:
        for name in ("summed", "keyed"):
            eventually(lambda name=name: any(row["id"] != 1 for row in rows(name)))
            assert (sum(row["total"] for row in rows(name)), rows(name)[-1]["id"]) == (109.5, LARGE)
            (counts,) = cluster.run("sql", "schedule", "describe", name)
            assert [counts[f"{kind}_rows"] for kind in ("late", "early", "untimed", "unfit")] == [2, 1, 1, 0]
            cluster.run("sql", "schedule", "delete", name, "--yes")
    finally:
        worker.terminate()


def test_a_schedule_does_not_order_a_column_whose_type_is_unknown(cluster):
    for stream in ("untyped", "largest"):
        cluster.run("stream", "create", stream)
    cluster.put("untyped", [("k", {"c": None, "o": {"m": None}, "name": "a", "paid": True})])

    def create(query):
        return cluster.attempt("sql", "schedule", "create", "largest", query, "--into", "largest", "--every", "1m")

    for query in ("max(c) FROM untyped", "min(o.m) FROM untyped", "c AS d FROM untyped ORDER BY d"):
        assert "::numeric" in create(f"SELECT {query}").stderr
    assert create("SELECT max(c::numeric), count(c), max(name), max(paid) FROM untyped").returncode == 0
    cluster.run("sql", "schedule", "delete", "largest", "--yes")
