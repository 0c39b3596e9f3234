"""A delivery with a key loads the compacted records of a topic, and then follows it."""

import json
import os
from contextlib import closing

import pytest

from brokers import Brokers
from cluster import eventually
from compacted import EAGER, NODE_SETTINGS
from database import Shop, succeed

INVALID = 2
MIRRORING = ["--key", "id", "--tombstones", "delete", "--map", "id=_key"]


class Mirror(Shop):
    def __init__(self, cluster, server):
        super().__init__(cluster, server)
        self.topic = f"{self.name}-topic"
        self.source = {}
        settings = [f"--kafka-setting={name}={value}" for name, value in EAGER.items()]
        cluster.run("stream", "create", self.topic, "--partitions", "4", "--shards", "2", *settings)
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, v text, _seq text)")

    def options(self, table=None):
        return ["--stream", self.topic, *super().options()[2:]]

    def write(self, values):
        """`None` is a tombstone."""
        self.source |= values
        contents = {key: {"data": json.dumps({"v": v})} if v else {"tombstone": True} for key, v in values.items()}
        lines = (json.dumps({"partition_key": str(key), **content}) for key, content in contents.items())
        self.cluster.run("put", self.topic, "--input", "json", given="\n".join(lines))

    def await_compaction(self, shards=(0, 1)):
        eventually(lambda: not any(self.cluster.records(self.topic, "--shard", str(shard)) for shard in shards))

    def assert_equal(self):
        self.flush()
        assert dict(self.sql("SELECT id, v FROM orders")) == {key: v for key, v in self.source.items() if v}
        assert not self.refused()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(Brokers(tmp_path_factory.mktemp("compacting"), 1, **NODE_SETTINGS)) as started:
        yield started


@pytest.fixture
def mirror(cluster, server):
    with closing(Mirror(cluster, server)) as made:
        made.write(dict.fromkeys(range(100), "first"))
        made.write({1: "second", 2: None})
        made.await_compaction()
        yield made


def test_all_keys_are_loaded_and_followed_also_after_a_split_and_a_seek(cluster, mirror):
    assert "--key" in cluster.attempt("deliver", "create", mirror.name, *mirror.options()).stderr
    mirror.create(*MIRRORING)
    mirror.assert_equal()
    cluster.run("stream", "split", mirror.topic, "0")
    mirror.write(dict.fromkeys(range(3, 20)) | dict.fromkeys(range(90, 110), "third"))
    mirror.assert_equal()
    mirror.await_compaction([1, 2, 3])
    mirror.sql("TRUNCATE orders")
    mirror.deliver("seek", "--to", "oldest", "--yes")
    mirror.assert_equal()
    # The node may have noticed the truncation before the seek, and reports its recovery only within seconds.
    eventually(lambda: cluster.attempt("status").returncode == 0)


def test_a_load_applies_the_tombstones_that_have_replaced_delete_events(cluster, server):
    def records(number, op):
        key, event = json.dumps({"id": number}), {"op": op, "before" if op == "d" else "after": {"id": number}}
        yield json.dumps({"partition_key": key, "data": json.dumps(event)})
        if op == "d":
            yield json.dumps({"partition_key": key, "tombstone": True})

    with closing(Mirror(cluster, server)) as mirror:
        lines = [*records(1, "c"), *records(2, "c"), *records(1, "d")]
        cluster.run("put", mirror.topic, "--input", "json", given="\n".join(lines))
        mirror.await_compaction()
        mirror.sql("INSERT INTO orders (id) VALUES (1)")
        mirror.create("--key", "id", "--change-events", "debezium")
        mirror.flush()
        assert (mirror.ids(), mirror.refused()) == ([2], {})


