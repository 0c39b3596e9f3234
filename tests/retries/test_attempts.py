"""Chosen attempts of a call, through chosen nodes. tests/clients/retries.rs lets real SDKs retry by themselves."""

import base64
import json
import os
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from aws_clients import REGION, aws_client
from cluster import KEY, PATIENCE_SECONDS, Cluster, eventually
from ports import free_port


class Nodes(Cluster):
    def start(self, *arguments):
        return super().start(*arguments, "--encryption-key-file", str(self.folder / "keys"))

    def address(self, node):
        return self.environment["THALWEG_ENDPOINT"].split(",")[node % 3]

    def aws(self, service):
        return aws_client(service, f"http://{self.address(0)}")

    def create(self, *options):
        name = uuid.uuid4().hex
        self.run("stream", "create", name, *options)
        return name


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    (folder / "keys").touch(0o600)
    (folder / "keys").write_text(f"default {base64.b64encode(os.urandom(32)).decode()}\n")
    with closing(Nodes(folder, 3, KEY)) as started:
        yield started


class Call:
    """Each attempt goes through the next node."""

    def __init__(self, cluster, target, body):
        self.cluster, self.target, self.body = cluster, target, body
        self.id = str(uuid.uuid4())
        self.agent = "test"

    def attempt(self, number):
        address = self.cluster.address(number or 0)
        headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": self.target, "user-agent": self.agent}
        headers |= {"amz-sdk-invocation-id": self.id} | ({"amz-sdk-request": f"attempt={number}"} if number else {})
        request = AWSRequest("POST", f"http://{address}/", headers, json.dumps(self.body))
        SigV4Auth(Credentials(*KEY), self.target.split("_")[0].lower(), REGION).add_auth(request)
        with closing(HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
            connection.request("POST", "/", request.body, dict(request.headers))
            response = connection.getresponse()
            assert response.status == HTTPStatus.OK, response.read()
            return json.load(response)


def put_record(cluster, stream):
    return Call(cluster, "Kinesis_20131202.PutRecord", {"StreamName": stream, "PartitionKey": "k", "Data": "eA=="})


def put_records(cluster, stream, count=40, data="eA=="):
    records = [{"PartitionKey": f"key-{nth}", "Data": data} for nth in range(count)]
    return Call(cluster, "Kinesis_20131202.PutRecords", {"StreamName": stream, "Records": records})


@pytest.mark.parametrize("options", [(), ("--partitions", "4"), ("--encryption-key", "default")])
def test_every_attempt_returns_the_original_result(cluster, options):
    stream = cluster.create("--shards", "2", *options)
    for call in put_record(cluster, stream), put_records(cluster, stream, 500):
        assert call.attempt(2) == call.attempt(3) == call.attempt(1)
    assert len(cluster.records(stream)) == 501


@pytest.mark.parametrize(
    ("agent", "numbers"),
    [("aws-sdk-dotnet-coreclr/4.0.1.0 ua/2.1", (1, 1, 1, 2)), ("aws-sdk-ruby3/3.226.0 ua/2.1", (None, None, None))],
)
def test_attempts_of_sdks_without_usable_numbers_are_stored_once(cluster, agent, numbers):
    stream = cluster.create("--shards", "2")
    # Calls with equal bodies are still different calls.
    for call in put_record(cluster, stream), put_record(cluster, stream), put_records(cluster, stream):
        call.agent = agent
        with ThreadPoolExecutor() as pool:
            first, *others = pool.map(call.attempt, numbers)
        assert all(other == first for other in [*others, call.attempt(numbers[0])])
    assert len(cluster.records(stream)) == 42


def test_a_doubtful_request_is_written(cluster):
    stream = cluster.create()
    for numbers, copies in [((1, 1), 2), ((1, None), 2), ((None, 2), 2), ((1, 2, 2), 2), ((1, 1, 2), 3)]:
        call = put_record(cluster, stream)
        assert len({call.attempt(number)["SequenceNumber"] for number in numbers}) == copies, numbers
    call = put_record(cluster, stream)
    first = call.attempt(1)
    assert put_record(cluster, stream).attempt(2) != first
    call.body["Data"] = "eQ=="
    assert call.attempt(2) != first


@pytest.mark.parametrize(
    ("calls", "count", "data"), [(60, 5, "eA=="), (2, 60, "eHh4" * 20_000)], ids=["small", "large"]
)
def test_concurrent_attempts_agree(cluster, calls, count, data):
    stream = cluster.create()
    with ThreadPoolExecutor(16) as pool:
        made = [put_records(cluster, stream, count, data) for _ in range(calls)]
        attempts = [[pool.submit(call.attempt, number) for number in (4, 1, 2)] for call in made]
    positions = {}
    for first, *others in attempts:
        assert all(other.result() == first.result() for other in others)
        positions |= {entry["SequenceNumber"]: f"key-{nth}" for nth, entry in enumerate(first.result()["Records"])}
    assert len(positions) == calls * count
    assert {record["sequence_number"]: record["partition_key"] for record in cluster.records(stream)} == positions


@pytest.mark.parametrize("replication", ["1", "3"])
def test_descendants_know_the_calls_of_closed_shards(cluster, replication):
    """With one replica, some of the ancestors are on other nodes."""
    stream = cluster.create("--shards", "3", "--replication", replication)
    call = put_records(cluster, stream)
    original = call.attempt(3)
    for number, shards in [(2, "4"), (1, "2")]:
        cluster.run("stream", "scale", stream, "--shards", shards)
        assert call.attempt(number) == original
    assert len(cluster.records(stream)) == 40


def test_drawn_hash_keys_are_the_same_in_each_attempt(cluster):
    kinesis = cluster.aws("kinesis")
    stream = cluster.create("--mode", "on-demand", "--shards", "4")
    arn = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    strategy = {"StreamARN": arn, "RecordDistributionStrategy": "AUTO"}
    kinesis.update_stream_record_distribution_strategy(**strategy)
    call = put_records(cluster, stream, 100)
    call.body["Records"] = [{"Data": "eA=="}] * 100
    original = call.attempt(1)
    assert len({entry["ShardId"] for entry in original["Records"]}) == 4
    assert call.attempt(2) == original


def test_firehose_returns_the_original_record_ids(cluster):
    unused_storage = f"http://127.0.0.1:{free_port()}"
    cluster.run("connection", "create", "default", "--url", unused_storage, "--key-id", "test", given="secret")
    destination = {"BucketARN": "arn:aws:s3:::lake", "RoleARN": "arn:aws:iam::000000000000:role/default"}
    cluster.aws("firehose").create_delivery_stream(DeliveryStreamName="logs", S3DestinationConfiguration=destination)
    record = {"Data": "eA=="}
    for operation, records in [("PutRecord", {"Record": record}), ("PutRecordBatch", {"Records": [record] * 30})]:
        call = Call(cluster, f"Firehose_20150804.{operation}", {"DeliveryStreamName": "logs", **records})
        assert call.attempt(1) == call.attempt(2)
    assert len(cluster.records("firehose.logs")) == 31


def test_a_throttled_retry_keeps_its_stored_records_and_later_writes_the_others(cluster):
    stream = cluster.create("--limits", "kinesis")
    call = put_records(cluster, stream, 30, "eHh4" * 30_000)
    first = call.attempt(1)
    assert 0 < first["FailedRecordCount"] < 30
    stored = [entry for entry in first["Records"] if "SequenceNumber" in entry]
    numbers = iter(range(2, 60))

    def retry():
        result = call.attempt(next(numbers))
        assert all(entry in result["Records"] for entry in stored)
        return result["FailedRecordCount"] == 0

    retry()
    cluster.run("stream", "change", stream, "--limits", "unlimited")
    eventually(retry)
    assert len(cluster.records(stream)) == 30


@pytest.mark.parametrize("stop", ["kill", "terminate"])
def test_calls_and_seen_numbers_survive_a_restart_of_all_nodes(cluster, stop):
    call = put_record(cluster, cluster.create())
    original = call.attempt(1)
    assert call.attempt(2) == original
    for nth, node in enumerate(cluster.nodes):
        getattr(node, stop)()
        node.wait()
        cluster.restart(nth)
    cluster.await_all_replicas()
    assert call.attempt(3) == original
    assert call.attempt(2) != original
