"""Reading without a consumer group, with a cluster and with nodes that fail as a test wants."""

import asyncio
import gc
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime, timedelta, timezone
from itertools import islice

import pytest
from conftest import WAIT_SECONDS, DevCluster, eventually
from fake_node import FollowedNode, RefusingNode

import thalweg
from thalweg._proto.plain_pb2 import FollowRequest

NOW = datetime(2026, 1, 2, 14, tzinfo=timezone.utc)


def read(*nodes: FollowedNode | RefusingNode, **options: object) -> thalweg.Reader:
    return thalweg.read("orders", **{"cluster": thalweg.Cluster([node.address for node in nodes]), **options})


def texts(records: Iterator[thalweg.ReadRecord]) -> list[str]:
    return [record.data.decode() for record in records]


def test_a_read_that_breaks_goes_on_where_it_was_and_ends_where_it_would_have() -> None:
    shards = [[f"{shard}-{number}" for number in range(20)] for shard in range(2)]
    with FollowedNode(shards, breaks=[1, 0, 7, 1, 20]) as node:
        records = read(node)
        found = texts(records)
        first, *others = node.requests
    assert found == [text for texts in shards for text in texts]
    assert texts(records) == []
    assert (first.end.now, first.start.trim_horizon, len(others)) == (True, True, 5)
    for request in others[1:]:
        assert request.stream_id == 7
        assert [position.next_index for position in request.end.positions] == [20, 20]


def test_a_reader_that_follows_gets_what_is_written_from_the_beginning_of_with_on() -> None:
    with FollowedNode([["old"]], breaks=[3, 2]) as node:
        with read(node, follow=True) as records:
            node.shards[0] += ["a", "b", "c", "d"]
            assert [next(records).data for _ in range(4)] == [b"a", b"b", b"c", b"d"]
        eventually(lambda: node.ended == 3)
        assert list(records) == []


def test_coroutines_read_and_other_tasks_go_on() -> None:
    async def main(node: FollowedNode) -> list[str]:
        others = asyncio.create_task(asyncio.sleep(0))
        found = []
        async with read(node) as records:
            async for record in records:
                found.append(record.data.decode())
                assert others.done() or len(found) < 3
        return found

    with FollowedNode([["a", "b", "c"]]) as node:
        assert asyncio.run(main(node)) == ["a", "b", "c"]


def test_a_cancelled_wait_loses_no_record() -> None:
    async def main(node: FollowedNode) -> bytes:
        async with read(node, follow=True) as records:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(records), 0.1)
            node.shards[0].append("a")
            return (await asyncio.wait_for(anext(records), WAIT_SECONDS)).data

    with FollowedNode([[]]) as node:
        assert asyncio.run(main(node)) == b"a"


def leave_by_break(records: thalweg.Reader) -> None:
    for _ in records:
        break


async def leave_in_task(records: thalweg.Reader) -> None:
    async for _ in records:
        break


@pytest.mark.parametrize("leave", [leave_by_break, lambda records: asyncio.run(leave_in_task(records))])
def test_leaving_the_loop_ends_the_call(leave: Callable[[thalweg.Reader], None]) -> None:
    with FollowedNode([["a", "b"]]) as node:
        leave(followed(node))
        gc.collect()
        eventually(lambda: node.ended == 1)


def followed(node: FollowedNode) -> thalweg.Reader:
    """A reader that has a record to return, and follows."""
    records = read(node, follow=True)
    records.__enter__()
    node.shards[0].append("new")
    return records


def test_close_ends_a_loop_that_waits_in_another_thread() -> None:
    with FollowedNode([[]]) as node:
        records = read(node, follow=True).__enter__()
        found: list[list[str]] = []
        thread = threading.Thread(target=lambda: found.append(texts(records)))
        thread.start()
        records.close()
        thread.join(WAIT_SECONDS)
        assert found == [[]]
        eventually(lambda: node.ended == 1)


