"""What consumers transfer: compressed records, from their own zone."""

import json
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random
from urllib.request import urlopen

import pytest
from confluent_kafka.admin import NewTopic

from brokers import Brokers, Topic, grouped, record_of, refusal, take, texts
from cluster import eventually
from programs import CLIENTS, attempt, client, java, minimal_client, output

RECOVERY_SECONDS = 15


class Zones(Brokers):
    """Node N is in `zone-N`."""

    def start(self, *arguments):
        return super().start(*arguments, "--zone", f"zone-{arguments[2]}")

    def metric(self, name, nodes=(0, 1, 2)):
        pages = [urlopen(f"http://{self.admins[nth]}/metrics").read().decode() for nth in nodes]
        return [sum(map(float, re.findall(rf"^thalweg_{name}\S* (\S+)$", page, re.MULTILINE))) for page in pages]


@pytest.fixture
def zones(tmp_path):
    with closing(Zones(tmp_path, 3)) as started:
        started.await_all_replicas()
        yield started


def orders(count):
    draw = Random(count).randrange
    items = ([{"product": f"product-{draw(50)}", "quantity": draw(9)} for _ in range(10)] for _ in range(count))
    return [(f"key-{nth}", json.dumps({"order": nth, "items": each})) for nth, each in enumerate(items)]


def printed(command):
    return [tuple(line.split("\t")[2:]) for line in output(command).splitlines()]


@pytest.mark.parametrize("name", CLIENTS)
def test_a_client_decodes_what_it_fetches(cluster, name):
    topic = Topic(cluster, 1).create(shards=1)
    written = texts(topic.write(orders(1_000), {"compression.type": "zstd"}))
    assert printed(client(name, "read", cluster.servers, topic.name, topic.name, "1000")) == written


@pytest.mark.parametrize("writer", ["none", "zstd", "native"])
@pytest.mark.parametrize("name", ["java", "kafka-python"])
def test_a_client_without_optional_codecs_reads_every_topic(cluster, name, writer):
    topic = Topic(cluster, 1).create(shards=1)
    records = orders(50)
    if writer == "native":
        cluster.put(topic.name, records)
    else:
        topic.write(records, {"compression.type": writer})
    read = printed(minimal_client(name, "read", cluster.servers, topic.name, topic.name, "50"))
    assert sorted(read) == sorted(records)


def java_share(cluster, codec):
    """The bytes that Java receives per byte of JSON, if the producer has used this codec."""
    topic = Topic(cluster, 1).create(shards=1)
    written = topic.write(orders(3_000), {"compression.type": codec})
    *read, received = output(client("java", "measure", cluster.servers, topic.name, topic.name, "3000")).splitlines()
    assert [tuple(line.split("\t")[2:]) for line in read] == texts(written)
    return float(received) / sum(len(record.value) for record in written)


def test_java_receives_compressed_records_only_if_their_producer_compressed_them(cluster):
    assert java_share(cluster, "none") > 1
    assert java_share(cluster, "zstd") < 1 / 3


def test_the_operator_can_compress_uncompressed_topics_for_java_with_lz4(tmp_path):
    with closing(Zones(tmp_path, 1, kafka_fetch_compression="always")) as node:
        assert java_share(node, "none") < 1 / 3
        topic = Topic(node, 1).create(shards=1)
        topic.write(orders(50))
        refused = attempt(minimal_client("java", "read", node.servers, topic.name, topic.name, "50"))
        assert refused.returncode != 0
        assert "net/jpountz" in refused.stderr


def fetched_share(cluster, rack="", codec="zstd"):
    """The bytes that librdkafka receives per byte of JSON, if the producer has used this codec."""
    topic = Topic(cluster, settings={"client.rack": rack}).create()
    written = topic.write(orders(3_000), {"compression.type": codec})
    reports = []
    with topic.consumer(settings={"statistics.interval.ms": 50, "stats_cb": reports.append}) as consumer:
        consumer.assign(topic.each_partition())
        assert sorted(map(record_of, take(consumer, len(written)))) == sorted(written)
        eventually(lambda: consumer.poll(0.1) is None and reports and json.loads(reports[-1])["rxmsgs"] == len(written))
    return json.loads(reports[-1])["rx_bytes"] / sum(len(record.value) for record in written)


def test_json_arrives_compressed_unless_it_stays_in_its_zone(zones):
    assert fetched_share(zones) < 1 / 3
    assert fetched_share(zones, "zone-1") > 1


def test_the_operator_can_choose_a_stronger_codec_for_all_consumers(tmp_path):
    with closing(Zones(tmp_path, 1, kafka_fetch_compression="zstd")) as node:
        assert fetched_share(node, "zone-1", codec="none") < 1 / 6


