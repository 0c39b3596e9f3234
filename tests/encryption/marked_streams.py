"""One kind of stream for each API. It writes random markers through that API, and reads them back."""

import secrets
import time
from pathlib import Path

import thalweg

import matroska
from brokers import Topic, take
from cluster import KEY, eventually
from compacted import EAGER, survivors
from put_media import Upload, numbers_in

KEY_NAME = "default"
# Producers compress a batch only if that makes it shorter.
PADDING = " and so on" * 200
FILM = Path(__file__).parents[1] / "chart/helm/camera.mkv"


class Native:
    """A batch that the Rust client builds. The other kinds override what their API does differently."""

    fields = ("data", "key", "header name", "header value")
    options = ()
    padding = ""
    can_tier = True

    def __init__(self, is_encrypted):
        self.is_encrypted = is_encrypted
        self.name = f"{type(self).__name__}-{'encrypted' if is_encrypted else 'plain'}"
        self.stream = self.name
        self.markers = {field: "m" + secrets.token_urlsafe(15) for field in self.fields}
        self.data = self.markers["data"] + self.padding

    @property
    def headers(self):
        return {self.markers["header name"]: self.markers["header value"]}

    def create(self, cluster):
        key = ["--encryption-key", KEY_NAME] if self.is_encrypted else []
        cluster.run("stream", "create", self.name, "--shards", "1", *self.options, *key)

    def write(self, cluster):
        [header] = map("=".join, self.headers.items())
        cluster.run("put", self.stream, self.data, "--key", self.markers["key"], "--header", header)

    def read(self, cluster):
        return cluster.records(self.stream)

    def missing_in(self, records):
        """The fields whose markers do not occur in what a reader has returned."""
        return [field for field, marker in self.markers.items() if marker not in repr(records)]


class NativeCompressed(Native):
    padding = PADDING


def fields_of(record):
    return record.data, record.partition_key, record.headers


class PlainRecords(Native):
    """The Python library sends records, which a node packs into a batch."""

    def write(self, cluster):
        with thalweg.Producer(self.stream, cluster=thalweg.Cluster(cluster.servers)) as producer:
            producer.send(self.markers["key"], self.data, headers=self.headers).result()

    def read(self, cluster):
        return list(map(fields_of, thalweg.read(self.stream, cluster=thalweg.Cluster(cluster.servers), timeout=60)))


class Kinesis(Native):
    fields = ("data", "key")

    def create(self, cluster):
        kinesis = cluster.kinesis()
        kinesis.create_stream(StreamName=self.name, ShardCount=1)
        eventually(lambda: Topic(cluster, None, self.name).has_settled_at(1))
        if self.is_encrypted:
            kinesis.start_stream_encryption(StreamName=self.name, EncryptionType="KMS", KeyId="alias/aws/kinesis")
            eventually(lambda: Topic(cluster, None, self.name).has_settled_at(1))

    def write(self, cluster):
        kinesis = cluster.kinesis()
        record = {"Data": self.data, "PartitionKey": self.markers["key"]}
        kinesis.put_record(StreamName=self.name, **record)
        assert kinesis.put_records(StreamName=self.name, Records=[record] * 50)["FailedRecordCount"] == 0

    def read(self, cluster):
        return Topic(cluster, None, self.name).by_kinesis()


class Firehose(Native):
    fields = ("data",)

    def create(self, cluster):
        self.stream = f"firehose.{self.name}"
        bucket = {"RoleARN": "arn:aws:iam::000000000000:role/any", "BucketARN": "arn:aws:s3:::lake"}
        key = {"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "AWS_OWNED_CMK"}} if self.is_encrypted else {}
        firehose = cluster.aws("firehose")
        firehose.create_delivery_stream(DeliveryStreamName=self.name, S3DestinationConfiguration=bucket, **key)

    def write(self, cluster):
        cluster.aws("firehose").put_record(DeliveryStreamName=self.name, Record={"Data": self.data})
        cluster.run("deliver", "flush", self.name)


class Kafka(Native):
    options = ("--partitions", "2")
    padding = PADDING

    def topic(self, cluster):
        return Topic(cluster, 2, self.name)

    def write(self, cluster):
        record = {"key": self.markers["key"], "value": self.data, "headers": self.headers}
        for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
            self.topic(cluster).send([record], {"compression.type": codec, "enable.idempotence": codec == "zstd"})

    def read(self, cluster):
        topic = self.topic(cluster)
        with topic.consumer(settings={"fetch.wait.max.ms": 50}) as consumer:
            consumer.assign(topic.each_partition())
            [message] = take(consumer, 1)
            consumer.commit(message, asynchronous=False)
        return message.key(), message.value(), message.headers()


class KafkaCompacted(Kafka):
    """All records have the same key, so a round of compaction writes the last one again, and removes the others."""

    options = (*Kafka.options, *(f"--kafka-setting={name}={value}" for name, value in EAGER.items()))
    can_tier = False

    def is_compacted(self, cluster):
        return len(survivors(self.topic(cluster))) == 1


class Video(Native):
    fields = ("data", "tag")

    def create(self, cluster):
        video = cluster.aws("kinesisvideo")
        key = {"KmsKeyId": KEY_NAME} if self.is_encrypted else {}
        video.create_stream(StreamName=self.name, DataRetentionInHours=24, **key)
        eventually(lambda: video.describe_stream(StreamName=self.name)["StreamInfo"]["Status"] == "ACTIVE")

    def write(self, cluster):
        headers = {"x-amzn-stream-name": self.name, "x-amzn-fragment-timecode-type": "ABSOLUTE"}
        header, _ = matroska.split(FILM.read_bytes())
        fragment = matroska.cluster(int(time.time() * 1_000), matroska.block(self.data.encode()))
        with Upload(cluster.servers, headers, KEY) as upload:
            upload.send(header + matroska.tag("PLACE", self.markers["tag"]) + fragment)
            self.fragments = numbers_in(upload.finish())
        assert self.fragments, upload.seen

    def read(self, cluster):
        archive = cluster.aws("kinesis-video-archived-media")
        return archive.get_media_for_fragment_list(StreamName=self.name, Fragments=self.fragments)["Payload"].read()


KINDS = [Native, NativeCompressed, PlainRecords, Kinesis, Firehose, Kafka, KafkaCompacted, Video]
