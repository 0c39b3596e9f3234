"""Values arrive unchanged, in the right partition, within the bounds of their file."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow as pa
import pytest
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
    bad |= {'{"flag": true}': "`id` is required", '{"other": 1}': "no value for any column", "text": "not JSON"}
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
    lake.set_properties({"commit.manifest.min-count-to-merge": "2"})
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


@pytest.mark.parametrize("options", [[], ["--evolve"]], ids=["fixed", "evolving"])
def test_an_inferred_table_neither_refuses_nor_changes_later_values(lake, options):
    lake.create(*options)
    first = {"id": 1, "mag": 2, "zip": 10115, "code": "01067"}
    for record in [first, {"id": 2**60 + 1, "mag": 2.5, "zip": "01067", "code": "007"}]:
        lake.put([record])
        lake.flush()
    second = {"id": 2**60 + 1, "mag": 2.5, "code": "007", "_rest": '{"zip":"01067"}'}
    assert ([members(row) for row in lake.rows()], lake.refused()) == ([first, second], {})
    lake.wait_for_status("`zip`")


def test_a_renamed_column_is_reported_and_its_records_can_be_refused(lake):
    lake.create("--columns", "id bigint, total double")
    lake.commit(1)
    lake.table().update_schema().rename_column("total", "amount").commit()
    lake.put([{"id": 2, "total": 2.5}])
    lake.flush()
    lake.wait_for_status("`total`")
    lake.deliver("change", "--unmapped", "refuse")
    lake.put([{"id": 3, "total": 3.5}])
    lake.flush()
    assert lake.refused_ids() == [3]
    lake.deliver("change", "--map", "amount=total")
    lake.deliver("retry")
    assert [row["amount"] for row in lake.rows()] == [None, None, 3.5]


@pytest.mark.parametrize(("kind", "stored"), [(pa.binary(), b"\0\xff"), (pa.string(), "\\x00ff")])
def test_binary_and_null_keys_are_stored_in_their_partitions(lake, kind, stored):
    lake.make([("id", pa.int64()), ("_key", kind)]).update_spec().add_identity("_key").commit()
    records = [
        {"partition_key": "a", "binary_key_base64": "AP8=", "data": '{"id": 1}'},
        {"partition_key": "p0", "null_key": True, "data": '{"id": 2}'},
    ]
    lake.cluster.run("put", lake.name, "--input", "json", given="\n".join(map(json.dumps, records)))
    lake.create()
    lake.flush()
    scan = lake.table().scan()
    assert scan.to_arrow().sort_by("id")["_key"].to_pylist() == [stored, None]
    assert {task.file.partition[0] for task in scan.plan_files()} == {stored, None}


def test_the_time_unit_applies_to_the_column_and_its_partition(lake):
    lake.put([{"id": 1, "due": 253402214400000}])
    lake.create("--columns", "id bigint, due timestamp", "--partitions", "year(due)")
    lake.flush()
    [reason] = lake.refused().values()
    assert "--time-unit" in reason
    lake.deliver("change", "--time-unit", "ms")
    lake.deliver("retry")
    [row] = lake.rows("due > '9999-01-01T00:00:00+00:00'")
    assert row["due"] == datetime(9999, 12, 31, tzinfo=UTC)


@pytest.mark.parametrize(
    "columns", ["", "id int, born date, total decimal(9,2), raw binary"], ids=["schema", "declared"]
)
def test_change_events_become_a_typed_change_log(lake, columns):
    decimal = {
        "name": "org.apache.kafka.connect.data.Decimal",
        "parameters": {"scale": "2", "connect.decimal.precision": "9"},
    }
    fields = [
        {"field": "id", "type": "int32"},
        {"field": "born", "type": "int32", "name": "io.debezium.time.Date"},
        {"field": "total", "type": "bytes", **decimal},
        {"field": "raw", "type": "bytes"},
    ]
    images = [{"field": name, "type": "struct", "optional": True, "fields": fields} for name in ("before", "after")]
    schema = {"type": "struct", "fields": [*images, {"field": "op", "type": "string"}]}
    image = {"born": 1, "total": "B8Y=", "raw": "/wA="}
    events = [
        {"op": "c", "before": None, "after": {"id": 1, **image}},
        {"op": "d", "before": {"id": 2, **image}, "after": None},
    ]
    lake.put([{"schema": schema, "payload": event} for event in events], key="k")
    lake.create(
        "--change-events",
        "debezium",
        "--partitions",
        "month(born),truncate(1,raw)",
        *(["--columns", columns] if columns else []),
    )
    lake.flush()
    assert lake.refused() == {}
    values = {"born": date(1970, 1, 2), "total": Decimal("19.90"), "raw": b"\xff\0"}
    assert [members(row) for row in lake.rows()] == [
        {"id": 1, "_op": "insert", **values},
        {"id": 2, "_op": "delete", **values},
    ]
    [task] = lake.table().scan().plan_files()
    assert (task.file.partition[0], task.file.partition[1]) == (0, b"\xff")


def test_evolve_widens_columns_with_the_schema_of_the_records(lake):
    lake.create("--change-events", "debezium", "--evolve", "--partitions", "bucket(4,id)")
    versions = [("int32", "float", 1, 0.5), ("int64", "double", 2**40, 0.1 + 0.2), ("int32", "float", 2, 0.25)]
    for integer, real, number, ratio in versions:
        fields = [{"field": "id", "type": integer}, {"field": "ratio", "type": real}]
        envelope = [{"field": "after", "type": "struct", "fields": fields}, {"field": "op", "type": "string"}]
        event = {"op": "c", "after": {"id": number, "ratio": ratio}}
        lake.put([{"schema": {"type": "struct", "fields": envelope}, "payload": event}], key="k")
        lake.flush()
    assert [(row["id"], row["ratio"]) for row in lake.rows()] == [(1, 0.5), (2, 0.25), (2**40, 0.1 + 0.2)]
    assert [str(schema.find_type("id")) for schema in lake.table().metadata.schemas] == ["int", "long"]


def test_an_inferred_table_outlasts_a_bad_first_record_and_loses_no_later_member(lake):
    lake.create()
    for record in ["text", {"id": 1, "user": {"age": 3}}, {"id": 2, "user": {"new": 1}, "more": [1]}]:
        lake.put([record], key="k")
        lake.flush()
    assert [members(row) for row in lake.rows()] == [
        {"id": 1, "user": {"age": 3, "_rest": None}},
        {"id": 2, "user": {"age": None, "_rest": '{"new":1}'}, "_rest": '{"more":[1]}'},
    ]


def test_a_field_that_was_null_at_first_gets_its_column_with_its_first_value(lake):
    lake.create()
    first = {"id": 1, "Gross": None, "user": {"age": 3, "name": None}}
    for record in [first, {"id": 2, "Gross": 1.5, "more": 1}, {"id": 3, "user": {"name": "a"}}]:
        lake.put([record])
        lake.flush()
    assert [members(row) for row in lake.rows()[1:]] == [
        {"id": 2, "Gross": 1.5, "_rest": '{"more":1}'},
        {"id": 3, "user": {"age": None, "name": "a", "_rest": None}},
    ]


def test_a_table_without_the_operation_refuses_deletes(lake):
    lake.make([("id", pa.int64())])
    lake.put([{"op": "c", "after": {"id": 1}}, {"op": "d", "before": {"id": 1}}], key="k")
    lake.create("--change-events", "debezium")
    lake.flush()
    assert (len(lake.rows()), ["no column `_op`" in reason for reason in lake.refused().values()]) == (1, [True])


def test_evolve_adds_columns_beside_the_changes_of_others(lake):
    lake.make([required("id", pa.int64()), ("user", pa.struct([("age", pa.int64())]))])
    lake.put([{"id": 1, "user": {"age": 3, "tags": ["a"]}, "total": 1.5}])
    assert "ADD COLUMNS (`user`.`tags` array<string>, `total` double);" in lake.preview()
    lake.create("--evolve")
    lake.flush()
    with lake.table().update_schema() as change:
        change.rename_column("total", "amount").add_column("note", StringType(), "a comment")
        change.set_identifier_fields("id")
    lake.put(
        [
            {"id": 2, "note": "n", "total": "new", "user.age": 4},
            {"id": 3, "user": {"age": "old"}},
            {"id": 4, "amount": "many"},
        ]
    )
    lake.flush()
    assert [members(row) for row in lake.rows()] == [
        {"id": 1, "user": {"age": 3, "tags": ["a"], "_rest": None}, "amount": 1.5},
        {"id": 2, "note": "n", "total": "new", "_rest": '{"user.age":4}'},
        {"id": 4, "_rest": '{"amount":"many"}'},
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
