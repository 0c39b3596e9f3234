"""Handlers that return before they have done their work: with coroutines, futures and generators."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import TypeVar

from thalweg._delivery import Delivery
from thalweg._forwarded import AsyncDelivery

_Given = TypeVar("_Given")

# How long cancelled coroutines get for their end. One that has passed its time limit may never end.
_CLOSE_SECONDS = 25.0


class MisuseError(Exception):
    """The handler is of a kind that fails for each record. That stops the worker of a queue too."""


class _WrongKindError(MisuseError, TypeError):
    """The handler does not return what the method needs."""


class _WrongMethodError(MisuseError, RuntimeError):
    """The method cannot call the handler."""


class HandlerCancelledError(RuntimeError):
    """A `CancelledError` of a handler. As such, it would end the task of `run_async` without a word."""

    def __init__(self) -> None:
        """Names the remedy."""
        super().__init__("the handler raised CancelledError: catch it where the handler awaits the cancelled task")


async def finish(result: object, *, is_thorough: bool) -> None:
    """Awaits what a handler has returned. If `is_thorough`, also the work that the result of that stands for."""
    if not inspect.isawaitable(result):
        raise _WrongKindError("the handler returned nothing to await: make it an `async def`, or use `run`")
    if (left := await result) is not None and is_thorough:
        await _finish_all(_unfinished(left))


async def failure_of(work: Callable[[], Awaitable[object]]) -> BaseException | None:
    """Returns the exception, because a task that raises `SystemExit` ends its event loop."""
    try:
        await work()
    except BaseException as error:
        return error
    return None


def _unfinished(result: object) -> list[object]:
    """The awaitables and futures in a result. The worker waits for those of producers without holding up a handler."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result) or isinstance(result, (map, filter)):
        raise _WrongKindError("the handler returned lazy work that was never run: remove the `yield`, or use `list(…)`")
    parts = result if isinstance(result, (list, tuple)) else [result]
    work = [part for part in parts if inspect.isawaitable(part) or isinstance(part, Future)]
    return [part for part in work if not isinstance(part, (Delivery, AsyncDelivery))]


async def _finish_all(parts: list[object]) -> None:
    for part in parts:
        await finish(asyncio.wrap_future(part) if isinstance(part, Future) else part, is_thorough=True)


class Awaiter:
    """Runs the coroutines of handlers that are called in threads. All share one event loop, and so its connections."""

    def __init__(self, *, is_thorough: bool) -> None:
        """Starts nothing before the first coroutine. `is_thorough` is as in `finish`."""
        self._is_thorough = is_thorough
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    def call(self, handle: Callable[[_Given], object], given: _Given, overdue: Future[None] | None = None) -> None:
        """Calls `handle`, and returns when the work is done. The end of `overdue` cancels a coroutine."""
        try:
            result = handle(given)
        except asyncio.CancelledError as error:
            raise HandlerCancelledError from error
        if result is None:
            return
        if inspect.isawaitable(result):
            self._wait(result, overdue)
        elif (parts := _unfinished(result)) and self._is_thorough:
            self._wait(_finish_all(parts), overdue)

    def close(self) -> None:
        """Ends the event loop."""
        loop, self._loop = self._loop, None
        if loop is not None and self._thread is not None:
            loop.call_soon_threadsafe(loop.stop)
            self._thread.join(_CLOSE_SECONDS)

    def _wait(self, result: Awaitable[object], overdue: Future[None] | None) -> None:
        if asyncio._get_running_loop() is not None:
            if inspect.iscoroutine(result):
                result.close()
            raise _WrongMethodError("the worker was started from a coroutine: use `await worker.run_async(handle)`")
        work = failure_of(lambda: finish(result, is_thorough=self._is_thorough))
        running = asyncio.run_coroutine_threadsafe(work, self._running_loop())
        if overdue is not None:
            overdue.add_done_callback(lambda _: running.cancel())
        try:
            failure = running.result()
        except BaseException:
            # After KeyboardInterrupt, the coroutine must not go on alone.
            running.cancel()
            raise
        if isinstance(failure, asyncio.CancelledError):
            raise HandlerCancelledError from failure
        if failure is not None:
            raise failure

    def _running_loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(target=self._run, args=(self._loop,), name="thalweg-loop", daemon=True)
                self._thread.start()
            return self._loop

    @staticmethod
    def _run(loop: asyncio.AbstractEventLoop) -> None:
        asyncio.set_event_loop(loop)
        try:
            loop.run_forever()
            tasks = asyncio.all_tasks(loop)
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
            loop.run_until_complete(loop.shutdown_asyncgens())
        finally:
            loop.close()
