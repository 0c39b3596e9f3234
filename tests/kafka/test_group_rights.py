"""A group is safe from the keys of other teams, and its members end with their keys."""

import struct
from contextlib import closing

import pytest
from confluent_kafka import KafkaError

import wire
from brokers import Brokers, numbered, refusal, take
from cluster import KEY, eventually
from teams import Team, with_key
from test_access import read_in_group
from wire import Link, array, code, text

DENIED = KafkaError.GROUP_AUTHORIZATION_FAILED


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(Brokers(tmp_path_factory.mktemp("teams"), 1, KEY)) as started:
        yield started


@pytest.fixture
def team(cluster):
    """Its idle group has offsets, and the name of its topic."""
    team = Team(cluster)
    assert_reads(team)
    return team


def assert_reads(team):
    assert team.topic.write(numbered(range(3))) == read_in_group(team.topic, 3)


def members(team):
    return team.cluster.run("group", "describe", team.topic.name, team.topic.name)[0]["members"]


def commit(link, group, topic):
    offsets = array(text(topic.name) + array(struct.pack(">iq", 0, 0) + text("")))
    return code(link.ask(wire.OFFSET_COMMIT, 2, text(group), struct.pack(">ihq", -1, 0, -1), offsets)[-2:])


def delete(link, group):
    return code(link.ask(wire.DELETE_GROUPS, 0, array(text(group)))[-2:])


def test_joining_needs_the_right_to_read_a_topic(cluster, team):
    group = team.topic.name
    with Team(cluster, "--allow", "PutRecords").link() as writer, Team(cluster).link() as reader, team.link() as own:
        assert [writer.join(group, topics) for topics in ([], ["no name"], [group])] == [DENIED] * 3
        assert writer.join("unused", []) == reader.join(group, []) == DENIED
        assert own.join(group, []) == 0, "a consumer whose pattern matches nothing yet"
    assert len(members(team)) == 1


def test_a_team_takes_its_idle_group_back_from_another(cluster, team):
    other, group = Team(cluster), team.topic.name
    with other.link() as link:
        assert commit(link, group, other.topic) == link.join(group, [other.topic.name]) == 0
        assert len(members(team)) == 1
        assert_reads(team)
        assert delete(link, group) == 0
    assert team.topic.committed() == {0: 6}


def test_a_rollout_can_add_a_topic_together_with_a_new_key(cluster, team):
    added, group = Team(cluster).topic.name, team.topic.name
    with team.link() as old, Link(cluster.servers, KEY) as new:
        assert old.join(group, [group]) == 0
        assert new.join(group, [group, added]) == 0
        assert old.join(group, [group]) == DENIED


def test_another_team_cannot_disturb_an_active_group(cluster, team):
    other, group = Team(cluster), team.topic.name
    with team.topic.consumer() as member, other.link() as link:
        member.subscribe([team.topic.name])
        take(member, len(team.topic.write(numbered(range(3)))))
        before = member.memberid()
        assert link.join(group, [other.topic.name]) == commit(link, group, other.topic) == delete(link, group) == DENIED
        assert code(link.ask(wire.LEAVE_GROUP, 0, text(group), text(before))) == DENIED
        with Link(cluster.servers, KEY) as unlimited:
            assert unlimited.join(group, [other.topic.name]) == DENIED, "the member may not read that topic"
        member.commit(asynchronous=False)
        assert member.memberid() == before


@pytest.mark.parametrize(
    "change",
    ["delete --yes", "update --expires 2s", "update --allow PutRecords", "update --groups another"],
)
def test_a_member_ends_with_its_key_or_its_rights(cluster, team, change):
    key = team.new_key()
    with Link(cluster.servers, key) as link:
        assert link.join(team.topic.name, [team.topic.name]) == 0
        assert len(members(team)) == 1
        command, *options = change.split()
        cluster.run("admin", "access-key", command, key[0], *options)
        eventually(lambda: not members(team))
        if options[0] in ("--yes", "--expires"):
            assert link.recv(1) == b"", "the idle connection is closed"
    assert_reads(team)


def test_a_key_with_group_patterns_uses_only_those_groups(cluster, team):
    key, group = team.new_key("--groups", "billing-*"), team.topic.name
    limited = with_key(team.topic, key)
    with limited.consumer("billing-eu") as member:
        member.subscribe([limited.name])
        take(member, 3)
        member.commit(asynchronous=False)
    with refusal("GROUP_AUTHORIZATION_FAILED"):
        read_in_group(limited, 1)
    with Link(cluster.servers, key) as link:
        assert link.join(group, [group]) == commit(link, group, limited) == delete(link, group) == DENIED
        assert code(link.ask(wire.DESCRIBE_GROUPS, 0, array(text(group)))[4:]) == DENIED
        assert link.ask(wire.LIST_GROUPS, 0)[2:] == array(text("billing-eu") + text("consumer"))
        assert code(link.ask(wire.OFFSET_FETCH, 2, text(group), struct.pack(">i", -1))[-2:]) == DENIED
