"""A delivery merges and expires what it has written, beside other programs."""

from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq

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


def test_expiry_deletes_exactly_the_files_that_no_snapshot_names(lake):
    lake.make(properties=EAGER)
    lake.create()
    for number in range(12):
        if number == 6:
            lake.append(number)
        else:
            lake.commit(number)
        table = lake.table()
        head = table.current_snapshot().snapshot_id
        if number == 1:
            table.manage_snapshots().create_branch(head, "audit").commit()
        if number == 4:
            table.manage_snapshots().create_tag(head, "report").commit()
        assert lake.stored() == lake.named()
    assert sorted(snapshot.sequence_number for snapshot in table.snapshots()) == [1, 2, 5, 7, 11, 12]
    assert [len(table.scan().use_ref(name).to_arrow()) for name in ("audit", "report")] == [2, 5]
    assert lake.ids() == list(range(12))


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
