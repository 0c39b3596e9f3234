"""What commands and metrics report about a group: its lag in each partition, and commits that are refused."""

import json
from contextlib import closing
from dataclasses import replace
from urllib.request import urlopen

import pytest
from confluent_kafka import TopicPartition

from brokers import Brokers, Topic, numbered, take
from cluster import KEY, PATIENCE_SECONDS, eventually

# Records that have just arrived count as lag even for a group that starts at the newest record.
OLD_SECONDS = 2


def fill(topic, count):
    topic.send([{"value": "x", "partition": partition} for partition in range(topic.partitions)] * count)


def commit(topic, group, offsets):
    with topic.consumer(group) as consumer:
        places = [TopicPartition(topic.name, partition, offset) for partition, offset in offsets.items()]
        consumer.commit(offsets=places, asynchronous=False)


def describe(topic, group):
    """The node that answers may learn of a new group a moment after the coordinator."""
    arguments = ("group", "describe", f"{topic.name}/{group}")
    eventually(lambda: topic.cluster.attempt(*arguments).returncode == 0)
    return topic.cluster.run(*arguments)[0]


def positions(described):
    return [(each["committed_offset"], each["end_offset"], each["records_behind"]) for each in described["partitions"]]


def metrics(cluster):
    def read(admin):
        with urlopen(f"http://{admin}/metrics", timeout=PATIENCE_SECONDS) as response:
            return response.read().decode()

    return "".join(map(read, cluster.admins))


def test_partitions_without_a_commit_count_in_full(cluster):
    topic = Topic(cluster, partitions=3).create()
    fill(topic, 201)
    cluster.run("group", "create", topic.name, "clock")
    eventually(lambda: describe(topic, "clock")["seconds_behind"] >= OLD_SECONDS)
    commit(topic, "billing", {0: 200})

    described = describe(topic, "billing")
    assert described["records_behind"] == 403
    assert positions(described) == [(200, 201, 1), (None, 201, 201), (None, 201, 201)]
    table = cluster.attempt("group", "describe", topic.name, "billing", "-o", "table").stdout
    assert ["1", "none", "201", "201", "-"] in [line.split() for line in table.splitlines()], table

    commit(topic, "billing", {0: 201})
    [listed] = [group for group in cluster.run("group", "ls", topic.name) if group["group"] == "billing"]
    assert listed["health"]["millis_behind"] >= OLD_SECONDS * 1_000

    cluster.run("group", "seek", topic.name, "billing", "--to", "latest", "--yes")
    eventually(lambda: describe(topic, "billing")["records_behind"] == 0)


def test_records_below_a_commit_beyond_the_end_are_no_lag_after_a_split_and_a_merge(cluster):
    topic = Topic(cluster, partitions=2).create(shards=1)
    fill(topic, 10)
    commit(topic, "ahead", {0: 100, 1: 17})
    topic.scale(2)
    fill(topic, 5)
    eventually(lambda: positions(describe(topic, "ahead")) == [(100, 15, 0), (17, 15, 0)])
    eventually(lambda: cluster.run("group", "ls", topic.name)[0]["health"]["millis_behind"] == 0)
    topic.scale(1)
    fill(topic, 5)
    eventually(lambda: positions(describe(topic, "ahead")) == [(100, 20, 0), (17, 20, 3)])
    commit(topic, "ahead", {0: 2})
    assert positions(describe(topic, "ahead")) == [(2, 20, 18), (17, 20, 3)]


def test_a_partition_has_one_row_across_a_split_and_names_its_member(cluster):
    topic, group = Topic(cluster, partitions=2).create(shards=1), "eu/orders:billing 2"
    fill(topic, 10)
    commit(topic, group, {0: 4, 1: 10})
    topic.scale(2)
    fill(topic, 3)
    with topic.consumer(group, {"client.id": "the-member"}) as member:
        member.subscribe([topic.name])
        take(member, 12)
        described = describe(topic, group)
    assert positions(described) == [(4, 13, 9), (10, 13, 3)]
    assert all(each["member"].startswith("the-member") for each in described["partitions"])
    cluster.run("group", "delete", group, "--stream", topic.name, "--yes")
    eventually(lambda: cluster.run("group", "ls", topic.name) == [])


@pytest.fixture
def guarded(tmp_path):
    with closing(Brokers(tmp_path, 1, KEY)) as started:
        yield started


def new_key(cluster, stream, allowed):
    [key] = cluster.run("admin", "access-key", "create", "--streams", stream, "--allow", allowed)
    return key["id"], key["secret"]


def login(topic, key):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    return replace(topic, settings=settings | {"sasl.username": key[0], "sasl.password": key[1]})


def failing(cluster, *options):
    """The exit code of `status`, and the readers that it reports as failing."""
    ended = cluster.attempt("status", *options)
    readers = json.loads(ended.stdout)["readers"]
    return ended.returncode, [reader for reader in readers if reader["health"]["state"] == "failing"]


def test_refused_commits_are_reported_with_the_key_and_the_right_until_one_is_accepted(guarded):
    topic = Topic(guarded, partitions=1).create(shards=1)
    login(topic, KEY).write(numbered(range(5)))
    key = new_key(guarded, topic.name, "GetShardIterator,GetRecords")
    automatic = {"enable.auto.commit": True, "auto.commit.interval.ms": 200}
    with login(topic, key).consumer("billing", automatic) as member:
        member.subscribe([topic.name])
        take(member, 5)
        [reader] = eventually(lambda: failing(guarded)[1])
        assert failing(guarded)[0] == 1
        reason = reader["health"]["reason"]
        assert (reader["name"], reader["stream"], reader["is_kafka"]) == ("billing", topic.name, True)
        assert key[0] in reason and "CreateGroup" in reason, reason

        [listed] = guarded.run("group", "ls")
        assert (listed["group"], listed["created"], listed["health"]["state"]) == ("billing", "", "failing")
        assert "CreateGroup" in guarded.attempt("group", "describe", topic.name, "billing").stderr
        series = f'thalweg_reader_state{{kind="group",stream="{topic.name}",reader="billing",state="failing"}} 1'
        eventually(lambda: series in metrics(guarded))

        stranger, file = new_key(guarded, "ready", "*"), guarded.folder / "stranger"
        file.write_text(f"aws_access_key_id = {stranger[0]}\naws_secret_access_key = {stranger[1]}\n")
        assert failing(guarded, "--credentials", str(file))[1] == []

    commit(login(topic, KEY), "billing", {0: 5})
    assert failing(guarded)[1] == []
