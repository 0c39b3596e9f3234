"""Headers, the producer's time, and the traces of OpenTelemetry."""

import asyncio
import pickle
import subprocess
import sys
from collections.abc import Callable
from datetime import datetime, timezone

import pytest
from conftest import WAIT_SECONDS, DevCluster
from fake_node import FakeCluster, FakeNode
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

import thalweg
from thalweg._proto.groups_pb2 import Header, WorkRecord

TIME = datetime(1969, 12, 31, 23, 59, 58, 500_000, timezone.utc)
tracer = TracerProvider().get_tracer("test")


def handle_some(worker: thalweg.Worker, count: int, handle: Callable[[thalweg.Record], object]) -> None:
    handled = []

    def counting(record: thalweg.Record) -> object:
        handled.append(record)
        if len(handled) == count:
            worker.stop()
        return handle(record)

    worker.run(counting)


def keeping_headers(nodes, request):
    response = nodes.write(request)
    response.keeps_headers = True
    return response


def test_headers_and_the_time_reach_every_kind_of_reader(cluster: DevCluster) -> None:
    stream = cluster.stream()
    # A node shortens so many headers unless the worker accepts them.
    attempts = (("attempt", b"1"),) * 200
    with thalweg.Producer(stream, cluster=cluster.client()) as producer:
        pairs = [("type", "first"), ("bytes", b"\0\xff"), ("empty", ""), ("null", None), ("type", "läst")]
        producer.send("key", "pairs", headers=[*pairs, *attempts], producer_time=TIME)
        asyncio.run(producer.put("key", "dict", headers={"type": "order"}))
        producer.send("key", "plain")
    headers = (("type", b"first"), ("bytes", b"\0\xff"), ("empty", b""), ("null", None), ("type", "läst".encode()))
    wanted = {
        b"pairs": (headers + attempts, "läst".encode(), TIME),
        b"dict": ((("type", b"order"),), b"order", None),
        b"plain": ((), None, None),
    }

    def check(records: list[thalweg.ReadRecord]) -> None:
        assert {one.data: (one.headers, one.header("type"), one.producer_time) for one in records} == wanted
        assert {(one.header("null"), one.binary_key, one.is_tombstone) for one in records} == {(None, None, False)}

    read = list(thalweg.read(stream, cluster=cluster.client(), timeout=WAIT_SECONDS))
    check(read)
    check(pickle.loads(pickle.dumps(read)))
    of_group, of_queue, restored = [], [], []
    handle_some(cluster.worker(stream), 3, of_group.append)
    check(of_group)

    def give_up(record: thalweg.Record) -> None:
        of_queue.append(record)
        record.give_up("later")

    queue, queues = f"{stream}-jobs", thalweg.Queues(cluster.client(), timeout=WAIT_SECONDS)
    handle_some(cluster.worker(stream, queue, queue=True), 3, give_up)
    check(of_queue)
    for letter in queues.dead_letters(queue):
        queues.restore_dead_letter(queue, letter.sequence_number)
    handle_some(cluster.worker(stream, queue, queue=True), 3, restored.append)
    check(restored)


def test_a_record_of_kafka_shows_its_binary_key_its_null_and_any_time() -> None:
    message = WorkRecord(binary_key=b"", is_tombstone=True, producer_time_ms=2**63 - 1)
    record = thalweg.ReadRecord(0, [message], 0, 0)
    assert (record.binary_key, record.is_tombstone, record.producer_time.year) == (b"", True, 9999)
    assert not record.has_null_key
    assert thalweg.ReadRecord(0, [WorkRecord(has_null_key=True)], 0, 0).has_null_key


KAFKA_MESSAGES = [
    WorkRecord(partition_key="key", binary_key=b"\xff", is_tombstone=True, headers=[Header(name="null")]),
    WorkRecord(partition_key="key", binary_key=b"", data=b"empty key", producer_time_ms=2**63 - 1),
    WorkRecord(partition_key="key", has_null_key=True, data=b"null key", explicit_hash_key="7"),
    WorkRecord(partition_key="key", is_tombstone=True),
]
KAFKA_RECORDS = [thalweg.ReadRecord(0, [message], 0, 0) for message in KAFKA_MESSAGES]


def test_a_forwarded_record_keeps_every_field(cluster: DevCluster) -> None:
    stream = cluster.stream()

    async def forward_all() -> None:
        for record in KAFKA_RECORDS:
            await (await producer.forward_async(record))

    with thalweg.Producer(stream, cluster=cluster.client()) as producer:
        for record in KAFKA_RECORDS:
            producer.forward(record)
        asyncio.run(forward_all())
        with pytest.raises(TypeError, match="not a str: use `send`"):
            producer.forward("key")
    copies = [one._messages[one._place] for one in thalweg.read(stream, cluster=cluster.client(), timeout=WAIT_SECONDS)]
    for copy in copies:
        copy.ClearField("sequence_number")
        copy.ClearField("arrived_ms")
    assert copies == KAFKA_MESSAGES * 2