def test_a_slow_reader_stops_the_node() -> None:
    with FollowedNode([["x" * 100_000] * 1000]) as node:
        records = read(node)
        next(records)
        sent = -1
        while sent != node.sent:
            sent = node.sent
            time.sleep(0.3)
        assert sent < 200
        assert sum(1 for _ in records) == 999


def test_a_node_that_cannot_end_a_read_has_to_be_upgraded() -> None:
    with FollowedNode([["a"]], is_old=True) as old:
        with pytest.raises(thalweg.InvalidRequestError, match="upgrade it"):
            list(read(old))
        with FollowedNode([["a"]]) as node:
            for _ in range(5):
                assert texts(read(old, node)) == ["a"]


def test_a_stream_that_does_not_exist_is_told_at_the_beginning_of_with() -> None:
    with RefusingNode(*["STREAM_NOT_FOUND"] * 99) as node:
        with pytest.raises(thalweg.StreamNotFoundError), read(node, follow=True):
            pytest.fail("it has begun")
        with pytest.raises(thalweg.StreamNotFoundError):
            next(read(node))


@pytest.mark.parametrize("shards", [1, 4])
def test_a_cluster_returns_the_last_records_those_of_a_time_and_new_ones(cluster: DevCluster, shards: int) -> None:
    stream, options = cluster.stream(shards=shards), {"cluster": cluster.client(), "timeout": WAIT_SECONDS}
    assert list(thalweg.read(stream, **options)) == []
    assert list(thalweg.read(stream, last=5, **options)) == []

    def put(numbers: range) -> None:
        cluster.put(stream, [f"key {number % 10}:{number}" for number in numbers])

    def numbers(records: Iterable[thalweg.ReadRecord]) -> list[int]:
        return sorted(int(record.data) for record in records)

    put(range(100))
    between = max(record.arrived for record in thalweg.read(stream, **options)) + timedelta(milliseconds=1)
    eventually(lambda: datetime.now(timezone.utc) > between)
    put(range(100, 200))
    assert numbers(thalweg.read(stream, **options)) == list(range(200))
    assert numbers(thalweg.read(stream, end=between, **options)) == list(range(100))
    assert numbers(thalweg.read(stream, start=between, **options)) == list(range(100, 200))
    assert numbers(thalweg.read(stream, last=100, **options)) == list(range(100, 200))
    with thalweg.read(stream, last=20, follow=True, **options) as records:
        put(range(200, 300))
        assert len(numbers(islice(records, 20))) == 20
        cluster.streams().set_shards(stream, shards + 1)
        eventually(lambda: cluster.streams().describe(stream).status == "active")
        put(range(300, 400))
        assert numbers(islice(records, 200)) == list(range(200, 400))


@pytest.mark.parametrize("follow", [False, True])
def test_a_read_fails_if_no_node_answers_in_time(follow: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as hanging:
        address = f"127.0.0.1:{hanging.getsockname()[1]}"
        records = thalweg.read("orders", follow=follow, cluster=thalweg.Cluster(address), timeout=1)
        with pytest.raises(thalweg.UnavailableError, match="within 1 s") as failed:
            next(records)
        assert not failed.value.perhaps_applied


def test_a_node_may_take_its_time_to_find_the_first_record_but_not_the_next_ones() -> None:
    with FollowedNode([["a"]], delays=[1.5, 0, 0, 600]) as node:
        assert texts(read(node, timeout=1)) == ["a"]
        with pytest.raises(thalweg.UnavailableError, match="did not answer in time"):
            list(read(node, timeout=1))


def test_a_node_that_hangs_leaves_time_for_the_next_one() -> None:
    with socket.create_server(("127.0.0.1", 0)) as hanging, FollowedNode([["a"]]) as node:
        cluster = thalweg.Cluster([f"127.0.0.1:{hanging.getsockname()[1]}", node.address])
        for _ in range(4):
            assert texts(thalweg.read("orders", cluster=cluster, timeout=4)) == ["a"]


def test_an_unexpected_failure_is_raised_where_the_program_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: bytes) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr("thalweg._reading.FollowResponse", type("Broken", (), {"FromString": fail}))
    with FollowedNode([["a"]]) as node, pytest.raises(ZeroDivisionError):
        next(read(node))


