"""The objects of a delivery and the log are one table, without a gap or a double."""

import base64
import hashlib
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

import shop
from cluster import eventually

COUNT = "SELECT count(*) AS n, count(DISTINCT id) AS ids, count(_data) AS in_log FROM history.kept"


def test_each_record_is_there_once_wherever_the_delivery_is(cluster):
    def ask(query):
        return cluster.run("sql", "--archive-dir", str(cluster.delivered), query)

    cluster.run("stream", "create", "kept", "--shards", "2")
    for name in ("archive", "archive-2"):
        to = ["--to", "file:///kept/", "--format", "parquet", "--every", "1s" if name == "archive" else "15min"]
        cluster.run("deliver", "create", name, "--stream", "kept", *to)
    cluster.put("kept", [("k", {"id": 0, "total": 1, "Earlier": "only here"})])
    for name in ("archive", "archive-2"):
        cluster.run("deliver", "flush", name)
    assert "several deliveries" in cluster.attempt("sql", COUNT).stderr
    cluster.run("deliver", "delete", "archive-2", "--yes")

    def write():
        for part in range(10):
            cluster.put("kept", map(shop.order, range(part * 50 + 1, part * 50 + 51)))
            if part in (3, 6):
                cluster.run("stream", "scale", "kept", "--shards", "3" if part == 3 else "2")

    with ThreadPoolExecutor() as threads:
        writing = threads.submit(write)
        while not writing.done():
            (counted,) = ask(COUNT)
            assert counted["n"] == counted["ids"]
        writing.result()
    cluster.run("deliver", "flush", "archive")
    cluster.run("deliver", "pause", "archive")
    cluster.put("kept", map(shop.order, range(501, 600)))
    assert ask(COUNT)[0] | {"in_log": 0} == {"n": 600, "ids": 600, "in_log": 0}
    assert ask(COUNT)[0]["in_log"] <= 99

    middle = cluster.records("kept")[300]["arrived"]
    rows = "SELECT id, total, isGift, address, tags, earlier, _time, _key, _shard, _seq FROM {} WHERE {} ORDER BY id"
    for condition in ("true", f"_time >= '{middle}'", f"_time < '{middle}' AND _key = 'customer-3'"):
        assert ask(rows.format("history.archive", condition)) == ask(rows.format("kept", condition))


class Archived:
    """A stream and a delivery of the same name. Its records have the ids from 0 on."""

    def __init__(self, cluster, name, *options, prefix="", layout="parquet"):
        self.cluster, self.name, self.count = cluster, name, 0
        self.settings = ["--stream", name, "--to", f"file:///{name}/{prefix}", "--format", layout, *options]
        cluster.run("stream", "create", name, "--shards", "2")
        self.deliver("create", *self.settings)

    def deliver(self, verb, *options):
        self.cluster.run("deliver", verb, self.name, *options)

    def write(self, count, **members):
        self.cluster.put(self.name, [(f"k{n % 7}", {"id": self.count + n, **members}) for n in range(count)])
        self.count += count
        self.deliver("flush")

    def trim(self):
        self.cluster.run("stream", "trim", self.name, "--before", "now", "--yes")
        eventually(lambda: not self.cluster.records(self.name))

    def ask(self, columns, condition="true"):
        query = f"SELECT {columns} FROM history.{self.name} WHERE {condition}"
        return self.cluster.attempt("sql", "--archive-dir", str(self.cluster.delivered), query)

    def row(self, columns, condition="true"):
        ended = self.ask(columns, condition)
        assert ended.returncode == 0, ended.stderr
        return list(json.loads(ended.stdout).values())

    def check(self):
        assert self.row("count(*), count(DISTINCT id)") == [self.count] * 2


def test_a_prefix_without_its_last_slash_and_another_extension_hide_no_object(cluster):
    archived = Archived(cluster, "slashless", "--extension", ".pq", prefix="day=!{timestamp:yyyy-MM-dd}")
    archived.write(50)
    assert archived.row("count(*), count(_data)") == [50, 0]


