"""Each kind of checkpoint continues with exactly the next record. The leases are loaded from files."""

import json
from itertools import count

import pytest

from aws_clients import aws_client
from cluster import eventually
from sites import ACCOUNT, numbered

SHARD = "shardId-000000000000"
TABLES = count()


class Application:
    def __init__(self, shell, source, target, stream):
        self.shell, self.source, self.target, self.stream = shell, source, target, stream
        self.name = f"application-{next(TABLES)}"
        self.file = shell.folder / "leases.json"
        self.line = f"thalweg import application {self.name} --stream {stream} --idle 0s --wait 1s"

    def stop_at(self, checkpoint, key=SHARD, others=(), **attributes):
        lease = {"leaseKey": {"S": key}, "checkpoint": {"S": checkpoint}, "leaseOwner": {"S": "old"}, **attributes}
        self.file.write_text(json.dumps({"Items": [lease, {"leaseKey": {"S": "Leader"}}, *others]}))
        self.source.run(f"table load {self.name} {self.file} --replace")

    def move(self, options="--replace"):
        self.shell.run(f"{self.line} {options}")
        return self.target.run(f"table save {self.name}")[0]["Items"]

    def next_record(self, options=""):
        [lease] = self.move(f"--replace {options}")
        assert "leaseOwner" not in lease
        checkpoint = lease["checkpoint"]["S"]
        after = 0 if checkpoint == "TRIM_HORIZON" else int(checkpoint)
        unread = [it for it in self.target.records(self.stream, SHARD) if int(it["SequenceNumber"]) > after]
        return int(unread[0]["Data"]) if unread else None


@pytest.fixture
def records(shell, source, stream):
    """Sixty records in twenty batches of the source, which the target has in a few batches."""
    source.create(stream, 1)
    for first in range(0, 60, 3):
        source.put(stream, numbered(range(first, first + 3)))
        if first % 18 == 0:
            shell.run(f"thalweg import copy {stream} --no-follow")
    shell.run(f"thalweg import copy {stream} --no-follow")
    return source.records(stream, SHARD)


@pytest.fixture
def application(shell, source, target, stream):
    return Application(shell, source, target, stream)


def test_numbers_of_records_and_numbers_between_them_are_exact(application, records):
    for nth in (0, 1, 2, 3, 20, 21, 40, 58, 59):
        application.stop_at(records[nth]["SequenceNumber"])
        assert application.next_record() == (nth + 1 if nth < 59 else None)
    application.stop_at(str(int(records[29]["SequenceNumber"]) + (5 << 80)))
    assert application.next_record() == 30
    assert int(application.move()[0]["checkpointSubSequenceNumber"]["N"]) > 10**6, "the whole aggregate is processed"

    pending = {"pendingCheckpoint": {"S": records[9]["SequenceNumber"]}}
    application.stop_at(records[7]["SequenceNumber"], checkpointSubSequenceNumber={"N": "4"}, **pending)
    [lease] = application.move()
    copies = [it["SequenceNumber"] for it in application.target.records(application.stream, SHARD)]
    assert (lease["checkpoint"]["S"], lease["checkpointSubSequenceNumber"]["N"]) == (copies[7], "4")
    assert lease["pendingCheckpoint"]["S"] == copies[9]
    application.shell.refused(application.line, 4, "--replace")


def test_an_initial_position_needs_a_time(shell, application, records):
    application.stop_at("LATEST")
    shell.refused(application.line, 2, "no checkpoint", "--from")
    arrived = round(records[30]["ApproximateArrivalTimestamp"].timestamp() * 1_000)
    assert application.next_record(f"--from {arrived}") == 30
    assert application.next_record("--from oldest") == 0


def test_a_checkpoint_outside_the_copy_is_refused(shell, source, target, stream, application, records):
    source.put(stream, numbered([60]))
    application.stop_at(source.records(stream, SHARD)[-1]["SequenceNumber"])
    shell.refused(application.line, 4, "has not reached", "thalweg import copy")
    source.create(f"{stream}-2", 1)
    source.put(f"{stream}-2", numbered([0]))
    application.stop_at(source.records(f"{stream}-2", SHARD)[0]["SequenceNumber"])
    shell.refused(application.line, 4, "does not belong to the source stream")
    target.run(f"stream trim {stream} --before now --yes")
    application.stop_at(records[5]["SequenceNumber"])
    shell.refused(application.line, 4, "has expired records")
    assert application.name not in [table["table"] for table in target.run("table ls")]


def test_an_application_with_several_streams_moves_in_one_at_a_time(shell, source, stream, application, records):
    other = f"{stream}-2"
    source.create(other, 1)
    shell.run(f"thalweg import copy {other} --no-follow")
    keys = [f"{ACCOUNT}:{name}:1:{SHARD}" for name in (stream, other)]
    second = {"leaseKey": {"S": keys[1]}, "checkpoint": {"S": "LATEST"}}
    application.stop_at(records[3]["SequenceNumber"], keys[0], [second])
    advice = shell.attempt(application.line).stderr
    assert f"also reads {other}" in advice and "start its workers" not in advice
    application.line = application.line.replace(stream, other)
    shell.refused(application.line, 0, "start its workers", "Kinesis, DynamoDB and CloudWatch")
    leases = {lease["leaseKey"]["S"]: lease["checkpoint"]["S"] for lease in application.move()}
    assert leases == {keys[0]: application.target.records(stream, SHARD)[3]["SequenceNumber"], keys[1]: "TRIM_HORIZON"}


def test_the_cluster_s_own_table_is_not_taken_for_that_of_the_source(shell, source, target, application, records):
    application.stop_at("TRIM_HORIZON")
    application.move()
    application.stop_at(records[5]["SequenceNumber"])
    shell.environment["AWS_ENDPOINT_URL_DYNAMODB"] = target.url
    assert application.next_record() == 6
    shell.refused(application.line, 4, f"table `{application.name}` at {source.url}")
    shell.refused(f"{application.line} --replace --dynamodb-endpoint {target.url}", 2, "is this cluster itself")


def test_leases_that_a_worker_renews_in_the_cluster_are_not_replaced(shell, target, application, records):
    application.stop_at(records[5]["SequenceNumber"])
    application.move()
    dynamodb = aws_client("dynamodb", target.url)
    moving = shell.start(application.line.replace("--idle 0s", "--idle 20s --replace"))

    def renew():
        counter = {"leaseCounter": {"Action": "ADD", "Value": {"N": "1"}}}
        dynamodb.update_item(TableName=application.name, Key={"leaseKey": {"S": SHARD}}, AttributeUpdates=counter)
        return moving.poll() is not None

    eventually(renew)
    assert moving.returncode == 4 and "its leases in the cluster are changing" in shell.read("log")


def test_an_application_moves_although_the_source_was_split_after_the_finish(
    shell, source, target, stream, draw, application, records
):
    shell.run(f"thalweg import finish {stream}")
    target.put(stream, numbered([60]))
    source.reshard(stream, draw, merges=False)
    children = [
        {"leaseKey": {"S": shard["ShardId"]}, "checkpoint": {"S": "TRIM_HORIZON"}}
        for shard in source.shards(stream)[1:]
    ]
    application.stop_at("SHARD_END", others=children)
    assert application.next_record() == 60
    source.put(stream, numbered([61]))
    shell.refused(f"{application.line} --replace", 0, "has received records since the import was finished")
