"""No client can exhaust what all clients of a small node share."""

import os
import resource
import select
import struct
import time
from contextlib import ExitStack, closing, suppress

import pytest
from confluent_kafka import KafkaError

from brokers import Brokers, Topic, numbered
from cluster import KEY, eventually
from teams import GZIP, Team, batch
from test_access import read_in_group
from wire import API_VERSIONS, DESCRIBE_GROUPS, METADATA, Link, array, code, text

MIB = 2**20
# A request that waits for a stalled client takes 30 seconds.
PROMPT_SECONDS = 10


@pytest.fixture
def cluster(tmp_path):
    with closing(Brokers(tmp_path, 1, KEY, memory_bytes=256 * MIB)) as started:
        yield started


@pytest.fixture
def keep():
    """Keeps a connection open until the test ends."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with ExitStack() as links:
        yield links.enter_context


def promptly(action):
    began = time.monotonic()
    result = action()
    assert time.monotonic() - began < PROMPT_SECONDS
    return result


@pytest.mark.parametrize("key", [KEY, None], ids=["two keys", "no access control"])
def test_slow_consumers_of_a_backlog_delay_no_other_read(tmp_path, keep, key):
    with closing(Brokers(tmp_path, 1, key, memory_bytes=1_024 * MIB)) as cluster:
        team = Team(cluster) if key else None
        backlog, other = [team.topic, Team(cluster).topic] if key else [Topic(cluster, 1).create(1) for _ in range(2)]
        written = backlog.write([("key", os.urandom(10_000)) for _ in range(1_000)])
        small = other.write(numbered(range(3)))
        slow = [keep(Link(cluster.servers, team and team.key, window=4_096)) for _ in range(12)]
        for link in slow:
            link.request_fetch(backlog, 50 * MIB)
        for link in slow:
            link.take(4)
        assert promptly(other.read) == small
        assert len(promptly(other.by_kinesis)) == len(small)
        # These answers are cut short, in the middle of stored batches.
        assert promptly(backlog.read) == written


def test_connections_without_a_login_are_bounded_and_lock_out_no_client(keep, cluster):
    team = Team(cluster)
    earlier = keep(team.link())
    [before] = cluster.peak_mib()
    for _ in range(5_000):
        with suppress(ConnectionError):
            keep(Link(cluster.servers)).sendall(struct.pack(">i", 64_000) + bytes(60_000))
    assert promptly(lambda: team.topic.write([("key", bytes(500_000))])) == team.topic.read()
    assert code(earlier.ask(API_VERSIONS, 0)) == 0
    assert cluster.peak_mib()[0] - before < 100
    assert cluster.has_logged("closing the connection")


@pytest.mark.parametrize("sent", [0, MIB])
def test_requests_that_never_end_delay_no_other_write(cluster, keep, sent):
    stalling, other = Team(cluster), Team(cluster)
    for link in [keep(stalling.link()) for _ in range(30)]:
        link.send(struct.pack(">i", 12 * MIB) + bytes(sent))
    promptly(lambda: other.topic.write([("key", bytes(900_000))]))


def test_many_large_requests_at_once_are_all_written(cluster):
    topic = Team(cluster).topic
    producers = [topic.producer() for _ in range(30)]
    for producer in producers:
        producer.produce(topic.name, bytes(900_000))
    eventually(lambda: topic.ends() == {0: len(producers)})


def test_a_team_with_too_many_members_leaves_room_for_another(cluster, keep):
    greedy, other = Team(cluster), Team(cluster)
    topics = [f"{greedy.prefix}{nth:015}" for nth in range(500)]
    links = [keep(greedy.link()) for _ in range(400)]
    codes = set()
    # The small members fill what the large ones have left.
    for subscription in (topics, topics[:1]):
        for nth, link in enumerate(links):
            link.request_join(f"{len(subscription)}-{nth}", subscription)
        codes |= {code(link.answer()) for link in links}
    assert codes == {0, KafkaError.GROUP_MAX_SIZE_REACHED}
    assert keep(other.link()).join("wide", [f"{other.prefix}{nth}" for nth in range(500)]) == 0
    assert other.topic.write(numbered(range(3))) == read_in_group(other.topic, 3)


@pytest.mark.parametrize("kind", [METADATA, DESCRIBE_GROUPS])
def test_requests_with_100_000_names_block_no_other_request(cluster, keep, kind):
    greedy, other = Team(cluster), Team(cluster)
    names = array(*(text(f"{greedy.prefix}{nth}") for nth in range(100_000)))
    # One for each of the node's worker threads.
    large, small = [keep(greedy.link()) for _ in range(2)], keep(other.link())
    for link in large:
        link.request(kind, 0, names)
    waits = []
    while not select.select(large, [], [], 0.005)[0]:
        began = time.monotonic()
        small.ask(METADATA, 0, array(text(other.topic.name)))
        waits.append(time.monotonic() - began)
    assert max(waits) < (sum(waits) + 0.005 * len(waits)) / 3
    while large:
        [link, *_], _, _ = select.select(large, [], [])
        assert len(link.answer()) > len(names)
        large.remove(link)


def test_a_request_that_decompresses_to_a_gigabyte_is_refused_after_a_few_batches(cluster):
    team = Team(cluster, partitions=1_000)
    with team.link() as link:
        codes = link.produce(team.topic, [batch(bytes(1_000_000), GZIP)] * 1_000)
    assert 0 < codes.count(0) < 100
    assert set(codes) == {0, KafkaError.NOT_LEADER_FOR_PARTITION}
    assert sum(team.topic.ends().values()) == codes.count(0)


def test_a_producer_of_extremely_compressible_records_loses_none(cluster):
    topic = Team(cluster, partitions=12).topic
    records = [{"value": bytes(900_000), "partition": nth % 12} for nth in range(36)]
    topic.send(records, {"compression.type": "zstd", "batch.size": 3_000_000, "message.max.bytes": 3_000_000})
    assert topic.ends() == dict.fromkeys(range(12), 3)
