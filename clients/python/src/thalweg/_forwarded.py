"""What a handler writes, with any producer. Its own records count as handled when the cluster has stored that.

The handler does not wait, so the writes of many records still travel together.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable, Generator
from contextlib import suppress
from contextvars import Context, ContextVar
from typing import Any

from thalweg._delivery import Delivery, Position


class Writes:
    """The records that were sent during one call of a handler, or one pass of a loop."""

    def __init__(self) -> None:
        """Begins with none."""
        self._lock = threading.Lock()
        #: Records without an outcome, and one more while the handler works.
        self._open = 1
        self._failed: list[Delivery] = []
        self._on_end: Callable[[BaseException | None], None] | None = None

    def add(self, delivery: Delivery) -> None:
        """Notes a record, unless the handler has returned."""
        with self._lock:
            if self._on_end is not None:
                return
            self._open += 1
        delivery._when_done(lambda: self._count(delivery))

    def when_stored(self, call: Callable[[BaseException | None], None]) -> None:
        """Calls back when all have an outcome, with the first error for which the program has not asked."""
        self._on_end = call
        self._count(None)

    def _count(self, done: Delivery | None) -> None:
        with self._lock:
            if done is not None and not done._is_seen and done._failure() is not None:
                self._failed.append(done)
            self._open -= 1
            if self._open or self._on_end is None:
                return
        self._on_end(next((one._failure() for one in self._failed if not one._is_seen), None))


class Forwarded:
    """Collects the writes of a handler or a loop. Costs nearly nothing if there are none."""

    __slots__ = ("is_open", "writes")

    def __init__(self) -> None:
        """Collects nothing before it is `current`."""
        #: Tasks that a handler has started keep its context after it has returned.
        self.is_open = True
        #: By the number of the process, because a child that has forked must not use the parent's lock.
        self.writes: dict[int, Writes] = {}

    def take(self) -> Writes | None:
        """The writes since the last call."""
        return self.writes.pop(os.getpid(), None) if self.writes else None


current: ContextVar[Forwarded | None] = ContextVar("thalweg-forwarded", default=None)


def is_in_handler() -> bool:
    """Whether a worker waits for what the caller sends. A loop that has ended leaves a closed value behind."""
    return (forwarded := current.get()) is not None and forwarded.is_open


def note(delivery: Delivery) -> None:
    """Ties a record to the handler that sends it, if one does."""
    if (forwarded := current.get()) is not None and forwarded.is_open:
        (forwarded.writes.get(os.getpid()) or forwarded.writes.setdefault(os.getpid(), Writes())).add(delivery)


class AsyncDelivery(asyncio.Future[Position]):
    """A delivery for a coroutine. With `asyncio.wrap_future`, each outcome would count as asked for."""

    def __init__(self, delivery: Delivery) -> None:
        """Belongs to the running event loop."""
        super().__init__()
        self._delivery = delivery
        super().add_done_callback(lambda _: self.cancelled() and delivery.cancel())
        delivery._when_done(self._wake)

    def __await__(self) -> Generator[Any, None, Position]:
        """Waits for the position."""
        self._delivery._is_seen = True
        return super().__await__()

    def add_done_callback(self, fn: Callable[[Any], object], /, *, context: Context | None = None) -> None:
        """Calls `fn` when the outcome is known."""
        self._delivery._is_seen = True
        super().add_done_callback(fn, context=context)

    def result(self) -> Position:
        """The position of the record. Raises the error if the record has failed."""
        self._delivery._is_seen |= self.done()
        return super().result()

    def exception(self) -> BaseException | None:
        """The error if the record has failed."""
        self._delivery._is_seen |= self.done()
        return super().exception()

    def _wake(self) -> None:
        # The event loop may have been closed meanwhile.
        with suppress(RuntimeError):
            self.get_loop().call_soon_threadsafe(self._copy)

    def _copy(self) -> None:
        if self.done():
            return
        if (error := self._delivery._failure()) is not None:
            self.set_exception(error)
        else:
            self.set_result(self._delivery.result())
