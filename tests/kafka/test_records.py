"""A record is the same for Kafka's, Kinesis' and Thalweg's own clients."""

from dataclasses import replace
from hashlib import md5

import pytest
from confluent_kafka import TIMESTAMP_CREATE_TIME
from confluent_kafka.admin import NewTopic

from brokers import Topic, grouped, numbered, offsets, refusal, texts
from cluster import eventually
from programs import java, lines, output

CODECS = ("gzip", "snappy", "lz4", "zstd")


def put_records(topic, records):
    entries = [{"PartitionKey": key, "Data": value} for key, value in records]
    assert topic.cluster.kinesis().put_records(StreamName=topic.name, Records=entries)["FailedRecordCount"] == 0


WRITERS = {
    "kafka": Topic.write,
    "kinesis": put_records,
    "thalweg": lambda topic, records: topic.cluster.put(topic.name, records),
}


def by_thalweg(topic):
    printed = topic.cluster.attempt("tail", topic.name, "--from", "oldest", "--no-follow", "--format", r"{key}\t{data}")
    assert printed.returncode == 0, printed.stderr
    return [tuple(line.split("\t")) for line in printed.stdout.splitlines()]


def by_kinesis(topic):
    return [(record["PartitionKey"], record["Data"].decode()) for record in topic.by_kinesis()]


@pytest.mark.parametrize("writer", WRITERS)
def test_what_one_kind_of_client_writes_all_three_read(topic, writer):
    records = [*numbered(range(200)), ("schlüssel", "größe")]
    WRITERS[writer](topic, records)
    read = topic.read()
    assert grouped(texts(read)) == grouped(records)
    assert all(each == list(range(len(each))) for each in offsets(read).values())
    assert grouped(by_kinesis(topic)) == grouped(records)
    assert grouped(by_thalweg(topic)) == grouped(records)


@pytest.mark.parametrize("codec", CODECS)
def test_compressed_batches_of_librdkafka_and_java_are_unpacked(topic, codec):
    """The two frame snappy and lz4 differently. A client sends a batch as it is unless it gets shorter."""
    records = [(key, value * 100) for key, value in numbered(range(400))]
    topic.write(records[:200], {"compression.type": codec, "partitioner": "murmur2", "linger.ms": 100})
    output(
        [*java("Client", {"compression.type": codec}), "write", topic.cluster.servers, topic.name], lines(records[200:])
    )
    assert grouped(texts(topic.read())) == grouped(records)
    assert grouped(by_kinesis(topic)) == grouped(records)


def test_null_empty_and_binary_keys_and_values_come_back_as_they_were(topic):
    binary, long = bytes(range(256)), b"k" * 1_000
    pairs = [(key, value) for key in (None, b"", b"text", binary, long) for value in (None, b"", binary)]
    topic.send({"key": key, "value": value, "partition": 7} for key, value in pairs)
    assert topic.read() == [(7, nth, key, value) for nth, (key, value) in enumerate(pairs)]

    seen = topic.by_kinesis()
    assert [record["Data"] for record in seen] == [value or b"" for _, value in pairs]
    digests = [md5(key).hexdigest() for key in (b"", binary, long)]
    assert [record["PartitionKey"] for record in seen[::3]] == ["p7", digests[0], "text", *digests[1:]]


def test_repeated_and_null_headers_keep_their_order(topic):
    headers = [("trace", b"1"), ("null", None), ("trace", b"2"), ("empty", b""), ("größe", bytes(range(256)))]
    topic.send([{"value": "with", "headers": headers, "partition": 0}, {"value": "without", "partition": 0}])
    assert [message.headers() for message in topic.messages()] == [headers, None]
    assert [record["Data"] for record in topic.by_kinesis()] == [b"with", b"without"]


