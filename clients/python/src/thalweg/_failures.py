"""The failed records that `flush` and `close` have yet to report.

Holds: if flushes are strict, a report to one thread or task does not hide a failure from the one that sent the record.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from weakref import WeakKeyDictionary

from thalweg._delivery import Delivery

# Bounds the memory of a program that never flushes. One unread failure is enough for a flush to raise.
_FAILURES_KEPT = 1_000


def current_caller() -> object:
    """The running task, or else the thread."""
    # `get_running_loop` would raise an exception for each record that a thread sends.
    loop = asyncio._get_running_loop()
    return (loop and asyncio.current_task(loop)) or threading.current_thread()


class Failures:
    """Guarded by the lock of the outbox."""

    def __init__(self, *, is_strict: bool = True) -> None:
        """Begins with none. Unless `is_strict`, each failure is reported to one caller only."""
        self.is_strict = is_strict
        self._unreported: deque[Delivery] = deque()
        self._unreported_to_sender: WeakKeyDictionary[object, deque[Delivery]] = WeakKeyDictionary()

    def add(self, delivery: Delivery) -> None:
        """Notes a failed record."""
        # The reference would keep the weak key alive.
        sender, delivery._sent_by = delivery._sent_by, None
        for failed in self._lists(sender):
            while failed and failed[0]._is_seen:
                failed.popleft()
            # The newest failure is always kept, because a running flush may remove all the others.
            if len(failed) == _FAILURES_KEPT:
                failed.pop()
            failed.append(delivery)

    def due(self, caller: object) -> list[Delivery]:
        """The failures to report to this caller."""
        return list(dict.fromkeys(delivery for failed in self._lists(caller) for delivery in failed))

    def reported(self, caller: object, deliveries: set[Delivery]) -> set[Delivery]:
        """Notes that a flush of this caller has covered these records. Returns those that it has to report."""
        due = deliveries if self.is_strict else deliveries.intersection(self._unreported)
        for failed in self._lists(caller):
            remaining = [delivery for delivery in failed if delivery not in deliveries]
            failed.clear()
            failed.extend(remaining)
        return due

    def _lists(self, caller: object) -> list[deque[Delivery]]:
        if not self.is_strict:
            return [self._unreported]
        return [self._unreported_to_sender.setdefault(caller, deque()), self._unreported]
