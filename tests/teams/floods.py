"""Clients that write or read as fast as they are allowed to. Each yields the number of records that it has moved."""

import json
import subprocess
import time
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from threading import Thread

from botocore.exceptions import ClientError
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

import account
from cluster import BINARY, KEY
from teams import Team
from wire import Grpc, protobuf, varint

RECORD_BYTES = 5_000
PADDING = "x" * (RECORD_BYTES - 8)
BACKLOG = "backlog"
BACKLOG_RECORDS = 2_400
RETRY_SECONDS = 0.2
# Enough to exceed the rate even if a busy machine takes two seconds for each request.
REQUEST_RECORDS = 15


def record(number):
    """It compresses well, so a front that counted compressed bytes would exceed the rate by far."""
    return f"{number:08}{PADDING}"


def write_backlog(cluster):
    """Each of its three shards has the records from 0 on."""
    cluster.run("stream", "create", BACKLOG, "--partitions", "3", "--shards", "3")
    for first in range(0, BACKLOG_RECORDS // 3, 5):
        records = [
            {"PartitionKey": "k", "ExplicitHashKey": str(hash_key), "Data": record(number)}
            for hash_key in [0, 2**127, 2**128 - 1]
            for number in range(first, first + 5)
        ]
        kinesis = account.client("kinesis", cluster.addresses[0], KEY)
        assert not kinesis.put_records(StreamName=BACKLOG, Records=records)["FailedRecordCount"]


def run_until(stop, flood):
    """When it has moved how many records."""
    moved = []
    with closing(flood):
        for records in flood:
            moved.append((time.monotonic(), records))
            if stop.is_set():
                return moved
    raise AssertionError(f"{flood.__name__} has ended early")


@dataclass(frozen=True)
class Client:
    """One of the three clients of a team. `name` is its partition key, and `run` names its group or queue."""

    team: Team
    run: str
    nth: int

    @property
    def name(self):
        return f"{self.run}{self.nth}"

    @property
    def shard(self):
        return f"shardId-{self.nth:012}"

    @contextmanager
    def command(self, verb, *arguments):
        environment = {"AWS_ACCESS_KEY_ID": self.team.key[0], "AWS_SECRET_ACCESS_KEY": self.team.key[1]}
        environment |= {"THALWEG_ENDPOINT": self.team.address, "AWS_EC2_METADATA_DISABLED": "true"}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = subprocess.Popen([BINARY, verb, "--timeout", "60s", *arguments], env=environment, text=True, **pipes)
        try:
            yield process
        finally:
            process.kill()
            process.wait()


@contextmanager
def throttled_with(code):
    try:
        yield
    except ClientError as error:
        # SDKs also retry the timeouts of a busy machine.
        if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
            assert error.response["Error"]["Code"] == code and "quota `" in str(error), error
        time.sleep(RETRY_SECONDS)


def accepted(results, code):
    """The number of records that were written. Only the last records of a request may be refused."""
    written = sum("ErrorCode" not in result for result in results)
    assert all(it.get("ErrorCode") == code and "quota `" in it["ErrorMessage"] for it in results[written:]), results
    time.sleep(RETRY_SECONDS)
    return written


def kinesis_put(client):
    first = 0
    while True:
        records = [
            {"PartitionKey": client.name, "Data": record(number)} for number in range(first, first + REQUEST_RECORDS)
        ]
        results = client.team.aws("kinesis").put_records(StreamName=client.team.stream, Records=records)["Records"]
        first += (written := accepted(results, "ProvisionedThroughputExceededException"))
        yield written


def firehose_put(client):
    request = {"DeliveryStreamName": f"{client.team.name}-hose", "Records": 2 * REQUEST_RECORDS * [{"Data": record(0)}]}
    while True:
        results = client.team.aws("firehose").put_record_batch(**request)["RequestResponses"]
        yield accepted(results, "ServiceUnavailableException")


def kafka_produce(client):
    settings = {"queue.buffering.max.messages": REQUEST_RECORDS, "enable.idempotence": True, "compression.type": "lz4"}
    producer, errors, number = Producer(client.team.kafka | settings), [], 0
    while True:
        with suppress(BufferError):
            while True:
                message = {"key": client.name, "value": record(number), "partition": client.nth}
                producer.produce(client.team.stream, on_delivery=lambda error, _: errors.append(error), **message)
                number += 1
        producer.poll(RETRY_SECONDS)
        assert not any(errors), errors
        yield len(errors)
        errors.clear()


def plain_put(client):
    connection = Grpc(client.team.address, client.team.key)
    for first in count(step=REQUEST_RECORDS):
        records = [protobuf(client.name.encode(), record(first + nth).encode()) for nth in range(REQUEST_RECORDS)]
        request = protobuf(client.team.stream.encode()) + b"".join(b"\x12" + varint(len(it)) + it for it in records)
        assert connection.call("PlainRecordService/Put", request)[0][b"grpc-status"] == b"0"
        yield REQUEST_RECORDS


def native_put(client):
    def feed(lines):
        with suppress(BrokenPipeError), lines:
            lines.writelines(record(number) + "\n" for number in range(BACKLOG_RECORDS))

    with client.command("put", client.team.stream, "--key", client.name, "-o", "json") as process:
        Thread(target=feed, args=[process.stdin], daemon=True).start()
        for line in process.stdout:
            yield int("sequence_number" in line)


def kinesis_get(client):
    kinesis = client.team.aws("kinesis")
    start = {"StreamName": BACKLOG, "ShardId": client.shard, "ShardIteratorType": "TRIM_HORIZON"}
    iterator = kinesis.get_shard_iterator(**start)["ShardIterator"]
    while True:
        with throttled_with("ProvisionedThroughputExceededException"):
            page = kinesis.get_records(ShardIterator=iterator)
            iterator = page["NextShardIterator"]
            yield len(page["Records"])


def kinesis_fan_out(client):
    kinesis = client.team.aws("kinesis")
    stream = kinesis.describe_stream_summary(StreamName=BACKLOG)["StreamDescriptionSummary"]["StreamARN"]
    consumer = kinesis.register_stream_consumer(StreamARN=stream, ConsumerName=client.name)["Consumer"]["ConsumerARN"]
    request = {"ConsumerARN": consumer, "ShardId": client.shard, "StartingPosition": {"Type": "TRIM_HORIZON"}}
    while True:
        with (
            throttled_with("LimitExceededException"),
            closing(kinesis.subscribe_to_shard(**request)["EventStream"]) as events,
        ):
            for event in events:
                yield len(event["SubscribeToShardEvent"]["Records"])


def kafka_fetch(client):
    with closing(Consumer(client.team.kafka | {"group.id": client.name, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(BACKLOG, client.nth, OFFSET_BEGINNING)])
        while True:
            yield sum(not message.error() for message in consumer.consume(100, RETRY_SECONDS))


def native_tail(client):
    """Also checks that the waits neither skip nor repeat a record."""
    with client.command("tail", BACKLOG, "--shard", str(client.nth), "--from", "oldest", "-o", "json") as process:
        for number, line in enumerate(line for line in process.stdout if PADDING in line):
            assert json.loads(line)["data"] == record(number)
            yield 1


def native_read(client):
    connection = Grpc(client.team.address, client.team.key)
    request = protobuf(protobuf(client.team.stream_id, client.nth), protobuf(1))
    while True:
        headers, body = connection.call("RecordService/Read", request)
        assert headers[b"grpc-status"] == b"0" or b"quota" in headers[b"grpc-message"], headers
        yield body.count(PADDING.encode())
        time.sleep(RETRY_SECONDS)


def plain_follow(client):
    connection = Grpc(client.team.address, client.team.key)
    connection.begin("PlainRecordService/Follow", protobuf(BACKLOG.encode()))
    with connection.socket:
        while True:
            for event in connection.receive():
                if size := getattr(event, "flow_controlled_length", 0):
                    connection.http.acknowledge_received_data(size, event.stream_id)
                    yield event.data.count(b"x") / len(PADDING)


def group_work(client):
    handler = ["/bin/sh", "-c", "while read -r _; do echo handled >&2; echo ACK; done"]
    with client.command("work", BACKLOG, "--group", client.run, "--ack", "ACK", "--", *handler) as process:
        for line in process.stdout:
            if line != "handled\n":
                print(line, end="")
            yield int(line == "handled\n")


def queue_receive(client):
    connection = Grpc(client.team.address, client.team.key)
    while True:
        _, body = connection.call("QueueService/Receive", protobuf(client.run.encode(), REQUEST_RECORDS))
        yield body.count(PADDING.encode())


WRITERS = [kinesis_put, firehose_put, kafka_produce, plain_put, native_put]
READERS = [kinesis_get, kinesis_fan_out, kafka_fetch, native_tail, native_read, plain_follow, group_work, queue_receive]
