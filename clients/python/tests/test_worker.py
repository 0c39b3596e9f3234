"""Workers against a running cluster."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime, timedelta, timezone

import pytest
from conftest import WAIT_SECONDS, DevCluster, eventually

import thalweg


def worker(cluster: DevCluster, stream: str, member: str = "one", **options: object) -> thalweg.Worker:
    return cluster.worker(stream, member=member, **options)


def read(worker: thalweg.Worker, number: int) -> list[str]:
    """The next records, all acknowledged."""
    texts = []
    with worker:
        for record in worker:
            texts.append(record.data.decode())
            if len(texts) == number:
                worker.stop()
    return texts


def in_background(worker: thalweg.Worker, handle: Callable[[thalweg.Record], object], threads: int) -> threading.Thread:
    thread = threading.Thread(target=worker.run, args=(handle,), kwargs={"threads": threads}, daemon=True)
    thread.start()
    return thread


def test_records_arrive_in_order_and_a_restarted_worker_goes_on(cluster: DevCluster) -> None:
    stream = cluster.stream()
    texts = [f"record {number}" for number in range(200)]
    cluster.put(stream, [f"key:{text}" for text in texts])
    assert read(worker(cluster, stream), 120) == texts[:120]
    assert read(worker(cluster, stream), 80) == texts[120:]
    (shard,) = cluster.groups().describe(stream, "readers").shards
    assert (shard.state, shard.records_behind) == ("free", 0)


def test_a_record_has_what_was_written(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["customer 7:grüße"])
    with worker(cluster, stream) as one:
        record = next(one)
        assert (record.partition_key, record.data.decode(), record.shard) == ("customer 7", "grüße", 0)
        assert record.explicit_hash_key is None
        assert record.token > 0
        assert abs(record.arrived.timestamp() - time.time()) < WAIT_SECONDS


def test_a_record_whose_loop_body_fails_is_delivered_again(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b", "key:c"])
    with pytest.raises(ZeroDivisionError), worker(cluster, stream) as one:
        for record in one:
            if record.data == b"b":
                raise ZeroDivisionError
    assert read(worker(cluster, stream), 2) == ["b", "c"]


def test_a_position_moves_only_when_all_earlier_records_are_acknowledged(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b", "key:c"])
    with worker(cluster, stream, auto_ack=False) as one:
        first, _, last = next(one), next(one), next(one)
        last.ack()
        first.ack()
    assert read(worker(cluster, stream), 2) == ["b", "c"]


def test_a_second_worker_shares_the_stream_and_each_key_stays_in_order(cluster: DevCluster) -> None:
    stream = cluster.stream(shards=4)
    lock = threading.Lock()
    seen: dict[str, list[int]] = defaultdict(list)
    handled_by: dict[str, int] = defaultdict(int)

    def handler(member: str) -> Callable[[thalweg.Record], None]:
        def handle(record: thalweg.Record) -> None:
            with lock:
                seen[record.partition_key].append(int(record.data))
                handled_by[member] += 1

        return handle

    def put(numbers: range) -> None:
        cluster.put(stream, [f"key {key}:{number}" for number in numbers for key in range(40)])

    def shards() -> dict[str, int]:
        members = cluster.groups().describe(stream, "readers").members
        return {member.name: len(member.shards) for member in members if member.state == "working"}

    workers = {name: worker(cluster, stream, name) for name in ("one", "two")}
    threads = [in_background(workers["one"], handler("one"), 3)]
    put(range(10))
    eventually(lambda: sum(map(len, seen.values())) == 400)
    threads.append(in_background(workers["two"], handler("two"), 3))
    eventually(lambda: shards() == {"one": 2, "two": 2})
    put(range(10, 20))
    eventually(lambda: sum(map(len, seen.values())) >= 800)
    for one in workers.values():
        one.stop()
    for thread in threads:
        thread.join(WAIT_SECONDS)
        assert not thread.is_alive()
    assert len(seen) == 40
    # On a busy machine a shard may be lost and come again; what counts is the first delivery.
    assert all(list(dict.fromkeys(numbers)) == list(range(20)) for numbers in seen.values()), seen
    assert handled_by["two"] > 0


def test_an_error_of_a_handler_ends_the_run_and_the_record_is_delivered_again(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b", "key:c"])
    handled = []

    def handle(record: thalweg.Record) -> None:
        if record.data == b"b":
            raise ZeroDivisionError
        handled.append(record.data)

    with pytest.raises(ZeroDivisionError):
        worker(cluster, stream).run(handle, threads=2)
    assert handled == [b"a"]
    assert read(worker(cluster, stream), 2) == ["b", "c"]


@pytest.mark.parametrize("threads", [1, 2])
def test_close_waits_for_the_handlers_of_other_threads(cluster: DevCluster, threads: int) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b"])
    has_begun, may_end, one = threading.Event(), threading.Event(), worker(cluster, stream)

    def handle(record: thalweg.Record) -> None:
        has_begun.set()
        assert may_end.wait(WAIT_SECONDS)

    running = in_background(one, handle, threads)
    assert has_begun.wait(WAIT_SECONDS)
    closing = threading.Thread(target=one.close)
    closing.start()
    eventually(lambda: one._is_stopping)
    may_end.set()
    closing.join(WAIT_SECONDS)
    running.join(WAIT_SECONDS)
    assert read(worker(cluster, stream), 1) == ["b"]


def test_a_handler_may_close_its_worker(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b", "key:c"])
    one, two = worker(cluster, stream), worker(cluster, stream)
    one.run(lambda _: one.close())

    async def handle(_: thalweg.Record) -> None:
        two.close()

    two.run(handle)
    assert read(worker(cluster, stream), 1) == ["c"]


def test_an_unexpected_failure_is_raised_where_the_program_waits(
    cluster: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr("thalweg._session.Session.receive", fail)
    with pytest.raises(ZeroDivisionError):
        next(worker(cluster, cluster.stream()))


def test_a_new_worker_goes_on_after_a_node_that_hangs(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a"])
    with socket.create_server(("127.0.0.1", 0)) as hanging:
        both = thalweg.Cluster([f"127.0.0.1:{hanging.getsockname()[1]}", cluster.endpoint])
        # The first node is drawn.
        for _ in range(4):
            with thalweg.Worker(stream, "readers", cluster=both, connect_timeout=6) as one:
                assert next(one).data == b"a"


PROGRAM = """
import sys, thalweg
with thalweg.Worker(sys.argv[1], "readers", member="program", connect_timeout=60) as worker:
    for record in worker:
        print(record.data.decode(), flush=True)
