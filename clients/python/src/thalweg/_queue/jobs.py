"""Calls the handler of a queue so that its cancellation, or its time limit, fails only its own job.

Holds: a job is rejected before its handler is cancelled, so a handler cannot acknowledge it on its way out.
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent import futures
from concurrent.futures import Future
from queue import SimpleQueue

from thalweg._handler import HandlerCancelledError, MisuseError, failure_of
from thalweg._queue.batch_limit import BatchLimit
from thalweg._queue.held import overdue_reason
from thalweg._session import Record

#: Most handlers that run on after their time limit, beyond the number that the worker runs at a time.
OVERDUE_MAX = 100

_log = logging.getLogger("thalweg")

_Ended = Future[BaseException | None]


class _StuckError(MisuseError, RuntimeError):
    """Too many handlers have ignored their cancellation."""


class Jobs:
    """The calls of the handler in one `run`."""

    def __init__(self, handlers: int, batch_limit: BatchLimit) -> None:
        """The worker runs so many handlers at a time."""
        self._batch_limit = batch_limit
        self._overdue_max = handlers + OVERDUE_MAX
        self._overdue: set[object] = set()
        self._idle: list[_Thread] = []

    def call(self, work: Callable[[Future[None]], None], records: Sequence[Record], seconds: float) -> None:
        """Calls `work` in another thread, and leaves it behind after `seconds`. Its argument ends then."""
        overdue: Future[None] = Future()
        try:
            thread = self._idle.pop()
        except IndexError:
            thread = _Thread()
        began = time.monotonic()
        ended = thread.begin(lambda: work(overdue))
        is_in_time = False
        try:
            is_in_time = bool(futures.wait([ended], seconds).done)
            if not is_in_time:
                self._leave_behind(ended, records, seconds)
                return
        finally:
            if not is_in_time:
                overdue.set_result(None)
                thread.close()
        self._idle.append(thread)
        if (failure := ended.result()) is not None:
            raise failure
        now = time.monotonic()
        self._batch_limit.succeeded(len(records), now - began, seconds, now)

    async def call_async(
        self, work: Callable[[], Awaitable[object]], records: Sequence[Record], seconds: float
    ) -> None:
        """Awaits `work` in a task of its own, and cancels it after `seconds`, unless these are 0."""
        began = time.monotonic()
        task = asyncio.create_task(failure_of(work))
        try:
            await asyncio.wait([task], timeout=seconds or None)
        except asyncio.CancelledError:
            task.cancel()
            await asyncio.wait([task], timeout=seconds or None)
            raise
        if not task.done():
            # It takes effect after the next `await` of this task.
            task.cancel()
            self._leave_behind(task, records, seconds)
            return
        failure = asyncio.CancelledError() if task.cancelled() else task.result()
        if isinstance(failure, asyncio.CancelledError):
            raise HandlerCancelledError from failure
        if failure is not None:
            raise failure
        now = time.monotonic()
        self._batch_limit.succeeded(len(records), now - began, seconds, now)

    def close(self) -> None:
        """Ends the idle threads."""
        while self._idle:
            self._idle.pop().close()

    def _leave_behind(
        self, handler: _Ended | asyncio.Task[BaseException | None], records: Sequence[Record], seconds: float
    ) -> None:
        self._batch_limit.timed_out(len(records), time.monotonic())
        reason = overdue_reason(seconds)
        _log.warning("%s: %r was rejected, but a handler that cannot be cancelled keeps running", reason, records[0])
        for record in records:
            record.retry(reason)
        self._overdue.add(handler)
        handler.add_done_callback(self._overdue.discard)
        if (count := len(self._overdue)) > self._overdue_max:
            raise _StuckError(
                f"{count} handlers are still running after their time limit: add timeouts to their calls, and "
                "restart the worker"
            )


class _Thread:
    """Makes one call after the other. Unlike one of an executor, it does not keep the program from ending."""

    def __init__(self) -> None:
        self._calls: SimpleQueue[tuple[Callable[[], None], _Ended] | None] = SimpleQueue()
        threading.Thread(target=self._run, name="thalweg-job", daemon=True).start()

    def begin(self, work: Callable[[], None]) -> _Ended:
        ended: _Ended = Future()
        context = contextvars.copy_context()
        self._calls.put((lambda: context.run(work), ended))
        return ended

    def close(self) -> None:
        self._calls.put(None)

    def _run(self) -> None:
        while (call := self._calls.get()) is not None:
            work, ended = call
            try:
                work()
            except BaseException as error:
                ended.set_result(error)
            else:
                ended.set_result(None)


def reject(records: Sequence[Record], error: BaseException) -> bool:
    """Gives back the records of a handler that has failed. Returns whether the worker goes on."""
    # gevent and eventlet kill a thread with GreenletExit.
    if isinstance(error, (KeyboardInterrupt, asyncio.CancelledError)) or type(error).__name__ == "GreenletExit":
        _log.warning("%s stopped the worker: %r will be redelivered", type(error).__name__, records[0])
        for record in records:
            record.postpone(0)
        return False
    others = f" and {len(records) - 1} more" if len(records) > 1 else ""
    _log.warning(
        "the handler failed for %r (receive %d)%s", records[0], records[0].receive_count, others, exc_info=error
    )
    for record in records:
        record.retry(error)
    return not isinstance(error, (SystemExit, MisuseError))
