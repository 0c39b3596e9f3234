"""Quotas hold in every API, through one node and through three. Rates are measured by the clients."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import accumulate
from statistics import linear_regression
from threading import Event

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

import floods
from account import Account, client, refusal
from cluster import KEY, PATIENCE_SECONDS, eventually
from floods import BACKLOG, READERS, RECORD_BYTES, WRITERS, Client, run_until, write_backlog
from teams import Team

RATE = 100_000
WARM_UP_SECONDS = 8
MEASURED_SECONDS = 30
BUCKET = {"RoleARN": "arn:aws:iam::000000000000:role/any", "BucketARN": "arn:aws:s3:::lake"}


def create_delivery_stream(cluster, name):
    firehose = client("firehose", cluster.addresses[0], KEY)
    firehose.create_delivery_stream(DeliveryStreamName=name, S3DestinationConfiguration=BUCKET)


def add_team(cluster, name, *quota):
    team = Team(name, cluster.addresses[0])
    cluster.run("access-key", "create", "--id", name, given=team.key[1])
    cluster.run("quota", "create", name, *quota)
    return team


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Each kind of client is a team. Writers have a quota for their prefix, and readers one for their key."""
    with closing(Account(tmp_path_factory.mktemp("quotas"), 3, buckets_as_folders="true")) as cluster:
        write_backlog(cluster)
        for name in (flood.__name__ for flood in WRITERS):
            team = add_team(cluster, name, "--prefix", f"{name}-", "--write-rate", str(RATE))
            cluster.run("stream", "create", team.stream, "--partitions", "3", "--shards", "3")
        create_delivery_stream(cluster, "firehose_put-hose")
        for name in (flood.__name__ for flood in READERS):
            add_team(cluster, name, "--access-key", name, "--read-rate", str(RATE))
        yield cluster


def part_of_rate(steps, start, seconds):
    """The slope of the records over time. A plain count would depend on whether a large batch just fits the period."""
    times, records = zip(*sorted(step for step in steps if step[1] and start <= step[0] < start + seconds), strict=True)
    assert times[-1] - times[0] > seconds / 2, "the clients were stalled"
    return round(linear_regression(times, list(accumulate(records))).slope * RECORD_BYTES / RATE, 3)


def assert_rates_hold(cluster, run, nodes):
    """Runs three clients of each team, at these nodes. Returns `status` during the flood, and the records moved."""
    backlog = cluster.run("stream", "describe", BACKLOG)[0]["id"]
    cluster.run("queue", "create", run, "--stream", BACKLOG, "--from", "oldest")
    stop, running = Event(), {}
    with ThreadPoolExecutor(3 * len(WRITERS + READERS)) as pool:
        try:
            for flood in WRITERS + READERS:
                teams = [Team(flood.__name__, cluster.addresses[node], backlog) for node in nodes]
                # boto3 cannot create clients concurrently.
                if (service := flood.__name__.split("_")[0]) in ["kinesis", "firehose"]:
                    for team in teams:
                        team.aws(service)
                clients = [flood(Client(team, run, nth)) for nth, team in enumerate(teams)]
                running[flood.__name__] = [pool.submit(run_until, stop, it) for it in clients]
            start = time.monotonic() + WARM_UP_SECONDS
            time.sleep(WARM_UP_SECONDS + MEASURED_SECONDS)
            status = cluster.attempt("status", "--output", "table").stdout
        finally:
            stop.set()
    moved = {name: [step for it in clients for step in it.result()] for name, clients in running.items()}
    parts = {name: part_of_rate(steps, start, MEASURED_SECONDS) for name, steps in moved.items()}
    print(f"\n{run}: {parts}")
    assert {name: part for name, part in parts.items() if not 0.9 <= part <= 1.1} == {}
    for flood in set(WRITERS) - {floods.firehose_put}:
        assert_stored_in_order(cluster, flood.__name__, run, running[flood.__name__])
    return status, {name: sum(records for _, records in steps) for name, steps in moved.items()}


