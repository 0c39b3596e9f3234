"""A delivery merges and expires what it has written, beside other programs."""

from contextlib import closing
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from lakehouse import NUMBERS, Lake, running

EAGER = {"commit.manifest.min-count-to-merge": "3", "history.expire.max-snapshot-age-ms": "0"}


def test_all_readers_agree_after_300_commits_and_a_foreign_append(lake):
    # Each record fills a batch.
    records = [{"id": n, "total": f"{n}.05", "region": f"r{n % 3}", "note": f"ü{n}" * 400} for n in range(300)]
    lake.create(
        "--size",
        "1KiB",
        "--partitions",
        "region",
        "--columns",
        "id bigint, total decimal(9,2), region string, note string",
    )
    lake.put(records[:150], key="k")
    lake.flush()
    lake.table().append(pa.table({"id": [-1], "region": ["other"]}))
    lake.put(records[150:], key="k")
    lake.flush()
    foreign, *rows = lake.rows()
    assert (foreign["id"], foreign["region"]) == (-1, "other")
    assert [{name: row[name] for name in records[0]} for row in rows] == [
        record | {"total": Decimal(record["total"])} for record in records
    ]
    table = lake.table()
    assert len(table.snapshots()) == int(table.current_snapshot().summary["total-records"]) == 301
    assert len(table.current_snapshot().manifests(table.io)) < 10
    assert lake.java("plan", "true") == [1] * 301


def sequences(lake):
    return sorted(snapshot.sequence_number for snapshot in lake.table().snapshots())


def compact(lake):
    """Merges the files with at most 50 rows."""
    small = [task.file.file_path for task in lake.table().scan().plan_files() if task.file.record_count <= 50]
    merged = lake.folder / "data" / f"compacted-{next(NUMBERS)}.parquet"
    pq.write_table(pa.concat_tables(pq.read_table(path) for path in small), merged)
    lake.java("compact", ",".join([str(merged), *small]))


@pytest.fixture(scope="module")
def old_catalog():
    """Up to this version, expiry takes the snapshots before a gap in the history for rolled-back ones."""
    with running("1.9.2") as started:
        yield started


@pytest.fixture(params=["old_catalog", "catalog"])
def maintained(request, cluster):
    """A delivery that expires snapshots as early as it can, with each version of Iceberg Java."""
    with closing(Lake(cluster, request.getfixturevalue(request.param))) as lake:
        lake.make(properties=EAGER)
        lake.create()
        yield lake


def test_compaction_and_expiry_beside_a_delivery_lose_no_rows(maintained):
    lake = maintained
    lake.commit(*range(50))
    lake.commit(*range(50, 100))
    compact(lake)
    for number in range(100, 104):
        lake.commit(number)
    compact(lake)
    lake.java("rewrite-manifests")
    lake.java("expire")
    assert lake.ids() == list(range(104))
    lake.commit(104)
    # This maintenance runs after the delivery has prepared its commit.
    ended = lake.gateway.at_commit(lambda send: (compact(lake), lake.java("expire"), send())[-1])
    lake.commit(105)
    assert (ended.is_set(), lake.ids()) == (True, list(range(106)))
    assert lake.stored() >= lake.named()


@pytest.mark.parametrize("cleanup", ["incremental", "reachable"])
def test_the_file_with_deleted_rows_leaves_the_storage(maintained, cleanup):
    lake = maintained
    lake.commit(1, 2)
    lake.table().delete("id = 1")
    for number in range(3, 6):
        lake.commit(number)
        assert lake.stored() == lake.named()
    if cleanup == "reachable":
        # With a second ref, Java 1.9 compares the reachable files before and after the expiry, as Spark always does.
        lake.table().manage_snapshots().create_tag(lake.table().current_snapshot().snapshot_id, "now").commit()
    lake.java("expire")
    stored = [number for path in lake.folder.rglob("*.parquet") for number in pq.read_table(path)["id"].to_pylist()]
    assert sorted(stored) == lake.ids() == [2, 3, 4, 5]


def test_expiry_waits_for_tags_and_branches_and_deletes_exactly_the_unused_files(lake):
    lake.make(properties=EAGER)
    lake.create()
    oldest = []
    for number in range(1, 12):
        lake.commit(number)
        oldest.append(sequences(lake)[0])
        assert sequences(lake) == list(range(oldest[-1], number + 1))
        assert lake.stored() == lake.named()
        table = lake.table()
        head = table.current_snapshot().snapshot_id
        if number == 3:
            table.manage_snapshots().create_tag(head, "report").commit()
        if number == 6:
            assert len(table.scan().use_ref("report").to_arrow()) == 3
            table.manage_snapshots().remove_tag("report").commit()
        if number == 7:
            table.manage_snapshots().create_branch(head, "audit").commit()
        if number == 9:
            assert len(table.scan().use_ref("audit").to_arrow()) == 7
            table.manage_snapshots().remove_branch("audit").commit()
    assert oldest == [1, 1, 2, 3, 3, 3, 6, 6, 6, 9, 10]
    assert lake.ids() == list(range(1, 12))


def test_status_reports_a_gap_and_large_metadata_until_another_engine_expires_snapshots(lake):
    lake.make()
    for number in range(3):
        lake.append(number)
    lake.table().maintenance.expire_snapshots().by_id(lake.table().snapshots()[1].snapshot_id).commit()
    lake.table().append(pa.table({"id": [3]}), snapshot_properties={"padding": "x" * (4 << 20)})
    assert "history has a gap" in lake.create()
    warnings = ["history has a gap", "exceeds 4 MiB, and the delivery stops at 16 MiB"]
    for warning in warnings:
        lake.wait_for_status(warning)
    lake.commit(4)
    lake.java("rewrite-manifests")
    lake.java("expire")
    for warning in warnings:
        lake.wait_for_status(warning, is_shown=False)
    assert lake.ids() == list(range(5))


def test_deletes_compaction_and_expiry_by_others_survive(lake):
    lake.make(properties=EAGER)
    lake.create()
    lake.put([{"id": 0}, {"id": 1}], key="k")
    lake.flush()
    [task] = lake.table().scan().plan_files()
    columns = [("file_path", pa.string(), "2147483546"), ("pos", pa.int64(), "2147483545")]
    schema = pa.schema(pa.field(name, kind, False, {"PARQUET:field_id": number}) for name, kind, number in columns)
    pq.write_table(pa.table([[task.file.file_path], [0]], schema=schema), lake.folder / "deletes.parquet")
    lake.java("delete-row", lake.folder / "deletes.parquet")
    for number in range(2, 6):
        lake.commit(number)
    assert lake.ids() == [1, 2, 3, 4, 5]
    lake.java("rewrite-manifests")
    lake.commit(6)
    lake.table().overwrite(lake.table().scan().to_arrow())
    lake.java("expire")
    assert len(lake.table().snapshots()) == 1
    lake.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    lake.commit(7)
    assert (lake.ids(), sorted(lake.java("plan", "true"))) == (list(range(1, 8)), [1, 6])
