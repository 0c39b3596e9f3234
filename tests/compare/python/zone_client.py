"""The Python clients of the three-zone mode: zone_client.py FUNCTION JOB_AS_JSON. Prints one number.

The key of a record is its number, which also selects its value, so a reader can check every record.
"""

import json
import os
import random
import socket
import sys
import tempfile
import time
import timeit
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from statistics import median
from typing import Any

import thalweg
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from consumers import CONNECT_SECONDS_MAX, IDLE_SECONDS, RECORDS_PER_CALL
from ledger import Ledger

RECORD_BYTES = 1024
PROBES = 21
TCP_SECONDS = 2


@dataclass
class Job:
    """The arguments of all functions."""

    servers: str
    topic: str
    records: int = 0
    # Records per second.
    rate: int = 0
    # A file with one value per line. The default is random bytes.
    payloads: str | None = None
    consumers: int = 1
    # For librdkafka.
    settings: dict[str, Any] = field(default_factory=dict)

    @cached_property
    def ledger(self) -> Ledger:
        """Has the same values in every process."""
        if self.payloads:
            return Ledger(self.records, Path(self.payloads).read_bytes().splitlines())
        draw = random.Random(0)
        return Ledger(self.records, [draw.randbytes(RECORD_BYTES) for _ in range(min(self.records, 1 << 14))])


def paced(job: Job, wait: Callable[[float], object]) -> Iterator[tuple[str, bytes, float]]:
    """Yields each key and value when it is due, with that time."""
    ledger = job.ledger
    start = time.monotonic()
    for number in range(job.records):
        due = start + number / job.rate
        while (left := due - time.monotonic()) > 0:
            wait(left)
        yield str(number), ledger.value(number), due


def median_ms(job: Job, seconds: list[float]) -> float:
    """The first quarter is the warm-up."""
    if len(seconds) != job.records:
        sys.exit(f"only {len(seconds)} of {job.records} records were acknowledged")
    return 1000 * median(seconds[job.records // 4 :])


def library_steady(job: Job) -> float:
    """Writes at a fixed rate with Thalweg's library, and returns the median latency."""
    seconds: list[float] = []

    def acknowledged(due: float, delivery: Future[thalweg.Position]) -> None:
        delivery.result()
        seconds.append(time.monotonic() - due)

    with thalweg.Producer(job.topic, cluster=thalweg.Cluster(job.servers)) as producer:
        for key, value, due in paced(job, time.sleep):
            producer.send(key, value).add_done_callback(partial(acknowledged, due))
    return median_ms(job, seconds)


def connected_producer(job: Job, settings: dict[str, Any]) -> Producer:
    """A producer that knows the topic's leaders."""
    producer = Producer({"bootstrap.servers": job.servers} | settings | job.settings)
    producer.list_topics(job.topic, CONNECT_SECONDS_MAX)
    return producer


def check(error: object, _: object = None) -> None:
    """Raises an error that librdkafka has reported."""
    if error:
        raise KafkaException(error)


def kafka_steady(job: Job) -> float:
    """Writes at a fixed rate with librdkafka, and returns the median latency."""
    seconds: list[float] = []

    def acknowledged(due: float, error: object, _: object) -> None:
        check(error)
        seconds.append(time.monotonic() - due)

    producer = connected_producer(job, {})
    # `poll` rounds its timeout down to milliseconds, so it would spin during the last one.
    for key, value, due in paced(job, lambda left: producer.poll(left) if left > 0.001 else time.sleep(left)):
        producer.produce(job.topic, value, key, on_delivery=partial(acknowledged, due))
        producer.poll(0)
    producer.flush()
    return median_ms(job, seconds)


def kafka_fill(job: Job) -> float:
    """Writes as fast as possible, and returns the seconds until the last acknowledgement."""
    producer = connected_producer(job, {"delivery.report.only.error": True, "on_delivery": check})
    value = job.ledger.value
    start = time.monotonic()
    for number in range(job.records):
        while True:
            try:
                producer.produce(job.topic, value(number), str(number))
                break
            except BufferError:
                producer.poll(IDLE_SECONDS)
    while producer.flush(IDLE_SECONDS):
        pass
    return time.monotonic() - start


def await_start() -> float:
    """Answers the command `connect`, and returns the time at which `read` arrives."""
    input()
    print(0, flush=True)
    input()
    return time.monotonic()


def kafka_read(job: Job) -> float:
    """Divides the partitions among the consumers, reads all records, and returns the seconds."""
    # By default, a consumer with a full queue pauses for a second.
    settings = {"group.id": job.topic, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10} | job.settings
    consumers = [Consumer({"bootstrap.servers": job.servers} | settings) for _ in range(job.consumers)]
    partitions = sorted(consumers[0].list_topics(job.topic, CONNECT_SECONDS_MAX).topics[job.topic].partitions)
    starts = [TopicPartition(job.topic, partition, 0) for partition in partitions]
    for nth, first in enumerate(starts):
        consumers[nth % job.consumers].get_watermark_offsets(first, timeout=CONNECT_SECONDS_MAX)
    ledger = job.ledger
    start = await_start()
    for nth, consumer in enumerate(consumers):
        consumer.assign(starts[nth :: job.consumers])
    while ledger.missing:
        messages = [message for consumer in consumers for message in consumer.consume(RECORDS_PER_CALL, 0)]
        for message in messages:
            check(message.error())
            ledger.receive(message.partition(), int(message.key()), message.value())
        if not messages:
            time.sleep(IDLE_SECONDS)
    return time.monotonic() - start


def library_read(job: Job) -> float:
    """Reads all records as the only worker of a group, and returns the seconds."""
    cluster = thalweg.Cluster(job.servers)
    thalweg.Groups(cluster).create(job.topic, "tail")
    ledger = job.ledger
    with thalweg.Worker(job.topic, "tail", cluster=cluster) as worker:
        start = await_start()
        records = iter(worker)
        while ledger.missing:
            record = next(records)
            ledger.receive(record.shard, int(record.partition_key), record.data)
    return time.monotonic() - start


def connection(job: Job) -> socket.socket:
    """A bare TCP connection."""
    host, port = job.servers.split(":")
    return socket.create_connection((host, int(port)))


def tcp_mb_per_s(job: Job) -> float:
    """The throughput of one connection in the second of two periods, when its window and buffer are full."""
    block = bytes(1 << 16)
    with connection(job) as sink:
        for _ in range(2):
            sent = 0
            start = time.monotonic()
            while (elapsed := time.monotonic() - start) < TCP_SECONDS:
                sent += sink.send(block)
    return sent / 1e6 / elapsed


def round_trip_ms(job: Job) -> float:
    """The median duration of a TCP handshake."""
    return 1000 * median(timeit.repeat(lambda: connection(job).close(), number=1, repeat=PROBES))


def sync_ms(_: Job) -> float:
    """The median duration of a sync."""
    with tempfile.TemporaryFile() as file:
        return 1000 * median(timeit.repeat(lambda: os.fdatasync(file), number=1, repeat=PROBES))


FUNCTIONS = (library_steady, kafka_steady, kafka_fill, kafka_read, library_read, tcp_mb_per_s, round_trip_ms, sync_ms)

if __name__ == "__main__":
    function = {each.__name__: each for each in FUNCTIONS}[sys.argv[1]]
    print(function(Job(**json.loads(sys.argv[2]))), flush=True)