def test_a_zone_without_nodes_is_logged_once(tmp_path):
    with closing(Zones(tmp_path, 1)) as node:
        topic = Topic(node, 1, settings={"client.rack": "Zone-1"}).create(shards=1)
        written = topic.write(orders(1))
        assert topic.read() == written
        for zone in ("zone-1", "zone1", "zone1"):
            node.records(topic.name, "--zone", zone)
        eventually(lambda: node.has_logged("zone1", "zone-1") and node.has_logged("Zone-1", "zone-1"))
        assert node.log().count("no node is in a client's zone") == 2


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_consumer_reads_the_replicas_of_its_rack_across_a_split(zones, policy):
    topic = Topic(zones, 6, settings={"client.rack": "zone-2"})
    admin = topic.admin()
    admin.create_topics([NewTopic(topic.name, 6, config={"cleanup.policy": policy})])[topic.name].result()
    records = orders(1_000)
    written = topic.write(records[:500])
    topic.scale(6)
    written += topic.write(records[500:])
    zones.await_all_replicas()
    before = zones.metric("read_bytes_total")
    assert grouped((it.partition, it) for it in topic.read()) == grouped((it.partition, it) for it in written)
    read = printed([*java("Client", topic.settings), "read", zones.servers, topic.name, "java", "1000"])
    assert sorted(read) == sorted(records)
    assert [now > then for now, then in zip(zones.metric("read_bytes_total"), before, strict=True)] == [
        False,
        True,
        False,
    ]
    with topic.consumer(settings={"auto.offset.reset": "error"}) as consumer, refusal("_AUTO_OFFSET_RESET"):
        consumer.assign(topic.each_partition(5_000))
        take(consumer, 1)


@pytest.mark.parametrize("fault", [signal.SIGSTOP, signal.SIGKILL])
def test_a_consumer_leaves_a_failed_follower_and_misses_nothing(zones, fault):
    topic = Topic(zones, 1).create(shards=1)
    producer = topic.producer()
    victim = producer.list_topics(topic.name).topics[topic.name].partitions[0].leader % 3
    sent, read, watermarks = [], [], []

    def exchange():
        for _ in range(20):
            sent.append(("key", str(len(sent))))
            producer.produce(topic.name, key="key", value=sent[-1][1])
            read.extend(texts(map(record_of, take(consumer, 1))))
            watermarks.append(consumer.get_watermark_offsets(topic.each_partition()[0], cached=True)[1])

    # librdkafka sends all its requests to the silent follower, so only its own timeout ends the wait.
    settings = {"client.rack": f"zone-{victim + 1}", "auto.offset.reset": "error", "socket.timeout.ms": 5_000}
    with topic.consumer(settings=settings) as consumer:
        consumer.assign(topic.each_partition(0))
        exchange()
        assert zones.metric("read_bytes_total")[victim] > 0
        zones.nodes[victim].send_signal(fault)
        began = time.monotonic()
        exchange()
        assert time.monotonic() - began < RECOVERY_SECONDS
        zones.restart(victim)
        zones.await_all_replicas()
        exchange()
    assert producer.flush(RECOVERY_SECONDS) == 0
    assert read == sent
    assert all(watermark in (-1, count) for count, watermark in enumerate(watermarks, 1))


def test_java_leaves_a_silent_follower_before_its_own_timeout(zones):
    """It needs two healthy leaders: one closes its connection, and the other is asked for the metadata."""
    topic = Topic(zones, 3).create(shards=3)
    producer = topic.producer()

    def partitions_by_leader():
        return {it.leader: it.id for it in producer.list_topics(topic.name).topics[topic.name].partitions.values()}

    eventually(lambda: partitions_by_leader().keys() == {1, 2, 3})
    coordinator = producer.list_topics(topic.name).controller_id
    victim, partition = min({1, 2, 3} - {coordinator}), partitions_by_leader()[coordinator]
    command = [*java("Client", {"client.rack": f"zone-{victim}"}), "read", zones.servers, topic.name, "java", "2"]
    with ThreadPoolExecutor() as pool:
        producer.produce(topic.name, key="key", value="before", partition=partition)
        read = pool.submit(printed, command)
        eventually(lambda: zones.metric("read_bytes_total")[victim - 1] > 0)
        zones.nodes[victim - 1].send_signal(signal.SIGSTOP)
        producer.produce(topic.name, key="key", value="after", partition=partition)
        assert producer.flush(RECOVERY_SECONDS) == 0
        before = time.monotonic()
        eventually(lambda: zones.metric("read_bytes_total", [coordinator - 1])[0] > 0)
        assert time.monotonic() - before < RECOVERY_SECONDS
        zones.nodes[victim - 1].kill()
        assert read.result() == [("key", "before"), ("key", "after")]