def test_a_split_of_an_idle_topic_keeps_the_rows_and_the_counts(cluster, mirror):
    def counts():
        health = mirror.describe()["health"]
        return health["records_done"], health["records_refused"]

    mirror.sql("ALTER TABLE orders ADD CONSTRAINT picky CHECK (id < 80 OR id >= 100)")
    mirror.create(*MIRRORING)
    mirror.flush()
    assert counts() == (80, 20)
    versions = mirror.sql("SELECT xmin::text FROM orders ORDER BY id")
    cluster.run("stream", "change", mirror.topic, "--kafka-setting=min.compaction.lag.ms=10000")
    cluster.run("stream", "split", mirror.topic, "0")
    eventually(lambda: len(cluster.run("stream", "shards", mirror.topic)) == 3)
    mirror.flush()
    assert mirror.sql("SELECT xmin::text FROM orders ORDER BY id") == versions
    eventually(lambda: counts() == (80, 20))
    mirror.write(dict.fromkeys(range(100, 120), "later"))
    mirror.flush()
    assert counts() == (100, 20)
    assert not mirror.describe()["health"]["partial_counts"]
    mirror.sql("ALTER TABLE orders DROP CONSTRAINT picky")
    mirror.deliver("retry", "--strict")
    mirror.assert_equal()
    assert (status := cluster.attempt("status")).returncode == 0, status.stdout


def test_a_load_of_the_children_supersedes_the_entries_of_a_removed_shard(cluster, mirror):
    mirror.sql("ALTER TABLE orders ADD CONSTRAINT picky CHECK (id < 80)")
    mirror.create(*MIRRORING)
    mirror.deliver("delete", "--yes")
    cluster.run("stream", "scale", mirror.topic, "--shards", "1")
    eventually(lambda: len(cluster.run("stream", "shards", mirror.topic)) == 1)
    mirror.create(*MIRRORING, "--continue-from", mirror.name)
    mirror.flush()
    [retried] = cluster.run("deliver", "retry", mirror.name)
    assert (retried["refused"], retried["superseded"]) == (20, 20)


def test_a_refused_key_is_retried_after_a_rename_and_back(cluster, mirror):
    mirror.sql("ALTER TABLE orders ADD CONSTRAINT picky CHECK (id <> 100)")
    mirror.create(*MIRRORING)
    mirror.write({100: "later"})
    mirror.deliver("delete", "--yes")
    mirror.await_compaction()
    options = (*MIRRORING, "--continue-from", mirror.name)
    succeed(cluster, "deliver", "create", "renamed", *mirror.options(), "--errors", f"file:///{mirror.name}/", *options)
    succeed(cluster, "deliver", "delete", "renamed", "--yes")
    mirror.create(*options)
    mirror.flush()
    mirror.sql("ALTER TABLE orders DROP CONSTRAINT picky")
    mirror.deliver("retry", "--strict")
    mirror.assert_equal()


def test_pruning_keeps_a_delivery_whose_successor_would_start_too_early(cluster, mirror):
    mirror.create(*MIRRORING)
    mirror.flush()
    others, deliveries = cluster.attempt("export").stdout.split("\ndeliveries:")
    successor = f"  renamed:\n    continue_from: {mirror.name}\n    from: '2026-01-01T00:00:00Z'\n"
    entries = deliveries.replace(f"  {mirror.name}:\n", successor, 1)
    ended = cluster.attempt("apply", "--prune", "--yes", "-", given=f"{others}\ndeliveries:{entries}")
    assert "is compacted" in ended.stderr
    mirror.deliver("flush")


def test_a_refused_compacted_record_is_retried_unless_its_key_has_changed(mirror):
    mirror.sql("ALTER TABLE orders ADD CONSTRAINT picky CHECK (id NOT IN (5, 6) OR v <> 'first')")
    mirror.create(*MIRRORING)
    mirror.flush()
    assert len(mirror.ids()) == 97
    mirror.write({6: "later"})
    mirror.flush()
    mirror.sql("ALTER TABLE orders DROP CONSTRAINT picky")
    mirror.deliver("retry")
    mirror.assert_equal()


