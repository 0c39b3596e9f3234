"""Which calls of `flush` and `close` report a failed record."""

import asyncio
import socket
import time
from concurrent import futures

import pytest

import thalweg


@pytest.fixture
def cluster():
    """Refuses all connections."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield thalweg.Cluster(f"127.0.0.1:{unused.getsockname()[1]}")


@pytest.fixture
def producer(cluster):
    """Fails every record. The end of `with` checks that no failure is left to report."""
    with thalweg.Producer("orders", cluster=cluster, timeout=1) as made:
        yield made


def test_every_call_that_waits_for_a_failed_record_raises(producer):
    async def main():
        producer.send("key", "a")
        calls = [producer.flush_async(), producer.flush_async(), producer.close_async()]
        return await asyncio.gather(*calls, return_exceptions=True)

    assert [type(outcome) for outcome in asyncio.run(main())] == [thalweg.UnavailableError] * 3


def test_a_thread_learns_of_its_failure_once_although_another_thread_has_flushed(producer):
    producer.send("key", "a")
    with futures.ThreadPoolExecutor(1) as other:
        assert isinstance(other.submit(producer.flush).exception(), thalweg.UnavailableError)
        other.submit(producer.flush).result()
    with pytest.raises(thalweg.UnavailableError):
        producer.flush()
    producer.flush()


def test_a_task_learns_of_its_failure_although_another_task_has_flushed(producer):
    async def main():
        await producer.send_async("key", "a")
        with pytest.raises(thalweg.UnavailableError):
            await asyncio.create_task(producer.flush_async())
        with pytest.raises(thalweg.UnavailableError):
            await producer.flush_async()

    asyncio.run(main())


def test_a_cancelled_flush_leaves_the_failure_to_the_next(producer):
    async def main():
        producer.send("key", "a")
        flush = asyncio.create_task(producer.flush_async())
        await asyncio.sleep(0)
        flush.cancel()

    asyncio.run(main())
    with pytest.raises(thalweg.UnavailableError):
        producer.flush()


def test_a_wait_that_times_out_has_not_read_the_outcome(producer):
    with pytest.raises(futures.TimeoutError):
        producer.send("key", "a").result(0)
    with pytest.raises(thalweg.UnavailableError):
        producer.flush()


def test_failures_that_were_read_do_not_displace_an_unread_one(producer):
    producer.send("key", "unread")
    for delivery in [producer.send("key", "read", wait=False) for _ in range(1500)]:
        assert delivery.exception()
    with pytest.raises(thalweg.UnavailableError):
        producer.flush()


def test_a_bounded_close_names_the_current_problem(cluster):
    producer = thalweg.Producer("orders", cluster=cluster)
    delivery = producer.send("key", "a")
    while not (problem := producer.stats().problem) and not delivery.done():
        time.sleep(0.01)
    with pytest.raises(thalweg.UnavailableError) as raised:
        producer.close(0)
    assert problem in str(raised.value)


@pytest.fixture
def lenient(cluster):
    """As `producer`, with the behaviour of version 0.2.0."""
    with thalweg.Producer("orders", cluster=cluster, timeout=1, strict_flush=False) as made:
        yield made


def test_without_strict_flush_close_still_raises_an_unreported_failure(lenient):
    lenient.send("key", "a")
    with pytest.raises(thalweg.UnavailableError):
        lenient.close()


def test_without_strict_flush_only_one_of_the_waiting_calls_raises(lenient):
    async def main():
        async with lenient:
            lenient.send("key", "a")
            return await asyncio.gather(lenient.flush_async(), lenient.flush_async(), return_exceptions=True)

    assert {type(outcome) for outcome in asyncio.run(main())} == {thalweg.UnavailableError, type(None)}


def test_without_strict_flush_only_its_future_reports_a_failure_of_send_async(lenient):
    async def main():
        async with lenient:
            outcome = await lenient.send_async("key", "a")
        with pytest.raises(thalweg.UnavailableError):
            await outcome

    asyncio.run(main())


def test_without_strict_flush_a_wait_that_times_out_has_read_the_outcome(lenient):
    with pytest.raises(futures.TimeoutError):
        lenient.send("key", "a").result(0)
    lenient.flush()
