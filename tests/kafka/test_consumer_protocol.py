"""Groups whose members use `group.protocol=consumer` (KIP-848)."""

from contextlib import ExitStack, closing

import pytest
from confluent_kafka import ConsumerGroupState, ConsumerGroupType

import history
from brokers import Brokers, Topic, numbered, record_of, refusal, take
from cluster import KEY, PATIENCE_SECONDS, eventually
from programs import client, output, tool
from teams import Team
from test_faults import ACKNOWLEDGED, READ, RECORDS_PER_SECOND, Verifiable, named, start_member, start_producer

NEW = {"group.protocol": "consumer"}


def described(topic):
    admin = topic.admin()
    return admin.describe_consumer_groups([topic.name], request_timeout=PATIENCE_SECONDS)[topic.name].result()


def is_stable(topic, members):
    """The group has this type only while it has no classic member."""
    group = described(topic)
    wanted = (ConsumerGroupType.CONSUMER, ConsumerGroupState.STABLE, members)
    return (group.type, group.state, len(group.members)) == wanted


def start(name, topic):
    if name == "java":
        return start_member(topic, "--group-protocol", "consumer")
    return Verifiable(topic, name, command=client(name, "member", topic.cluster.servers, topic.name, topic.name))


def second_owners(consumed):
    """The assignments of partitions that another member had not given up."""
    events = [(event, member) for member, events in enumerate(consumed) for event in events if "partitions" in event]
    owners, faults = {}, []
    for event, member in sorted(events, key=lambda it: (it[0]["timestamp"], it[0]["name"] != "partitions_revoked")):
        for partition in (place["partition"] for place in event["partitions"]):
            if event["name"] == "partitions_assigned" and owners.setdefault(partition, member) != member:
                faults.append(event)
            elif event["name"] == "partitions_revoked" and owners.get(partition) == member:
                del owners[partition]
    return faults


def test_three_clients_share_a_group_through_kills_and_reshards(tmp_path):
    with closing(Brokers(tmp_path, 3)) as cluster:
        topic = Topic(cluster).create()
        producer, members = start_producer(topic), [start(it, topic) for it in ("java", "confluent-kafka", "franz-go")]

        def await_progress():
            written, read = producer.count(ACKNOWLEDGED), [member.count(READ) for member in members]
            eventually(lambda: producer.count(ACKNOWLEDGED) > written + RECORDS_PER_SECOND)
            eventually(lambda: all(member.count(READ) > count for member, count in zip(members, read, strict=True)))

        def assignments():
            eventually(lambda: is_stable(topic, len(members)))
            return {it.member_id: it.assignment.topic_partitions for it in described(topic).members}

        before = assignments()
        await_progress()
        revocations = [member.count("partitions_revoked") for member in members]
        # The shards to reach, and the node that dies meanwhile, counted from the coordinator.
        for shards, victim in [(4, 0), (3, 1), (2, 0)]:
            dead = (described(topic).coordinator.id - 1 + victim) % 3
            cluster.run("stream", "scale", topic.name, "--shards", str(shards), "--no-wait")
            cluster.nodes[dead].kill()
            await_progress()
            cluster.restart(dead)
            cluster.await_all_replicas()
            eventually(lambda shards=shards: topic.has_settled_at(shards))
            assert assignments() == before
        assert [member.count("partitions_revoked") for member in members] == revocations

        produced = producer.stop()
        ends = topic.ends()
        eventually(lambda: topic.committed() == ends)
        consumed, log = [member.stop() for member in members], topic.read()

    report = history.check(tmp_path / "history.jsonl", produced, consumed, log, topic.partitions)
    assert report["anomalies"] == []
    assert report["figures"]["acked_read"] == len(named(ACKNOWLEDGED, produced)) == len(log)
    by_the_group = {(event["partition"], event["offset"]) for events in consumed for event in named(READ, events)}
    assert by_the_group == {(record.partition, record.offset) for record in log}
    assert second_owners(consumed) == []


