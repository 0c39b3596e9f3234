"""A cluster and its topics, as confluent-kafka, boto3 and the commands see them."""

import re
import shutil
from collections import defaultdict
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from aws_clients import aws_client
from cluster import PATIENCE_SECONDS, Cluster

NAMES = (f"topic-{nth}" for nth in count())


class Record(NamedTuple):
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None


def numbered(numbers, keys=23):
    """Records whose values rise."""
    return [(f"key-{nth % keys}", str(nth)) for nth in numbers]


def grouped(pairs):
    """For each first element the second ones, in their order."""
    groups = defaultdict(list)
    for first, second in pairs:
        groups[first].append(second)
    return dict(groups)


def record_of(message):
    if message.error():
        raise KafkaException(message.error())
    return Record(message.partition(), message.offset(), message.key(), message.value())


def texts(records):
    return [(record.key.decode(), record.value.decode()) for record in records]


def offsets(records):
    return grouped((record.partition, record.offset) for record in records)


def refusal(code, text=""):
    """The client reports the error with this name in `KafkaError`."""
    return pytest.raises(
        KafkaException, check=lambda raised: raised.args[0].code() == getattr(KafkaError, code) and text in str(raised)
    )


def take(consumer, wanted):
    """The next messages. Raises the first error."""
    messages = []
    while len(messages) < wanted:
        message = consumer.poll(PATIENCE_SECONDS)
        assert message is not None, f"{len(messages)} of {wanted} records have arrived"
        record_of(message)
        messages.append(message)
    return messages


class Brokers(Cluster):
    def __init__(self, folder, size, key=None, **settings):
        self.settings = {f"THALWEG_{name.upper()}": str(value) for name, value in settings.items()}
        super().__init__(folder, size, key)
        self.servers = self.environment["THALWEG_ENDPOINT"]

    def start(self, *arguments):
        with patch.dict(self.environment, self.settings):
            return super().start(*arguments)

    def restart_coordinator(self):
        """Kills the node that coordinates all groups, and waits until it has returned."""
        admin = Topic(self).admin()
        node = admin.describe_consumer_groups(["any"])["any"].result().coordinator
        self.restart(self.servers.split(",").index(f"{node.host}:{node.port}"))
        self.await_all_replicas()

    def log(self):
        return (self.folder / "log").read_text()

    def has_logged(self, *parts):
        return any(all(part in line for part in parts) for line in self.log().splitlines())

    def peak_mib(self):
        """For each node, the most resident memory that it has had."""
        status = "".join(Path(f"/proc/{node.pid}/status").read_text() for node in self.nodes)
        return [int(kib) // 1_024 for kib in re.findall(r"VmHWM:\s*(\d+)", status)]

    def kinesis(self):
        return aws_client("kinesis", f"http://{self.servers.split(',')[0]}", retries=True)

    def close(self):
        super().close()
        for data in self.folder.glob("node-*"):
            shutil.rmtree(data)
        assert not re.findall(r".*panicked.*\n.*", self.log())


@dataclass(frozen=True)
class Topic:
    """A stream, reached with some settings of librdkafka. Without partitions, it is a plain one."""

    cluster: Brokers
    partitions: int | None = 12
    name: str = field(default_factory=lambda: next(NAMES))
    settings: dict = field(default_factory=dict)

    def create(self, shards=2):
        partitions = ["--partitions", str(self.partitions)] if self.partitions else []
        self.cluster.run("stream", "create", self.name, "--shards", str(shards), *partitions)
        return self

    def config(self, more=None):
        return {"bootstrap.servers": self.cluster.servers} | self.settings | (more or {})

    def admin(self):
        return AdminClient(self.config())

    def producer(self, settings=None):
        return Producer(self.config({"enable.idempotence": True} | (settings or {})))

    def consumer(self, group=None, settings=None):
        usual = {"group.id": group or self.name, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        return Consumer(self.config(usual | (settings or {})))

    def send(self, records, settings=None):
        """Writes records that are given as arguments of `produce`. Returns them as they were acknowledged."""
        producer, answers = self.producer(settings), []
        for record in records:
            producer.produce(self.name, **record, on_delivery=lambda _, message: answers.append(message))
        assert producer.flush(PATIENCE_SECONDS) == 0
        return [record_of(answer) for answer in answers]

    def write(self, pairs, settings=None):
        return self.send([{"key": key, "value": value} for key, value in pairs], settings)

    def each_partition(self, offset=OFFSET_BEGINNING):
        return [TopicPartition(self.name, partition, offset) for partition in range(self.partitions)]

    def offsets_at(self, spec):
        admin = self.admin()
        asked = admin.list_offsets(dict.fromkeys(self.each_partition(), spec), request_timeout=PATIENCE_SECONDS)
        return {place.partition: answer.result().offset for place, answer in asked.items()}

    def ends(self):
        return self.offsets_at(OffsetSpec.latest())

    def messages(self):
        """All that it has, read without a group."""
        with self.consumer(settings={"check.crcs": True}) as consumer:
            consumer.assign(self.each_partition())
            return take(consumer, sum(self.ends().values()))

    def read(self):
        return [record_of(message) for message in self.messages()]

    def committed(self, group=None):
        with self.consumer(group) as consumer:
            places = consumer.committed(self.each_partition(), PATIENCE_SECONDS)
        assert not any(place.error for place in places)
        return {place.partition: place.offset for place in places if place.offset >= 0}

    def scale(self, shards):
        self.cluster.run("stream", "scale", self.name, "--shards", str(shards), "--wait", f"{PATIENCE_SECONDS}s")

    def has_settled_at(self, shards):
        """Whether it has so many open shards, and no split or merge is under way."""
        stream = self.cluster.kinesis().describe_stream_summary(StreamName=self.name)["StreamDescriptionSummary"]
        return (stream["StreamStatus"], stream["OpenShardCount"]) == ("ACTIVE", shards)

    def by_kinesis(self):
        """All records with their shards, parents before their children."""
        kinesis, records = self.cluster.kinesis(), []
        for shard in sorted(each["ShardId"] for each in kinesis.list_shards(StreamName=self.name)["Shards"]):
            start = kinesis.get_shard_iterator(StreamName=self.name, ShardId=shard, ShardIteratorType="TRIM_HORIZON")
            iterator = start["ShardIterator"]
            while iterator:
                page = kinesis.get_records(ShardIterator=iterator)
                records += [record | {"ShardId": shard} for record in page["Records"]]
                iterator = (page["Records"] or page["MillisBehindLatest"]) and page.get("NextShardIterator")
        return records
