"""Other engines find each row in the partition that they compute, however many partitions a batch has."""

import json
from datetime import date, timedelta

import pyarrow as pa
import pytest
from pyiceberg.transforms import parse_transform

TIMES = ["1969-12-31T23:59:59.999999+00:00", "2017-11-16T22:31:08+00:00", "2024-02-29T00:00:00+00:00"]
COLUMNS = {
    "small": (pa.int32(), [-1, 34, 2**31 - 1]),
    "big": (pa.int64(), [-(2**62), 34, 2**62]),
    "price": (pa.decimal128(9, 2), ["-0.01", "14.20", "1.28"]),
    "name": (pa.string(), ["a", "iceberg", "ü🌊ab"]),
    "raw": (pa.binary(), ["a", "iceberg", "zzzz"]),
    "born": (pa.date32(), [time[:10] for time in TIMES]),
    "seen": (pa.timestamp("us", "UTC"), TIMES),
}
SOURCES = {
    "year": ["born", "seen"],
    "month": ["born", "seen"],
    "bucket[1000]": list(COLUMNS),
    "truncate[3]": ["small", "big", "price", "name", "raw"],
    "identity": ["price", "born"],
}


def planned(lake, column, value):
    """The row count of each file that Iceberg Java would read."""
    return lake.java("plan", json.dumps({"type": "eq", "term": column, "value": value}))


@pytest.mark.parametrize("transform", SOURCES)
def test_readers_prune_an_existing_table_by_its_transform(lake, transform):
    # Without metrics, only partition values can exclude a file.
    properties = {"write.metadata.metrics.default": "none", "commit.manifest.min-count-to-merge": "2"}
    table = lake.make([("id", pa.int64()), *((name, kind) for name, (kind, _) in COLUMNS.items())], properties)
    with table.update_spec() as spec:
        for name in SOURCES[transform]:
            spec.add_field(name, parse_transform(transform))
    lake.put({"id": n} | {name: values[n] for name, (_, values) in COLUMNS.items()} for n in range(3))
    lake.create()
    lake.flush()
    lake.commit(3)
    assert lake.ids() == [0, 1, 2, 3]
    for name in SOURCES[transform]:
        for value in COLUMNS[name][1]:
            assert planned(lake, name, value.encode().hex() if name == "raw" else value) == [1], (name, value)
        where = f"{name} = '{COLUMNS[name][1][1]}'"
        if (transform, name) == ("truncate[3]", "price"):
            # DuckDB 2.0.0 fails an internal assertion when it truncates the constant of this filter.
            assert lake.table().scan(where).to_arrow()["id"].to_pylist() == [1]
        elif name != "raw":
            assert lake.ids(where) == [1]


def test_a_new_table_gets_its_transforms_and_follows_later_changes(lake):
    def write(number):
        lake.put([{"id": number, "seen": TIMES[number], "born": "1969-12-31", "shop": 34, "name": "iceberg"}])
        lake.flush()
        [task] = lake.table().scan(f"id = {number}").plan_files()
        return [task.file.partition[n] for n in range(len(task.file.partition))]

    lake.create("--partitions", "month(seen),years(born),bucket(16, shop),truncate(name, 3)")
    assert write(1) == [574, -1, 3, "ice"]
    with lake.table().update_spec() as spec:
        spec.remove_field("shop_bucket").add_field("id", parse_transform("void"))
    assert write(2) == [649, -1, "ice", None]
    assert planned(lake, "shop", 34) == [1, 1]


def test_an_unordered_backfill_writes_one_file_per_partition(lake):
    days = [str(date(2020, 1, 1) + timedelta(n)) for n in range(1_100)]
    lake.put([*({"id": n, "born": days[n % 1_100]} for n in range(2_200)), {"id": 0.5, "born": days[-1]}], key="k")
    lake.create("--partitions", "day(born)", "--columns", "id int, born date")
    lake.gateway.at_commit(lambda _: (409, b"{}"))
    lake.flush()
    assert (lake.refused_ids(), lake.java("plan", "true")) == ([0.5], [2] * 1_100)
    summary = lake.table().current_snapshot().summary
    assert (summary["total-records"], summary["total-data-files"]) == ("2200", "1100")
    assert lake.ids(f"born = '{days[7]}'") == [7, 1_107]

    lake.set_properties({"commit.manifest.min-count-to-merge": "2"})
    lake.commit(-1)
    table = lake.table()
    [merged] = table.current_snapshot().manifests(table.io)
    assert sorted(entry.sequence_number for entry in merged.fetch_manifest_entry(table.io)) == [1] * 1_100 + [2]


def test_a_backfill_that_fails_between_its_commits_writes_and_refuses_each_record_once(lake):
    lake.make().update_spec().add_identity("id").commit()
    lake.put(({"id": n} for n in ["first", *range(10_050), "last"]), key="k")
    lake.gateway.at_commit(lambda send: send())
    refused = lake.gateway.at_commit(lambda _: (403, b"{}"))
    lake.create()
    lake.flush()
    assert (refused.is_set(), lake.gateway.commits) == (True, [200, 200])
    assert sorted(task.file.partition[0] for task in lake.table().scan().plan_files()) == list(range(10_050))
    assert lake.refused_ids() == ["first", "last"]
    assert sum(len(content.splitlines()) for content in lake.error_objects().values()) == 2