class Members(ExitStack):
    """Consumers of one topic that commit what they read."""

    def __init__(self, topic):
        super().__init__()
        self.topic, self.running, self.read = topic, [], []

    def add(self, settings, subscription=None):
        member = self.enter_context(self.topic.consumer(settings=settings))
        member.subscribe([subscription or self.topic.name])
        self.running.append(member)
        return member

    def remove(self, member):
        self.running.remove(member)
        member.close()

    def poll(self):
        for member in self.running:
            if messages := member.consume(1_000, 0.1):
                self.read += map(record_of, messages)
                member.commit(asynchronous=False)

    def await_shares(self, *counts):
        eventually(lambda: self.poll() or tuple(len(member.assignment()) for member in self.running) == counts)

    def await_records(self, records):
        eventually(lambda: self.poll() or set(records) <= set(self.read))


def test_a_rolling_deployment_to_the_protocol_and_back_reads_each_record_once(topic):
    written = []
    with Members(topic) as members:

        def check(*shares):
            members.await_shares(*shares)
            written.extend(topic.write(numbered(range(50))))
            members.await_records(written)

        old = members.add({})
        check(12)
        new = members.add(NEW)
        eventually(lambda: members.poll() or len(described(topic).members) == len(members.running))
        check(12, 0)
        members.remove(old)
        check(12)
        assert described(topic).type == ConsumerGroupType.CONSUMER
        members.add({})
        check(0, 12)
        members.remove(new)
        check(12)
    assert sorted(members.read) == sorted(written)


def test_a_classic_member_takes_only_its_own_topics(topic):
    other = Topic(topic.cluster, 2).create()
    with Members(topic) as members:
        members.add(NEW)
        members.add({}, other.name)
        members.await_shares(12, 2)
        members.await_records(topic.write(numbered(range(20))))


def test_a_static_member_returns_to_its_partitions(topic):
    static = NEW | {"group.instance.id": "pod-0", "group.remote.assignor": "range"}
    with Members(topic) as members:
        other, first = members.add(NEW), members.add(static)
        members.await_shares(6, 6)
        before = [other.assignment(), first.assignment()]
        members.remove(first)
        second = members.add(static)
        members.await_shares(6, 6)
        assert [other.assignment(), second.assignment()] == before
        assert described(topic).partition_assignor == "range"


def test_a_pattern_follows_new_topics_and_partitions(cluster):
    topic = Topic(cluster, 2).create()
    with Members(topic) as members:
        members.add(NEW, f"^{topic.name}(-.*)?")
        members.await_shares(2)
        added = Topic(cluster, 3, f"{topic.name}-eu").create()
        members.await_records(added.write(numbered(range(9))))
        cluster.run("stream", "change", added.name, "--partitions", "6")
        members.await_shares(8)


def test_the_deletion_of_one_topic_does_not_disturb_the_others(cluster):
    topic = Topic(cluster, 2).create()
    deleted = Topic(cluster, 3, f"{topic.name}-eu").create()
    with Members(topic) as members:
        member, revoked = members.enter_context(topic.consumer(settings=NEW)), []
        member.subscribe([f"^{topic.name}(-.*)?"], on_revoke=lambda _, places: revoked.extend(places))
        members.running.append(member)
        members.await_shares(5)
        members.await_records(deleted.write(numbered(range(9))))
        cluster.run("stream", "delete", deleted.name, "--yes")
        eventually(lambda: member.poll(0.1) is None and len(member.assignment()) == topic.partitions)
        assert {place.topic for place in revoked} == {deleted.name}
        members.await_records(topic.write(numbered(range(9, 18))))


