"""One librdkafka consumer for each partition, with the commands in README.md: consumers.py SERVERS TOPIC PARTITIONS."""

import json
import resource
import sys
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition

RECORDS_PER_CALL = 10_000
IDLE_SECONDS = 0.005
CONNECT_SECONDS_MAX = 30


def connect(servers: str, topic: str, partition: int) -> Consumer:
    """A consumer that has reached the leader of its partition. It joins no group and commits nothing."""
    consumer = Consumer({"bootstrap.servers": servers, "group.id": topic, "enable.auto.commit": False})
    consumer.get_watermark_offsets(TopicPartition(topic, partition), timeout=CONNECT_SECONDS_MAX)
    return consumer


def read(consumers: list[Consumer], topic: str, records: int) -> float:
    """Reads from offset 0 until this many records have arrived, and returns the seconds.

    The threads of librdkafka fetch for all consumers at the same time. This thread only empties their queues.
    """
    start = time.monotonic()
    for partition, consumer in enumerate(consumers):
        consumer.assign([TopicPartition(topic, partition, 0)])
    arrived = 0
    while arrived < records:
        before = arrived
        for consumer in consumers:
            for message in consumer.consume(RECORDS_PER_CALL, 0):
                if error := message.error():
                    raise KafkaException(error)
                arrived += 1
        if arrived == before:
            time.sleep(IDLE_SECONDS)
    return time.monotonic() - start


def main() -> None:
    """Answers each command with a line of JSON."""
    servers, topic, partitions = sys.argv[1:]
    # Each consumer has sockets and pipes for every server.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    consumers: list[Consumer] = []
    for line in sys.stdin:
        match line.split():
            case ["connect"]:
                consumers = [connect(servers, topic, partition) for partition in range(int(partitions))]
                print("{}", flush=True)
            case ["read", records]:
                print(json.dumps({"seconds": read(consumers, topic, int(records))}), flush=True)
            case _:
                sys.exit(f"unknown command: {line}")


if __name__ == "__main__":
    main()
