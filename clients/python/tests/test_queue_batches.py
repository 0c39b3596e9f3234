"""Batch handlers of queues: only a job that fails alone becomes a dead letter."""

import asyncio
from collections.abc import Sequence

import pytest
from conftest import DevCluster
from fake_queue import FakeQueue

import thalweg
from thalweg._queue.batch_limit import BatchLimit


@pytest.mark.parametrize("max_receives", [2, 6])
def test_the_jobs_of_a_batch_that_keeps_failing_are_tried_alone(cluster: DevCluster, max_receives: int) -> None:
    stream = cluster.stream()
    cluster.put(stream, [f"k:{number}" for number in range(12)])
    worker = cluster.worker(stream, stream, queue=True, max_receives=max_receives)
    last_sizes: list[int] = []

    def handle(records: Sequence[thalweg.Record]) -> None:
        if records[0].receive_count < min(max_receives, 3):
            raise ValueError("one of them is bad")
        last_sizes.append(len(records))
        if sum(last_sizes) == 12:
            worker.stop()

    worker.run_batches(handle)
    assert last_sizes == [1] * 12


@pytest.mark.parametrize("is_async", [False, True])
def test_after_a_timeout_batches_stay_small_until_calls_are_quick_again(is_async: bool) -> None:
    sizes: list[int] = []

    async def handle(records: Sequence[thalweg.Record]) -> None:
        sizes.append(len(records))
        if len(sizes) <= 2:
            await asyncio.sleep(600 if len(sizes) == 1 else 1.1)
        elif len(records) == 8:
            worker.stop()

    with FakeQueue(*map(str, range(99))) as node:
        worker = node.worker(time_limit=3)
        if is_async:
            asyncio.run(worker.run_batches_async(handle, max_records=8))
        else:
            worker.run_batches(handle, max_records=8)
    assert sizes[:3] == [8, 2, 2]


def test_a_slow_handler_is_tried_with_a_larger_batch_once_per_hour() -> None:
    limit = BatchLimit()
    limit.timed_out(8, now=600)
    for minute, expected in [(69, 2), (70, 4), (129, 4), (130, 8)]:
        limit.succeeded(limit.records, seconds=2, time_limit=3, now=60 * minute)
        assert limit.records == expected
