"""The outcome of a record that a producer writes.

A `Future` costs more than all other work for a record, and programs look at few of them. So a delivery only notes what
happens to it, and gets the state of a `Future` when that is first used.

Holds: a program cannot tell a delivery from a `Future` that had its state from the beginning.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from concurrent import futures
from concurrent.futures import Future
from typing import NamedTuple

from thalweg._errors import ThalwegError

# What the library itself needs for a record, about.
_RECORD_OVERHEAD_BYTES = 200

# Guards the change from notes to the state of a `Future`. No other lock is taken while it is held.
_noting = threading.RLock()


class Position(NamedTuple):
    """Where a record was written."""

    #: The number of the shard.
    shard: int
    #: The position in the shard.
    sequence_number: str


class Delivery(Future[Position]):
    """The outcome of one record."""

    #: Whether it has the state of a `Future`. The next two are only noted before.
    _is_future = False
    _is_kept = False
    _outcome: Position | ThalwegError | None = None
    #: Whether the program has asked for the outcome.
    _is_seen = False
    #: Otherwise, a wait that times out counts as asking for the outcome.
    _is_strict = True
    #: Whether the record has headers, a producer time or Kafka fields.
    _has_attributes = False
    #: Whether it is a Kafka tombstone, or has a null or binary key.
    _has_kafka_fields = False

    def __init__(self, content: bytes, counted_bytes: int, deadline: float, sent_by: object) -> None:
        """Waits for its request."""
        #: The encoded record, until it is in a request.
        self._content = content
        self._bytes = counted_bytes + _RECORD_OVERHEAD_BYTES
        self._deadline = deadline
        #: The thread or task, until the record fails.
        self._sent_by = sent_by

    def __getattr__(self, name: str) -> object:
        """Makes the state of a `Future`, in one step for other threads."""
        with _noting:
            if not self._is_future:
                future: Future[Position] = Future()
                if self._is_kept:
                    future.set_running_or_notify_cancel()
                if self._outcome is not None:
                    _tell(future, self._outcome)
                vars(self).update(vars(future), _is_future=True)
        return object.__getattribute__(self, name)

    def result(self, timeout: float | None = None) -> Position:
        """The position of the record. Waits for it, and raises the error if the record has failed."""
        if isinstance(self._outcome, Position):
            return self._outcome
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """The error if the record has failed."""
        # Set first, so that a concurrent flush does not report what this call is about to return.
        was_seen, self._is_seen = self._is_seen, True
        try:
            return super().exception(timeout)
        except futures.TimeoutError:
            self._is_seen = was_seen or not self._is_strict
            raise

    def add_done_callback(self, fn: Callable[[Future[Position]], object]) -> None:
        """Calls `fn` when the outcome is known."""
        self._is_seen = True
        super().add_done_callback(fn)

    def _failure(self) -> BaseException | None:
        """As `exception`, for the library: the program has not heard of it."""
        return None if isinstance(self._outcome, Position) or self.cancelled() else super().exception()

    def _when_done(self, call: Callable[[], object]) -> None:
        """As `add_done_callback`, for the library."""
        super().add_done_callback(lambda _: call())

    def _settle_after_fork(self, outcome: Position | ThalwegError) -> None:
        """Sets the outcome in the child process, where nothing else does."""
        if not self._is_future:
            self._outcome = self._outcome or outcome
            return
        # A thread of the parent may have held the lock. Only the parent has the threads and functions that wait.
        self._condition = threading.Condition()
        if not self.done():
            super().__init__()
            _tell(self, outcome)


#: What is known about some records. Set outside of the lock, since it calls functions of the program.
Outcomes = list[tuple[Delivery, Position | ThalwegError]]


def keep(deliveries: list[Delivery]) -> list[Delivery]:
    """Those that the program still wants. From here on it cannot cancel them."""
    with _noting:
        used = []
        for delivery in deliveries:
            if delivery._is_future:
                used.append(delivery)
            else:
                delivery._is_kept = True
    cancelled = {delivery for delivery in used if not delivery.set_running_or_notify_cancel()}
    return [delivery for delivery in deliveries if delivery not in cancelled] if cancelled else deliveries


def settle(outcomes: Outcomes) -> None:
    """Tells the program, in their order."""
    rest = iter(outcomes)
    while True:
        with _noting:
            for delivery, outcome in rest:
                if delivery._is_future:
                    break
                delivery._outcome = outcome
            else:
                return
        _tell(delivery, outcome)


def wait_for_all(deliveries: list[Delivery], deadline: float | None = None) -> None:
    """Waits until each has its outcome, or until the deadline by the monotonic clock."""
    # Most of the earlier ones have theirs when the last one has.
    for delivery in reversed(deliveries):
        if delivery._outcome is None:
            timeout = None if deadline is None else min(deadline - time.monotonic(), threading.TIMEOUT_MAX)
            if futures.wait([delivery], timeout).not_done:
                return


def _tell(future: Future[Position], outcome: Position | ThalwegError) -> None:
    if isinstance(outcome, ThalwegError):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)


def _forget_holder() -> None:
    """A thread of the parent process may have held the lock."""
    global _noting  # noqa: PLW0603
    _noting = threading.RLock()


# Windows has no fork.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_holder)
