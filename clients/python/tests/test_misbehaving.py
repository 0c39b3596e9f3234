"""A job counts as done only if its handler said so, and as dead only if it is itself at fault."""

import asyncio
import threading
from concurrent.futures import Future
from contextlib import suppress

import pytest
from conftest import WAIT_SECONDS, DevCluster, eventually
from fake_queue import FakeQueue
from test_queue import running

import thalweg
from thalweg._queue import jobs

OVERDUE = "the job has passed its time limit of 0.3 s"


@pytest.fixture(params=["run", "run_async"])
def run(request):
    return (
        thalweg.Worker.run if request.param == "run" else lambda worker, handle: asyncio.run(worker.run_async(handle))
    )


def test_a_suspect_runs_alone_and_stays_hidden_while_it_waits() -> None:
    found = []

    def handle(record: thalweg.Record) -> None:
        if record.data == b"a":
            eventually(lambda: "alone" in node.receipts("Extend"))
        if record.data == b"alone":
            found.append(node.receipts("Ack"))
            extensions = len(node.calls["Extend"])
            eventually(lambda: len(node.calls["Extend"]) > extensions)
            found.append(list(node.visible))

    with FakeQueue("a", "alone", "b") as node:
        node.script["Ack"] = ["UNAVAILABLE"]
        with running(node.worker(visibility=1), handle, 4):
            eventually(lambda: "b" in node.receipts("Ack"))
    assert found == [["a", "a"], ["b"]]


def test_a_suspect_that_waits_at_a_stop_is_given_back_as_unhandled() -> None:
    with FakeQueue("a", "alone") as node:
        worker = node.worker(visibility=1)
        worker.run(lambda _: (eventually(lambda: "alone" in node.receipts("Extend")), worker.stop()), threads=2)
    assert node.rejections()["alone"].unhandled


def test_a_cancelled_or_unfinished_handler_fails_only_its_job(run, caplog) -> None:
    async def fail() -> None:
        raise BaseException("odd")

    async def handle(record: thalweg.Record) -> object:
        match record.data:
            case b"raises":
                raise asyncio.CancelledError
            case b"cancels":
                asyncio.current_task().cancel()
                return None
            case b"unawaited":
                return fail()
            case b"futures":
                future = Future()
                future.set_exception(OSError())
                return [future]
        return worker.stop()

    bad = ["raises", "cancels", "unawaited", "futures"]
    with FakeQueue(*bad, "good") as node:
        run(worker := node.worker(), handle)
    assert (node.receipts("Ack"), node.receipts("Reject")) == (["good"], bad)
    assert caplog.text.count("the handler failed") == len(bad)


def test_an_exit_in_a_coroutine_fails_its_job_and_ends_the_worker(run) -> None:
    async def handle(_: thalweg.Record) -> None:
        raise SystemExit(0)

    with FakeQueue("a") as node, pytest.raises(SystemExit):
        run(node.worker(), handle)
    assert node.rejections()["a"].reason == "SystemExit: 0"


def test_a_job_is_not_blamed_if_its_worker_is_cancelled() -> None:
    async def main() -> None:
        task = asyncio.current_task()
        await node.worker().run_async(lambda _: task.cancel() and asyncio.sleep(WAIT_SECONDS))

    with FakeQueue("a") as node, pytest.raises(asyncio.CancelledError):
        asyncio.run(main())
    assert node.rejections()["a"].unhandled


def test_a_cancelled_handler_of_a_group_is_an_error(run, cluster: DevCluster) -> None:
    async def handle(_: thalweg.Record) -> None:
        raise asyncio.CancelledError

    cluster.put(stream := cluster.stream(), ["k:a"])
    with pytest.raises(RuntimeError, match="CancelledError"):
        run(cluster.worker(stream), handle)


def test_a_coroutine_is_cancelled_at_the_time_limit_of_the_queue(run) -> None:
    async def handle(record: thalweg.Record) -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        record.ack()
        worker.stop()

    with FakeQueue("a") as node:
        node.time_limit_ms = 300
        run(worker := node.worker(), handle)
    assert (node.receipts("Ack"), node.rejections()["a"].reason) == ([], OVERDUE)


def test_threads_that_hang_are_left_behind_up_to_a_bound(monkeypatch) -> None:
    monkeypatch.setattr(jobs, "OVERDUE_MAX", 0)
    end = threading.Event()
    with FakeQueue("a", "good", "b") as node, pytest.raises(RuntimeError, match="2 handlers are still running"):
        node.time_limit_ms = 600_000
        node.worker(time_limit=0.3).run(lambda record: record.data == b"good" or end.wait())
    end.set()
    assert (node.receipts("Ack"), node.rejections()["a"].reason) == (["good"], OVERDUE)


def test_a_loop_has_the_time_limit_too() -> None:
    with FakeQueue("a") as node, node.worker(visibility=1, time_limit=0.3) as worker:
        next(worker)
        eventually(lambda: "a" in node.rejections())
    assert node.rejections()["a"].reason == OVERDUE


def test_a_failed_write_fails_its_job_unless_the_handler_has_asked_for_it(run, cluster: DevCluster) -> None:
    async def handle(record: thalweg.Record) -> None:
        match record.data:
            case b"sent":
                bad.send("k", "a")
            case b"async":
                await bad.send_async("k", "a")
            case b"caught":
                with suppress(thalweg.StreamNotFoundError):
                    await bad.put("k", "a")
            case b"stored":
                good.send("k", "a")
                worker.stop()

    with (
        FakeQueue("sent", "async", "caught", "stored") as node,
        thalweg.Producer(cluster.stream(), cluster=cluster.client()) as good,
        pytest.raises(thalweg.StreamNotFoundError),
        thalweg.Producer("missing", cluster=cluster.client()) as bad,
    ):
        run(worker := node.worker(), handle)
    assert (node.receipts("Ack"), node.receipts("Reject")) == (["caught", "stored"], ["sent", "async"])


@pytest.mark.parametrize("read", [thalweg.Worker.run, lambda worker, handle: list(map(handle, worker))])
def test_a_failed_write_stops_the_worker_of_a_group(read, cluster: DevCluster) -> None:
    cluster.put(stream := cluster.stream(), ["k:a", "k:b"])
    bad = thalweg.Producer("missing", cluster=cluster.client())
    with pytest.raises(thalweg.StreamNotFoundError):
        read(cluster.worker(stream), lambda record: bad.send("k", record.data))
    with suppress(thalweg.StreamNotFoundError):
        bad.close()
    assert cluster.groups().describe(stream, "readers").shards[0].records_behind == 2
