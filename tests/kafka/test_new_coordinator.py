"""What a new coordinator does with members of the consumer protocol that send each request at a chosen moment."""

import struct
import time
from contextlib import closing

import pytest

from brokers import Brokers, Topic, numbered
from cluster import eventually
from wire import OFFSET_COMMIT, Link, code

CONSUMER_GROUP_HEARTBEAT = 68
UNKNOWN_MEMBER_ID = 25
NULL = NO_TAGS = b"\0"
PARTITIONS = 4


def compact(value):
    return bytes([len(value) + 1]) + value.encode()


def compact_array(*entries):
    return bytes([len(entries) + 1]) + b"".join(entries)


def int32(value):
    return struct.pack(">i", value)


class Member:
    """Reads one topic in the group of the same name, and reports everything in each heartbeat."""

    def __init__(self, topic, name):
        self.topic, self.name, self.epoch, self.topic_id, self.owned = topic, name, 0, None, []

    def ask(self, *request):
        with Link(self.topic.cluster.servers) as link:
            return link.ask(*request)

    def heartbeat(self):
        owned = [self.topic_id + compact_array(*map(int32, self.owned)) + NO_TAGS] if self.owned else []
        identity = compact(self.topic.name), compact(self.name), int32(self.epoch), NULL, NULL, int32(300_000)
        state = compact_array(compact(self.topic.name)), NULL, NULL, compact_array(*owned)
        answer = self.ask(CONSUMER_GROUP_HEARTBEAT, 1, NO_TAGS, *identity, *state, NO_TAGS)[5:]
        if code(answer) == 0:
            # After the code, there is neither a message nor a member id.
            self.epoch, _, _, topics = struct.unpack_from(">iibB", answer, 4)
            self.topic_id = answer[14:30]
            self.owned = list(struct.unpack_from(f">{answer[30] - 1}i", answer, 31)) if topics > 1 else []
        return code(answer)

    def await_all_partitions(self):
        eventually(lambda: self.heartbeat() == 0 and len(self.owned) == PARTITIONS)

    def commit(self, offset):
        partition = struct.pack(">iqi", 0, offset, -1) + compact("") + NO_TAGS
        topics = compact_array(compact(self.topic.name) + compact_array(partition) + NO_TAGS)
        identity = compact(self.topic.name), int32(self.epoch), compact(self.name), NULL
        return code(self.ask(OFFSET_COMMIT, 9, NO_TAGS, *identity, topics, NO_TAGS)[-5:])


@pytest.fixture
def owner(tmp_path):
    """A member that has all partitions, in a group without offsets."""
    with closing(Brokers(tmp_path, 1)) as cluster:
        topic = Topic(cluster, PARTITIONS).create(1)
        topic.write(numbered(range(40)))
        member = Member(topic, "owner")
        member.await_all_partitions()
        yield member


def change_coordinator(topic):
    topic.cluster.restart(0)
    topic.cluster.await_all_replicas()
    # It asks the coordinator.
    topic.committed()


def test_a_group_without_offsets_waits_for_its_late_owner(owner):
    change_coordinator(owner.topic)
    newcomer, until = Member(owner.topic, "newcomer"), time.monotonic() + 8
    # A new group would wait for five seconds.
    while time.monotonic() < until:
        assert (newcomer.heartbeat(), newcomer.owned) == (0, [])
        time.sleep(0.5)
    assert (owner.heartbeat(), len(owner.owned)) == (0, PARTITIONS)


def test_the_first_commit_of_a_group_does_not_cost_its_owner_the_partitions(owner):
    change_coordinator(owner.topic)
    assert (owner.commit(1), owner.heartbeat(), len(owner.owned)) == (0, 0, PARTITIONS)


def test_a_member_that_has_not_heard_of_a_seek_cannot_undo_it(owner):
    topic = owner.topic
    assert owner.commit(5) == 0
    topic.cluster.run("group", "seek", topic.name, topic.name, "--to", "trim-horizon", "--yes")
    change_coordinator(topic)
    assert (owner.commit(6), owner.heartbeat()) == (UNKNOWN_MEMBER_ID, UNKNOWN_MEMBER_ID)
    assert topic.committed()[0] == 0
