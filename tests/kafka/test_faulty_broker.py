"""librdkafka with its default settings, while one broker is silent or has other settings than its peers."""

import json
import signal
import time
from contextlib import closing

import pytest

from brokers import Brokers, Topic, grouped, numbered, record_of, take, texts
from cluster import eventually, is_ready

RECOVERY_SECONDS = 10


@pytest.fixture
def cluster(tmp_path):
    with closing(Brokers(tmp_path, 3)) as started:
        started.await_all_replicas()
        yield started


def metadata(topic):
    """Asks the third node, because this call does not try another broker."""
    return topic.producer({"bootstrap.servers": topic.cluster.servers.split(",")[2]}).list_topics(timeout=60)


def coordinator(topic):
    return metadata(topic).controller_id


def leaders(topic):
    partitions = metadata(topic).topics[topic.name].partitions
    return {partition.leader for partition in partitions.values()}


@pytest.mark.parametrize(
    ("setting", "value", "nodes"), [("kafka", "false", [1]), ("kafka", "false", [1, 2]), ("auth", "required", [1])]
)
def test_clients_work_around_a_node_that_rejects_them(cluster, setting, value, nodes):
    topic = Topic(cluster, 6).create(shards=6)
    cluster.settings[f"THALWEG_{setting.upper()}"] = value
    cluster.environment["THALWEG_ENDPOINT"] = cluster.servers.split(",")[2]
    for node in nodes:
        cluster.restart(node - 1)
        cluster.await_all_replicas()
    # The controller may now elect a node that cannot coordinate the groups.
    cluster.settings.clear()
    cluster.restart(2)
    eventually(lambda: all(map(is_ready, cluster.admins)))

    def named():
        report = json.loads(cluster.attempt("status").stdout)
        return [text.split(":")[0] for text in report["problems"] + report["warnings"] if f"`{setting}`" in text]

    eventually(lambda: named() == [f"node {node}" for node in nodes])
    # Each client picks its first broker at random.
    written = [record for _ in range(6) for record in topic.write(numbered(range(50)))]
    with topic.consumer() as consumer:
        consumer.subscribe([topic.name])
        assert sorted(map(record_of, take(consumer, len(written)))) == sorted(written)
        consumer.commit(asynchronous=False)
    assert not leaders(topic) & set(nodes)
    eventually(lambda: cluster.attempt("put", topic.name, given="native\n" * 50).returncode == 0)


def test_a_silent_broker_fails_no_record_of_another_broker(cluster):
    topic = Topic(cluster, 6).create(shards=6)
    eventually(lambda: leaders(topic) == {1, 2, 3})
    producer = topic.producer({"enable.idempotence": False, "retries": 0})
    healthy = producer.list_topics(topic.name).topics[topic.name].partitions[0].leader
    victim = cluster.nodes[healthy % 3]
    errors = []

    def send():
        producer.produce(topic.name, value="v", partition=0, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(RECOVERY_SECONDS) == 0

    send()
    victim.send_signal(signal.SIGSTOP)
    deadline = time.monotonic() + RECOVERY_SECONDS
    try:
        while time.monotonic() < deadline:
            send()
    finally:
        victim.kill()
    assert [error for error in errors if error is not None] == []


@pytest.mark.parametrize("is_coordinator", [True, False])
def test_clients_leave_a_silent_broker(cluster, is_coordinator):
    topic = Topic(cluster, 6).create(shards=6)
    eventually(lambda: leaders(topic) == {1, 2, 3})
    victim = coordinator(topic) if is_coordinator else coordinator(topic) % 3 + 1
    producer = topic.producer({"enable.idempotence": True})
    sent, read = [], []

    def send():
        for partition in range(topic.partitions):
            sent.append((str(partition), str(len(sent))))
            producer.produce(topic.name, key=sent[-1][0], value=sent[-1][1], partition=partition)

    with topic.consumer() as consumer:
        consumer.subscribe([topic.name])
        send()
        read += texts(map(record_of, take(consumer, len(sent))))
        consumer.commit(asynchronous=False)
        cluster.nodes[victim - 1].send_signal(signal.SIGSTOP)
        deadline = time.monotonic() + RECOVERY_SECONDS
        try:
            send()
            awaited = set(sent)
            while not awaited <= set(read):
                assert time.monotonic() < deadline
                send()
                read += texts(map(record_of, consumer.consume(1_000, 0.1)))
            assert producer.flush(RECOVERY_SECONDS) == 0
        finally:
            cluster.nodes[victim - 1].kill()
    assert grouped(texts(topic.read())) == grouped(sent)
