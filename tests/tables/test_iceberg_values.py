"""Values arrive unchanged, in the right partition, within the bounds of their file."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow as pa
from pyiceberg.types import StringType


def required(name, kind):
    return pa.field(name, kind, nullable=False)


def members(row):
    return {
        name: value
        for name, value in row.items()
        if value is not None and name not in ("_time", "_key", "_shard", "_seq")
    }


POINT = pa.struct([required("x", pa.int32()), ("y", pa.string())])
# For each column: its type, a value as JSON and as it is read, and a value that is refused.
COLUMNS = {
    "flag": (pa.bool_(), "false", False, "2"),
    "small": (pa.int32(), "-2147483648", -(2**31), "2147483648"),
    "big": (pa.int64(), "9223372036854775807", 2**63 - 1, "1.5"),
    "single": (pa.float32(), "-0.25", -0.25, "0.123456789"),
    "ratio": (pa.float64(), "0.30000000000000004", 0.1 + 0.2, "9007199254740993"),
    "d9": (pa.decimal128(9, 2), "-9999999.99", Decimal("-9999999.99"), "0.001"),
    "d18": (pa.decimal128(18, 2), '"1.28"', Decimal("1.28"), "1e16"),
    "d19": (pa.decimal128(19, 0), "-" + "9" * 19, Decimal("-" + "9" * 19), "0.5"),
    "d38": (pa.decimal128(38, 1), "9" * 37 + ".9", Decimal("9" * 37 + ".9"), "1e37"),
    "born": (pa.date32(), '"1969-12-31"', date(1969, 12, 31), '"2026-01-02T03:00:00Z"'),
    "seen": (
        pa.timestamp("us", "UTC"),
        '"2026-01-02T03:00:00.000001+02:00"',
        datetime(2026, 1, 2, 1, 0, 0, 1, UTC),
        "1767225600000000001",
    ),
    "wall": (pa.timestamp("us"), '"2026-01-02 03:00:00"', datetime(2026, 1, 2, 3), '"2026-01-02T03:00:00+02:00"'),
    "note": (pa.string(), json.dumps("ü🌊" * 40), "ü🌊" * 40, r'"\ud800"'),
    "raw": (pa.binary(), r'"a\u0000"', b"a\0", "1"),
    "point": (POINT, '{"x": 1}', {"x": 1, "y": None}, '{"y": "a"}'),
    # Within a struct, because pyiceberg reads a null list of structs as an empty one.
    "trip": (
        pa.struct([("path", pa.list_(required("element", POINT)))]),
        '{"path": [{"x": 1, "y": "a"}, {"x": 2}]}',
        {"path": [{"x": 1, "y": "a"}, {"x": 2, "y": None}]},
        '{"path": [null]}',
    ),
    "grid": (pa.list_(pa.list_(pa.int64())), "[[1, null], [], null]", [[1, None], [], None], "[1]"),
    "box": (pa.struct([required("all", pa.list_(pa.int64()))]), '{"all": []}', {"all": []}, "{}"),
    "stock": (
        pa.map_(pa.string(), required("value", pa.int64())),
        '{"a": 1, "b": 2}',
        [("a", 1), ("b", 2)],
        '{"a": null}',
    ),
}


def test_each_type_keeps_its_values_and_refuses_what_it_would_change(lake):
    lake.make(
        [
            required("id", pa.int64()),
            *((name, column[0]) for name, column in COLUMNS.items()),
            required("_key", pa.string()),
        ]
    )
    full = '{"id": 1, ' + ", ".join(f'"{name}": {column[1]}' for name, column in COLUMNS.items()) + "}"
    bad = {f'{{"id": 9, "{name}": {column[3]}}}': f"`{name}" for name, column in COLUMNS.items()}
    bad |= {'{"flag": true}': "`id` is required", '{"other": 1}': "no column", "text": "not JSON"}
    lake.put([{"id": 0}, *bad, full], key="k")
    assert "would refuse" in lake.create()
    lake.commit(2)
    lake.commit(3)
    rows = lake.rows()
    assert [members(row) for row in rows] == [
        {"id": 0},
        {"id": 1} | {name: column[2] for name, column in COLUMNS.items()},
        {"id": 2},
        {"id": 3},
    ]
    assert [row["_key"] for row in rows] == ["k", "k", "2", "3"]
    refused = lake.refused()
    assert refused.keys() == bad.keys()
    assert all(bad[record] in reason for record, reason in refused.items()), refused
    for name in ("small", "big", "single", "ratio", "d9", "d18", "d19", "d38", "born", "seen", "wall", "note"):
        value = COLUMNS[name][2]
        text = value.isoformat() if isinstance(value, date) else str(value)
        assert lake.ids(f"{name} = '{text}'") == [1]
        assert not list(lake.table().scan(f"{name} < '{'a' if name == 'note' else text}'").plan_files())
    assert lake.java("plan", json.dumps({"type": "gt", "term": "id", "value": 2})) == [1]


def test_rows_go_to_their_partitions_also_through_a_merge(lake):
    first = {"id": 1, "seen": "1969-12-31T23:59:59Z", "sales region": "eu/west", "paid": True, "n": -1}
    two = '{"id": 2, "seen": "2026-01-02T00:30:00+01:00"} {"id": 3, "seen": "2026-01-02T00:00:00Z"}'
    half = '{"id": 8, "seen": "2026-01-02"} {"id": 9, "seen": "soon"}'
    lake.put([first, two, half], key="k")
    assert "will be created" in lake.create("--partitions", "day(seen),sales region,paid,n,hour(_time)")
    lake.flush()
    lake.table().transaction().set_properties({"commit.manifest.min-count-to-merge": "2"}).commit_transaction()
    lake.commit(4)
    table = lake.table()
    assert len(table.current_snapshot().manifests(table.io)) == 1
    expected = [[-1, "eu/west", True, -1], [20454, None, None, None], [20455, None, None, None], [None] * 4]
    for row, partition in zip(lake.rows(), expected, strict=True):
        [task] = table.scan(f"id = {row['id']}").plan_files()
        assert [task.file.partition[n] for n in range(5)] == [*partition, row["_time"].timestamp() // 3600]
    assert lake.ids("seen < '2026-01-02T00:00:00+00:00'") == [1, 2]
    assert lake.ids("seen IS NULL") == [4]
    assert lake.java("plan", json.dumps({"type": "eq", "term": "sales region", "value": "eu/west"})) == [1]
    assert list(lake.refused()) == [half]


def test_records_beyond_the_partitions_of_a_batch_come_with_a_retry(lake):
    lake.put(({"id": n} for n in range(1_010)), key="k")
    lake.create("--partitions", "id", "--columns", "id int")
    lake.flush()
    assert lake.refused_ids() == list(range(1_000, 1_010))
    lake.deliver("retry")
    assert (lake.java("plan", "true"), lake.refused()) == ([1] * 1_010, {})


def test_an_inferred_table_outlasts_a_bad_first_record_and_loses_no_later_member(lake):
    lake.create()
    for record in ["text", {"id": 1, "user": {"age": 3}}, {"id": 2, "user": {"new": 1}, "more": [1]}]:
        lake.put([record], key="k")
        lake.flush()
    assert [members(row) for row in lake.rows()] == [
        {"id": 1, "user": {"age": 3, "_rest": None}},
        {"id": 2, "user": {"age": None, "_rest": '{"new":1}'}, "_rest": '{"more":[1]}'},
    ]


def test_evolve_adds_columns_beside_the_changes_of_others(lake):
    lake.make([required("id", pa.int64()), ("user", pa.struct([("age", pa.int64())]))])
    lake.put([{"id": 1, "user": {"age": 3, "tags": ["a"]}, "total": 1.5}])
    assert "ADD COLUMNS (`user`.`tags` array<string>, `total` double);" in lake.preview()
    lake.create("--evolve")
    lake.flush()
    with lake.table().update_schema() as change:
        change.rename_column("total", "amount").add_column("note", StringType(), "a comment")
        change.set_identifier_fields("id")
    lake.put([{"id": 2, "note": "n", "total": "new", "user.age": 4}, {"id": 3, "amount": "many"}])
    lake.flush()
    assert [members(row) for row in lake.rows()] == [
        {"id": 1, "user": {"age": 3, "tags": ["a"]}, "amount": 1.5},
        {"id": 2, "note": "n", "total": "new", "_rest": '{"user.age":4}'},
    ]
    schema = lake.table().schema()
    assert (lake.refused_ids(), schema.find_field("note").doc, schema.identifier_field_ids) == ([3], "a comment", [1])


def test_a_later_member_with_the_name_of_a_record_column_gets_its_own(lake):
    lake.create("--evolve")
    lake.commit(1)
    lake.put([{"id": 2, "_key": "mine"}])
    lake.flush()
    assert [(row["_key"], row["_key__2"]) for row in lake.rows()] == [("1", None), ("2", "mine")]


def test_times_lose_digits_only_on_request(lake):
    lake.put([{"id": 1, "at": "2026-01-02T12:00:00.123456789Z"}])
    assert "--cut-times" in lake.create("--columns", "id bigint, at timestamp")
    lake.flush()
    assert lake.refused_ids() == [1]
    lake.deliver("change", "--cut-times")
    lake.deliver("retry")
    assert str(lake.table().scan().to_arrow()["at"][0].as_py()) == "2026-01-02 12:00:00.123456+00:00"
