"""The answers are those that clients expect: their codes, their timing, their versions and their addresses."""

import json
import random
import signal
import socket
import struct
import time
from contextlib import closing, suppress
from itertools import count
from typing import NamedTuple

import pytest
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, KafkaException, ShareConsumer, TopicPartition
from confluent_kafka.admin import NewTopic
from kafka.record.default_records import DefaultRecordBatchBuilder

import wire
from brokers import Brokers, Topic, numbered, refusal, take
from cluster import PATIENCE_SECONDS, eventually
from ports import free_address
from programs import BUILT, attempt, client, output, tool
from test_retries import connect, pipeline, produce, text

NOT_LEADER, INVALID_REQUEST, INVALID_PRODUCER_EPOCH = 6, 42, 47
CREATE_TOPICS = 19


class Fetched(NamedTuple):
    code: int
    end: int
    start: int
    has_records: bool


def fetch(connection, topic, partitions, offset=0):
    """Reads with version 5 of Fetch, and waits for half a second at most."""
    request = struct.pack(">hhihiiiibi", 1, 5, 0, -1, -1, 500, 1, 1 << 20, 0, 1) + text(topic.name)
    request += struct.pack(">i", len(partitions))
    request += b"".join(struct.pack(">iqqi", partition, offset, -1, 1 << 20) for partition in partitions)
    connection.sendall(struct.pack(">i", len(request)) + request)
    (length,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
    rest, fetched = connection.recv(length, socket.MSG_WAITALL)[16 + len(text(topic.name)) :], []
    header = struct.Struct(">ihqqqii")
    for _ in partitions:
        _, code, end, _, start, _, size = header.unpack_from(rest)
        fetched.append(Fetched(code, end, start, size > 0))
        rest = rest[header.size + size :]
    return fetched


def test_a_hanging_shard_delays_no_other_and_a_node_without_a_quorum_sends_a_code_that_java_retries(tmp_path):
    with closing(Brokers(tmp_path, 3)) as cluster:
        topic, partitions = Topic(cluster, 3), range(3)
        cluster.run("stream", "create", topic.name, "--partitions", "3", "--shards", "3", "--replication", "1")
        topic.send([{"value": "record", "partition": partition} for partition in partitions])
        with connect(cluster) as connection:
            cluster.nodes[2].send_signal(signal.SIGSTOP)
            began = time.monotonic()
            eventually(lambda: sum(one.has_records for one in fetch(connection, topic, partitions)) == 2)
            assert time.monotonic() - began < 2

        for node in cluster.nodes:
            node.kill()
        cluster.restart(0)

        def errors():
            with suppress(OSError, struct.error), connect(cluster) as connection:
                return {one.code for one in fetch(connection, topic, partitions)} - {0}

        assert eventually(errors) == {NOT_LEADER}


def test_a_fetch_reports_the_start_of_the_log(topic):
    topic.send([{"value": "record", "partition": 0}] * 5)
    admin = topic.admin()
    with connect(topic.cluster) as connection:
        eventually(lambda: fetch(connection, topic, [0]) == [Fetched(0, 5, 0, True)])
        [deletion] = admin.delete_records([TopicPartition(topic.name, 0, 3)]).values()
        deletion.result()
        eventually(lambda: fetch(connection, topic, [0], offset=3) == [Fetched(0, 5, 3, True)])


def test_an_old_epoch_is_fenced_at_once_and_on_a_new_connection_to_another_node(topic):
    with connect(topic.cluster) as old, connect(topic.cluster) as new, connect(topic.cluster, 1) as elsewhere:
        eventually(lambda: produce(old, topic, 0) == 0)
        eventually(lambda: produce(new, topic, 0, epoch=1) == 0)
        assert produce(old, topic, 1) == INVALID_PRODUCER_EPOCH
        assert produce(elsewhere, topic, 1) == INVALID_PRODUCER_EPOCH
    assert topic.ends()[0] == 2


def test_a_client_that_needs_version_12_of_fetch_reads(topic):
    topic.write(numbered(range(30)))
    released = ["env", f"LD_LIBRARY_PATH={BUILT / 'librdkafka-2.6.0/confluent_kafka.libs'}"]
    assert "librdkafka 2.6.0 " in output([*released, "kcat", "-V"])
    read = output([*released, *client("kcat", "read", topic.cluster.servers, topic.name, topic.name, "30")])
    assert sorted(int(line.split("\t")[-1]) for line in read.splitlines()) == list(range(30))


def test_a_share_consumer_is_refused(topic):
    with ShareConsumer(topic.config({"group.id": topic.name})) as consumer:
        consumer.subscribe([topic.name])
        with pytest.raises(KafkaException, match=r"(?i)not support|unsupported"):
            eventually(lambda: consumer.poll(1))


def test_a_fetch_waits_for_its_minimum_size(topic):
    written = topic.write(numbered(range(3)))
    with topic.consumer(settings={"fetch.min.bytes": 1 << 20, "fetch.wait.max.ms": 2_000}) as consumer:
        began = time.monotonic()
        consumer.assign(topic.each_partition(0))
        take(consumer, 1)
        assert time.monotonic() - began >= 2
        take(consumer, len(written) - 1)


def test_log_dirs_show_the_size_of_a_topic_for_each_replica(topic):
    topic.write([(str(nth), random.randbytes(10_000)) for nth in range(120)])
    command = [*tool("LogDirsCommand"), "--bootstrap-server", topic.cluster.servers, "--describe"]

    def sizes():
        brokers = json.loads(output([*command, "--topic-list", topic.name]).splitlines()[-1])["brokers"]
        return [sum(it["size"] for folder in broker["logDirs"] for it in folder["partitions"]) for broker in brokers]

    eventually(lambda: [size // 100_000 for size in sizes()] == [12] * 3)


def test_the_keyless_records_of_a_batch_are_named(cluster):
    topic = Topic(cluster, 1)
    cluster.run("stream", "create", topic.name, "--partitions", "1", "--kafka-setting", "cleanup.policy=compact")
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for nth in range(100):
        builder.append(nth, 1, b"key" if nth % 10 else None, b"value", [])
    topics = wire.array(text(topic.name) + wire.array(bytes(4) + wire.blob(bytes(builder.build()))))
    with wire.Link(cluster.servers.split(",")[0]) as link:
        answer = link.ask(wire.PRODUCE, 8, struct.pack(">hhi", -1, -1, 20_000), topics)
    assert wire.array(*(struct.pack(">ih", nth, -1) for nth in range(0, 100, 10))) in answer


def test_a_topic_that_is_listed_twice_is_not_created(cluster):
    topic = Topic(cluster)
    wanted = text(topic.name) + struct.pack(">ih", 1, -1) + wire.array() + wire.array()
    with wire.Link(cluster.servers.split(",")[0]) as link:
        answer = link.ask(CREATE_TOPICS, 2, wire.array(wanted, wanted), struct.pack(">i?", 20_000, False))
    assert answer[4:].startswith(wire.array(text(topic.name) + struct.pack(">h", INVALID_REQUEST)))
    assert cluster.attempt("stream", "describe", topic.name).returncode != 0


def test_a_commit_keeps_its_leader_epoch_and_a_topic_without_offsets_is_not_listed(topic):
    with topic.consumer() as consumer:
        consumer.commit(offsets=[TopicPartition(topic.name, 0, 0, leader_epoch=7)], asynchronous=False)
        assert consumer.committed([TopicPartition(topic.name, 0)], PATIENCE_SECONDS)[0].leader_epoch == 7
    admin = topic.admin()
    coordinator = admin.describe_consumer_groups([topic.name])[topic.name].result().coordinator
    with wire.Link(f"{coordinator.host}:{coordinator.port}") as link:
        all_topics = text(topic.name) + struct.pack(">i", -1)
        assert text(topic.name) in link.ask(wire.OFFSET_FETCH, 2, all_topics)
        link.ask(wire.OFFSET_DELETE, 0, text(topic.name), wire.array(text(topic.name) + wire.array(bytes(4))))
        assert link.ask(wire.OFFSET_FETCH, 2, all_topics) == wire.array() + bytes(2)


def test_a_producer_that_also_writes_to_the_leaders_of_other_nodes_is_told_to_refresh(cluster):
    topic = Topic(cluster, 3).create(3)
    admin = topic.admin()

    def leaders():
        return {
            it.leader for it in admin.list_topics(topic.name, PATIENCE_SECONDS).topics[topic.name].partitions.values()
        }

    cluster.await_all_replicas()
    eventually(lambda: len(leaders()) > 1)
    sequences = count()
    with connect(cluster, min(leaders()) - 1) as connection:

        def codes():
            [answers] = pipeline(connection, topic, [next(sequences)], partitions=range(3))
            return {code for code, _ in answers}

        assert codes() == {0}
        eventually(lambda: codes() == {NOT_LEADER})
        assert connection.recv(1) == b""


def test_a_compacted_topic_needs_keys_and_a_topic_may_use_the_time_of_the_node(cluster):
    topic = Topic(cluster, 1)
    admin = topic.admin()
    settings = {"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"}
    admin.create_topics([NewTopic(topic.name, 1, config=settings)])[topic.name].result()
    with refusal("INVALID_RECORD"):
        topic.send([{"value": "without a key"}])
    began_ms = time.time_ns() // 1_000_000
    topic.send([{"key": "key", "value": "value", "timestamp": 1}])
    [(kind, time_ms)] = [message.timestamp() for message in topic.messages()]
    assert kind == TIMESTAMP_LOG_APPEND_TIME
    assert time_ms >= began_ms


def test_a_producer_creates_its_topic_and_a_consumer_that_forbids_that_does_not(tmp_path):
    with closing(Brokers(tmp_path, 1, kafka_auto_create_topics="true", kafka_default_partitions=4)) as cluster:
        written, read = Topic(cluster, 4), Topic(cluster)
        records = written.write(numbered(range(20)))
        assert sorted(written.read()) == sorted(records)
        assert len(written.admin().list_topics(written.name, PATIENCE_SECONDS).topics[written.name].partitions) == 4
        with read.consumer() as consumer, refusal("UNKNOWN_TOPIC_OR_PART"):
            consumer.subscribe([read.name])
            take(consumer, 1)
        assert cluster.attempt("stream", "describe", read.name).returncode != 0


def test_a_client_of_the_inner_port_gets_inner_addresses_and_the_zone_as_rack(tmp_path):
    inner, outer = free_address(), free_address()
    with closing(Brokers(tmp_path, 1, kafka_inner_address=inner, zone="zone-a")) as cluster:
        topic = Topic(cluster, settings={"bootstrap.servers": inner}).create()
        cluster.settings["THALWEG_ADVERTISE_PUBLIC"] = outer
        cluster.restart(0)

        def brokers(servers):
            listed = attempt(["kcat", "-L", "-J", "-b", servers])
            return listed.returncode == 0 and [broker["name"] for broker in json.loads(listed.stdout)["brokers"]]

        assert eventually(lambda: brokers(cluster.servers)) == [outer]
        assert brokers(inner) == [inner]
        records = topic.write(numbered(range(20)))
        with topic.consumer() as consumer:
            consumer.subscribe([topic.name])
            assert len(take(consumer, len(records))) == len(records)
        admin = topic.admin()
        assert [node.rack for node in admin.describe_cluster().result().nodes] == ["zone-a"]
