"""Keeps a worker a member of its consumer group, by one Work call after the other.

```text
worker  <- take <-  Session  <- responses <-  thread: the call, made again at another node when it breaks
        -> ack  ->           -> requests  ->
```
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable

from thalweg import _errors
from thalweg._attempts import PAUSE_MAX_SECONDS, Attempts
from thalweg._cluster import Cluster
from thalweg._connection import CONNECT_SECONDS, SILENCE_SECONDS, Connection, Limits
from thalweg._errors import ThalwegError
from thalweg._groups import GroupDescription, Groups
from thalweg._monitor import Monitor, Stats
from thalweg._pace import Pace
from thalweg._proto.groups_pb2 import Join, WorkResponse
from thalweg._route import Route
from thalweg._session import LaneName, Record, Session
from thalweg._shards import Shards

_METHOD = "/thalweg.v1.GroupService/Work"
# How long the cluster may take to save the last acknowledgements when the worker leaves.
_LEAVE_TIMEOUT_SECONDS = 10.0
# After this time without a shard, the log tells what the worker waits for.
_EXPLAIN_SECONDS = 3.0

_log = logging.getLogger("thalweg")


class Membership:
    """The calls of one worker, in a thread of their own."""

    def __init__(
        self,
        cluster: Cluster,
        join: Join,
        connect_timeout: float,
        lock: threading.RLock,
        on_change: Callable[[], None],
        *,
        by_key: bool,
        shards: Shards,
    ) -> None:
        """Calls `on_change`, with the lock held, when `take` may return something else than before.

        `by_key` lets records of one shard overtake each other if their partition keys differ.
        """
        self._cluster = cluster
        self._join = join
        self._connect_timeout = connect_timeout
        self._lock = lock
        self._on_change = on_change
        self._by_key = by_key
        self._shards = shards
        self.monitor = Monitor("worker")
        self._thread = threading.Thread(target=self._work, name="thalweg-worker", daemon=True)
        #: Ends the pause between two calls.
        self._leaving = threading.Event()
        self._session: Session | None = None
        self._connection: Connection | None = None
        self._error: BaseException | None = None
        self._is_stopping = False

    def start(self) -> None:
        """Joins the group."""
        self._thread.start()
        threading.Thread(target=self._explain_waiting, name="thalweg-explains", daemon=True).start()

    def take(self, busy: set[LaneName], limit: int) -> list[Record]:
        """The next records, at most `limit`, of a lane that is not in `busy`. Empty if there are none.

        Raises the error that has ended the work.
        """
        with self._lock:
            if self._error is not None:
                raise self._error
            return self._session.take(busy, limit) if self._session is not None else []

    def has_waiting(self) -> bool:
        """Whether there are records that are not handed out, also in busy lanes, or events."""
        with self._lock:
            return bool(self._shards.events) or (self._session is not None and self._session.has_waiting())

    def set_paused(self, shards: tuple[int, ...], *, is_paused: bool) -> None:
        """Pauses or resumes these shards; without any, all."""
        if not all(isinstance(shard, int) for shard in shards):
            raise TypeError(f"{shards!r} are not shard numbers: pass each number as its own argument")
        with self._lock:
            self._shards.set_paused(shards, is_paused=is_paused)
            if self._session is not None:
                self._session.apply_pauses()

    def stats(self) -> Stats:
        """The current state."""
        return self.monitor.stats()

    def stop(self) -> None:
        """Leaves only records to take that come before one that is handed out."""
        with self._lock:
            self._is_stopping = True
            if self._session is not None:
                self._session.stop()

    def leave(self) -> None:
        """Leaves the group, and waits until the cluster has saved the acknowledgements."""
        self._leaving.set()
        with self._lock:
            session = self._session
        if session is not None:
            session.leave()
        self._thread.join(_LEAVE_TIMEOUT_SECONDS)
        if self._thread.is_alive() and (connection := self._connection) is not None:
            connection.cancel()

    def after_fork(self) -> None:
        """Leaves the work to the parent process."""
        if self._session is not None:
            self._session.after_fork()

    def _work(self) -> None:
        try:
            self._make_calls()
        # Whatever it is, the program would wait for ever.
        except BaseException as error:
            with self._lock:
                self._error = error
                self._on_change()

    def _make_calls(self) -> None:
        """Makes one call after the other, until the worker leaves or the cluster refuses it for good."""
        attempts = Attempts(self._cluster._shuffled())
        route = Route(self._cluster, _METHOD)
        began = time.monotonic()
        while not self._leaving.is_set():
            call_began = time.monotonic()
            connection = route.connect(attempts.address)
            error = route.failure(connection, self._make_call(connection))
            if error is None or self._leaving.is_set():
                continue
            self.monitor.failed(error)
            now = time.monotonic()
            if connection.is_accepted:
                attempts.reached()
            # Some calls are accepted, and refused a moment later.
            if connection.is_accepted and now - call_began >= PAUSE_MAX_SECONDS:
                attempts.worked()
            if attempts.is_final(error, now):
                raise error
            if _errors.is_transient(error) and not attempts.has_reached and now - began >= self._connect_timeout:
                raise _errors.unavailable(self._cluster.addresses, error, self._connect_timeout)
            _log.log(_errors.log_level(error), "the worker is reconnecting: %s", error)
            self._leaving.wait(attempts.next_pause())

    def _make_call(self, connection: Connection) -> ThalwegError:
        """Works until the call ends. Returns why it has ended."""
        with connection:
            session = Session(
                self._join, self._lock, self._on_change, connection.wake, by_key=self._by_key, shards=self._shards
            )
            with self._lock:
                self._connection, self._session = connection, session
                if self._is_stopping:
                    session.stop()
            if self._leaving.is_set():
                session.leave()

            pace = Pace(session)

            def silence_seconds() -> float:
                # A node that hangs leaves a new worker time for the next one.
                return SILENCE_SECONDS if connection.is_accepted else min(SILENCE_SECONDS, self._connect_timeout / 2)

            limits = Limits(silence_seconds=silence_seconds, source_due=pace.due)
            try:
                connection.connect(time.monotonic() + CONNECT_SECONDS)
                for content in connection.exchange(pace.next_message, limits):
                    response = WorkResponse.FromString(content)
                    self.monitor.answered(connection.peer)
                    self.monitor.records += len(response.batch.records)
                    if response.HasField("heartbeat"):
                        connection.has_heartbeats = True
                        self.monitor.heartbeat(response.heartbeat)
                    session.receive(response)
                error = ThalwegError(f"the node at {connection.address} ended the call", reason="UNAVAILABLE")
            except ThalwegError as failure:
                error = failure
                connection.avoid(error)
            finally:
                with self._lock:
                    session.end()
                    self._on_change()
            return error

    def _explain_waiting(self) -> None:
        """Tells the log why the worker has no shard yet."""
        if self._leaving.wait(_EXPLAIN_SECONDS):
            return
        with self._lock:
            is_waiting = self._error is None and self._session is not None and not self._session.has_lease()
        if not is_waiting:
            return
        try:
            described = Groups(self._cluster, timeout=_EXPLAIN_SECONDS).describe(
                self._join.stream_name, self._join.group
            )
        except ThalwegError:
            # The worker tells the cause if it has the same one.
            return
        if (reason := _reason_to_wait(described, self._join.member)) is not None:
            _log.warning("worker `%s` has no shard yet: %s", self._join.member, reason)


def _reason_to_wait(described: GroupDescription, member: str) -> str | None:
    """What has to happen before a worker gets a shard; `None` if it has one."""
    if any(one.name == member and one.shards for one in described.members):
        return None
    gone = sorted(one.name for one in described.members if one.state == "disconnected" and one.name != member)
    if gone:
        return (
            "shards are reserved for up to 10 s for workers that disconnected without leaving the group: "
            f"{', '.join(gone)}"
        )
    open_shards = [shard for shard in described.shards if shard.state != "finished"]
    readers = {shard.member for shard in open_shards if shard.state == "reading"}
    if open_shards and len(readers) >= len(open_shards):
        return (
            f"other workers own all {len(open_shards)} shards; this worker will get one when a worker leaves or a "
            "shard is split"
        )
    return "the cluster will reassign the shards when other workers have finished their current records"