print("left", flush=True)
"""


def test_sigterm_ends_the_loop_and_the_last_record_is_acknowledged(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b"])
    environment = {**os.environ, "THALWEG_ENDPOINT": cluster.endpoint}
    program = subprocess.Popen(
        [sys.executable, "-c", PROGRAM, stream], env=environment, stdout=subprocess.PIPE, text=True
    )
    assert program.stdout is not None
    assert [program.stdout.readline(), program.stdout.readline()] == ["a\n", "b\n"]
    program.send_signal(signal.SIGTERM)
    rest, _ = program.communicate(timeout=WAIT_SECONDS)
    assert (rest, program.returncode) == ("left\n", 0)
    cluster.put(stream, ["key:c"])
    assert read(worker(cluster, stream), 1) == ["c"]


def test_a_group_skips_no_records_because_its_start_is_in_the_future(cluster: DevCluster) -> None:
    stream = cluster.stream()
    start = datetime.now(timezone.utc) + timedelta(hours=1)
    nodes = thalweg.Cluster(cluster.endpoint)
    thalweg.Groups(nodes).create(stream, "later", start=start)
    with thalweg.Worker(stream, "later", cluster=nodes) as waiting, thalweg.Producer(stream, cluster=nodes) as producer:
        deadline = time.monotonic() + WAIT_SECONDS
        while not waiting.stats().records:
            assert time.monotonic() < deadline
            producer.send("key", "a").result()
        assert next(waiting).arrived < start


THREE_WORKERS = """
import asyncio, os, sys, threading, thalweg

