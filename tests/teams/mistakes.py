"""What one team does wrong: mistakes.py MISTAKE TEAM ADDRESS STREAM_ID. It continues until its input is closed."""

import os
import sys
import time
from base64 import b64encode
from contextlib import suppress
from itertools import count
from threading import Thread

from botocore.exceptions import BotoCoreError, ClientError
from confluent_kafka import Producer

from films import header
from matroska import block, cluster
from put_media import RefusedError
from teams import Team
from wire import Grpc, Kafka, connect, kinesis_request, protobuf

RECORD = os.urandom(100_000)
PAUSE_SECONDS = 0.2
STALL_SECONDS = 10
# The number of concurrent clients that make each mistake.
CLIENTS = {}


def clients(number):
    def register(mistake):
        CLIENTS[mistake.__name__] = number
        return mistake

    return register


def send_and_stall(team, data):
    with connect(team.address) as connection:
        connection.sendall(data)
        time.sleep(STALL_SECONDS)


@clients(8)
def kinesis_flood(team):
    team.aws("kinesis").put_record(StreamName=team.stream, PartitionKey="k", Data=RECORD)


@clients(80)
def kinesis_unread_pages(team):
    """A node that is short of memory sends small pages. A single one would fit into the socket, and hold no memory."""
    send_and_stall(team, 20 * kinesis_request(team.address, team.key, "GetRecords", ShardIterator=team.iterator()))


@clients(40)
def kinesis_unfinished_bodies(team):
    record = {"StreamName": team.stream, "PartitionKey": "k", "Data": b64encode(10 * RECORD).decode()}
    send_and_stall(team, kinesis_request(team.address, team.key, "PutRecord", **record)[:-1])


@clients(8)
def firehose_flood(team):
    team.aws("firehose").put_record(DeliveryStreamName=f"{team.name}-hose", Record={"Data": RECORD})


@clients(8)
def grpc_flood(team):
    Grpc(team.address, team.key).call("PlainRecordService/Put", protobuf(team.stream.encode(), protobuf(b"k", RECORD)))


@clients(4)
def grpc_unread_tails(team):
    connection = Grpc(team.address, team.key)
    for _ in range(20):
        connection.begin("RecordService/Tail", protobuf(protobuf(team.stream_id), protobuf(1), 5 << 20))
    connection.stall()


@clients(40)
def grpc_unread_follows(team):
    connection = Grpc(team.address, team.key)
    connection.begin("PlainRecordService/Follow", protobuf(team.stream.encode()))
    connection.stall()


@clients(40)
def grpc_unfinished_messages(team):
    with suppress(ConnectionError):
        connection = Grpc(team.address, team.key)
        connection.begin("PlainRecordService/Put", 80 * RECORD, missing=1)
        connection.stall()
    time.sleep(STALL_SECONDS)


@clients(4)
def kafka_flood(team):
    producer = Producer(team.kafka | {"queue.buffering.max.kbytes": 8_000})
    while True:
        try:
            producer.produce(team.stream, RECORD)
        except BufferError:
            producer.poll(PAUSE_SECONDS)


@clients(36)
def kafka_slow_consumers(team):
    consumer = Kafka(team.address, team.key)
    consumer.fetch(team.stream, 50 << 20)
    while left := consumer.length():
        consumer.fetch(team.stream, 50 << 20)
        while left and (piece := consumer.answers.read(min(left, 100_000))):
            left -= len(piece)
            time.sleep(0.1)


@clients(1)
def video_flood(team):
    with team.upload() as upload:
        upload.send(header())
        for nth in count(int(time.time())):
            upload.send(cluster(1_000 * nth, block(3 * RECORD)))
            time.sleep(0.01)


@clients(200)
def video_unfinished_fragments(team):
    with suppress(RefusedError), team.upload() as upload:
        upload.send(header() + cluster(1_000 * int(time.time()), block(3 * RECORD))[:-1])
        upload.all_acks()
    time.sleep(STALL_SECONDS / 2)


def repeat(mistake, team):
    while True:
        with suppress(OSError, BotoCoreError, ClientError, RefusedError):
            mistake(team)
        time.sleep(PAUSE_SECONDS)


def main(mistake, name, address, stream_id):
    team = Team(name, address, int(stream_id))
    # These are cached, and are not safe to create in several threads.
    team.aws("kinesis"), team.aws("firehose"), header()
    for _ in range(CLIENTS[mistake]):
        Thread(target=repeat, args=(globals()[mistake], team), daemon=True).start()
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
