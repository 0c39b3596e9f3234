"""What real feeds contain: rare fields, numbers as times, Kafka's keys and tombstones, and exported files."""

import json

import pytest

from cluster import eventually, padded


def test_a_small_stream_has_columns_for_all_its_fields(cluster):
    cluster.run("stream", "create", "sparse", "--shards", "1")
    for part in range(16):
        cluster.put("sparse", [("k", {"text": "x" * 5_000} | ({"alert": 1} if part == 3 else {}))] * 8)
    assert "alert" in [row["column_name"] for row in cluster.run("sql", "DESCRIBE sparse")]


@pytest.fixture(scope="module")
def rare(cluster):
    """The eight records that differ are outside the sample."""
    cluster.run("stream", "create", "rare", "--shards", "2")
    usual = ("k", padded({"zip": 10115, "place": {"land": "de"}}))
    other = ("k", {"zip": "01067", "place": {"floor": 2}, "Felt": 1.5, "alert": {"level": "red"}})
    cluster.put("rare", [usual] * 1_992 + [other] * 8)
    for _ in range(9):
        cluster.put("rare", [usual] * 2_000)
    assert "felt" not in [row["column_name"] for row in cluster.run("sql", "DESCRIBE rare")]


def test_a_field_outside_the_sample_is_found_but_a_typo_is_an_error(cluster, rare):
    query = "SELECT sum(felt) AS felt, sum(place.floor) AS floors, max(alert.level) AS worst FROM rare"
    assert cluster.run("sql", query) == [{"felt": 12, "floors": 16, "worst": "red"}]
    ended = cluster.attempt("sql", "SELECT flet FROM rare")
    assert (ended.returncode, "No field named flet" in ended.stderr) == (2, True)


def test_a_postcode_outside_the_sample_does_not_become_a_number(cluster, rare):
    ended = cluster.attempt("sql", "SELECT min(zip) AS zip FROM rare")
    assert (json.loads(ended.stdout), '"01067"' in ended.stderr) == ({"zip": 10115}, True)


def test_a_query_that_skips_shards_by_key_warns(cluster, rare):
    query = "SELECT count(*) FROM rare WHERE _key = 'k'"
    assert "--no-pushdown" in cluster.attempt("sql", query).stderr
    assert "--no-pushdown" not in cluster.attempt("sql", "--no-pushdown", query).stderr


def test_an_ambiguous_number_needs_its_time_unit(cluster):
    cluster.run("stream", "create", "expiring")
    cluster.put("expiring", [("k", {"at": 253402214400000})])
    query = ["sql", "--columns", "expiring=at timestamp", "SELECT at FROM expiring"]
    ended = cluster.attempt(*query)
    assert (json.loads(ended.stdout), "--time-unit" in ended.stderr) == ({"at": None}, True)
    assert cluster.run(*query, "--time-unit", "ms")[0]["at"].startswith("9999-12-31")
    assert "to_timestamp_millis" in cluster.attempt("sql", "SELECT at::timestamp(6) FROM expiring").stderr


def test_schedules_and_filters_can_state_the_time_unit(cluster):
    for stream in ("births", "birthdays"):
        cluster.run("stream", "create", stream, "--shards", "1")
    options = ["--every", "2s", "--into", "birthdays", "--columns", "births=born timestamp", "--time-unit", "ms"]
    cluster.run("sql", "schedule", "create", "birthdays", *options, "SELECT born FROM births")
    cluster.put("births", [("k", {"born": 31536000000})])
    assert len(cluster.records("births", "--where", "to_timestamp_millis(born) = '1971-01-01'")) == 1
    assert "time_unit: milliseconds" in cluster.attempt("export").stdout
    worker = cluster.start("sql", "worker")
    try:
        assert "1971-01-01" in str(eventually(lambda: cluster.records("birthdays")))
    finally:
        worker.terminate()
        worker.wait()
        cluster.run("sql", "schedule", "delete", "birthdays", "--yes")


def test_a_cast_infers_the_time_unit_whatever_the_types(cluster):
    numbers = ["1798416000", "1798416000.5::float8", "1798416000500", "1798416000500000000"]
    casts = [f"{number}::{kind}" for number in numbers for kind in ("timestamptz", "timestamp(6)", "date")]
    columns = ", ".join(f"{cast} AS c{nth}" for nth, cast in enumerate([*casts, "20815::date"]))
    (row,) = cluster.run("sql", f"SELECT {columns}")
    assert {time[:10] for time in row.values()} == {"2026-12-28"}


def test_kafka_keys_and_tombstones_are_the_same_in_the_log_and_in_parquet(cluster):
    def ask(query):
        return [tuple(row.values()) for row in cluster.run("sql", "--archive-dir", str(cluster.delivered), query)]

    cluster.run("stream", "create", "feed", "--shards", "1")
    cluster.run("deliver", "create", "feed", "--stream", "feed", "--to", "file:///feed/", "--format", "parquet")
    for record in (
        {"partition_key": "p0", "data": '{"id": 1}', "null_key": True},
        {"partition_key": "hash", "data": "", "binary_key_base64": "AP8=", "tombstone": True},
    ):
        cluster.run("put", "feed", "--input", "json", given=json.dumps(record))
        cluster.run("deliver", "flush", "feed")
    assert len(list((cluster.delivered / "feed").rglob("*.parquet"))) == 2
    for table in ("feed", "history.feed"):
        rows = ask(f"SELECT id, _key, _tombstone, _error FROM {table} ORDER BY _seq")
        assert rows == [(1, None, False, None), (None, "\\x00ff", True, None)]
        assert ask(f"SELECT _data FROM {table} WHERE _key = '\\x00ff'") == [(None,)]
    assert "_tombstone" not in [row[0] for row in ask("DESCRIBE feed")]


def test_exported_files_become_one_record_per_row(cluster, tmp_path):
    rows = [{"id": 1, "note": "two\nlines"}, {"id": 2, "note": "one"}]
    (tmp_path / "notes.json").write_text(json.dumps(rows, indent=2))
    (tmp_path / "notes.csv").write_text('id,note\n1,"two\nlines"\n2,one\n')
    for name, options in (("json", []), ("csv", ["--csv", "notes_csv", "--columns", "notes_csv=id int, note string"])):
        cluster.run("stream", "create", f"notes_{name}")
        cluster.run("put", f"notes_{name}", "--key", "k", "--file", str(tmp_path / f"notes.{name}"))
        assert cluster.run("sql", *options, f"SELECT id, note FROM notes_{name} ORDER BY id") == rows
