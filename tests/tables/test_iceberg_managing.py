"""Logins, storage, seek and retry, and what a delivery says of a table that it cannot write."""

import pyarrow as pa
import pytest
from pyarrow.fs import LocalFileSystem, SubTreeFileSystem
from pyiceberg.types import LongType

from database import succeed
from lakehouse import CLIENT, CLOUD


def test_a_table_in_s3(lake, tmp_path):
    storage = CLOUD["Storage"]()
    succeed(lake.cluster, "connection", "put", "bucket", "--url", storage.url, "--key-id", "k", given=CLOUD["SECRET"])
    lake.create("--storage-connection", "bucket", "--location", "s3://lake/orders/", "--warehouse", "eu & us")
    lake.commit(1)
    lake.commit(2)
    # The mock has no ranges, so pyiceberg reads a copy of the bucket.
    for upload in storage.below("lake/orders/"):
        (tmp_path / upload.name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / upload.name).write_bytes(upload.body)
    table = lake.table()
    table.io.fs_by_scheme = lambda *_: SubTreeFileSystem(str(tmp_path), LocalFileSystem())
    assert sorted(table.scan().to_arrow()["id"].to_pylist()) == [1, 2]
    assert lake.gateway.requests[0].query == {"warehouse": "eu & us"}
    storage.shutdown()


def test_a_client_renews_its_token_and_no_error_has_a_secret(lake):
    for options, remedy in [([], "a valid token"), (["--key-id", CLIENT[0]], "check the client ID and secret")]:
        lake.connect("mistaken&hidden", *options)
        said = lake.preview()
        assert remedy in said and "mistaken" not in said
    lake.connect(CLIENT[1], "--key-id", CLIENT[0])
    lake.create()
    lake.commit(1)
    lake.gateway.token = "the-next-token"
    lake.commit(2)
    lake.connect(CLIENT[1], "--key-id", CLIENT[0], path="/realm/token")
    lake.commit(3)
    assert lake.ids() == [1, 2, 3]
    assert any(request.path == "/realm/token" for request in lake.gateway.requests)


def test_a_seek_writes_rows_again_unless_only_the_missing_are_wanted(lake):
    lake.create()
    lake.commit(1, 2)
    for options, ids in [(["--only-missing"], [1, 2]), ([], [1, 1, 2, 2])]:
        lake.deliver("seek", "--to", "oldest", "--yes", *options)
        lake.flush()
        assert lake.ids() == ids


def test_a_successor_is_warned_of_rows_and_can_continue_from_the_positions(lake):
    lake.make()
    assert "--continue-from" not in lake.create()
    lake.commit(1, 2)
    lake.deliver("delete", "--now", "--yes")
    assert "--continue-from" in lake.preview()
    lake.create("--continue-from", lake.name)
    lake.commit(3)
    assert lake.ids() == [1, 2, 3]


def test_declared_columns_that_do_not_change_the_table_are_pointed_out(lake):
    lake.create("--columns", "id smallint, v decimal(5,2)")
    lake.commit(1)
    warnings = lake.deliver("change", "--columns", "ID smallint, v decimal(8,3), w int")
    assert "(`v` remains decimal(5,2), `w` is not added)" in warnings
    assert "differs from" not in lake.deliver("change", "--columns", "id int, v decimal(5,2), w int", "--evolve")


def test_a_retry_that_is_repeated_writes_nothing_again(lake):
    lake.put([{"id": 1}, {"id": 2**40}, {"id": 3, "n": 2**40}], key="k")
    lake.create("--columns", "id int, n int")
    lake.flush()
    objects = lake.error_objects()
    for column in ("id", "n"):
        lake.table().update_schema().update_column(column, LongType()).commit()
        for path in lake.error_objects():
            path.unlink()
        for path, content in objects.items():
            path.write_bytes(content)
        lake.cluster.attempt("deliver", "retry", lake.name)
        assert (lake.ids(), lake.refused_ids()) == ([1, 2**40], [3])
    lake.deliver("retry")
    assert (lake.ids(), lake.refused()) == ([1, 3, 2**40], {})


def test_a_table_is_awaited_and_written_after_its_upgrade(lake):
    lake.put_ids([1])
    assert "does not exist" in lake.create("--must-exist", "--every", "1s")
    assert lake.problem("does not exist")
    lake.make(properties={"format-version": "1"})
    lake.append(0)
    assert "format version 1" in lake.preview()
    lake.table().transaction().upgrade_table_version(2).commit_transaction()
    lake.flush()
    assert lake.ids() == [0, 1]


def test_types_transforms_and_folders_are_refused_by_name(lake):
    assert "under `outgoing_dir`" in lake.preview("--location", (lake.cluster.folder / "beside").as_uri())
    lake.make([("id", pa.int64()), ("opens", pa.time64("us")), ("ratio", pa.float64())])
    assert "`opens` has the type `time`" in lake.preview()
    lake.table().update_schema().delete_column("opens").commit()
    lake.table().update_spec().add_identity("ratio").commit()
    assert "`identity` to the type `double`, which is not supported" in lake.preview()


def test_a_reply_that_is_too_large_or_no_table_is_reported(lake, monkeypatch):
    for body, cause in [
        (b" " * (17 << 20), "exceeds 16 MiB"),
        (b"<html>", "not Iceberg table metadata"),
        (b'{"metadata": {"format-version": 3}}', "format version 3"),
    ]:
        monkeypatch.setattr(lake.catalog, "call", lambda *_, body=body: (200, body))
        assert cause in lake.preview()


def test_bad_settings_are_refused_at_once(lake):
    for options, cause in [
        (["--partitions", "week(at)"], "`week(at)` is not a valid partition"),
        (["--partitions", "bucket(0,id)"], "N is at least 1"),
        (["--partitions", "day(at),hour(at)"], "twice"),
        (["--partitions", "day(id)", "--columns", "id int"], "`day` to the type `int`"),
        (["--partitions", "region", "--columns", "id int"], "no column `region`"),
        (["--location", "lake"], "s3://BUCKET/FOLDER"),
    ]:
        assert cause in lake.cluster.attempt("deliver", "create", lake.name, *lake.options(), *options).stderr
    lake.url = lake.catalog.url
    with pytest.raises(AssertionError, match="not for this catalog"):
        lake.create()
    assert lake.cluster.attempt("deliver", "describe", lake.name).returncode


def test_a_skip_is_undone_without_writing_the_rows_before_it_again(lake):
    lake.create()
    lake.commit(1)
    lake.pause()
    lake.put_ids([2])
    lake.deliver("seek", "--to", "latest", "--yes")
    lake.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    lake.deliver("resume")
    lake.flush()
    assert lake.ids() == [1, 2]