def test_tools_show_the_group_and_seek_moves_it(topic):
    cluster, written = topic.cluster, topic.write(numbered(range(30)))
    with Members(topic) as members:
        members.add(NEW | {"client.id": "billing-1"})
        members.await_records(written)
        groups = [*tool("consumer.group.ConsumerGroupCommand"), "--bootstrap-server", cluster.servers]
        assert topic.name in output([*groups, "--list", "--type", "consumer"]).split()
        assert output([*groups, "--describe", "--group", topic.name]).count("billing-1") == topic.partitions
        [member] = cluster.run("group", "describe", topic.name, topic.name)[0]["members"]
        assert member["partitions"] == list(range(topic.partitions))
        members.read.clear()
        cluster.run("group", "seek", topic.name, topic.name, "--to", "trim-horizon", "--yes")
        members.await_records(written)


def test_a_pattern_matches_only_readable_topics_and_other_teams_stay_out(tmp_path):
    with closing(Brokers(tmp_path, 1, KEY)) as cluster:
        team, other = Team(cluster), Team(cluster)
        with Members(team.topic) as members:
            member = members.add(NEW, "^.*")
            members.await_records(team.topic.write(numbered(range(3))))
            assert {place.topic for place in member.assignment()} == {team.topic.name}
            with (
                other.topic.consumer(team.topic.name, NEW) as stranger,
                refusal("_FATAL", "Group authorization failed"),
            ):
                stranger.subscribe([other.topic.name])
                take(stranger, 1)
            cluster.run("admin", "access-key", "delete", team.key[0], "--yes")
            eventually(lambda: not cluster.run("group", "describe", team.topic.name, team.topic.name)[0]["members"])


def polled_assignment(member):
    """The member's topics. Fetches of a topic that it may no longer read fail until its next heartbeat."""
    errors = [message.error() for message in member.consume(100, 0.1)]
    assert {error.name() for error in errors} <= {"TOPIC_AUTHORIZATION_FAILED"}
    return {place.topic for place in member.assignment()}


def test_a_key_that_loses_one_topic_of_its_pattern_keeps_reading_the_other(tmp_path):
    with closing(Brokers(tmp_path, 1, KEY)) as cluster:
        team = Team(cluster)
        kept, lost = team.topic, Topic(cluster, 2, f"{team.topic.name}-eu").create()

        def allow(*topics):
            cluster.run("admin", "access-key", "update", team.key[0], "--streams", ",".join(it.name for it in topics))

        with Members(kept) as members:
            member = members.add(NEW, "^.*")
            for _ in range(3):
                allow(kept, lost)
                members.await_shares(kept.partitions + lost.partitions)
                allow(kept)
                eventually(lambda: polled_assignment(member) == {kept.name})
            members.await_records(kept.write(numbered(range(3))))


@pytest.mark.parametrize("name", ["confluent-kafka", "franz-go", "java"])
def test_a_member_that_a_seek_has_dismissed_reads_again_before_its_session_could_end(cluster, name):
    topic = Topic(cluster, 2).create(1)
    member = start(name, topic)
    topic.write(numbered(range(6)))
    eventually(lambda: topic.committed() == topic.ends())
    before = [it.member_id for it in described(topic).members]
    cluster.run("group", "seek", topic.name, topic.name, "--to", "trim-horizon", "--yes")
    eventually(lambda: member.count(READ) >= 12)
    # With a new id, it would have had to wait for the end of its former session.
    assert [it.member_id for it in described(topic).members] == before
    member.stop()


@pytest.mark.parametrize("name", ["franz-go", "java"])
def test_a_running_member_continues_in_a_restored_topic(cluster, tmp_path, name):
    topic = Topic(cluster, 1).create(1)
    member = start(name, topic)
    topic.write(numbered(range(5)))
    eventually(lambda: topic.committed() == {0: 5})
    cluster.run("backup", "create", str(tmp_path), topic.name)
    cluster.run("stream", "delete", topic.name, "--yes")
    cluster.run("backup", "restore", str(tmp_path), "--stream", topic.name)
    topic.write(numbered(range(5, 10)))
    eventually(lambda: topic.committed() == topic.ends())
    assert {int(event["value"]) for event in named(READ, member.stop())} == set(range(10))