def test_a_record_has_the_time_of_its_producer_or_else_of_its_arrival(cluster):
    topic = Topic(cluster, partitions=1).create(shards=1)
    times = [1_700_000_000_123, 1, 4_000_000_000_000, 1_700_000_000_000]
    topic.send({"value": "by kafka", "timestamp": each} for each in times)
    put_records(topic, [("key", "by kinesis")])
    arrival = round(topic.by_kinesis()[-1]["ApproximateArrivalTimestamp"].timestamp() * 1_000)
    expected = [(TIMESTAMP_CREATE_TIME, each) for each in [*times, arrival]]
    assert [message.timestamp() for message in topic.messages()] == expected


@pytest.mark.parametrize("acks", [0, 1])
def test_a_producer_without_idempotence_writes_too(topic, acks):
    records = numbered(range(100))
    producer = topic.producer({"enable.idempotence": False, "acks": acks})
    for key, value in records:
        producer.produce(topic.name, value, key)
    # Without answers, the producer must keep its connections until the nodes have read everything.
    eventually(lambda: producer.flush(0) == 0 and sum(topic.ends().values()) >= len(records))
    assert grouped(texts(topic.read())) == grouped(records)


def test_a_record_in_a_plain_stream_has_no_offset(cluster):
    """Alone in its batch, because librdkafka counts on from the offset -1."""
    [acknowledged] = Topic(cluster, partitions=None).create().write([("key", "value")])
    assert acknowledged.offset is None


def test_a_plain_stream_takes_records_once_and_in_order_while_it_splits(cluster):
    stream = Topic(cluster, partitions=None).create(shards=1)
    producer, written, answers = stream.producer(), [], []
    assert len(producer.list_topics(stream.name).topics[stream.name].partitions) == 6

    def write_some():
        for key, value in numbered(range(len(written), len(written) + 20)):
            producer.produce(stream.name, value, key, on_delivery=lambda *answer: answers.append(answer))
            written.append((key, value))
        # Several batches stay on their way, and their number is bounded.
        while len(producer) > 100:
            producer.poll(1)

    for shards in (2, 4, 3):
        scaling = cluster.start("stream", "scale", stream.name, "--shards", str(shards), "--timeout", "180s")
        while scaling.poll() is None:
            write_some()
        assert scaling.returncode == 0
        write_some()
    eventually(lambda: producer.flush(0) == 0)

    assert [error for error, _ in answers] == [None] * len(written)
    assert grouped(by_thalweg(stream)) == grouped(written)
    listed = cluster.kinesis().list_shards(StreamName=stream.name)["Shards"]
    ranges = {shard["ShardId"]: shard["HashKeyRange"] for shard in listed}
    stored = stream.by_kinesis()
    assert len(stored) == len(written)
    assert len({record["ShardId"] for record in stored}) > 3
    for record in stored:
        hash_key, of_shard = int(md5(record["PartitionKey"].encode()).hexdigest(), 16), ranges[record["ShardId"]]
        assert int(of_shard["StartingHashKey"]) <= hash_key <= int(of_shard["EndingHashKey"])


def test_a_record_over_the_limit_of_its_topic_is_refused_and_the_producer_goes_on(cluster):
    topic = Topic(cluster, partitions=1)
    admin = topic.admin()
    admin.create_topics([NewTopic(topic.name, 1, config={"max.message.bytes": "2048"})])[topic.name].result()
    producer, answers = topic.producer(), []
    for value in (b"before", bytes(4_096), b"after"):
        producer.produce(topic.name, value, on_delivery=lambda error, _: answers.append(error and error.name()))
        eventually(lambda: producer.flush(0) == 0)
    assert answers == [None, "MSG_SIZE_TOO_LARGE", None]
    assert topic.read() == [(0, 0, None, b"before"), (0, 1, None, b"after")]


def test_a_record_may_be_larger_than_what_a_consumer_asks_for_but_not_unpack_without_bound(topic):
    topic.send([{"value": bytes(900_000), "partition": 0}])
    with refusal("MSG_SIZE_TOO_LARGE"):
        topic.send([{"value": bytes(30_000_000)}], {"compression.type": "zstd", "message.max.bytes": 40_000_000})
    modest = replace(topic, settings={"max.partition.fetch.bytes": 1_000})
    assert modest.read() == [(0, 0, None, bytes(900_000))]
