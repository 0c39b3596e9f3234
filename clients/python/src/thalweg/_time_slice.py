"""Keeps a busy reader or worker from blocking its event loop.

An `await` that does not have to wait lets no other task run, and records rarely have to be waited for during a backlog.
"""

from __future__ import annotations

import asyncio
import time

_SLICE_SECONDS = 0.005


class TimeSlice:
    """The time for which a task may process records before other tasks run."""

    def __init__(self) -> None:
        """Begins the first slice."""
        self._ends_at = time.monotonic() + _SLICE_SECONDS

    def is_over(self) -> bool:
        """Whether the task has to call `renew` before it processes another record."""
        return time.monotonic() >= self._ends_at

    async def renew(self) -> None:
        """Lets the other tasks run, and begins the next slice."""
        await asyncio.sleep(0)
        self._ends_at = time.monotonic() + _SLICE_SECONDS
