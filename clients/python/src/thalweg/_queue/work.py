"""A worker's calls for a queue. Each kind has a thread, so that neither a handler nor a slow call delays the others.

```text
Receive ─►  Held  ─► take ─► handlers
Extend  ◄─        ◄─ finish ◄─┘
Ack, Reject ◄─┘
```

Holds: a Receive asks only for the records that idle handlers wait for.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass
from functools import partial

from thalweg import _errors
from thalweg._cluster import Cluster
from thalweg._errors import InvalidRequestError, PermissionDeniedError, QueueNotFoundError, ThalwegError
from thalweg._monitor import Monitor, Stats
from thalweg._proto import groups_pb2 as proto
from thalweg._queue.batch_limit import BatchLimit
from thalweg._queue.held import CALL_RECORDS_MAX, Held, QueueRecord, Receipt, Rejection, overdue_reason
from thalweg._queue.line import Line
from thalweg._waiting import Waiting

#: With a shorter visibility, a worker would do little else than extend it.
VISIBILITY_SECONDS_MIN = 1
_WAIT_SECONDS = 9
_CALL_SECONDS = 10.0
_EXTEND_SECONDS_MIN = 2.0
# Outcomes for other shards wait during the pause after a failed call.
_REPEAT_SECONDS_MAX = 1.0
# A worker that stops lets a Receive become so old. If it has no answer by then, it waits for records, and holds none.
_RECEIVE_GRACE_SECONDS = 1.0
# How long the cluster may take to save the last outcomes when the worker leaves.
_LEAVE_SECONDS = 10.0
_FULL_WARNING_SECONDS = 60.0

_log = logging.getLogger("thalweg")


@dataclass(frozen=True)
class QueueOptions:
    """What the program has asked for."""

    stream: str
    queue: str
    visibility_ms: int | None
    max_receives: int | None
    time_limit: float | None
    max_unacked_bytes: int
    whole_records: bool
    connect_timeout: float


class QueueWork:
    """Receives the records of one worker, keeps them hidden, and tells the cluster their outcomes."""

    def __init__(self, cluster: Cluster, options: QueueOptions, lock: threading.RLock, handlers: Waiting) -> None:
        """`handlers` are those that wait for records. `lock` is theirs."""
        self._options = options
        self._lock = lock
        self._handlers = handlers
        self._changed = threading.Condition(lock)
        self._held = Held(options.max_unacked_bytes)
        #: How many records each idle handler takes.
        self._wanted: dict[object, int] = {}
        self._receiving, self._settling, self._extending = Line(cluster), Line(cluster), Line(cluster)
        self._addresses = cluster.addresses
        self._visibility_ms = 0
        #: Seconds that a job may take; 0 for no limit.
        self.time_limit = 0.0
        self.batch_limit = BatchLimit()
        #: When all receipts are extended next, when the present Receive began, and when the log may say `full` again.
        self._extend_at = 0.0
        self._receiving_since: float | None = None
        self._warn_at = 0.0
        self._error: BaseException | None = None
        self._is_stopping = False
        self._is_paused = False
        self.monitor = Monitor("worker")
        self._has_ended = False
        self._has_left = False
        #: Whether this is the copy of a child process.
        self._is_foreign = False

    def start(self) -> None:
        """Creates the queue if it is missing. Records are received when a handler waits for some."""
        for name, work, line in (
            ("receives", self._receive_all, self._receiving),
            ("settles", self._settle_all, self._settling),
            ("extends", self._extend_all, self._extending),
        ):
            threading.Thread(target=self._run, args=(work, line), name=f"thalweg-{name}", daemon=True).start()

    def take(self, limit: int) -> list[QueueRecord]:
        """Waits for records. Returns none when the worker stops, and raises the error that has ended the work."""
        handler = object()
        try:
            return self._handlers.wait_for(partial(self._take_now, handler, limit))
        finally:
            self._want_none(handler)

    async def take_async(self, limit: int) -> list[QueueRecord]:
        """As `take`. If the task is cancelled, no record is lost."""
        handler = object()
        try:
            return await self._handlers.wait_for_async(partial(self._take_now, handler, limit))
        finally:
            self._want_none(handler)

    def stop(self) -> None:
        """Leaves only records to take that are packed with one that is handed out."""
        with self._lock:
            self._is_stopping = True
            self._held.give_back_waiting()
            self._changed.notify_all()

    def set_paused(self, shards: tuple[int, ...], *, is_paused: bool) -> None:
        """Stops or resumes receiving. Other workers get the records that no handler has."""
        if shards:
            raise ValueError("the worker of a queue has no shards: call `pause` and `resume` without arguments")
        with self._lock:
            self._is_paused = is_paused
            if is_paused:
                self._held.give_back_waiting()
            self._changed.notify_all()

    def stats(self) -> Stats:
        """The current state."""
        return self.monitor.stats(self._held.bytes)

    def end(self) -> None:
        """Hands out no more records."""
        self._has_ended = True

    def leave(self) -> None:
        """Gives back what has no outcome, and waits until the cluster has saved all outcomes. Follows `stop`."""
        with self._lock:
            if self._has_left:
                return
            try:
                if begun := self._held.give_back_all():
                    _log.warning("the worker is stopping with %d unfinished jobs, which will be redelivered", begun)
                self._changed.notify_all()
                if self._receiving_since is not None:
                    grace = self._receiving_since + _RECEIVE_GRACE_SECONDS - time.monotonic()
                    self._changed.wait_for(lambda: self._receiving_since is None, grace)
                self._receiving.cancel()
                if not self._changed.wait_for(lambda: not self._held, _LEAVE_SECONDS):
                    _log.warning(
                        "the cluster has not saved the outcomes of %d records, so they may be redelivered",
                        len(self._held),
                    )
            finally:
                self._has_left = True
                self._changed.notify_all()
                for line in (self._receiving, self._settling, self._extending):
                    line.cancel()

    def after_fork(self) -> None:
        """Leaves the records to the parent process."""
        self._is_foreign = self._has_left = True

    def _take_now(self, handler: object, limit: int) -> list[QueueRecord] | None:
        if self._has_ended:
            return []
        if self._error is not None:
            raise self._error
        records = self._held.take(self._batch_records(limit), time.monotonic() + (self.time_limit or math.inf))
        if records or self._is_stopping:
            # In the same step, or the next Receive would ask for this handler too.
            self._want_none(handler)
            return records
        if handler not in self._wanted:
            self._wanted[handler] = limit
            self._changed.notify_all()
        return None

    def _batch_records(self, wanted: int) -> int:
        return min(wanted, self.batch_limit.records) if self.time_limit else wanted

    def _want_none(self, handler: object) -> None:
        with self._lock:
            self._wanted.pop(handler, None)
            if self._wanted:
                self._changed.notify_all()

    def _finish(self, record: QueueRecord, rejection: Rejection | None) -> None:
        if self._is_foreign:
            message = "the record was received before the process forked: only its parent can acknowledge it"
            raise InvalidRequestError(message, reason="INVALID_ARGUMENT")
        with self._lock:
            self._held.finish(record, rejection)
            self._changed.notify_all()

    def _run(self, work: Callable[[], None], line: Line) -> None:
        try:
            with closing(line):
                work()
        # Whatever it is, the program would wait for ever.
        except BaseException as error:
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        with self._lock:
            self._error = self._error or error
            self._handlers.wake_all()

    def _receive_all(self) -> None:
        began = time.monotonic()
        denial = self._create(began)
        while limit := self._await_room():
            request = proto.ReceiveRequest(
                queue=self._options.queue,
                limit=limit,
                wait_ms=_WAIT_SECONDS * 1000,
                visibility_ms=self._options.visibility_ms,
                whole_records=self._options.whole_records,
                accepts_large_headers=True,
            )
            try:
                response = self._receiving.call(
                    "Receive", request, proto.ReceiveResponse, _WAIT_SECONDS + _CALL_SECONDS
                )
            except ThalwegError as error:
                self._arrive(proto.ReceiveResponse())
                if denial is not None and isinstance(error, QueueNotFoundError):
                    error.args = (f"{error}; the worker is not allowed to create it: {denial}",)
                self._pause_receiving(error, began)
            else:
                self._receiving.attempts.worked()
                self.monitor.answered(self._receiving.peer)
                self.monitor.heartbeat(proto.Heartbeat(problem=response.problem))
                self._arrive(response)

    def _create(self, began: float) -> ThalwegError | None:
        """Creates the queue if it is missing. Returns the error if the access key does not allow that."""
        options = self._options
        settings = proto.QueueSettings(visibility_ms=options.visibility_ms, max_receives=options.max_receives)
        request = proto.CreateQueueRequest(
            queue=options.queue, stream_name=options.stream, settings=settings, if_missing=True
        )
        # A node that hangs leaves time for the next one.
        timeout = max(options.connect_timeout / 2, _EXTEND_SECONDS_MIN)
        while not self._is_stopping:
            try:
                created = self._receiving.call("CreateQueue", request, proto.CreateQueueResponse, timeout)
            except PermissionDeniedError as denial:
                self._receiving.attempts.reached()
                return denial
            except ThalwegError as error:
                self._pause_receiving(error, began)
                continue
            self._receiving.attempts.worked()
            self.monitor.answered(self._receiving.peer)
            if not created.existed:
                _log.warning(
                    "created the queue `%s`, which starts at the oldest record; if it replaces a deleted queue, "
                    "finished jobs will run again",
                    options.queue,
                )
            if options.max_receives not in (None, actual := created.queue.settings.max_receives):
                message = (
                    "queue `%s` already exists with a maximum of %d receives: `max_receives` applies only to a new "
                    "queue"
                )
                _log.warning(message, options.queue, actual)
            break
        return None

    def _pause_receiving(self, error: ThalwegError, began: float) -> None:
        """Waits before the next node is called. Raises the error if no node will accept the call."""
        attempts, now, timeout = self._receiving.attempts, time.monotonic(), self._options.connect_timeout
        if self._is_stopping:
            return
        self.monitor.failed(error)
        if attempts.is_final(error, now):
            raise error
        if _errors.is_transient(error) and not attempts.has_reached and now - began >= timeout:
            raise _errors.unavailable(self._addresses, error, timeout)
        _log.log(_errors.log_level(error), "the worker is reconnecting: %s", error)
        with self._lock:
            self._changed.wait_for(lambda: self._is_stopping, attempts.next_pause())

    def _await_room(self) -> int:
        """The limit of a Receive that begins now; 0 when the worker stops."""
        with self._lock:
            while not self._is_stopping:
                wanted = 0 if self._is_paused else sum(map(self._batch_records, self._wanted.values()))
                if limit := self._held.room(wanted):
                    self._receiving_since = time.monotonic()
                    return limit
                self._changed.wait()
            return 0

    def _arrive(self, response: proto.ReceiveResponse) -> None:
        now = time.monotonic()
        with self._lock:
            self._receiving_since = None
            if response.records:
                self.time_limit = self._options.time_limit or response.time_limit_ms / 1000
                self._visibility_ms = max(response.visibility_ms, VISIBILITY_SECONDS_MIN * 1000)
                due = now + self._extension_seconds()
                self._extend_at = min(self._extend_at, due) if self._held else due
            for received in response.records:
                self._held.arrive(received, self._finish)
                self.monitor.records += len(received.records)
            if self._is_stopping or self._is_paused:
                self._held.give_back_waiting()
            self._handlers.wake_all()
            self._changed.notify_all()
        if any(received.alone for received in response.records):
            _log.warning(
                "a job of queue `%s` is running in isolation, because earlier workers did not report its outcome",
                self._options.queue,
            )
        if response.full and now >= self._warn_at:
            self._warn_at = now + _FULL_WARNING_SECONDS
            _log.warning(
                "queue `%s` is full and is not delivering new records: too many records are in flight, waiting for a "
                "retry, or dead-lettered",
                self._options.queue,
            )

    def _extension_seconds(self) -> float:
        """Two extensions may fail before a record is visible."""
        return self._visibility_ms / 3000

    def _settle_all(self) -> None:
        while receipts := self._await_settling():
            queue, texts, rejection = self._options.queue, [one.text for one in receipts], receipts[0].rejection
            if rejection is None:
                failed = self._tell(self._settling, "Ack", proto.AckRequest(queue=queue, receipts=texts), _CALL_SECONDS)
            else:
                request = proto.RejectRequest(queue=queue, receipts=texts, **asdict(rejection))
                failed = self._tell(self._settling, "Reject", request, _CALL_SECONDS)
            unknown = {one.index for one in failed if one.failure == proto.RECEIPT_FAILURE_UNKNOWN}
            with self._lock:
                for index, receipt in enumerate(receipts):
                    (self._held.settle_again if index in unknown else self._held.forget)(receipt)
                if self._held.alone is not None:
                    self._handlers.wake_all()
                self._changed.notify_all()
                if unknown:
                    pause = min(self._settling.attempts.next_pause(), _REPEAT_SECONDS_MAX)
                    self._changed.wait_for(lambda: self._has_left, pause)

    def _await_settling(self) -> list[Receipt]:
        """The receipts of the next call; none when the worker has left."""
        with self._lock:
            while not self._has_left:
                if receipts := self._held.take_settling():
                    return receipts
                self._changed.wait()
            return []

    def _extend_all(self) -> None:
        while (receipts := self._await_extension()) is not None:
            starts = range(0, len(receipts), CALL_RECORDS_MAX)
            are_known = [self._extend(receipts[start : start + CALL_RECORDS_MAX]) for start in starts]
            if not all(are_known):
                pause = min(self._extending.attempts.next_pause(), _REPEAT_SECONDS_MAX)
                with self._lock:
                    self._extend_at = min(self._extend_at, time.monotonic() + pause)

    def _await_extension(self) -> list[Receipt] | None:
        """The receipts that are to be extended now; `None` when the worker has left."""
        with self._lock:
            while not self._has_left:
                now = time.monotonic()
                if self._held and now >= self._extend_at:
                    self._extend_at = now + self._extension_seconds()
                    self._reject_overdue(now)
                    receipts = self._held.extendable()
                    for receipt in receipts:
                        receipt.is_in_extension = True
                    return receipts
                self._changed.wait(self._extend_at - now if self._held else None)
            return None

    def _reject_overdue(self, now: float) -> None:
        """Applies the time limit where no call of a handler does: in loops, and with manual acknowledgements."""
        reason = overdue_reason(self.time_limit)
        if overdue := self._held.reject_due(now, Rejection(reason)):
            _log.warning("%s: rejected %d records of queue `%s`", reason, overdue, self._options.queue)
            self._changed.notify_all()

    def _extend(self, receipts: list[Receipt]) -> bool:
        """Returns whether the outcome is known for all."""
        texts = [receipt.text for receipt in receipts]
        request = proto.ExtendRequest(queue=self._options.queue, receipts=texts, visibility_ms=self._visibility_ms)
        timeout = min(max(self._extension_seconds(), _EXTEND_SECONDS_MIN), _CALL_SECONDS)
        failed = self._tell(self._extending, "Extend", request, timeout)
        refused = [one for one in failed if one.failure != proto.RECEIPT_FAILURE_UNKNOWN]
        with self._lock:
            # The others were acknowledged meanwhile.
            lost = [one for one in refused if receipts[one.index].open]
            for one in refused:
                receipts[one.index].is_extendable = False
            for receipt in receipts:
                receipt.is_in_extension = False
            self._changed.notify_all()
        if lost:
            message = (
                "cannot extend the visibility timeout of %d records of queue `%s`, so they may be processed twice: %s"
            )
            _log.warning(message, len(lost), self._options.queue, lost[0].message)
        return len(refused) == len(failed)

    def _tell(
        self,
        line: Line,
        name: str,
        request: proto.AckRequest | proto.RejectRequest | proto.ExtendRequest,
        timeout: float,
    ) -> Sequence[proto.FailedReceipt]:
        """Makes one attempt of a call with receipts. If the call fails, all of them have failed."""
        try:
            failed = line.call(name, request, proto.ReceiptsResponse, timeout).failed
        except ThalwegError as error:
            failure = proto.RECEIPT_FAILURE_UNKNOWN
            if line.attempts.is_final(error, time.monotonic()):
                failure = proto.RECEIPT_FAILURE_INVALID
                _log.warning("the cluster rejected the worker's %s, so records will be redelivered: %s", name, error)
                self._fail(error)
            elif not self._has_left:
                _log.log(_errors.log_level(error), "the worker is retrying its %s on another node: %s", name, error)
            places = range(len(request.receipts))
            return [proto.FailedReceipt(index=place, failure=failure, message=str(error)) for place in places]
        if all(one.failure != proto.RECEIPT_FAILURE_UNKNOWN for one in failed):
            line.attempts.worked()
        return failed
