"""Calls that follow each other on one connection, and go to the next node after a failure."""

from __future__ import annotations

import time
from typing import TypeVar

from google.protobuf.message import Message

from thalweg import _errors
from thalweg._attempts import Attempts
from thalweg._cluster import Cluster
from thalweg._connection import CONNECT_SECONDS, SHORT_SILENCE_SECONDS, Connection, ask
from thalweg._errors import ThalwegError

_Response = TypeVar("_Response", bound=Message)

# A node or a balancer may have closed a connection that was idle for longer.
_IDLE_SECONDS_MAX = 5.0


class Line:
    """The calls of one thread to the queue service."""

    def __init__(self, cluster: Cluster) -> None:
        """Does not connect yet."""
        self.attempts = Attempts(cluster._shuffled())
        self._cluster = cluster
        self._connection: Connection | None = None
        self._used_at = 0.0
        #: The address of the node that answered last.
        self.peer = ""
        self._is_cancelled = False

    def call(self, name: str, request: Message, response: type[_Response], timeout: float) -> _Response:
        """Makes one attempt, at the node that `attempts` names."""
        now = time.monotonic()
        try:
            connection = self._begin(f"/thalweg.v1.QueueService/{name}", timeout)
            answer = response.FromString(ask(connection, request, now + timeout, SHORT_SILENCE_SECONDS))
        except ThalwegError:
            self.close()
            raise
        self._used_at = time.monotonic()
        self.peer = connection.peer
        self.attempts.reached()
        return answer

    def cancel(self) -> None:
        """Ends the present call and all later ones with an error. May be called from any thread."""
        self._is_cancelled = True
        if (connection := self._connection) is not None:
            connection.cancel()

    def close(self) -> None:
        """Closes the connection. The next call makes a new one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _begin(self, method: str, timeout: float) -> Connection:
        address, now, connection = self.attempts.address, time.monotonic(), self._connection
        is_fresh = now - self._used_at < _IDLE_SECONDS_MAX
        if connection is not None and connection.address == address and connection.is_reusable and is_fresh:
            connection.begin_next(method, timeout, now + timeout)
            return connection
        self.close()
        self._connection = connection = self._cluster._connect(address, method, timeout)
        if self._is_cancelled:
            raise _errors.from_reason("UNAVAILABLE", "the worker has stopped")
        connection.connect(now + min(timeout, CONNECT_SECONDS))
        return connection
