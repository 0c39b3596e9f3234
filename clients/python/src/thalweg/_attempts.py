"""Which node a long call goes to next, and after which pause. Pure: the caller waits."""

from __future__ import annotations

import random

from thalweg import _errors
from thalweg._errors import ThalwegError

_PAUSE_MIN_SECONDS = 0.1
PAUSE_MAX_SECONDS = 5.0


class Attempts:
    """The attempts to have one call, each at another node than the one before."""

    def __init__(self, addresses: list[str]) -> None:
        """Begins with the first address. Keeps that of the present node at the front of the list."""
        self._addresses = addresses
        self._pause = _PAUSE_MIN_SECONDS
        self._retry_after = 0.0
        self._refused_since: float | None = None
        #: Nodes that failed with a certificate error. `None` once a node was reached.
        self._certificate_failures: set[str] | None = set()

    @property
    def address(self) -> str:
        """The node for the next call."""
        return self._addresses[0]

    @property
    def has_reached(self) -> bool:
        """Whether a node was reached."""
        return self._certificate_failures is None

    def reached(self) -> None:
        """Notes that the TLS settings are right. From then on, a certificate error is one of a renewal, and passes."""
        self._certificate_failures = None

    def worked(self) -> None:
        """Notes that a call has been of use. What fails later is a new failure."""
        self._pause, self._refused_since = _PAUSE_MIN_SECONDS, None

    def is_final(self, error: ThalwegError, now: float) -> bool:
        """Whether no node will accept the call. Notes the delay that the error asks for."""
        self._retry_after = error._retry_after
        if _errors.is_about_certificate(error):
            if self._certificate_failures is None:
                return False
            self._certificate_failures.add(self.address)
            return self._certificate_failures.issuperset(self._addresses)
        if _errors.is_transient(error):
            return False
        if self._refused_since is None:
            self._refused_since = now
        return not _errors.may_be_outdated(error) or now - self._refused_since >= _errors.MISSING_GRACE_SECONDS

    def next_pause(self) -> float:
        """Turns to the next node. Returns the seconds to wait before."""
        # Several threads may make calls, and must never find the list empty.
        first, *others = list(self._addresses)
        self._addresses[:] = [*others, first]
        pause = max(random.uniform(self._pause / 2, self._pause), self._retry_after)
        self._retry_after = 0.0
        self._pause = min(self._pause * 2, PAUSE_MAX_SECONDS)
        return pause
