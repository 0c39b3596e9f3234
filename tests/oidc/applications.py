"""Applications that have no secret: `applications.py NAME`. Any error that a client reports ends the program.

A writer writes a record every 50 ms until a line arrives on its input, and prints each acknowledged record. A reader
prints each record that it receives.
"""

import base64
import json
import os
import select
import signal
import sys
import time
from itertools import count
from pathlib import Path

import boto3
from confluent_kafka import Consumer, Producer

STREAM = "orders"


def records(writer):
    for number in count():
        if select.select([sys.stdin], [], [], 0.05)[0]:
            print("done", file=sys.stderr, flush=True)
            signal.pause()
        yield f"{writer}-{number}"


def boto3_writer():
    kinesis = boto3.client("kinesis")
    for record in records("boto3"):
        kinesis.put_record(StreamName=STREAM, PartitionKey="boto3", Data=record)
        print(record, flush=True)


def boto3_reader():
    kinesis = boto3.client("kinesis")
    [shard] = kinesis.list_shards(StreamName=STREAM)["Shards"]
    start = kinesis.get_shard_iterator(StreamName=STREAM, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
    iterator = start["ShardIterator"]
    while True:
        page = kinesis.get_records(ShardIterator=iterator)
        for record in page["Records"]:
            print(record["Data"].decode(), flush=True)
        iterator = page["NextShardIterator"]
        time.sleep(0.5)


def kafka_token(_):
    """The client asks again before the time that this returns, which is early so that it sees a replaced file."""
    token = Path(os.environ["THALWEG_TOKEN_FILE"]).read_text()
    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    return token, min(claims["exp"], time.time() + 15), claims["sub"], {"role": os.environ["THALWEG_ROLE"]}


def kafka_settings():
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": kafka_token}
    return login | {"bootstrap.servers": os.environ["THALWEG_ENDPOINT"]}


def show(error, message):
    assert error is None, error
    print(message.value().decode(), flush=True)


def kafka_writer():
    producer = Producer(kafka_settings() | {"enable.idempotence": True})
    for record in records("kafka"):
        producer.produce(STREAM, key="kafka", value=record, on_delivery=show)
        producer.flush()


def kafka_reader():
    consumer = Consumer(kafka_settings() | {"group.id": "audit", "auto.offset.reset": "earliest"})
    consumer.subscribe([STREAM])
    while True:
        if (message := consumer.poll(0.5)) is not None:
            show(message.error(), message)


if __name__ == "__main__":
    {program.__name__: program for program in (boto3_writer, boto3_reader, kafka_writer, kafka_reader)}[sys.argv[1]]()
