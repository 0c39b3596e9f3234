"""Reads a stream by one Follow call after the other.

```text
Reader <- take <- Reading <- responses <- thread: the call, made again at another node when it breaks
```

Holds: a call goes on exactly after the last response of the earlier ones. Whatever ends the thread, `take` tells it.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from functools import partial

from thalweg import _errors, _fork
from thalweg._attempts import PAUSE_MAX_SECONDS, Attempts
from thalweg._cluster import Cluster
from thalweg._connection import CONNECT_SECONDS, SILENCE_SECONDS, Connection, Limits
from thalweg._errors import ThalwegError
from thalweg._http2 import Sending
from thalweg._monitor import Monitor, Stats
from thalweg._proto.plain_pb2 import FollowPosition, FollowRequest, FollowResponse
from thalweg._route import Route
from thalweg._waiting import Waiting

_METHOD = "/thalweg.v1.PlainRecordService/Follow"
# Most bytes of responses that wait for the program before the node has to wait too.
_WAITING_BYTES_MAX = 1024 * 1024

# How long a node may look for where reading begins, if it answers PINGs: to find many of the newest records takes time.
_BEGIN_SECONDS = 60.0

_log = logging.getLogger("thalweg")


class Reading:
    """The calls of one reader, in a thread of their own."""

    def __init__(self, cluster: Cluster, request: FollowRequest, timeout: float) -> None:
        """Reads what `request` describes. Gives up if no node answers for `timeout` seconds.

        If it follows the stream and has begun, it tries for as long as it takes.
        """
        self._cluster = cluster
        self._request = request
        self._timeout = timeout
        self._monitor = Monitor(f"reader of `{request.stream_name}`")
        self._follows = not request.HasField("end")
        #: How far each shard was read.
        self._positions: dict[int, FollowPosition] = {}
        #: Whether the present call has brought the reading forward.
        self._has_advanced = False
        #: Those that the program has not taken, with their sizes.
        self._responses: deque[tuple[FollowResponse, int]] = deque()
        self._waiting_bytes = 0
        self._is_closed = False
        #: All is read, or `_error` has ended the reading.
        self._has_ended = False
        self._error: BaseException | None = None
        self._reset()

    def _reset(self) -> None:
        """Makes what each process has for itself."""
        self.lock = threading.RLock()
        #: Woken when there is a response, and when there will be none.
        self.waiting = Waiting(self.lock)
        self._thread: threading.Thread | None = None
        #: Ends the pause between two calls.
        self._closing = threading.Event()
        self._connection: Connection | None = None
        #: Since when the nodes owe an answer that goes on. Time in which the program handles records does not count.
        self._waiting_since = time.monotonic()
        #: Until when the node of the present call has to send the first response, or the second one.
        self._answer_due = 0.0
        _fork.watch(self, self.lock)

    def after_fork(self) -> None:
        """Goes on in the child too, with a call of its own."""
        self._reset()

    def start(self) -> None:
        """Begins to read, unless it has begun."""
        with self.lock:
            if self._thread is None and not self._is_closed and not self._has_ended:
                self._waiting_since = time.monotonic()
                self._thread = threading.Thread(target=self._work, name="thalweg-reader", daemon=True)
                self._thread.start()

    def has_begun(self) -> bool | None:
        """Whether records that are written from now on are read, if they are wanted; `None` if that is not known yet.

        Raises the error that has ended the reading.
        """
        if self._request.stream_id:
            return True
        if self._error is not None:
            raise self._error
        return False if self._is_closed else None

    def take(self) -> FollowResponse | None:
        """The next response with records; `None` if there is none yet. One without records tells that all is read.

        Raises the error that has ended the reading. The caller holds the lock.
        """
        if self._is_closed:
            return FollowResponse()
        if self._responses:
            had_room = self._has_room()
            response, size = self._responses.popleft()
            self._waiting_bytes -= size
            if not had_room and self._has_room():
                self._waiting_since = time.monotonic()
                if self._connection is not None:
                    self._connection.wake()
            return response
        if self._error is not None:
            raise self._error
        return FollowResponse() if self._has_ended else None

    def close(self) -> None:
        """Ends the call, and drops what the program has not taken. Does not wait."""
        with self.lock:
            self._is_closed = True
            self._responses.clear()
            self._closing.set()
            if self._connection is not None:
                self._connection.cancel()
            self.waiting.wake_all()

    def stats(self) -> Stats:
        """The current state."""
        return self._monitor.stats(self._waiting_bytes)

    def _has_room(self) -> bool:
        return self._waiting_bytes < _WAITING_BYTES_MAX

    def _is_limited(self) -> bool:
        """Whether the reading ends if no node answers."""
        return not self._follows or not self._request.stream_id

    def _deadline(self) -> float | None:
        """Until when the next answer has to come, from any node."""
        with self.lock:
            return self._waiting_since + self._timeout if self._is_limited() and self._has_room() else None

    def _call_deadline(self) -> float | None:
        """The same for the node of the present call."""
        deadline = self._deadline()
        return None if deadline is None else max(deadline, self._answer_due)

    def _silence_seconds(self) -> float:
        # A node that hangs leaves time for the next one.
        return min(SILENCE_SECONDS, self._timeout / 2) if self._is_limited() else SILENCE_SECONDS

    def _work(self) -> None:
        failure: BaseException | None = None
        try:
            self._make_calls()
        # The program would wait for ever.
        except BaseException as error:
            failure = error
        with self.lock:
            self._monitor.node = None
            self._has_ended, self._error = True, failure
            self.waiting.wake_all()

    def _make_calls(self) -> None:
        """Makes one call after the other, until all is read or the cluster refuses it for good."""
        attempts = Attempts(self._cluster._shuffled())
        route = Route(self._cluster, _METHOD)
        cause: ThalwegError | None = None
        while not self._closing.is_set():
            began = time.monotonic()
            connection = route.connect(attempts.address)
            error = self._make_call(connection, attempts)
            if error is None or self._closing.is_set():
                return
            if (error := route.failure(connection, error)) is None:
                continue
            now = time.monotonic()
            if self._has_advanced or (attempts.has_reached and now - began >= PAUSE_MAX_SECONDS):
                attempts.worked()
                cause = None
            error.args = (f"{error}{self._monitor.explanation()}",)
            self._monitor.failed(error)
            # Reading changes nothing.
            error.perhaps_applied = False
            if attempts.is_final(error, now):
                raise error
            cause = _errors.clearest(cause, error)
            pause, deadline = attempts.next_pause(), self._deadline()
            if deadline is not None and now + pause >= deadline:
                if not _errors.is_transient(error):
                    raise error
                raise _errors.unavailable(self._cluster.addresses, cause, self._timeout)
            _log.log(
                _errors.log_level(error), "the reader of `%s` is reconnecting: %s", self._request.stream_name, error
            )
            self._closing.wait(pause)

    def _make_call(self, connection: Connection, attempts: Attempts) -> ThalwegError | None:
        """Reads until the call ends. Returns why it has ended, or `None` if all is read."""
        address = connection.address
        with connection:
            with self.lock:
                if self._is_closed:
                    return None
                self._connection = connection
                del self._request.positions[:]
                self._request.positions.extend(self._positions.values())
                self._has_advanced = False
                self._answer_due = time.monotonic() + _BEGIN_SECONDS
                requests = iter([self._request.SerializeToString()])
            limits = Limits(self._call_deadline, self._has_room, self._silence_seconds)
            is_first = True
            try:
                connection.connect(min(time.monotonic() + CONNECT_SECONDS, self._deadline() or float("inf")))
                for content in connection.exchange(partial(next, requests, Sending.FINISHED), limits):
                    response = FollowResponse.FromString(content)
                    self._monitor.answered(connection.peer)
                    if response.HasField("heartbeat"):
                        connection.has_heartbeats = True
                        self._monitor.heartbeat(response.heartbeat)
                        continue
                    if is_first:
                        self._begin(response, address)
                        attempts.reached()
                        is_first = False
                    self._add(response, len(content))
            except ThalwegError as error:
                if not self._is_closed:
                    connection.avoid(error)
                return error
        is_complete = not self._follows or self._request.HasField("shard")
        if is_complete and not is_first:
            return None
        return ThalwegError(f"the node at {address} ended the call", reason="UNAVAILABLE")

    def _begin(self, response: FollowResponse, address: str) -> None:
        """Notes what the first response of a call has determined."""
        if not self._follows and not response.ends:
            raise _errors.old_node(
                f"the node at {address} runs a version that does not support reading up to an end position: upgrade it"
            )
        with self.lock:
            if not self._follows and not self._request.end.positions:
                self._request.end.positions.extend(response.ends)
            self._request.stream_id = response.stream_id
            self._answer_due = time.monotonic() + self._timeout
            self.waiting.wake_all()

    def _add(self, response: FollowResponse, size: int) -> None:
        with self.lock:
            for position in response.positions:
                if self._positions.get(position.shard) != position:
                    # A copy, because a part of a message keeps all of it in memory.
                    self._positions[position.shard] = kept = FollowPosition()
                    kept.CopyFrom(position)
                    self._has_advanced, self._waiting_since = True, time.monotonic()
            if response.records:
                self._monitor.records += len(response.records)
                self._responses.append((response, size))
                self._waiting_bytes += size
                self.waiting.wake_all()
