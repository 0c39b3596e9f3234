"""Every call that stays open ends within seconds when its caller loses the right to it, and delivers nothing more.

Each call is a generator. It yields once when it is open, then yields what it receives, and returns when it has ended.
"""

import json
import re
import struct
import time
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from dataclasses import dataclass
from http.client import HTTPException
from itertools import count
from threading import Semaphore

import pytest

from account import client
from cluster import KEY, PATIENCE_SECONDS, eventually
from films import header
from issuer import Issuer
from matroska import block, cluster
from methods import AwsMethod, GrpcMethod, KafkaMethod, filled
from put_media import Upload
from resources import PLAUSIBLE, add_consumer, add_queue, by_id, by_job, by_name, stream_arn
from teams import Node, Team
from wire import Call, Grpc, Kafka, native_batch

LATE = b"written after the change"
ENDS_WITHIN_SECONDS = 5
WAIT_MS = 20_000
TEAMS = (f"team{nth}" for nth in count())


@dataclass(frozen=True)
class Caller:
    """A team's resources, and the credentials with which the calls are opened."""

    node: Node
    team: Team
    key: tuple

    @property
    def camera(self):
        return f"{self.team.name}-camera"

    @property
    def sink(self):
        """The writers have their own stream, so that the readers keep waiting."""
        return f"{self.team.name}-sink"

    def request(self, method, **more):
        stream = self.team.stream
        names = PLAUSIBLE | by_job(stream) | by_name(stream) | by_id(self.team.stream_id)
        names |= {"wait_ms": WAIT_MS, "MaxWaitMs": WAIT_MS, "MinBytes": 1, "partition": 0, "max_bytes": 1 << 20}
        return filled(method.fields, names | more)


def grpc(name):
    """A call with one request, which is repeated if the node ends its wait without an error."""

    def call(caller):
        method = GrpcMethod(name)
        request = method.prepare(caller.request(method))
        while True:
            opened = Call(caller.team.address, caller.key, name)
            with opened.socket:
                opened.write(request, is_last=not method.descriptor.client_streaming)
                yield b""
                while not opened.has_ended:
                    opened.advance()
                    yield opened.body
            if opened.headers.get(b"grpc-status") != b"0":
                yield opened.headers.get(b"grpc-message", b"")
                return

    return call


def grpc_writer(name, is_stored):
    """Such a call may name another stream in each request, so it counts as ended when a write is refused."""

    def call(caller):
        method = GrpcMethod(name)
        [sink] = caller.node.run("stream", "describe", caller.sink)
        names = {
            "stream_name": caller.sink,
            "stream_id": sink["id"],
            "partition_key": "k",
            "batch": native_batch(1, 800),
        }
        opened = Call(caller.team.address, caller.key, name)
        with opened.socket:
            for nth in count(1):
                opened.write(method.prepare(filled(method.fields, names)))
                if len(responses := opened.messages(nth)) < nth or not is_stored(method.decode(responses[-1])):
                    assert nth > 1, (opened.headers, responses)
                    return
                yield b""
                time.sleep(0.2)

    return call


def aws(name, request_of):
    def call(caller):
        method = AwsMethod(name)
        request = method.prepare(request_of(caller))
        while True:
            with closing(method.open(caller.team.address, caller.key, request)) as connection:
                yield b""
                response = connection.getresponse()
                with suppress(HTTPException, ConnectionError):
                    yield from iter(response.read1, b"")
            if response.status != 200 or response.chunked:
                return

    return call


def subscription(caller):
    consumer = add_consumer(caller.node, caller.team.stream, "consumer")
    return {"ConsumerARN": consumer, "ShardId": PLAUSIBLE["ShardId"], "StartingPosition": {"Type": "TRIM_HORIZON"}}


