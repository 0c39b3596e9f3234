"""The number of records per batch: it shrinks after a timeout, and stays small until calls are quick again. Pure."""

import sys

# A handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving would need more.
_SHRINK_DIVISOR = 4
# A call is quick if it takes at most a third of the time limit, so that twice as many records still leave a margin.
_QUICK_DIVISOR = 3
# A limit that has not changed for this long grows after a slow call too. Some handlers are slow with any batch.
_RETEST_AFTER_SECONDS = 3_600


class BatchLimit:
    """The limit that all handlers of a worker share."""

    def __init__(self) -> None:
        """Limits nothing before the first timeout."""
        self.records = sys.maxsize
        self._changed_at = 0.0

    def timed_out(self, count: int, now: float) -> None:
        """Notes that a call with `count` records has passed its time limit."""
        if count > 1:
            self._set(max(1, min(self.records, count // _SHRINK_DIVISOR)), now)

    def succeeded(self, count: int, seconds: float, time_limit: float, now: float) -> None:
        """Notes that a call with `count` records has returned after `seconds`."""
        if seconds <= time_limit / _QUICK_DIVISOR or now - self._changed_at >= _RETEST_AFTER_SECONDS:
            self._set(max(self.records, 2 * min(count, self.records)), now)

    def _set(self, records: int, now: float) -> None:
        if records != self.records:
            self.records = records
            self._changed_at = now
