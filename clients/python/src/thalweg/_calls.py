"""Calls with one answer, made at one node after the other until one answers."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import TypeVar

from google.protobuf.message import Message

from thalweg import _errors
from thalweg._attempts import Attempts
from thalweg._cluster import Cluster
from thalweg._connection import ask
from thalweg._errors import ThalwegError

_Response = TypeVar("_Response", bound=Message)

_EPOCH = datetime.fromtimestamp(0, timezone.utc)


class Service:
    """One gRPC service of a cluster."""

    def __init__(self, name: str, cluster: Cluster, timeout: float) -> None:
        """Makes each call for at most `timeout` seconds."""
        if timeout <= 0:
            raise ValueError("`timeout` must be above 0")
        self._name = name
        self._cluster = cluster
        self._timeout = timeout
        # The same node answers all calls while it can: it knows what the calls before have changed.
        self._addresses = cluster._shuffled()

    def call(
        self,
        name: str,
        request: Message,
        response: type[_Response],
        *,
        done: type[ThalwegError] | None = None,
        is_idempotent: bool = True,
    ) -> _Response:
        """Calls one node after the other until one answers or the time is over.

        `done` is the error that means success if an earlier attempt has perhaps made the change: its answer was lost.
        A call that is not idempotent is not repeated after such an attempt.
        """
        deadline = time.monotonic() + self._timeout
        attempts = Attempts(self._addresses)
        perhaps_applied = False
        cause: ThalwegError | None = None
        while True:
            left = deadline - time.monotonic()
            # A node that hangs leaves time for the next one, if there may be one.
            patience = left / 2 if is_idempotent and len(self._addresses) > 1 else left
            try:
                return self._call_node(attempts.address, name, request, response.FromString, patience)
            except ThalwegError as error:
                if error.perhaps_applied and not is_idempotent:
                    raise
                if perhaps_applied and done is not None and isinstance(error, done):
                    return response()
                now = time.monotonic()
                is_final = attempts.is_final(error, now)
                pause = 0.0 if is_final else attempts.next_pause()
                is_over = now + pause >= deadline
                if is_final or (is_over and not _errors.is_transient(error)):
                    # An earlier attempt may have made the change, whatever this node says.
                    error.perhaps_applied = error.perhaps_applied or perhaps_applied
                    raise
                perhaps_applied = perhaps_applied or error.perhaps_applied
                cause = _errors.clearest(cause, error)
                if is_over:
                    raise _errors.unavailable(self._cluster.addresses, cause, self._timeout, perhaps_applied) from error
            time.sleep(pause)

    def _call_node(
        self, address: str, name: str, request: Message, parse: Callable[[bytes], _Response], timeout: float
    ) -> _Response:
        deadline = time.monotonic() + timeout
        with self._cluster._connect(address, f"/thalweg.v1.{self._name}/{name}", timeout) as connection:
            connection.connect(deadline)
            return parse(ask(connection, request, deadline))


def millis_of(time: datetime, name: str) -> int:
    """A time for the cluster, in milliseconds since the epoch. `name` is what the program calls it."""
    if time.tzinfo is None:
        raise ValueError(f"the {name} has no time zone: use datetime.now(timezone.utc) or add tzinfo")
    # Rounded up: whole milliseconds before a time are earlier.
    return max(0, -((_EPOCH - time) // timedelta(milliseconds=1)))


def duration_ms(seconds: float | None, name: str) -> int | None:
    """A duration for the cluster. `name` is what the program calls it."""
    if seconds is None:
        return None
    if not 0 <= seconds < math.inf:
        raise ValueError(f"`{name}` is {seconds!r}, but must be a non-negative number of seconds")
    return round(seconds * 1000)


def time_of(millis: int) -> datetime:
    """A time of the cluster, in UTC."""
    return datetime.fromtimestamp(millis / 1000, timezone.utc)
