"""The threads of a producer: they write its records by one PutStream call after the other.

Holds: all threads exist from the first record on. A program that is ending cannot start any.
"""

from __future__ import annotations

import logging
import sys
import threading
import time
from collections.abc import Callable
from functools import partial

from thalweg import _errors, _exit
from thalweg._attempts import Attempts
from thalweg._cluster import Cluster
from thalweg._connection import CONNECT_SECONDS, Connection
from thalweg._delivery import Delivery, settle, wait_for_all
from thalweg._errors import ThalwegError
from thalweg._outbox import Call, Outbox
from thalweg._proto.plain_pb2 import PutResponse
from thalweg._route import Route

_METHOD = "/thalweg.v1.PlainRecordService/PutStream"
# How long the threads may take to end. Only functions that futures call may still run then.
_END_SECONDS = 10.0
# The same if `close` has a timeout. The lookup of a host name cannot be interrupted.
_BOUNDED_END_SECONDS = 0.2

_log = logging.getLogger("thalweg")


class Sender:
    """The buffer and the threads of a producer in one process."""

    def __init__(
        self, cluster: Cluster, stream: str, timeout: float, max_buffered_bytes: int, *, strict_flush: bool = True
    ) -> None:
        """Does nothing before `start`."""
        self.outbox = Outbox(stream, timeout, max_buffered_bytes, strict_flush=strict_flush)
        self._cluster = cluster
        self._stream = stream
        self._lock = threading.Lock()
        self._threads: list[threading.Thread] = []
        #: Ends the pause between two calls.
        self._closing = threading.Event()
        self._current: Connection | None = None
        #: Whether the program is ending. Each record is waited for then.
        self._is_exiting = False
        self._forget_exit: Callable[[], None] = lambda: None

    def start(self) -> None:
        """Starts the threads, once."""
        if self._threads:
            return
        with self._lock:
            if not self._threads and not self._closing.is_set():
                tasks = {"thalweg-producer": self._make_calls, "thalweg-deadlines": self._watch_deadlines}
                threads = [threading.Thread(target=task, name=name, daemon=True) for name, task in tasks.items()]
                for thread in threads:
                    thread.start()
                self._threads = threads
                self._forget_exit = _exit.call_at_exit(self._flush_at_exit)

    def wait_for_room(self, delivery: Delivery) -> None:
        """Waits while the buffer is full."""
        if self.outbox.has_room() and not self._is_exiting:
            return
        # Functions that a future calls run in these threads, which must go on to make room.
        if threading.current_thread() in self._threads:
            return
        self.outbox.wait_for_room(delivery)
        if self._is_exiting:
            wait_for_all([delivery])

    def close(self, covered: list[Delivery], timeout: float | None) -> None:
        """Waits for the last records of the closed outbox, and ends the threads."""
        try:
            if timeout is not None:
                wait_for_all(covered, time.monotonic() + timeout)
                message = f"the producer was closed, and the record was not confirmed within {timeout:g} s"
                settle(self.outbox.fail_all(_errors.from_reason("TIMEOUT", message + self.outbox.monitor.cause())))
            wait_for_all(covered)
        finally:
            self._forget_exit()
            self._closing.set()
            if self._current is not None:
                self._current.cancel()
            for thread in self._threads:
                if thread is not threading.current_thread():
                    thread.join(_END_SECONDS if timeout is None else _BOUNDED_END_SECONDS)

    def _flush_at_exit(self) -> None:
        """A program that ends without `close` must not lose records."""
        self._is_exiting = True
        covered = self.outbox.begin_flush()
        wait_for_all(covered)
        failures = self.outbox.end_flush(covered)
        if failures:
            # Logging may be shut down already.
            what = f"{len(failures)} record{'s' if len(failures) > 1 else ''} for the stream `{self._stream}`"
            print(f"thalweg: {what} failed before the program ended: {failures[0]}", file=sys.stderr)

    def _make_calls(self) -> None:
        """Makes one call after the other, as long as there are records."""
        attempts = Attempts(self._cluster._shuffled())
        route = Route(self._cluster, _METHOD, sends_records=True)
        while self.outbox.wait_for_work():
            connection = route.connect(attempts.address)
            connection.metadata["thalweg-partial-responses"] = "1"
            call = self.outbox.begin_call(connection.wake)
            with connection:
                error = route.failure(connection, self._make_call(call, connection))
            if error is None:
                continue
            self.outbox.monitor.node = None
            if connection.is_accepted:
                attempts.reached()
            if call.has_worked:
                attempts.worked()
            is_final = attempts.is_final(error, time.monotonic())
            settle(self.outbox.end_call(call, error, is_final=is_final))
            if is_final:
                # The stream or the access key may be created before the next record, and a node may learn of it late.
                attempts.worked()
            elif not self._closing.is_set():
                connection.avoid(error)
                _log.log(_errors.log_level(error), "the producer is reconnecting: %s", error)
            self._closing.wait(attempts.next_pause())

    def _make_call(self, call: Call, connection: Connection) -> ThalwegError:
        """Writes until the call ends. Returns why it has ended."""
        self._current = connection
        if self._closing.is_set():
            connection.cancel()
        try:
            connection.connect(time.monotonic() + CONNECT_SECONDS)
            self.outbox.connected(call)
            for content in connection.exchange(partial(self.outbox.next_request, call)):
                response = PutResponse.FromString(content)
                self.outbox.monitor.answered(connection.peer)
                if response.HasField("heartbeat"):
                    connection.has_heartbeats = True
                    self.outbox.monitor.heartbeat(response.heartbeat)
                else:
                    settle(self.outbox.receive(call, response, connection.headers.get("x-request-id", "")))
            return _errors.from_reason("UNAVAILABLE", f"the node at {connection.address} ended the call")
        except ThalwegError as error:
            return error
        # Without this thread, each record would wait until its deadline, and not know why.
        except Exception as error:
            return _errors.from_reason("INTERNAL", f"unexpected failure: {error!r}", perhaps_applied=True)

    def _watch_deadlines(self) -> None:
        """Fails the records whose time is over, and leaves a node that is silent."""
        pause = 0.0
        while not self._closing.wait(pause):
            outcomes, pause, is_stuck = self.outbox.expire()
            settle(outcomes)
            if is_stuck and self._current is not None:
                # Another node may answer.
                self._current.cancel()