def test_a_forwarded_record_fails_only_if_an_old_node_drops_its_kafka_fields() -> None:
    nodes = FakeCluster()
    with (
        FakeNode(nodes, keeping_headers) as node,
        thalweg.Producer("s", cluster=thalweg.Cluster(node.address)) as producer,
    ):
        for record in KAFKA_RECORDS:
            with pytest.raises(thalweg.InvalidRequestError, match="without its Kafka key or tombstone") as raised:
                producer.forward(record).result()
            assert raised.value.perhaps_applied
        producer.forward(thalweg.ReadRecord(0, [WorkRecord(partition_key="key", producer_time_ms=1)], 0, 0)).result()


def test_the_limits_of_headers_are_those_of_the_cluster(cluster: DevCluster) -> None:
    with thalweg.Producer(cluster.stream(), cluster=cluster.client()) as producer:
        for largest in ([("n", None)] * 100_000, {"n" * 65_535: ""}, {"n": bytes(1_000_000)}):
            producer.send("key", "", headers=largest, producer_time=TIME).result()
        for kind, words, arguments in [
            (thalweg.InvalidRequestError, "has 65536 bytes", {"headers": {"é" * 32_768: ""}}),
            (thalweg.InvalidRequestError, "exceeds", {"headers": {"n": bytes(99)}, "data": bytes(10 * 2**20 - 99)}),
            (TypeError, "'n' is a int", {"headers": {"n": 1}}),
            (TypeError, "name of a header is a bytes", {"headers": {b"n": ""}}),
            (TypeError, "or pairs", {"headers": ("id", "42")}),
            (TypeError, "must be a datetime", {"producer_time": 1.5}),
            (ValueError, "no time zone", {"producer_time": datetime(2020, 1, 1)}),
        ]:
            with pytest.raises(kind, match=words):
                producer.send("key", **{"data": "", **arguments})


def test_headers_count_towards_the_size_of_a_request() -> None:
    nodes = FakeCluster()
    with (
        FakeNode(nodes, keeping_headers) as node,
        thalweg.Producer("s", cluster=thalweg.Cluster(node.address)) as producer,
    ):
        for _ in range(300):
            producer.send("key", "", headers={"n": bytes(60_000)})
    assert max(request.ByteSize() for request in nodes.requests) <= 4 * 2**20


def test_an_old_node_fails_only_the_records_that_lose_headers_or_a_time() -> None:
    nodes = FakeCluster()
    with FakeNode(nodes) as node, thalweg.Producer("orders", cluster=thalweg.Cluster(node.address)) as producer:
        for arguments in ({"headers": {"n": None}}, {"producer_time": TIME}):
            with pytest.raises(thalweg.InvalidRequestError, match="without its headers") as raised:
                producer.send("key", "", **arguments).result()
            assert raised.value.perhaps_applied
        with tracer.start_as_current_span("send"):
            producer.send("key", "", headers={}).result()
    (traced,) = nodes.requests[-1].records
    assert (len(traced.traceparent), len(traced.headers)) == (55, 0)


def test_a_handler_runs_in_the_trace_of_the_producer(cluster: DevCluster) -> None:
    stream = cluster.stream()
    with thalweg.Producer(stream, cluster=cluster.client()) as producer:
        with tracer.start_as_current_span("send") as span:
            producer.send("key", "traced")
        producer.send("key", "plain")
        producer.send("key", "malformed", headers={"traceparent": b"\xff"})
    sent = span.get_span_context()
    seen = {}

    def note(record: thalweg.Record) -> None:
        current = trace.get_current_span().get_span_context()
        seen[record.data] = (current.trace_id, current.span_id)
        if len(seen) == 3:
            worker.stop()

    async def note_later(record: thalweg.Record) -> None:
        await asyncio.sleep(0)
        note(record)

    ways = [
        lambda: worker.run(note),
        lambda: worker.run(note_later),
        lambda: asyncio.run(worker.run_async(note_later)),
    ]
    for number, run in enumerate(ways):
        cluster.groups().create(stream, f"group-{number}")
        for name, options in [("group", {}), (stream, {"queue": True, "time_limit": WAIT_SECONDS})]:
            seen.clear()
            worker = cluster.worker(stream, f"{name}-{number}", stop_on_sigterm=False, **options)
            run()
            assert seen == {b"traced": (sent.trace_id, sent.span_id), b"plain": (0, 0), b"malformed": (0, 0)}
            assert trace.get_current_span() is trace.INVALID_SPAN


def test_a_program_that_has_not_loaded_opentelemetry_does_not_get_it() -> None:
    program = """
import sys, thalweg
with thalweg.Producer("orders", cluster=thalweg.Cluster(sys.argv[1])) as producer:
    producer.send("key", "")
assert not [name for name in sys.modules if name.startswith("opentelemetry")]
"""
    with FakeNode(FakeCluster()) as node:
        subprocess.run([sys.executable, "-c", program, node.address], check=True, timeout=WAIT_SECONDS)