async def handle(record):
    os.write(1, b"handled\\n")

async def main():
    first, second, third = (thalweg.Worker(sys.argv[1], group) for group in "abc")
    threading.Thread(target=third.run, args=(handle,)).start()
    await asyncio.gather(first.run_async(handle), second.run_async(handle))

for group in "abc":
    thalweg.Groups().create(sys.argv[1], group)
asyncio.run(main())
"""


def test_sigterm_stops_all_workers_of_a_process(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a"])
    environment = {**os.environ, "THALWEG_ENDPOINT": cluster.endpoint}
    with subprocess.Popen(
        [sys.executable, "-c", THREE_WORKERS, stream], env=environment, stdout=subprocess.PIPE
    ) as program:
        try:
            assert program.stdout is not None
            assert [program.stdout.readline() for _ in range(3)] == [b"handled\n"] * 3
            program.send_signal(signal.SIGTERM)
            assert program.wait(WAIT_SECONDS) == 0
        finally:
            program.kill()


def test_a_second_worker_of_the_same_name_replaces_the_first(cluster: DevCluster) -> None:
    stream = cluster.stream()
    with worker(cluster, stream) as old:
        cluster.put(stream, ["key:a"])
        next(old)
        with worker(cluster, stream) as new:
            assert next(new).data == b"a"
            with pytest.raises(thalweg.TakenOverError, match="give each worker its own name") as ended:
                next(old)
            assert ended.value.request_id


def test_workers_of_one_process_have_names_of_their_own(cluster: DevCluster) -> None:
    stream, groups = cluster.stream(shards=2), cluster.groups()

    def names() -> set[str]:
        return {member.name for member in groups.describe(stream, "readers").members if member.state == "working"}

    with cluster.worker(stream), cluster.worker(stream):
        eventually(lambda: len(names()) == 2)
        assert all(name.startswith(f"{socket.gethostname()}-{os.getpid()}-") for name in names())
    # In another container, the host and the process may have the same names.
    first, second = (thalweg.Worker(stream, "readers")._join for _ in range(2))
    assert first.member != second.member
    assert first.one_process
    assert not thalweg.Worker(stream, "readers", member="named")._join.one_process


def test_a_worker_without_a_shard_says_what_it_waits_for(cluster: DevCluster, caplog: pytest.LogCaptureFixture) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a"])
    with worker(cluster, stream, "one") as one:
        next(one)
        with worker(cluster, stream, "two"):
            eventually(lambda: "worker `two` has no shard yet: other workers own all 1 shards;" in caplog.text)


def test_a_worker_goes_on_where_its_group_is_moved_to(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a", "key:b"])
    with worker(cluster, stream) as one:
        assert [next(one).data, next(one).data] == [b"a", b"b"]
        cluster.groups().seek(stream, "readers", "trim-horizon")
        assert [next(one).data, next(one).data] == [b"a", b"b"]


def test_partition_keys_of_one_shard_are_handled_concurrently_and_each_in_order(cluster: DevCluster) -> None:
    stream = cluster.stream()
    lock = threading.Lock()
    seen: dict[str, list[int]] = defaultdict(list)
    running: set[str] = set()
    most = 0
    one = worker(cluster, stream, order="key")

    def handle(record: thalweg.Record) -> None:
        nonlocal most
        with lock:
            assert record.partition_key not in running
            running.add(record.partition_key)
            most = max(most, len(running))
        time.sleep(0.001)
        with lock:
            running.discard(record.partition_key)
            seen[record.partition_key].append(int(record.data))
            if sum(map(len, seen.values())) == 400:
                one.stop()

    cluster.put(stream, [f"key {key}:{number}" for number in range(10) for key in range(40)])
    one.run(handle, threads=8)
    assert all(numbers == list(range(10)) for numbers in seen.values())
    assert most > 1
    (shard,) = cluster.groups().describe(stream, "readers").shards
    assert shard.records_behind == 0


@pytest.mark.parametrize("kind", ["threads", "tasks"])
def test_with_order_by_key_no_record_comes_again_after_an_orderly_stop(cluster: DevCluster, kind: str) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["a:1", "a:2", "b:3", "c:4"])
    one = worker(cluster, stream, order="key")
    has_stopped = threading.Event()
    handled = []

    # The worker stops when `3` has overtaken `2`.
    def handle(record: thalweg.Record) -> None:
        if record.data == b"1":
            assert has_stopped.wait(WAIT_SECONDS)
        handled.append(record.data.decode())
        if record.data == b"3":
            one.stop()
            has_stopped.set()

    async def handle_async(record: thalweg.Record) -> None:
        await asyncio.to_thread(handle, record)

    if kind == "threads":
        one.run(handle, threads=2)
    else:
        asyncio.run(one.run_async(handle_async, tasks=2))
    assert handled == ["3", "1", "2"]
    assert read(worker(cluster, stream), 1) == ["4"]


def test_batches_have_consecutive_records_and_are_acknowledged_together(cluster: DevCluster) -> None:
    stream = cluster.stream()
    texts = [f"record {number}" for number in range(200)]
    cluster.put(stream, [f"key:{text}" for text in texts])
    batches: list[list[str]] = []
    one = worker(cluster, stream)

    def handle(records: Sequence[thalweg.Record]) -> None:
        batches.append([record.data.decode() for record in records])
        if sum(map(len, batches)) >= 120:
            one.stop()

    one.run_batches(handle, max_records=50)
    handled = [text for batch in batches for text in batch]
    assert handled == texts[: len(handled)]
    assert max(map(len, batches)) == 50
    assert read(worker(cluster, stream), 200 - len(handled)) == texts[len(handled) :]


@pytest.mark.parametrize("threads", [1, 3])
def test_a_coroutine_function_is_awaited_before_its_record_is_acknowledged(cluster: DevCluster, threads: int) -> None:
    stream = cluster.stream(shards=2)
    cluster.put(stream, ["a:1", "b:2", "c:3", "d:4"])
    handled: list[bytes] = []
    loops = set()
    one = worker(cluster, stream)

    async def handle(record: thalweg.Record) -> None:
        await asyncio.sleep(0.01)
        if record.data == b"4" and not failed:
            failed.append(record)
            raise ZeroDivisionError
        loops.add(asyncio.get_running_loop())
        handled.append(record.data)
        if len(handled) == 4:
            one.stop()

    failed: list[thalweg.Record] = []
    with pytest.raises(ZeroDivisionError):
        one.run(handle, threads=threads)
    one = worker(cluster, stream)
    one.run(handle, threads=threads)
    assert sorted(set(handled)) == [b"1", b"2", b"3", b"4"]
    assert len(loops) <= 2


def test_a_handler_that_would_handle_nothing_is_refused_before_anything_is_acknowledged(cluster: DevCluster) -> None:
    stream = cluster.stream()
    cluster.put(stream, ["key:a"])

    def generator(record: thalweg.Record) -> Iterator[thalweg.Record]:
        yield record

    async def handle(record: thalweg.Record) -> None:
        raise AssertionError

    async def blocked() -> None:
        worker(cluster, stream).run(handle)

    with pytest.raises(TypeError, match="remove the `yield`"):
        worker(cluster, stream).run(generator)
    with pytest.raises(TypeError, match="work that was never run"):
        worker(cluster, stream).run(lambda record: map(print, [record]))
    with pytest.raises(RuntimeError, match=r"await worker\.run_async"):
        asyncio.run(blocked())
    assert read(worker(cluster, stream), 1) == ["a"]
