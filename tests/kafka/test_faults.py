"""Kafka's VerifiableProducer and VerifiableConsumer while nodes are killed and shards split and merge."""

import json
import subprocess
from contextlib import closing

import pytest

import history
from brokers import Brokers, Record, Topic, offsets
from cluster import PATIENCE_SECONDS, eventually
from programs import tool

ACKNOWLEDGED = "producer_send_success"
READ = "record_data"
RECORDS_PER_SECOND = 200


class Verifiable:
    """One of the two tools, or a `command` that prints the same events. It ends with the cluster."""

    def __init__(self, topic, name, *arguments, command=None):
        cluster = topic.cluster
        self.file = cluster.folder / f"{name}-{len(cluster.processes)}.jsonl"
        target = ["--bootstrap-server", cluster.servers, "--topic", topic.name]
        command = command or [*tool(name), *target, *map(str, arguments)]
        with self.file.open("w") as printed, self.file.with_suffix(".log").open("w") as log:
            self.process = subprocess.Popen(command, stdout=printed, stderr=log)
        cluster.processes.append(self.process)

    def count(self, name):
        assert self.process.poll() is None, self.file.with_suffix(".log").read_text()[-4_000:]
        return self.file.read_text().count(f'"{name}"')

    def stop(self):
        """Returns all that it has printed."""
        self.process.terminate()
        self.process.wait(PATIENCE_SECONDS)
        return [json.loads(line) for line in self.file.read_text().splitlines()]


def start_producer(topic):
    # By itself the tool does not retry, and so is not idempotent. These are the defaults of the client, with more time.
    settings = topic.cluster.folder / "producer.properties"
    settings.write_text("enable.idempotence=true\nretries=2147483647\ndelivery.timeout.ms=600000\n")
    load = ["--throughput", RECORDS_PER_SECOND, "--max-messages", 1_000_000, "--repeating-keys", 97]
    return Verifiable(topic, "VerifiableProducer", "--acks", -1, "--command-config", settings, *load)


def start_member(topic, *more):
    options = ["--group-id", topic.name, "--reset-policy", "earliest", "--verbose", *more]
    return Verifiable(topic, "VerifiableConsumer", *options)


def named(name, events):
    return [event for event in events if event["name"] == name]


def read_behind_a_commit(consumed):
    """The records that were read although the group had a later offset confirmed."""
    committed, behind = {}, []
    for event in sorted((event for events in consumed for event in events), key=lambda event: event["timestamp"]):
        if event["name"] == "offsets_committed" and event["success"]:
            committed |= {place["partition"]: place["offset"] for place in event["offsets"]}
        elif event["name"] == READ and event["offset"] < committed.get(event["partition"], 0):
            behind.append(event)
    return behind


def test_nothing_acknowledged_is_lost_doubled_or_out_of_order(tmp_path):
    with closing(Brokers(tmp_path, 3)) as cluster:
        topic = Topic(cluster).create()
        producer, members = start_producer(topic), [start_member(topic), start_member(topic)]

        def await_progress():
            written, read = producer.count(ACKNOWLEDGED), [member.count(READ) for member in members]
            eventually(lambda: producer.count(ACKNOWLEDGED) > written + RECORDS_PER_SECOND)
            eventually(lambda: all(member.count(READ) > count for member, count in zip(members, read, strict=True)))

        await_progress()
        # The shards to reach, and the nodes that die meanwhile, counted from the leader of the controller.
        for shards, victims in [(4, [0]), (3, [1]), (6, [0, 1, 2]), (2, [0])]:
            cluster.await_all_replicas()
            leader = topic.admin().list_topics(topic.name, PATIENCE_SECONDS).controller_id - 1
            dead = [(leader + victim) % 3 for victim in victims]
            cluster.run("stream", "scale", topic.name, "--shards", str(shards), "--no-wait")
            for nth in dead:
                cluster.nodes[nth].kill()
            if len(dead) == 1:
                await_progress()
            for nth in dead:
                cluster.restart(nth)
            cluster.await_all_replicas()
            eventually(lambda shards=shards: topic.has_settled_at(shards))
            await_progress()

        produced = producer.stop()
        ends = topic.ends()
        eventually(lambda: topic.committed() == ends)
        consumed, log = [member.stop() for member in members], topic.read()

    report = history.check(tmp_path / "history.jsonl", produced, consumed, log, topic.partitions)
    assert report["anomalies"] == []
    assert report["figures"]["acked_read"] == len(named(ACKNOWLEDGED, produced)) == len(log)
    # The tool may try one more record while it is being stopped.
    assert [event for event in named("producer_send_error", produced) if "closed" not in event["message"]] == []
    assert offsets(log) == {partition: list(range(end)) for partition, end in ends.items()}
    by_the_group = {(event["partition"], event["offset"]) for events in consumed for event in named(READ, events)}
    assert by_the_group == {(record.partition, record.offset) for record in log}
    assert read_behind_a_commit(consumed) == []


@pytest.mark.parametrize(
    ("acknowledged_at", "stored", "is_right"),
    [
        pytest.param([0, 1, 2], [0, 1, 2], True, id="right"),
        pytest.param([0, 1, 2], [0, 1], False, id="lost"),
        pytest.param([0, 1, 2], [0, 1, 2, 2], False, id="doubled"),
        pytest.param([0, 2, 1], [0, 2, 1], False, id="out of order"),
        pytest.param([0, 1, 3], [0, 1, 2], False, id="at another offset"),
    ],
)
def test_the_checker_finds_each_fault_in_such_a_history(tmp_path, acknowledged_at, stored, is_right):
    common = {"name": ACKNOWLEDGED, "timestamp": 1, "key": "0", "partition": 0}
    produced = [common | {"value": str(value), "offset": offset} for value, offset in enumerate(acknowledged_at)]
    log = [Record(0, offset, b"0", b"%d" % value) for offset, value in enumerate(stored)]
    assert (history.check(tmp_path / "history.jsonl", produced, [], log, 1)["anomalies"] == []) == is_right


def test_a_partition_without_a_quorum_has_no_leader_and_holds_up_no_other(tmp_path):
    with closing(Brokers(tmp_path, 3)) as cluster:
        healthy, single = Topic(cluster).create(3), Topic(cluster, 3)
        cluster.run("stream", "create", single.name, "--partitions", "3", "--shards", "3", "--replication", "1")
        cluster.await_all_replicas()
        admin, producer = single.admin(), single.producer()
        for partition in range(3):
            producer.produce(single.name, "before", partition=partition)
        assert producer.flush(PATIENCE_SECONDS) == 0
        cluster.nodes[2].kill()

        def leaderless():
            partitions = admin.list_topics(single.name, PATIENCE_SECONDS).topics[single.name].partitions
            return [partition.id for partition in partitions.values() if partition.leader == -1]

        [lost] = eventually(leaderless)
        answers = []
        producer.produce(single.name, "waits", partition=lost, on_delivery=lambda *answer: answers.append(answer))
        for partition in range(healthy.partitions):
            producer.produce(healthy.name, "passes", partition=partition)
        eventually(lambda: producer.flush(0.1) == 1)
        assert answers == []
        cluster.restart(2)
        assert producer.flush(PATIENCE_SECONDS) == 0
        assert [(error, message.offset()) for error, message in answers] == [(None, 1)]
