"""The state of a producer, worker or reader, for health checks and metrics."""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass

from thalweg._errors import ThalwegError
from thalweg._proto.groups_pb2 import Heartbeat

# For this long, a problem explains timeouts. It outlasts the move to another node, which has to notice it again.
_EXPLAINS_SECONDS = 15.0
# A new call needs seconds to notice a problem again, so the last one is shown for this long, or until records move.
_CARRIES_SECONDS = 10.0

_log = logging.getLogger("thalweg")


@dataclass(frozen=True)
class Stats:
    """A snapshot of a producer, worker or reader."""

    #: The address of the node in use; `None` while there is no connection.
    node: str | None = None
    #: Why records are waiting, such as a lost connection, a quota or a shard without a quorum, or the error that
    #: has stopped a worker. `None` if all is well.
    problem: str | None = None
    #: The attempts to call a node that have failed so far.
    retries: int = 0
    #: The records that were written or received so far.
    records: int = 0
    #: The records whose write or handler has failed so far.
    failures: int = 0
    #: The size of the records that are waiting for an outcome, an acknowledgement or the loop.
    buffered_bytes: int = 0
    #: Seconds. The age of a group worker's oldest unacknowledged record, or how far a reader is behind the newest one.
    lag: float = 0.0


class Monitor:
    """Collects the statistics, and logs the problems that nodes report."""

    def __init__(self, subject: str) -> None:
        """`subject` names the client in the log."""
        self._subject = subject
        self.node: str | None = None
        self.records = 0
        self.failures = 0
        self._retries = 0
        self._failure: str | None = None
        self._fatal: str | None = None
        self._heartbeat = Heartbeat()
        self._explanation = ""
        self._explains_until = 0.0
        self._carried = ""
        self._carried_records = 0
        self._carried_until = 0.0

    def answered(self, node: str) -> None:
        """Notes a response."""
        self.node = node
        self._failure = None

    def failed(self, error: ThalwegError) -> None:
        """Notes why a call has ended."""
        self.node = None
        if not error._is_planned:
            self._failure = str(error)
            self._retries += 1
        if self._heartbeat.problem:
            self._carried = self._heartbeat.problem
            self._carried_records = self.records
            self._carried_until = time.monotonic() + _CARRIES_SECONDS
        self._heartbeat = Heartbeat(lag_ms=self._heartbeat.lag_ms)

    def died(self, cause: str) -> None:
        """Notes why a worker has stopped although it was not asked to. The first cause stays."""
        self._fatal = self._fatal or f"the worker has stopped: {cause}"

    def closed(self) -> None:
        """Notes that the last call has ended."""
        self.node = None
        self._heartbeat = Heartbeat()

    def heartbeat(self, heartbeat: Heartbeat) -> None:
        """Notes what the node reports."""
        if heartbeat.problem:
            self._explanation = f"; the node reported: {heartbeat.problem}"
            self._explains_until = time.monotonic() + _EXPLAINS_SECONDS
            if heartbeat.problem != self._heartbeat.problem:
                _log.warning("the %s is waiting: %s", self._subject, heartbeat.problem)
        elif self._heartbeat.problem:
            _log.info("the %s is no longer waiting", self._subject)
        self._heartbeat = heartbeat

    def explanation(self) -> str:
        """What to append to the message of a timeout."""
        return self._explanation if time.monotonic() < self._explains_until else ""

    def cause(self) -> str:
        """What to append to the message of a `close` that has timed out."""
        return (f": {failure}" if (failure := self._failure) else "") + self.explanation()

    def stats(self, buffered_bytes: int = 0) -> Stats:
        """The snapshot. The node counts the buffered bytes of a group's worker."""
        is_carried = self.node and self.records == self._carried_records and time.monotonic() < self._carried_until
        return Stats(
            node=self.node,
            problem=self._fatal or self._failure or self._heartbeat.problem or (self._carried if is_carried else None),
            retries=self._retries,
            records=self.records,
            failures=self.failures,
            buffered_bytes=buffered_bytes + self._heartbeat.unacked_bytes,
            lag=self._heartbeat.lag_ms / 1000,
        )
