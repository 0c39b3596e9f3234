"""While team A floods or stalls one API, team B works as usual with all of them.

B's usual latency is measured at the same time on a second node, so that the load of the machine affects both values.
"""

import os
import re
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count

import pytest
from confluent_kafka import Producer

import mistakes
from films import header
from matroska import block, cluster
from teams import MEMORY_MIB, Node
from wire import Grpc, Kafka, connect, protobuf

SAMPLES = 100
# A node that competes for two cores loses a few time slices, which are longer than a usual request.
SCHEDULING_SECONDS = 0.02
# A pause of the machine can spoil one measurement, but a wait behind team A spoils all of them.
MEASUREMENTS_MAX = 3
DATA = os.urandom(6_000)
TIMECODES = count(1_000 * int(time.time()), 40)


@contextmanager
def requests_of(team):
    """One small request for each API. Each fails unless it succeeds at its first attempt."""
    kinesis, firehose, iterator = team.aws("kinesis"), team.aws("firehose"), team.iterator()
    grpc, consumer = Grpc(team.address, team.key), Kafka(team.address, team.key)
    producer = Producer(team.kafka | {"linger.ms": 0, "retries": 0})

    def with_kinesis():
        kinesis.put_record(StreamName=team.stream, PartitionKey="k", Data=DATA)
        assert kinesis.get_records(ShardIterator=iterator, Limit=1)["Records"]

    def with_firehose():
        firehose.put_record(DeliveryStreamName=f"{team.name}-hose", Record={"Data": DATA})

    def with_grpc():
        headers, body = grpc.call("PlainRecordService/Put", protobuf(team.stream.encode(), protobuf(b"k", b"small")))
        assert re.search(rb"\d{50}", body), (headers, body)
        headers, body = grpc.call("RecordService/Read", protobuf(protobuf(team.stream_id), protobuf(1), 10_000))
        assert DATA in body, headers

    def with_kafka():
        errors = []
        producer.produce(team.stream, b"small", on_delivery=lambda error, _: errors.append(error))
        producer.poll(30)
        assert errors == [None]
        consumer.fetch(team.stream, 10_000)
        assert DATA in consumer.answers.read(consumer.length())

    with team.upload() as upload, grpc.socket, consumer.socket:
        upload.send(header())
        yield {
            "kinesis": with_kinesis,
            "firehose": with_firehose,
            "grpc": with_grpc,
            "kafka": with_kafka,
            "video": lambda: upload.persist(cluster(next(TIMECODES), block(DATA))),
        }


def p99s(*teams):
    """For each API, the seconds of each team."""
    seconds = defaultdict(lambda: [[] for _ in teams])
    with ExitStack() as stack:
        requests = [stack.enter_context(requests_of(team)) for team in teams]
        for api in list(requests[0]) * (1 + SAMPLES):
            for of_team, samples in zip(requests, seconds[api], strict=True):
                began = time.monotonic()
                of_team[api]()
                samples.append(time.monotonic() - began)
    # The first request also opens connections.
    return {api: [sorted(samples[1:])[SAMPLES * 99 // 100 - 1] for samples in both] for api, both in seconds.items()}


def assert_works_as_usual(node, team, undisturbed):
    slow = None
    for _ in range(MEASUREMENTS_MAX):
        measured = p99s(team, undisturbed)
        shown = ", ".join(f"{api} {p99 * 1e3:.0f}/{usual * 1e3:.0f}" for api, (p99, usual) in measured.items())
        print(f"\n{node.most_mib} MiB; p99 and its usual value in ms: {shown}")
        assert node.most_mib < MEMORY_MIB
        slow = [api for api in slow or measured if measured[api][0] > 2 * measured[api][1] + SCHEDULING_SECONDS]
        if not slow:
            return
    pytest.fail(f"team B is slow with {slow}")


def await_status(node, pattern):
    deadline = time.monotonic() + 45
    while not re.search(pattern, status := node.status()):
        assert node.most_mib < MEMORY_MIB
        assert time.monotonic() < deadline, status
        time.sleep(1)


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    with closing(Node(tmp_path_factory.mktemp("undisturbed"))) as node:
        yield node.add_team("team-b")


@pytest.fixture
def node(tmp_path):
    with closing(Node(tmp_path)) as started:
        yield started


@pytest.mark.parametrize("mistake", mistakes.CLIENTS)
def test_a_team_suffers_alone_from_its_mistake(node, undisturbed, mistake):
    team_a, team_b = node.add_team("team-a"), node.add_team("team-b")
    backlog = Producer(team_a.kafka | {"batch.size": 250_000})
    for _ in range(200):
        backlog.produce(team_a.stream, os.urandom(100_000))
    assert backlog.flush(60) == 0
    # A tight quota would keep a team that stalls from ever filling a pool.
    rate = "512KiB" if mistake.endswith("flood") else "1GiB"
    node.run("quota", "set", "team-a", "--access-key", "team-a", "--write-rate", rate, "--read-rate", rate)
    command = [sys.executable, mistakes.__file__, mistake, team_a.name, team_a.address, str(team_a.stream_id)]
    with subprocess.Popen(command, stdin=subprocess.PIPE):
        # Slow Kafka consumers get small answers, so they fill no pool, and `status` shows only their traffic.
        is_harmless = mistake == "kafka_slow_consumers"
        await_status(node, r"team-a.*reads [\d.]+ MiB/s" if is_harmless else r"team-a.*(is throttling|fair share)")
        assert_works_as_usual(node, team_b, undisturbed)
        assert "team-b`" not in node.status()


@pytest.mark.parametrize("port", ["public", "admin"])
def test_connections_without_credentials_lock_nobody_out(node, undisturbed, port):
    team_b = node.add_team("team-b")
    with ExitStack() as stack:
        for _ in range(5_000):
            connection = stack.enter_context(connect(team_b.address if port == "public" else node.admins[0]))
            with suppress(ConnectionError):
                connection.sendall(b"GET / HTTP/1.1\r\nx-unfinished: " + b"x" * 60_000)
        await_status(node, r"the client address `127\..*`connections`")
        assert_works_as_usual(node, team_b, undisturbed)
        assert node.metric("thalweg_memory_pool_held_back_total", 'pool="connections"') > 4_000
