"""The names and the number of groups, deleted offsets, worker groups, and a frozen coordinator."""

import signal
import struct
import time
from contextlib import closing

import pytest
from confluent_kafka import ConsumerGroupState, ConsumerGroupTopicPartitions

from brokers import Brokers, Topic, record_of, refusal, take
from cluster import PATIENCE_SECONDS, eventually
from test_offsets import commit, consumer_groups, fill, split
from wire import JOIN_GROUP, OFFSET_DELETE, SYNC_GROUP, Link, array, blob, text

GROUP_ID_NOT_FOUND, GROUP_SUBSCRIBED_TO_TOPIC = 69, 86


def coordinator(topic):
    """All groups have the same one."""
    admin = topic.admin()
    return admin.describe_consumer_groups(["any"])["any"].result().coordinator


def ask(topic, key, *fields):
    """Sends version 0 of a request that the Python clients do not offer to the coordinator."""
    node = coordinator(topic)
    user = topic.settings.get("sasl.username")
    with Link(f"{node.host}:{node.port}", user and (user, topic.settings["sasl.password"])) as link:
        return link.ask(key, 0, *fields)


def join_as_worker(topic, group, session_ms):
    protocols = array(text("v0") + blob(b"no subscription"))
    return ask(topic, JOIN_GROUP, text(group), struct.pack(">i", session_ms), text(""), text("sr"), protocols)


def delete_offset(topic, partition):
    """The error code of the group, or else that of the partition."""
    answer = ask(topic, OFFSET_DELETE, text(topic.name), array(text(topic.name) + array(struct.pack(">i", partition))))
    return int.from_bytes(answer[:2]) or int.from_bytes(answer[-2:])


def listed(topic, *states):
    admin = topic.admin()
    found = admin.list_consumer_groups(states=set(states), request_timeout=PATIENCE_SECONDS).result()
    assert not found.errors
    return {group.group_id: group.state for group in found.valid}


@pytest.mark.parametrize("group", ["orders:billing", "a b/../c?d#e%41 <Bücher>", "x" * 255], ids=len)
def test_a_group_has_any_name_that_kafka_accepts(topic, group):
    written = fill(topic, 1)
    with topic.consumer(group) as member:
        member.subscribe([topic.name])
        take(member, len(written))
        member.commit(asynchronous=False)
    assert topic.committed(group) == dict.fromkeys(range(topic.partitions), 1)
    [described] = topic.cluster.run("group", "describe", group, "--stream", topic.name)
    assert described["records_behind"] == 0
    topic.cluster.run("group", "delete", group, "--stream", topic.name, "-y")
    assert topic.committed(group) == {}


def test_a_topic_has_more_than_100_groups_and_still_accepts_one_of_workers(cluster):
    topic = Topic(cluster, partitions=1).create(shards=1)
    admin = topic.admin()
    for nth in range(120):
        offsets = ConsumerGroupTopicPartitions(f"{topic.name}-{nth}", topic.each_partition(nth))
        [altered] = admin.alter_consumer_group_offsets([offsets]).values()
        assert not altered.result().topic_partitions[0].error
    assert topic.committed(f"{topic.name}-119") == {0: 119}
    cluster.run("group", "create", "workers", "--stream", topic.name)
    cluster.run("stream", "delete", topic.name, "-y")


def test_groups_are_listed_with_their_state(topic):
    fill(topic, 1)
    commit(topic, 0)
    assert listed(topic)[topic.name] == ConsumerGroupState.EMPTY
    with topic.consumer() as member:
        member.subscribe([topic.name])
        take(member, 1)
        assert topic.name in listed(topic, ConsumerGroupState.STABLE)
        assert topic.name not in listed(topic, ConsumerGroupState.EMPTY)


def test_offsets_are_deleted_also_behind_a_split_but_not_under_a_member(topic):
    assert delete_offset(topic, 0) == GROUP_ID_NOT_FOUND
    written = fill(topic, 3)
    commit(topic, 2)
    split(topic)
    assert delete_offset(topic, 0) == 0
    assert topic.committed() == dict.fromkeys(range(1, topic.partitions), 2)
    with topic.consumer() as member:
        member.subscribe([topic.name])
        unread = [record for record in written if record.partition == 0 or record.offset == 2]
        assert sorted(map(record_of, take(member, len(unread)))) == sorted(unread)
        assert delete_offset(topic, 1) == GROUP_SUBSCRIBED_TO_TOPIC

    printed = consumer_groups(topic, "--delete-offsets", "--group", topic.name, "--topic", topic.name)
    assert topic.committed() == {}, printed
    assert topic.cluster.run("group", "ls", "--stream", topic.name) == []


def test_a_member_that_subscribed_to_a_plain_stream_reads_it_once_it_is_a_topic(cluster):
    plain, assignments = Topic(cluster, partitions=None).create(), []
    topic = Topic(cluster, partitions=6, name=plain.name)
    with topic.consumer() as member:
        member.subscribe([topic.name], on_assign=lambda *_: assignments.append(True))
        eventually(lambda: (member.poll(0.5), assignments)[1])
        member.poll(1)
        cluster.run("stream", "change", topic.name, "--partitions", "6")
        eventually(lambda: topic.name in topic.admin().list_topics(timeout=PATIENCE_SECONDS).topics)
        written, read = fill(topic, 1), []

        def has_read_all():
            read.extend(record_of(message) for message in member.consume(6, 0.5) if not message.error())
            return len(read) >= len(written)

        eventually(has_read_all)
    assert sorted(read) == sorted(written)


def test_a_worker_group_passes_on_what_its_leader_assigns_and_admits_no_consumer(topic):
    joined = join_as_worker(topic, topic.name, 10_000)
    error, generation, _, length = struct.unpack(">hi4sh", joined[:12])
    leader = joined[12 : 12 + length].decode()
    assert (error, joined.endswith(array(text(leader) + blob(b"no subscription")))) == (0, True)
    identity = text(topic.name) + struct.pack(">i", generation) + text(leader)
    assert ask(topic, SYNC_GROUP, identity, array(text(leader) + blob(b"lead"))) == b"\0\0" + blob(b"lead")

    with topic.consumer() as consumer, refusal("INCONSISTENT_GROUP_PROTOCOL"):
        consumer.subscribe([topic.name])
        take(consumer, 1)


def test_a_group_continues_soon_after_its_client_has_given_up_on_a_frozen_coordinator(tmp_path):
    """librdkafka discards its member id when its session expires, but still sends the commit that has waited."""
    timeouts = {"session.timeout.ms": 3_000, "heartbeat.interval.ms": 1_000, "socket.timeout.ms": 6_000}
    settings = timeouts | {"enable.auto.commit": True, "auto.commit.interval.ms": 1_000}
    with closing(Brokers(tmp_path, 3)) as cluster:
        topic, assignments = Topic(cluster).create(), []
        written = fill(topic, 1)
        with topic.consumer(settings=settings | {"enable.auto.offset.store": False}) as member:
            member.subscribe([topic.name], on_assign=lambda *_: assignments.append(time.monotonic()))
            take(member, len(written))
            node = cluster.nodes[coordinator(topic).id - 1]
            node.send_signal(signal.SIGSTOP)
            frozen = time.monotonic()
            try:
                member.store_offsets(offsets=topic.each_partition(1))
                eventually(lambda: member.poll(0) is None and assignments[-1] > frozen)
                waited = assignments[-1] - frozen
            finally:
                node.send_signal(signal.SIGCONT)
        assert waited < 40, "the coordinator has waited for the discarded member"
