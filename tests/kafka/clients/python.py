"""The two clients for Python, with the commands of programs.py after the word confluent-kafka or kafka-python."""

import json
import signal
import sys
import time
from contextlib import closing
from threading import Event

import confluent_kafka
import kafka


def records():
    return [line.rstrip(b"\n").split(b"\t") for line in sys.stdin.buffer]


def show(partition, offset, key, value):
    print(partition, offset, key.decode(), value.decode(), sep="\t")


def confluent_write(servers, topic):
    producer = confluent_kafka.Producer({"bootstrap.servers": servers})
    errors = []
    for key, value in records():
        producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert not any(errors), errors


def confluent_read(servers, topic, group, count):
    settings = {"bootstrap.servers": servers, "group.id": group, "auto.offset.reset": "earliest"}
    with closing(confluent_kafka.Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        for _ in range(int(count)):
            message = consumer.poll()
            assert not message.error(), message.error()
            show(message.partition(), message.offset(), message.key(), message.value())


def event(name, **fields):
    print(json.dumps({"name": name, "timestamp": int(time.time() * 1_000), **fields}), flush=True)


def confluent_member(servers, topic, group):
    def rebalanced(name):
        return lambda _, places: event(name, partitions=[{"partition": place.partition} for place in places])

    stopped = Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    settings = {"bootstrap.servers": servers, "group.id": group, "auto.offset.reset": "earliest"}
    settings |= {"group.protocol": "consumer", "auto.commit.interval.ms": 200}
    with closing(confluent_kafka.Consumer(settings)) as consumer:
        consumer.subscribe([topic], rebalanced("partitions_assigned"), rebalanced("partitions_revoked"))
        while not stopped.is_set():
            if (it := consumer.poll(0.1)) is not None:
                assert not it.error(), it.error()
                event("record_data", partition=it.partition(), offset=it.offset(), value=it.value().decode())


def kafka_python_write(servers, topic):
    with closing(kafka.KafkaProducer(bootstrap_servers=servers.split(","))) as producer:
        for sent in [producer.send(topic, value, key) for key, value in records()]:
            sent.get()


def kafka_python_read(servers, topic, group, count):
    settings = {"bootstrap_servers": servers.split(","), "group_id": group, "auto_offset_reset": "earliest"}
    with closing(kafka.KafkaConsumer(topic, **settings)) as consumer:
        for _ in range(int(count)):
            record = next(consumer)
            show(record.partition, record.offset, record.key, record.value)


COMMANDS = {
    "confluent-kafka": {"write": confluent_write, "read": confluent_read, "member": confluent_member},
    "kafka-python": {"write": kafka_python_write, "read": kafka_python_read},
}

if __name__ == "__main__":
    COMMANDS[sys.argv[1]][sys.argv[2]](*sys.argv[3:])