def assert_stored_in_order(cluster, name, run, clients):
    stored = cluster.records(f"{name}-records")
    for nth, finished in enumerate(clients):
        numbers = [int(it["data"][:8]) for it in stored if it["partition_key"] == f"{run}{nth}"]
        assert numbers == list(range(len(numbers))), name
        assert len(numbers) >= sum(records for _, records in finished.result()) > 0, name


def test_rates_hold_through_one_node_and_each_byte_counts_once(cluster):
    def counted(name):
        return cluster.metric("thalweg_quota_bytes_total", f'quota="{name}",direction="write"')

    before = {name: counted(name) for name in ["kinesis_put", "firehose_put", "plain_put"]}
    _, moved = assert_rates_hold(cluster, "one", [0, 0, 0])
    for name, earlier in before.items():
        assert counted(name) - earlier == pytest.approx(moved[name] * RECORD_BYTES, rel=0.002)


def test_rates_hold_through_three_nodes_and_status_names_the_teams(cluster):
    status, _ = assert_rates_hold(cluster, "three", [0, 1, 2])
    for name in (flood.__name__ for flood in WRITERS):
        assert f"quota `{name}` (streams {name}-*) is throttling writes" in status
    for name in (flood.__name__ for flood in READERS):
        assert f"quota `{name}` (access key {name}) is throttling reads" in status
    assert "is throttling reads of its stream" in status


def test_no_api_creates_streams_or_shards_beyond_the_quota(cluster):
    team = add_team(cluster, "few", "--prefix", "few-", "--max-streams", "1", "--max-shards", "1")
    cluster.run("stream", "create", team.stream, "--shards", "1")
    kinesis, kafka = team.aws("kinesis"), AdminClient(team.kafka)
    with refusal("LimitExceeded", "quota `few`"):
        kinesis.create_stream(StreamName="few-more", ShardCount=1)
    with refusal("LimitExceeded", "quota `few`"):
        kinesis.update_shard_count(StreamName=team.stream, TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    with refusal("LimitExceeded", "quota `few`"):
        kinesis.split_shard(StreamName=team.stream, ShardToSplit="shardId-000000000000", NewStartingHashKey="1000")
    with refusal("LimitExceeded", "quota `few`"):
        create_delivery_stream(cluster, "few-hose")
    with refusal("AccountStreamLimitExceeded", "quota `few`"):
        team.aws("kinesisvideo").create_stream(StreamName="few-camera")
    with pytest.raises(KafkaException, match="quota `few`"):
        kafka.create_topics([NewTopic("few-topic", 1)])["few-topic"].result(PATIENCE_SECONDS)

    cluster.run("stream", "delete", team.stream, "--yes")
    kafka.create_topics([NewTopic("few-topic", 1)])["few-topic"].result(PATIENCE_SECONDS)
    kafka.create_partitions([NewPartitions("few-topic", 6)])["few-topic"].result(PATIENCE_SECONDS)
    assert cluster.run("quota", "describe", "few")[0]["usage"]["shards"] == 1


def test_the_size_limit_holds_for_all_streams_together_until_a_trim(cluster):
    team = add_team(cluster, "small", "--prefix", "small-", "--max-size", "1MB")
    for nth in range(2):
        cluster.run("stream", "create", f"small-{nth}", "--shards", "3")
    with refusal("ProvisionedThroughputExceeded", "quota `small` is full"):
        for nth in range(55):
            team.aws("kinesis").put_record(
                StreamName=f"small-{nth % 2}", PartitionKey=str(nth), Data=os.urandom(20_000)
            )
    assert nth >= 49
    eventually(lambda: "quota `small` is full" in cluster.attempt("put", "small-1", "more").stderr)
    cluster.run("stream", "trim", "small-0", "--before", "now", "--yes")
    cluster.run("put", "small-1", "more")


def test_rates_hold_while_a_node_is_down(cluster):
    cluster.nodes[2].kill()
    try:
        assert_rates_hold(cluster, "down", [0, 1, 1])
    finally:
        cluster.restart(2)
        cluster.await_all_replicas()
