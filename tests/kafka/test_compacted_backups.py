"""Backups and standbys of compacted topics, managed with the commands, and read by a Kafka consumer."""

import hashlib
import json
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

import pytest

from brokers import Brokers, Topic, numbered
from cluster import eventually
from compacted import NODE_SETTINGS, create, newest, survivors, table

QUICK = {"max.compaction.lag.ms": "1000", "delete.retention.ms": "0"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(Brokers(tmp_path_factory.mktemp("cluster"), 1, **NODE_SETTINGS)) as started:
        yield started


def live(records):
    """The last record of each key that is not deleted."""
    return [record for record in newest(records) if record.value is not None]


def compact(topic, written):
    """Waits until only the live records are left, and returns them."""
    eventually(lambda: survivors(topic) == live(written))
    return live(written)


def large(keys, size):
    return [(f"key-{key}", random.randbytes(size)) for key in range(keys)]


def back_up(topic, folder, *options):
    return topic.cluster.run("backup", "create", str(folder), topic.name, *options)[0]


def restore(topic, folder, *options):
    copy = Topic(topic.cluster, topic.partitions)
    report = topic.cluster.run("backup", "restore", str(folder), *options, "--stream", topic.name, "--as", copy.name)
    return copy, report[0]


def refusal(cluster, *command):
    ended = cluster.attempt(*map(str, command))
    assert ended.returncode != 0
    return ended.stderr


@pytest.mark.parametrize("policy", ["compact", "compact,delete"])
def test_each_restore_has_the_last_values_of_its_backup_at_their_offsets(cluster, tmp_path, policy):
    topic = create(cluster, 2, QUICK | {"cleanup.policy": policy})
    first = compact(topic, topic.write(numbered(range(100))))
    earlier = back_up(topic, tmp_path)
    second = compact(topic, first + topic.write([("key-20", None), *numbered(range(30), keys=10)]))
    assert back_up(topic, tmp_path)["records"] == len(second)
    assert survivors(restore(topic, tmp_path, earlier["id"])[0]) == first
    back_up(topic, tmp_path / "survivor", "--without-majority")
    assert survivors(restore(topic, tmp_path / "survivor")[0]) == second

    for gap in ([], ["--offset-gap", "10"]):
        copy, _ = restore(topic, tmp_path, *gap)
        assert survivors(copy) == second
        added = copy.write([("key-21", None), *numbered(range(10))])
        assert not gap or min(added).offset == topic.ends()[0] + 10
        back_up(copy, tmp_path)
        assert live(survivors(restore(copy, tmp_path)[0])) == live(second + added)
        # The tombstone is dropped only after the restored shard has been deleted.
        third = compact(copy, second + added)
        back_up(copy, tmp_path)
        assert survivors(restore(copy, tmp_path)[0]) == third


@pytest.mark.parametrize("policy", ["compact", "delete"])
def test_a_restore_warns_of_local_state_only_for_compacted_topics(cluster, tmp_path, policy):
    topic = create(cluster, 1, {"cleanup.policy": policy})
    back_up(topic, tmp_path)
    ended = cluster.attempt("backup", "restore", str(tmp_path), "--stream", topic.name, "--as", f"{topic.name}-copy")
    assert (ended.returncode, "state.dir" in ended.stderr) == (0, policy == "compact"), ended.stderr


def test_every_backup_of_a_busy_topic_is_complete_and_pruning_frees_the_earlier_bases(cluster, tmp_path):
    topic, stop = create(cluster, 2, QUICK), Event()
    untouched = topic.write((f"old-{key}", "value") for key in range(50))

    def overwrite():
        written = []
        while not stop.is_set():
            written += topic.write(large(50, 1_000))
        return written

    backups = []
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(overwrite)
        try:
            eventually(lambda: backups.append(back_up(topic, tmp_path)) or len(cuts(tmp_path)) >= 4)
        finally:
            stop.set()
    written = untouched + writing.result()
    for backup in backups:
        assert cluster.run("backup", "verify", str(tmp_path), backup["id"])[0]["records"] == backup["records"]
    restored = survivors(restore(topic, tmp_path)[0])
    ends = {record.partition: record.offset for record in restored}
    assert live(restored) == live(record for record in written if record.offset <= ends[record.partition])

    last = compact(topic, written)
    assert back_up(topic, tmp_path, "--keep-last", "1")["records"] == 100
    cluster.run("backup", "delete", str(tmp_path), "--free-now", "--yes")
    assert sum(file.stat().st_size for file in tmp_path.rglob("*.records")) < 3 * 50 * 1_000
    assert survivors(restore(topic, tmp_path)[0]) == last


def content(file):
    return json.loads(file.read_text().splitlines()[0])


def cuts(folder):
    shards = (shard for file in folder.glob("streams/*/*.json") for shard in content(file)["shards"])
    return {shard["compacted"]["cut_index"] for shard in shards if "compacted" in shard}


def test_a_damaged_base_is_reported_and_its_intact_batches_can_be_restored(cluster, tmp_path):
    topic = create(cluster, 2, QUICK)
    records = compact(topic, topic.write(large(30, 100_000) + large(4, 10)))
    back_up(topic, tmp_path)
    [file] = tmp_path.rglob("*.records")
    damaged = bytearray(file.read_bytes())
    damaged[damaged.index(b"TWK1") + 1_000] ^= 1
    file.write_bytes(damaged)
    assert "keys are missing" in refusal(cluster, "backup", "verify", tmp_path)
    assert "--skip-damaged" in refusal(cluster, "backup", "restore", tmp_path, "--stream", topic.name, "--as", "no")
    copy, report = restore(topic, tmp_path, "--skip-damaged")
    saved = survivors(copy)
    assert set() < set(saved) < set(records)
    assert report["damaged_records"] == len(records) - len(saved)


def test_a_backup_whose_objects_are_intact_but_lack_the_base_is_refused(cluster, tmp_path):
    topic = create(cluster, 2, QUICK)
    compact(topic, topic.write(numbered(range(100))))
    back_up(topic, tmp_path)
    [stream_file], [backup_file] = tmp_path.glob("streams/*/*.json"), tmp_path.glob("backups/*.json")
    stream, backup = content(stream_file), content(backup_file)
    stream["shards"][0] |= {"objects": [], "next_index": stream["shards"][0]["first_index"]}
    backup["streams"][0]["sha256"] = checksum(stream)
    for file, value in [(stream_file.with_stem(checksum(stream)), stream), (backup_file, backup)]:
        file.write_text(f"{json.dumps(value)}\n{checksum(value)}\n")
    assert "keys are missing" in refusal(cluster, "backup", "verify", tmp_path)
    assert "another backup" in refusal(cluster, "backup", "restore", tmp_path, "--stream", topic.name, "--as", "none")
    copy, report = restore(topic, tmp_path, "--skip-damaged")
    assert (survivors(copy), report["damaged_records"]) == ([], 23)


def checksum(value):
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()


def test_a_standby_catches_up_after_an_outage_and_protects_its_own_values_from_the_remainder(cluster, tmp_path):
    topic = create(cluster, 2, QUICK)
    records = compact(topic, topic.write(numbered(range(100))))
    with closing(Brokers(tmp_path, 1, **NODE_SETTINGS)) as standby:
        folder = standby.delivered / "backups"
        standby.run("stream", "delete", "ready", "--yes")
        cluster.run("backup", "create", str(folder))
        standby.run("standby", "follow", "file:///backups")
        eventually(lambda: json.loads(standby.attempt("standby", "status").stdout)["loaded_backup"])
        # Each record has its own log index, so the gap takes the standby a request of its own.
        missed = topic.write([("key-20", None), *numbered(range(1_500), keys=10)], {"batch.num.messages": 1})
        records = compact(topic, records + missed)
        standby.restart(0)
        cluster.run("backup", "create", str(folder))
        opened = standby.attempt("standby", "open")
        assert (opened.returncode, "state.dir" in opened.stderr) == (0, True), opened.stderr
        copy = Topic(standby, 2, topic.name)
        assert survivors(copy) == records

        records = compact(topic, records + topic.write([("key-1", "only in the source")]))
        own = copy.write([("key-2", "only in the standby")])
        put = ["standby", "remainder", "--source-endpoint", cluster.servers, "--stream", topic.name, "--put"]
        assert "--overwrite" in refusal(standby, *put)
        assert [shard["records"] for shard in standby.run(*put, "--overwrite")] == [1]
        assert standby.run(*put) == []
        assert table(survivors(copy)) == table(records + own)
