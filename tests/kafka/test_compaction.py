"""Consumers read the survivors of compaction at their original offsets, while bases and shards are replaced."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime

import pytest
from confluent_kafka.admin import NewPartitions, OffsetSpec

from brokers import Brokers, Topic, numbered, offsets, record_of, refusal, take
from cluster import eventually
from compacted import NODE_SETTINGS, create, newest, strict_consumer, survivors, table, until_end
from programs import CLIENTS
from test_clients import read_in_group
from test_configs import DELETE, SET, alter
from test_delete_records import delete
from test_lag import commit, describe


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(Brokers(tmp_path_factory.mktemp("compaction"), 3, **NODE_SETTINGS)) as started:
        yield started


def sparse(numbers):
    """Every seventh record has a key of its own, so survivors and gaps alternate."""
    return [(f"once-{nth}" if nth % 7 == 6 else f"key-{nth % 23}", str(nth)) for nth in numbers]


def await_round(topic, written):
    """Waits until only the newest records are left. No read in the meantime may lack one of them."""
    kept = newest(written)

    def is_compacted():
        read = survivors(topic)
        assert read == sorted(set(read))
        assert set(kept) <= set(read) <= set(written)
        return read == kept

    eventually(is_compacted)
    return kept


def has_only_open_shards(topic):
    shards = topic.cluster.kinesis().list_shards(StreamName=topic.name)["Shards"]
    return all("EndingSequenceNumber" not in shard["SequenceNumberRange"] for shard in shards)


def lag(topic, group):
    return sum(partition["records_behind"] for partition in describe(topic, group)["partitions"])


def test_every_client_reads_a_sparse_base_and_resumes_at_a_removed_offset(cluster):
    topic, written, seen = create(cluster, 4), [], []
    for numbers in range(600), range(600, 900):
        written += topic.write(sparse(numbers))
        unread = sorted(set(await_round(topic, written)) - set(seen))
        seen += unread
        with ThreadPoolExecutor(len(CLIENTS)) as pool:
            reads = {name: pool.submit(read_in_group, name, topic, name, len(unread)) for name in CLIENTS}
        for name, read in reads.items():
            assert sorted(read.result(), key=lambda record: record.partition) == unread, name
            assert topic.committed(name) == topic.ends(), name


def test_a_survivor_keeps_its_fields_and_is_found_by_offset_and_by_time(cluster):
    topic = create(cluster, 1)
    keys = [b"a", b"\xff", b"a", b"", b"b", b"a", b"b"]
    times = [9_000, 2_000, 3_000, 8_000, 5_000, 6_000, 7_000]
    written = topic.send(
        {"key": key, "value": None if key == b"b" else "", "timestamp": time_ms, "headers": [("of", key)]}
        for key, time_ms in zip(keys, times, strict=True)
    )
    kept = await_round(topic, written)
    assert offsets(kept) == {0: [1, 3, 5, 6]}
    with strict_consumer(topic) as consumer:
        consumer.assign(topic.each_partition())
        fields = [(message.timestamp()[1], message.headers()) for message in until_end(consumer)]
    assert fields == [(times[record.offset], [("of", record.key)]) for record in kept]
    for offset in range(8):
        assert survivors(topic, topic.each_partition(offset)) == [each for each in kept if each.offset >= offset]
    with refusal("_AUTO_OFFSET_RESET"):
        survivors(topic, topic.each_partition(8))
    specs = [OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.max_timestamp()]
    specs += map(OffsetSpec.for_timestamp, (1, 2_500, 8_500))
    assert [topic.offsets_at(spec)[0] for spec in specs] == [0, 7, 3, 1, 3, -1]


def test_records_commits_and_lag_outlive_the_parents(cluster):
    topic = create(cluster, 4)
    written = topic.write(sparse(range(300)))
    stopped, ends = {0: 5, 1: 0, 2: 30}, topic.ends()
    commit(topic, "stopped", stopped)
    commit(topic, "finished", ends)
    kept = await_round(topic, written)
    behind = lag(topic, "stopped")
    assert behind >= sum(record.offset >= stopped.get(record.partition, 0) for record in kept)

    def has_absorbed_parents():
        is_done = has_only_open_shards(topic)
        assert survivors(topic) == kept
        assert topic.offsets_at(OffsetSpec.earliest()) == dict.fromkeys(range(4), 0)
        assert (topic.committed("stopped"), topic.committed("finished")) == (stopped, ends)
        return is_done

    for shards in 4, 2:
        topic.scale(shards)
        eventually(has_absorbed_parents)
        assert (lag(topic, "stopped"), lag(topic, "finished")) == (behind, 0)
    admin = topic.admin()
    admin.create_partitions([NewPartitions(topic.name, 6)])[topic.name].result()
    grown = Topic(cluster, 6, topic.name)
    written += grown.write(sparse(range(300, 500)))
    eventually(lambda: has_only_open_shards(grown))
    await_round(grown, written)


def test_a_slow_consumer_misses_no_value_and_no_tombstone_while_bases_and_shards_change(cluster):
    topic = create(cluster, 2)
    written = topic.write(numbered(range(120), keys=100))
    await_round(topic, written)
    # Such a consumer fetches again only when the application has taken the previous records.
    slow = {"queued.min.messages": 1, "max.partition.fetch.bytes": 1, "fetch.queue.backoff.ms": 10}
    with strict_consumer(topic, slow) as consumer:
        consumer.assign(topic.each_partition())
        read = []
        for step, change in enumerate([lambda: None, lambda: topic.scale(1), lambda: cluster.restart(0)]):
            taken = [record_of(message) for message in take(consumer, 10)]
            read += taken
            written += topic.write([(taken[0].key, None), (taken[1].key, "new"), (f"key-{99 - step}", None)])
            change()
            cluster.await_all_replicas()
            eventually(lambda: has_only_open_shards(topic))
            await_round(topic, written)
        read += map(record_of, until_end(consumer))
    assert table(read) == table(written)
    assert set(read) <= set(written)
    assert all(each == sorted(set(each)) for each in offsets(read).values())


def test_a_tombstone_expires_unless_it_ends_its_partition(cluster):
    topic = create(cluster, 1, {"delete.retention.ms": "1000"})
    written = topic.write([("a", "1"), ("b", "1"), ("c", "1"), ("a", None), ("c", None)])
    eventually(lambda: survivors(topic) == [written[1], written[4]])


def test_records_are_deleted_from_an_inherited_base(cluster):
    topic = create(cluster, 2, {"cleanup.policy": "compact,delete"})
    written = topic.write(sparse(range(300)))
    assert delete(topic, {0: 20}) == {0: 20}
    topic.scale(1)
    eventually(lambda: has_only_open_shards(topic))
    assert delete(topic, {1: 50}) == {1: 50}
    starts = {0: 20, 1: 50}
    assert topic.offsets_at(OffsetSpec.earliest()) == starts
    await_round(topic, [record for record in written if record.offset >= starts[record.partition]])
    with refusal("_AUTO_OFFSET_RESET"):
        survivors(topic, topic.each_partition(49))


def test_a_group_is_moved_to_a_time_within_the_base(cluster):
    topic = create(cluster, 1)
    written = topic.write([("early", "1"), ("early", "2")])
    between = int(time.time()) + 1
    eventually(lambda: time.time() > between)
    written += topic.write([("late", "3"), *numbered(range(5), keys=1)])
    commit(topic, topic.name, topic.ends())
    await_round(topic, written)
    for position, offset in (datetime.fromtimestamp(between, UTC).isoformat(), 2), ("oldest", 0):
        cluster.run("group", "seek", topic.name, topic.name, "--to", position, "--yes")
        assert topic.committed() == {0: offset}


def test_compaction_cannot_be_turned_off(cluster):
    topic = create(cluster, 1)
    for change in (SET, "cleanup.policy", "delete"), (DELETE, "cleanup.policy", None):
        for validate_only in True, False:
            with refusal("INVALID_CONFIG", "copy the records to a new topic"):
                alter(topic, change, validate_only=validate_only)