def test_an_interrupted_load_counts_as_waiting_and_writes_no_row_twice(cluster, mirror):
    mirror.write({key: os.urandom(2_000).hex() for key in range(100, 1_500)})
    mirror.await_compaction()
    mirror.sql("ALTER TABLE orders ADD CONSTRAINT small CHECK (id < 1400)")
    mirror.deliver("create", *mirror.options(), *MIRRORING)
    mirror.problem("no error output")
    assert cluster.start("deliver", "flush", mirror.name, "--timeout", "2s").wait() not in (0, INVALID)
    loaded = set(mirror.sql("SELECT id, xmin::text FROM orders WHERE id > 100"))
    mirror.write({0: None, 1: "during the load"})
    cluster.restart(0)
    mirror.sql("ALTER TABLE orders DROP CONSTRAINT small")
    mirror.assert_equal()
    assert loaded and loaded < set(mirror.sql("SELECT id, xmin::text FROM orders"))


def test_tombstones_stay_until_a_stalled_load_is_complete(cluster, server, mirror):
    def has_tombstone(topic):
        return any(record["partition_key"] == "2" for record in cluster.records(topic))

    mirror.sql("ALTER TABLE orders ADD CONSTRAINT stall CHECK (v <> 'first')")
    # This row stands for one that the delivery has loaded from an earlier base.
    mirror.sql("INSERT INTO orders VALUES (2, 'deleted since')")
    # The last record of a partition is never removed.
    later = dict.fromkeys(range(100, 200), "first")
    mirror.write(later)
    mirror.await_compaction()
    mirror.deliver("create", *mirror.options(), *MIRRORING)
    mirror.problem("no error output")
    with closing(Mirror(cluster, server)) as unread:
        for topic in (mirror.topic, unread.topic):
            cluster.run("stream", "change", topic, "--kafka-setting=delete.retention.ms=1")
        unread.write({2: None} | later)
        eventually(lambda: not has_tombstone(unread.topic))
    mirror.sql("ALTER TABLE orders DROP CONSTRAINT stall")
    mirror.assert_equal()
    eventually(lambda: not has_tombstone(mirror.topic))


@pytest.mark.parametrize("is_split", [False, True])
def test_a_retry_after_a_reload_does_not_bring_back_a_deleted_key(cluster, mirror, is_split):
    mirror.sql("ALTER TABLE orders ADD CONSTRAINT picky CHECK (id NOT IN (5, 6, 7, 8))")
    mirror.create(*MIRRORING)
    mirror.flush()
    cluster.run("stream", "change", mirror.topic, "--kafka-setting=delete.retention.ms=1")
    if is_split:
        for shard in ("0", "1"):
            cluster.run("stream", "split", mirror.topic, shard)
    mirror.write({5: None} | dict.fromkeys(range(100, 200), "later"))
    eventually(lambda: all(record["partition_key"] != "5" for record in cluster.records(mirror.topic)))
    assert f"deliver retry {mirror.name}" in cluster.attempt("status").stdout
    mirror.sql("TRUNCATE orders, thalweg_positions_orders")
    mirror.problem("missing records")
    assert "missing records" in mirror.deliver("flush")
    assert "tombstones have expired" in mirror.deliver("seek", "--to", "oldest", "--yes")
    mirror.flush()
    mirror.sql("ALTER TABLE orders DROP CONSTRAINT picky")
    assert cluster.run("deliver", "retry", mirror.name)[0]["delivered"] == 3
    mirror.assert_equal()


def test_create_apply_and_change_warn_of_what_the_table_will_lack(cluster, mirror):
    mirror.sql("ALTER TABLE orders ALTER v TYPE varchar(3); INSERT INTO orders VALUES (999)")
    said = mirror.create(*MIRRORING)
    assert "recent records" in said and "tombstones have expired" in said
    assert "only later changes" in mirror.deliver("change", "--to", f"{mirror.url}/postgres/{mirror.name}.other")
    mirror.close()
    settings = {"stream": mirror.topic, "to": mirror.options()[3], "connection": mirror.name, "key": ["id"]}
    definitions = json.dumps({"deliveries": {mirror.name: settings}})
    assert "tombstones have expired" in succeed(cluster, "apply", "-", given=definitions)