# A process of its own: gRPC, which the node of the test uses, does not survive a fork.
WITH_FORK = """
import os, sys, thalweg

records = thalweg.read("orders", cluster=thalweg.Cluster(sys.argv[1]))
next(records)
child = os.fork()
rest = [record.data.decode() for record in records]
assert rest == [str(number) for number in range(1, 50)], rest
if child == 0:
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="the system has no fork")
def test_a_reader_that_has_begun_goes_on_after_a_fork_in_both_processes() -> None:
    with FollowedNode([[str(number) for number in range(50)]]) as node:
        command = [sys.executable, "-W", "ignore", "-c", WITH_FORK, node.address]
        done = subprocess.run(command, check=False, timeout=WAIT_SECONDS, text=True, capture_output=True)
    assert done.returncode == 0, done.stderr


WITH_GREEN_THREADS = """
import sys
if sys.argv[2] == "gevent":
    from gevent import monkey, spawn
    monkey.patch_all()
else:
    import eventlet
    eventlet.monkey_patch()
    spawn = eventlet.spawn
import thalweg

cluster, others = thalweg.Cluster(sys.argv[1]), []
with thalweg.read("orders", cluster=cluster, follow=True, timeout=60) as records:
    spawn(lambda: (others.append(len(list(thalweg.read("orders", cluster=cluster)))), records.close()))
    assert list(records) == []
print(others)
"""


@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_green_threads_read_at_the_same_time(library: str) -> None:
    pytest.importorskip(library)
    with FollowedNode([["a", "b"]]) as node:
        command = [sys.executable, "-W", "ignore", "-c", WITH_GREEN_THREADS, node.address, library]
        done = subprocess.run(command, check=False, timeout=WAIT_SECONDS, text=True, capture_output=True)
    assert done.stdout == "[2]\n", done.stderr


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"start": NOW, "last": 5}, "use only one of them"),
        ({"end": NOW, "follow": True}, "cannot be combined with `end`"),
        ({"last": 0}, "`last` is 0, but must be 1 to 100,000: use `start`"),
        ({"last": 100_001}, "must be 1 to 100,000"),
        ({"start": NOW, "end": NOW - timedelta(seconds=1)}, "swap them"),
        ({"start": datetime(2026, 1, 2)}, "the start has no time zone"),
        ({"end": datetime(2026, 1, 2)}, "the end has no time zone"),
        ({"start": "latest"}, "`start` is 'latest', but must be a datetime"),
        ({"last": "5"}, "interpreted as an integer"),
        ({"timeout": 0}, "`timeout` must be above 0"),
    ],
)
def test_arguments_that_make_no_sense_are_refused_at_once(options: dict[str, object], message: str) -> None:
    with pytest.raises((ValueError, TypeError), match=message):
        thalweg.read("orders", **options)


def test_a_time_includes_the_records_of_its_millisecond() -> None:
    def request(**options: object) -> FollowRequest:
        return thalweg.read("orders", **options)._reading._request

    # A float would make this one millisecond less.
    arrived = datetime.fromtimestamp(1_700_000_000_001 / 1000, timezone.utc)
    made = request(start=arrived, end=arrived + timedelta(microseconds=1))
    assert (made.start.at_timestamp_ms, made.end.at_timestamp_ms) == (1_700_000_000_001, 1_700_000_000_002)
    made = request(last=5, follow=True)
    assert (made.last, made.start.latest, made.HasField("end")) == (5, True, False)
    assert request(follow=True).start.latest
