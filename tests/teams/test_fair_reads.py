"""Readers of every API share one read quota fairly."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

import floods
from account import client
from cluster import KEY
from floods import BACKLOG, READERS, RECORD_BYTES, Client, throttled_with, write_backlog
from teams import Node, Team

RATE = 50_000
WARM_UP_SECONDS = 4
MEASURED_SECONDS = 15
# A light reader needs 20 bytes per second, in one record.
LIGHT_RECORD = b"twenty bytes of data"
PROMPT_SECONDS = 5
# Half would be fair, but a reader that receives large pages shifts the result of so short a measurement.
PART_MIN = 0.3
PAIRS = [
    (floods.native_tail, floods.kafka_fetch),
    (floods.native_tail, floods.kinesis_get),
    (floods.kafka_fetch, floods.kinesis_get),
    (floods.plain_follow, floods.kafka_fetch),
    (floods.kinesis_fan_out, floods.kinesis_get),
    (floods.group_work, floods.kafka_fetch),
    (floods.native_tail, floods.queue_receive),
]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with closing(Node(tmp_path_factory.mktemp("reads"), memory_mib=1_024)) as node:
        write_backlog(node)
        node.run("stream", "create", "light", "--partitions", "1")
        for team in "queue_receive", f"pair{len(PAIRS) - 1}":
            node.run("queue", "create", team, "--stream", BACKLOG, "--from", "oldest")
        yield node


def add_team(node, name):
    team = Team(name, node.addresses[0], node.run("stream", "describe", BACKLOG)[0]["id"])
    node.run("access-key", "create", "--id", name, given=team.key[1])
    node.run("quota", "create", name, "--access-key", name, "--read-rate", str(RATE))
    # boto3 cannot create clients concurrently.
    team.aws("kinesis")
    return team


def light_consumer(team):
    with closing(Consumer(team.kafka | {"group.id": team.name, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition("light", 0, OFFSET_BEGINNING)])
        while True:
            yield sum(not message.error() for message in consumer.consume(100, 0.5))


def light_poller(team):
    start = {"StreamName": "light", "ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
    iterator = team.aws("kinesis").get_shard_iterator(**start)["ShardIterator"]
    while True:
        page = {"Records": [], "NextShardIterator": iterator}
        with throttled_with("ProvisionedThroughputExceededException"):
            page = team.aws("kinesis").get_records(ShardIterator=iterator)
        iterator = page["NextShardIterator"]
        yield len(page["Records"])
        time.sleep(1)


def light_writer(node):
    while True:
        client("kinesis", node.addresses[0], KEY).put_record(StreamName="light", PartitionKey="k", Data=LIGHT_RECORD)
        yield 1
        time.sleep(1)


def run_together(clients):
    """Returns the start of the measurement, and for each client when it has moved how many records."""
    stop = Event()
    with ThreadPoolExecutor(len(clients)) as threads:
        running = {name: threads.submit(floods.run_until, stop, it) for name, it in clients.items()}
        start = time.monotonic() + WARM_UP_SECONDS
        time.sleep(WARM_UP_SECONDS + MEASURED_SECONDS)
        stop.set()
    return start, {name: it.result() for name, it in running.items()}


def total(steps, until):
    return sum(records for at, records in steps if at <= until)


def part_of_rate(steps, start):
    records = total(steps, start + MEASURED_SECONDS) - total(steps, start)
    return round(records * RECORD_BYTES / MEASURED_SECONDS / RATE, 2)


def test_light_readers_receive_their_records_promptly_beside_a_reader_of_a_backlog(node):
    clients = {"writer": light_writer(node)}
    for heavy in READERS:
        team = add_team(node, heavy.__name__)
        clients[team.name, "heavy"] = heavy(Client(team, team.name, 0))
        clients[team.name, "Kafka"] = light_consumer(team)
        clients[team.name, "GetRecords"] = light_poller(team)
    start, moved = run_together(clients)
    written = moved.pop("writer")
    heavy = {name[0]: part_of_rate(moved.pop(name), start) for name in list(moved) if name[1] == "heavy"}
    received = {name: total(steps, start + MEASURED_SECONDS) for name, steps in moved.items()}
    print(f"\nof {total(written, start + MEASURED_SECONDS)} records: {received}\nheavy readers: {heavy}")
    moments = [start + second for second in range(MEASURED_SECONDS + 1)]
    late = {name for name in moved for at in moments if total(moved[name], at) < total(written, at - PROMPT_SECONDS)}
    assert late == set()
    assert min(heavy.values()) > 0.5, "the quota was not exhausted"


def test_two_readers_of_backlogs_with_different_apis_each_get_a_fair_part(node):
    clients = {}
    for nth, pair in enumerate(PAIRS):
        team = add_team(node, f"pair{nth}")
        clients |= {(team.name, it.__name__): it(Client(team, team.name, shard)) for shard, it in enumerate(pair)}
    start, moved = run_together(clients)
    parts = {name: part_of_rate(steps, start) for name, steps in moved.items()}
    print(f"\n{parts}")
    assert {name: part for name, part in parts.items() if part < PART_MIN} == {}
