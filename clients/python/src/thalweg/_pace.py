"""Gathers the acknowledgements of a worker that has a backlog.

A message costs more than a quick handler, and only the newest acknowledgement of a shard counts.

Holds: a request waits for at most `PAUSE_SECONDS`, and not at all if the node may be waiting for it.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from thalweg._http2 import Sending
from thalweg._session import Session

PAUSE_SECONDS = 0.01


class Pace:
    """The requests of a session, with a pause after each round."""

    def __init__(self, session: Session, clock: Callable[[], float] = time.monotonic) -> None:
        """Begins without a pause."""
        self._session = session
        self._clock = clock
        self._pause_until = 0.0
        self._has_sent = False
        self._is_holding = False
        self._batch_due: float | None = None

    def next_message(self) -> bytes | Sending:
        """The next message for the node."""
        self._batch_due = self._session.offer_due()
        self._is_holding = self._clock() < self._pause_until and not self._session.is_urgent()
        if self._is_holding:
            return Sending.NONE_YET
        request = self._session.next_request()
        if not isinstance(request, Sending):
            self._has_sent = True
            return request.SerializeToString()
        if self._has_sent:
            self._has_sent, self._pause_until = False, self._clock() + PAUSE_SECONDS
        return request

    def due(self) -> float | None:
        """When `next_message` has to be called again, even if nothing else happens."""
        return self._pause_until if self._is_holding else self._batch_due
