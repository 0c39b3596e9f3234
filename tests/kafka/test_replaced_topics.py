"""What becomes of a group's offsets when its topic is recreated or restored."""

import pytest
from confluent_kafka.admin import OffsetSpec

from brokers import Topic, numbered, record_of, take
from cluster import eventually
from test_offsets import commit, fill


@pytest.mark.parametrize("has_committed", [False, True])
@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
def test_a_member_reads_a_recreated_topic_from_its_start(cluster, strategy, has_committed):
    topic = Topic(cluster, partitions=1).create(shards=1)
    topic.write(numbered(range(5)))
    with topic.consumer(settings={"partition.assignment.strategy": strategy}) as member:
        member.subscribe([topic.name])
        take(member, 5)
        if has_committed:
            member.commit(asynchronous=False)
        # Its old offset is valid again by the time of its next fetch.
        member.pause(topic.each_partition())
        cluster.run("stream", "delete", topic.name, "--yes")
        unread = set(topic.create(shards=1).write(numbered(range(100, 110))))
        member.resume(topic.each_partition())

        def has_read_all():
            unread.difference_update(record_of(message) for message in member.consume(10, 0.1) if not message.error())
            return not unread

        eventually(has_read_all)


@pytest.mark.parametrize(("shards", "restored_commit"), [(1, 3), (2, 10)])
def test_a_restore_moves_no_commit_past_a_retained_record(cluster, tmp_path, shards, restored_commit):
    """After a split, the commit expires with the closed shard, and the group continues at the start of its child."""
    topic, restored = Topic(cluster, partitions=2).create(shards=1), Topic(cluster, partitions=2)
    fill(topic, 10)
    commit(topic, 3)
    if shards > 1:
        topic.scale(shards)
    cluster.run("stream", "trim", topic.name, "--before", "now", "--yes")
    eventually(lambda: set(topic.offsets_at(OffsetSpec.earliest()).values()) == {10})
    retained = fill(topic, 2)
    cluster.run("backup", "create", str(tmp_path), topic.name)
    cluster.run("backup", "restore", str(tmp_path), "--stream", topic.name, "--as", restored.name)
    eventually(lambda: set(restored.committed(topic.name).values()) == {restored_commit})
    with restored.consumer(topic.name) as member:
        member.subscribe([restored.name])
        assert sorted(map(record_of, take(member, len(retained)))) == sorted(retained)
