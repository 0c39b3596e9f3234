"""The answers are those that clients expect: their codes, their timing, their versions and their addresses."""

import json
import signal
import socket
import struct
import time
from contextlib import closing, suppress
from typing import NamedTuple

from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, TopicPartition
from confluent_kafka.admin import NewTopic

from brokers import Brokers, Topic, numbered, refusal, take
from cluster import PATIENCE_SECONDS, eventually
from ports import free_address
from programs import BUILT, attempt, client, java, output
from test_retries import connect, produce, text

NOT_LEADER, INVALID_PRODUCER_EPOCH = 6, 47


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
    released = ["env", f"PYTHONPATH={BUILT / 'confluent-kafka-2.6.0'}"]
    read = output([*released, *client("confluent-kafka", "read", topic.cluster.servers, topic.name, topic.name, "30")])
    assert sorted(int(line.split("\t")[-1]) for line in read.splitlines()) == list(range(30))


def test_the_new_consumer_protocol_is_refused(topic):
    with closing(topic.consumer(settings={"group.protocol": "consumer"})) as consumer:
        consumer.subscribe([topic.name])
        error = consumer.poll(PATIENCE_SECONDS).error()
    assert "ConsumerGroupHeartbeat" in error.str()
    assert "not supported" in error.str()
    ended = attempt(
        [*java("Client", {"group.protocol": "consumer"}), "read", topic.cluster.servers, topic.name, "g", "1"]
    )
    assert ended.returncode != 0
    assert "group.protocol=classic" in ended.stderr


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
