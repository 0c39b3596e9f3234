"""How much a producer admits, so that no record spends its timeout in the buffer. Pure: time is an argument."""

from __future__ import annotations

import math

# Bytes per second until the first measurement.
_FIRST_RATE = 32 * 1024
# The most that one answer multiplies the limits by. Traffic shapers let a short burst pass at full speed.
_GROWTH_MAX = 8
# The delay of fewer bytes says nothing about the rate.
_SAMPLE_BYTES_MIN = 16 * 1024
# So many failed calls in a row are an outage, which the whole buffer is meant to bridge.
_OUTAGE_CALLS = 3


class Admission:
    """Measures the rate at which requests are answered."""

    def __init__(self, timeout: float) -> None:
        """Each record has `timeout` seconds."""
        self._horizon = max(timeout / 3, 1.0)
        #: How long a node may leave a request unanswered. The rest of a record's time is for other nodes.
        self.patience = min(self._horizon, 20.0)
        #: The bytes of all answered requests.
        self.delivered = 0
        self.rate: float = _FIRST_RATE
        self._is_slow = False
        self._failed_calls = 0

    def buffer_bytes(self) -> float:
        """Above this, a blocking send waits."""
        return math.inf if self._failed_calls >= _OUTAGE_CALLS and not self._is_slow else self.rate * self._horizon

    def request_bytes(self) -> int:
        """The size of a request that arrives well within the patience."""
        return int(self.rate * self.patience / 2)

    def answered(self, size: int, delivered_before: int, seconds: float) -> None:
        """Notes the answer to a request that was sent `seconds` ago, when `delivered` was `delivered_before`."""
        self._failed_calls = 0
        self.delivered += size
        sample = self.delivered - delivered_before
        quick = self.patience / _GROWTH_MAX
        rate = sample / max(seconds, quick)
        if rate > self.rate or (seconds > quick and sample >= _SAMPLE_BYTES_MIN):
            self.rate = rate
            self._is_slow = seconds > quick

    def stalled(self, unanswered_bytes: int) -> None:
        """Notes that the patience has run out, perhaps because the line has become slower."""
        if unanswered_bytes > _FIRST_RATE * self.patience / 4:
            self.rate = min(self.rate, _FIRST_RATE)
            self._is_slow = True

    def failed(self) -> None:
        """Notes that a call has ended."""
        self._failed_calls += 1