@pytest.mark.parametrize(
    ("name", "layout", "change", "said"),
    [
        ("reformatted", "lines", ["--format", "parquet"], "is not Parquet"),
        ("moved", "parquet", ["--to", "file:///elsewhere/"], "50 delivered records are not in"),
    ],
)
def test_records_from_before_a_change_come_from_the_log_or_are_missed_aloud(cluster, name, layout, change, said):
    archived = Archived(cluster, name, layout=layout)
    archived.write(50)
    archived.deliver("change", *change)
    archived.check()
    archived.trim()
    archived.write(5)
    refused = archived.ask("count(*)")
    assert (refused.returncode, said in refused.stderr) == (1, True), refused.stderr
    assert archived.row("count(*)", re.search("_time >= '.*?'", refused.stderr)[0]) == [5]


def test_records_that_were_delivered_again_count_once(cluster):
    archived = Archived(cluster, "again")
    archived.write(1_000)
    archived.deliver("delete", "--yes")
    archived.deliver("create", *archived.settings)
    archived.write(1)
    archived.check()
    archived.deliver("seek", "--to", "trim-horizon", "--yes")
    archived.check()
    archived.write(1)
    archived.trim()
    archived.check()


def test_a_stream_that_was_made_again_keeps_its_history(cluster):
    Archived(cluster, "reborn").write(1_000)
    cluster.run("deliver", "delete", "reborn", "--yes")
    cluster.run("stream", "delete", "reborn", "--yes")
    eventually(lambda: cluster.attempt("stream", "describe", "reborn").returncode == 3)
    archived = Archived(cluster, "reborn")
    archived.count = 1_000
    archived.check()
    archived.write(1)
    archived.check()


def test_the_columns_are_those_of_all_objects(cluster):
    archived = Archived(cluster, "varied")
    archived.write(1, total=None, large=2**63 - 1)
    archived.write(1, total=10, coupon="x")
    archived.write(1, total=0.25, large=0.5)
    archived.write(1)
    for _ in ("with the log", "without it"):
        assert archived.row("sum(total), max(coupon), max(large)::text") == [10.25, "x", f"{2**63 - 1}.0"]
        archived.trim()


def test_refused_parts_of_a_packed_record_are_in_the_log_then_mentioned_and_after_a_retry_no_copies(cluster):
    def field(number, content):
        return bytes([number << 3 | 2, len(content)]) + content

    archived = Archived(cluster, "refused", "--columns", "id int, n int")
    parts = [field(3, bytes([1 << 3, 0]) + field(3, data)) for data in (b'{"id":0,"n":1}', b'{"id":1,"n":"x"}')]
    message = field(1, b"k") + b"".join(parts)
    packed = base64.b64encode(b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()).decode()
    cluster.run("put", "refused", "--input", "json", given=json.dumps({"partition_key": "k", "data_base64": packed}))
    cluster.put("refused", [("k", '{"id": 2} {"id": 3}')])
    archived.count = 4
    archived.deliver("flush")
    archived.check()
    archived.trim()
    assert "1 records in the error output" in archived.ask("count(*)").stderr
    archived.deliver("change", "--columns", "id int, n string")
    archived.deliver("retry")
    archived.check()


def test_numbers_that_became_texts_in_the_archive_are_mentioned(cluster):
    archived = Archived(cluster, "texts")
    archived.write(1, v=9.5)
    archived.write(1, v=10**16 + 1)
    assert "as in v::numeric" in archived.ask("max(v)").stderr
    assert archived.row("max(v::numeric)::bigint") == [10**16 + 1]


def test_a_seek_does_not_hide_that_records_are_elsewhere(cluster):
    archived = Archived(cluster, "sought")
    archived.write(5)
    archived.trim()
    archived.deliver("change", "--to", "file:///sought-anew/")
    archived.deliver("seek", "--to", "trim-horizon", "--yes")
    archived.write(1)
    assert "may lack records from before" in archived.ask("count(*)").stderr


def test_objects_of_a_deleted_delivery_are_mentioned_and_can_be_adopted(cluster):
    archived = Archived(cluster, "orphaned")
    archived.write(5)
    archived.trim()
    archived.deliver("delete", "--yes")
    cluster.run("deliver", "create", "heir", *archived.settings)
    assert "objects of a deleted delivery" in archived.ask("count(*)").stderr
    for path in list((cluster.delivered / "orphaned").rglob("*.parquet")):
        path.rename(path.with_name(path.name.replace("orphaned", "heir")))
    archived.check()
