"""A delivery honours the properties of a table, warns that it does not, or refuses the table."""

import pyarrow as pa
from pyiceberg.transforms import IdentityTransform


def test_metrics_modes_keep_values_out_of_manifests(lake):
    modes = {"default": "counts", "column.user.email": "None", "column.city": "truncate(2)", "column.id": "full"}
    table = lake.make(
        [("id", pa.int32()), ("user", pa.struct([("email", pa.string())])), ("city", pa.string()), ("n", pa.int32())],
        {f"write.metadata.metrics.{name}": mode for name, mode in modes.items()},
    )
    lake.put([{"id": 1, "user": {"email": "a@example.com"}, "city": "Dresden", "n": 2}])
    lake.create()
    lake.flush()
    [task] = lake.table().scan().plan_files()
    name = table.schema().find_column_name
    bounds = {name(field): (lower, task.file.upper_bounds[field]) for field, lower in task.file.lower_bounds.items()}
    assert bounds == {"id": (b"\1\0\0\0", b"\1\0\0\0"), "city": (b"Dr", b"Ds")}
    assert {name(field) for field in task.file.value_counts} == {"id", "city", "n"}
    assert lake.ids("city = 'Dresden'") == [1]


def test_write_paths_and_disabled_garbage_collection_are_honoured(lake):
    paths = {f"write.{kind}.path": (lake.folder / f"own-{kind}").as_uri() for kind in ("data", "metadata")}
    lake.make(properties=paths | {"gc.enabled": "false", "history.expire.max-snapshot-age-ms": "0"})
    assert "expires no snapshots" in lake.create()
    for number in range(3):
        lake.commit(number)
    folders = {(path.parent.name, path.suffix) for path in lake.folder.rglob("thalweg-*")}
    assert folders == {("own-data", ".parquet"), ("own-metadata", ".avro")}
    assert (len(lake.table().snapshots()), lake.ids()) == (3, [0, 1, 2])


def test_what_the_delivery_does_not_follow_is_named(lake):
    properties = {
        "write.wap.enabled": "true",
        "write.upsert.enabled": "true",
        "identifier-fields.rely": "true",
        "write.format.default": "orc",
        "write.parquet.compression-codec": "brotli",
        "history.expire.max-snapshot-age-ms": "30d",
    }
    table = lake.make([pa.field("id", pa.int64(), nullable=False), ("n", pa.int64())], properties)
    lake.set_properties({"write.object-storage.enabled": "true"})
    with table.update_schema() as schema:
        schema.set_default_value("n", 7).set_identifier_fields("id")
    table.update_sort_order().asc("id", IdentityTransform()).commit()
    said = lake.create()
    for text in [*properties, "identifier fields", "sort order", "location provider", "`n` has a default"]:
        assert text in said
    lake.commit(1)
    lake.wait_for_status("write.upsert.enabled")
    [task] = lake.table().scan().plan_files()
    assert task.file.sort_order_id is None


def test_an_encrypted_table_gets_no_plain_files(lake):
    lake.make()
    # In format version 2, the catalog refuses this property only for a new table.
    lake.set_properties({"encryption.key-id": "key"})
    lake.put_ids([1])
    assert "`encryption.key-id`" in lake.create("--every", "1s")
    assert lake.problem("`encryption.key-id`")
    assert not lake.stored()