def long_poll(caller):
    queue = add_queue(caller.node, caller.team.stream, f"{caller.team.name}-polled")
    return {"QueueARN": queue, "WaitTimeSeconds": WAIT_MS // 1_000}


def live_video(caller):
    return {"StreamName": caller.camera, "StartSelector": {"StartSelectorType": "EARLIEST"}}


def put_media(caller):
    headers = {"x-amzn-stream-name": caller.camera, "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    with Upload(caller.team.address, headers, caller.key) as upload:
        upload.send(header())
        yield b""
        yield from (json.dumps(ack).encode() for ack in upload.acks)


def kafka_fetch(caller):
    fetch, connection = KafkaMethod("Fetch", 4), Kafka(caller.team.address, caller.key)
    request = caller.request(fetch)
    with connection.socket:
        yield b""
        while response := fetch.exchange(connection, fetch.prepare(request)):
            yield response
            # The error code follows the topic's name, the number of partitions and the partition's index.
            if response.partition(caller.team.stream.encode())[2][8:10] != bytes(2):
                return


def kafka_member(caller):
    """It sends no heartbeat, so only the node can notice the change."""
    join, describe = KafkaMethod("JoinGroup", 0), KafkaMethod("DescribeGroups", 0)
    stream, group = caller.team.stream.encode(), f"{caller.team.name}-kafka"
    topics = struct.pack(">hih", 0, 1, len(stream)) + stream + struct.pack(">i", -1)
    request = caller.request(join, groupId=group, SessionTimeoutMs=60_000, Name="the-assignor", Metadata=topics)
    connection = Kafka(caller.team.address, caller.key)
    with connection.socket:
        assert (joined := join.exchange(connection, join.prepare(request))).startswith(bytes(2)), joined
        yield b""
        while b"127." in describe.send(caller.team.address, KEY, describe.prepare({"groupId": [group]})):
            time.sleep(0.2)
            yield b""


READING = {
    "RecordService/Read": grpc("RecordService/Read"),
    "RecordService/Tail": grpc("RecordService/Tail"),
    "PlainRecordService/Follow": grpc("PlainRecordService/Follow"),
    "PartitionService/ReadPartitions": grpc("PartitionService/ReadPartitions"),
    "GroupService/Work": grpc("GroupService/Work"),
    "QueueService/Receive": grpc("QueueService/Receive"),
    "SubscribeToShard": aws("SubscribeToShard", subscription),
    "ReceiveQueueRecords": aws("ReceiveQueueRecords", long_poll),
    "GetMedia": aws("kinesisvideo:GetMedia", live_video),
    "Fetch": kafka_fetch,
}
# A function belongs to no stream, so neither policies nor `--streams` apply to it.
WITHOUT_STREAM = {"FunctionService/TakeInvocation": grpc("FunctionService/TakeInvocation")}
CALLS = {
    **READING,
    **WITHOUT_STREAM,
    "RecordService/AppendStream": grpc_writer("RecordService/AppendStream", lambda it: it.appended.record_count),
    "PlainRecordService/PutStream": grpc_writer(
        "PlainRecordService/PutStream", lambda it: any(r.sequence_number for r in it.results)
    ),
    "ClusterService/WatchRouting": grpc("ClusterService/WatchRouting"),
    "PutMedia": put_media,
    "JoinGroup": kafka_member,
}
# No team may call these.
OF_ADMINISTRATORS = {"QueueShardService/Watch", "ClusterService/ListEvents"}


def set_policy(caller, effect):
    """Without an effect, removes the policies of the team's streams."""
    kinesis = client("kinesis", caller.team.address, KEY)
    for arn in map(stream_arn, [caller.team.stream, caller.camera, caller.sink]):
        principal = {"AWS": f"arn:aws:iam::000000000000:user/{caller.team.name}"}
        statement = {"Effect": effect, "Principal": principal, "Action": "kinesis:*", "Resource": f"{arn}*"}
        if effect:
            kinesis.put_resource_policy(ResourceARN=arn, Policy=json.dumps({"Statement": [statement]}))
        else:
            kinesis.delete_resource_policy(ResourceARN=arn)


def command(noun, verb, *options):
    def change(caller):
        caller.node.run(noun, verb, caller.team.name + ("-role" if noun == "role" else ""), *options)

    return change


def expire(caller):
    command("access-key", "update", "--expires", "2s")(caller)
    time.sleep(2)


LOSSES = {
    "key deleted": command("access-key", "delete", "--yes"),
    "key limited to other streams": command("access-key", "update", "--streams", "other-*"),
    "key limited to other actions": command("access-key", "update", "--allow", "DescribeLimits"),
    "key expired": expire,
    "policy denies": lambda caller: set_policy(caller, "Deny"),
    "policy no longer allows": lambda caller: set_policy(caller, None),
    "role narrowed": command("role", "update", "--allow", "DescribeLimits"),
    "role's sessions ended": command("role", "update", "--end-sessions"),
    "role deleted": command("role", "delete", "--yes"),
}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    issuer = Issuer(tmp_path_factory.mktemp("issuer"))
    with closing(Node(tmp_path_factory.mktemp("calls"), oidc_issuers=issuer.setting)) as node:
        node.issuer = issuer
        # Expiries and roles need a feature level that a new cluster reaches after a moment.
        eventually(lambda: node.attempt("access-key", "create", "--expires", "1d").returncode == 0)
        yield node


def new_caller(node, loss):
    team = node.add_team(next(TEAMS))
    caller = Caller(node, team, team.key)
    node.run("stream", "create", caller.sink, "--shards", "1")
    node.run("function", "create", team.stream)
    rights = ["--streams", f"{team.name}-*", "--allow", f"*,RunFunction:{team.name}-*"]
    node.run("access-key", "update", team.name, *rights)
    node.run("group", "create", team.stream, "--stream", team.stream)
    add_queue(node, team.stream, team.stream)
    if loss == "policy no longer allows":
        set_policy(caller, "Allow")
        node.run("access-key", "update", team.name, "--streams", "other-*")
    if not loss.startswith("role"):
        return caller
    role, assume = f"{team.name}-role", GrpcMethod("SessionService/AssumeRole")
    trust = ["--issuer", node.issuer.url, "--audience", "thalweg", "--subject", "app"]
    node.run("role", "create", role, *trust, *rights)
    response = Grpc(team.address, KEY).call(assume.name, assume.encode({"role": role, "token": node.issuer.token()}))
    session = assume.decode(response[1][5:])
    return Caller(node, team, (session.access_key_id, session.secret))


def write_late(caller):
    client("kinesis", caller.team.address, KEY).put_record(StreamName=caller.team.stream, PartitionKey="k", Data=LATE)
    headers = {"x-amzn-stream-name": caller.camera, "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    with Upload(caller.team.address, headers, KEY) as upload:
        upload.persist(header() + cluster(1_000 * int(time.time()), block(LATE)))


def outcomes(caller, calls, change):
    """Returns the calls that deliver a record that is written after the change, and those that stay open."""
    opened = Semaphore(0)

    def delivers(call):
        received = b""
        with closing(call(caller)) as pieces:
            try:
                next(pieces)
            finally:
                opened.release()
            for piece in pieces:
                if LATE in (received := received + piece) or b64encode(LATE) in received:
                    return True, received
        return False, received

    # boto3 cannot create clients concurrently.
    client("kinesis", caller.team.address, KEY)
    with ThreadPoolExecutor(len(calls)) as threads:
        try:
            running = {name: threads.submit(delivers, call) for name, call in calls.items()}
            assert all(opened.acquire(timeout=PATIENCE_SECONDS) for _ in calls)
            wait(running.values(), timeout=1)
            assert {name: it.result() for name, it in running.items() if it.done()} == {}, "ended before the change"
            change(caller)
            write_late(caller)
            wait(running.values(), timeout=ENDS_WITHIN_SECONDS)
            still_open = {name for name, it in running.items() if not it.done()}
        finally:
            for noun in "access-key", "role":
                caller.node.attempt(noun, "delete", caller.team.name + ("-role" if noun == "role" else ""), "--yes")
    return {name for name, it in running.items() if it.result()[0]}, still_open


def test_the_table_has_every_grpc_method_that_streams_or_waits(node):
    def stays_open(method):
        return method.descriptor.server_streaming or "wait_ms" in method.descriptor.input_type.fields_by_name

    assert {method.name for method in GrpcMethod.all(node) if stays_open(method)} - OF_ADMINISTRATORS <= CALLS.keys()


def test_open_calls_survive_a_change_that_leaves_their_right(node):
    widen = command("access-key", "update", "--all-streams")
    assert outcomes(new_caller(node, "none"), CALLS, widen) == (READING.keys(), CALLS.keys() - READING.keys())


@pytest.mark.parametrize("loss", LOSSES)
def test_open_calls_end_with_their_right_and_deliver_nothing_more(node, loss):
    calls = {
        name: call
        for name, call in CALLS.items()
        if name not in WITHOUT_STREAM or not re.search("policy|streams", loss)
    }
    delivering, still_open = outcomes(new_caller(node, loss), calls, LOSSES[loss])
    assert {"delivering": delivering, "still open": still_open} == {"delivering": set(), "still open": set()}
