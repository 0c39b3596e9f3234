"""The records of a producer, from `send` to their outcome. No network: messages go in and out.

```text
add ─► waiting ─► request ─► unanswered ─► outcome
                     ▲            │
                     └────────────┘ with the next call, if one breaks
```

Holds: the records of a shard leave in the order in which they were added. A request that is sent again has the same
number and records, except those that a partial response has settled. A record that has failed as not written is never
sent again. Each record gets one outcome, at its deadline at the latest.
"""

from __future__ import annotations

import secrets
import threading
import time
from collections import deque
from collections.abc import Callable
from itertools import chain, compress, islice
from operator import attrgetter

from thalweg import _errors, _fork
from thalweg._admission import Admission
from thalweg._delivery import Delivery, Outcomes, Position, keep
from thalweg._errors import CertificateError, ThalwegError, UnavailableError
from thalweg._failures import Failures, current_caller
from thalweg._headers import NO_ATTRIBUTES, Attributes
from thalweg._http2 import Sending
from thalweg._monitor import Monitor, Stats
from thalweg._proto.error_pb2 import Error
from thalweg._proto.plain_pb2 import PutFailure, PutRequest, PutResponse, PutSize
from thalweg._stalls import HashRange, Stalls

# That of a full request unless the node advises another. A larger record has a request of its own.
_USUAL_SIZE = PutSize(records=2_000, bytes=4 * 1024 * 1024)
_UNANSWERED_MAX = 8
# A node is busy with so many requests that have so many records together.
_BUSY_REQUESTS = 2
_BUSY_RECORDS = 1_000
# A shard recognises a repeated request as long as at most so many later ones were sent.
_LATER_MAX = 15
# It does so for this long after the request was first sent.
_REPEAT_SECONDS = 600.0
# A node gives up this long before the deadline, so that its answer arrives in time. It names the cause.
_ANSWER_SECONDS = 0.5

_bytes_of = attrgetter("_bytes")


class _Request:
    """Records that travel together."""

    __slots__ = (
        "delivered_before",
        "deliveries",
        "expired",
        "is_doubtful",
        "message",
        "number",
        "sent_at",
        "size",
        "stalled",
        "was_sent",
    )

    def __init__(self, number: int, message: bytes, deliveries: list[Delivery]) -> None:
        self.number = number
        #: As it is sent the first time.
        self.message = message
        self.deliveries = deliveries
        #: What they take in the buffer.
        self.size: int = sum(map(_bytes_of, deliveries))
        #: How many of the records have failed at their deadline.
        self.expired = 0
        self.was_sent = False
        #: The time and `Admission.delivered` of the latest attempt.
        self.sent_at = 0.0
        self.delivered_before = 0
        #: Whether an earlier attempt may have written its records.
        self.is_doubtful = False
        #: The unavailable shards for which it waits. It does not count towards the limits on requests then.
        self.stalled: list[HashRange] = []

    def stall(self, response: PutResponse) -> int:
        """Keeps only the records that a partial response has left open. Returns the size of the others."""
        self.stalled = [(one.first, one.last) for one in response.stalled]
        return self._retain([not (result.sequence_number or result.HasField("failure")) for result in response.results])

    def drop_expired(self) -> int:
        """Prepares a retry: removes the records that have failed at their deadline. Returns their size.

        A doubtful request keeps them, because a shard recognises it only if it has the same records.
        """
        if self.is_doubtful or not self.expired:
            return 0
        return self._retain([place >= self.expired for place in range(len(self.deliveries))])

    def failure(self, error: ThalwegError) -> ThalwegError:
        """The error for its records. A node reports only on the latest attempt."""
        if error.perhaps_applied or not self.is_doubtful:
            return error
        return _errors.from_reason(error.reason, str(error), perhaps_applied=True, request_id=error.request_id)

    def _retain(self, is_kept: list[bool]) -> int:
        message = PutRequest.FromString(self.message)
        records = PutRequest(records=compress(message.records, is_kept)).SerializeToString()
        message.ClearField("records")
        self.message = message.SerializeToString() + records
        self.deliveries = list(compress(self.deliveries, is_kept))
        self.expired = sum(is_kept[: self.expired])
        before = self.size
        self.size = sum(map(_bytes_of, self.deliveries))
        return before - self.size


class Call:
    """One PutStream call."""

    def __init__(self, again: list[_Request], wake: Callable[[], None]) -> None:
        """Begins with the requests that the call before has left without an answer.

        `wake` is called when another thread has changed what `next_request` returns.
        """
        self._again = deque(again)
        self._wake = wake
        self._unanswered: set[int] = set()
        self._is_connected = False
        #: Since when the node owes an answer that shows that it can write; `None` if it owes none.
        self._silent_since: float | None = None
        #: Whether the node has written records. Before, requests go one by one: if the node does not know the stream
        #: yet, a second request must not be written before the first.
        self.has_worked = False


class Outbox:
    """All records of one producer that have no outcome. Safe for use by several threads."""

    def __init__(self, stream: str, timeout: float, max_buffered_bytes: int, *, strict_flush: bool = True) -> None:
        """Each record has `timeout` seconds."""
        self._stream = stream
        self._timeout = timeout
        self._admission = Admission(timeout)
        self._patience = self._admission.patience
        self._max_buffered_bytes = max_buffered_bytes
        #: Above this, a blocking send waits.
        self._limit = min(max_buffered_bytes, self._admission.buffer_bytes())
        self.monitor = Monitor("producer")
        self._producer_id = secrets.token_bytes(16)
        self._last_number = 0
        self._full = _USUAL_SIZE
        self._waiting: deque[Delivery] = deque()
        self._unanswered: dict[int, _Request] = {}
        self._stalls = Stalls()
        self._buffered_bytes = 0
        self._failures = Failures(is_strict=strict_flush)
        #: What each thread tells the program at present, or has told it last.
        self._latest: dict[int, Outcomes] = {}
        self._call = Call([], lambda: None)
        #: Why the latest call has failed.
        self._cause: ThalwegError | None = None
        self._is_closed = False
        lock = threading.RLock()
        self._lock = lock
        #: Notified when there may be a call to make.
        self._sendable = threading.Condition(lock)
        #: Notified when there is room.
        self._room = threading.Condition(lock)
        #: The same for coroutines.
        self._on_room: list[Callable[[], None]] = []
        _fork.watch(self, lock)

    def add(
        self, content: bytes, counted_bytes: int, *, only_if_room: bool, attributes: Attributes = NO_ATTRIBUTES
    ) -> Delivery:
        """Takes an encoded record. If there is too much in the buffer then, the caller has to wait."""
        with self._lock:
            if self._is_closed:
                raise _errors.InvalidRequestError("the producer is closed", reason="INVALID_ARGUMENT")
            delivery = Delivery(content, counted_bytes, time.monotonic() + self._timeout, current_caller())
            if attributes.size:
                delivery._has_attributes = True
                delivery._has_kafka_fields = attributes.has_kafka_fields
            buffered = self._buffered_bytes + delivery._bytes
            if only_if_room and self._buffered_bytes and buffered > self._max_buffered_bytes:
                message = (
                    f"the producer's buffer of {self._max_buffered_bytes} bytes is full: send the record later, or "
                    "without `wait=False`"
                )
                raise _errors.BufferFullError(message, reason="THROTTLED")
            self._buffered_bytes = buffered
            self._waiting.append(delivery)
            # Otherwise the thread that sends is awake, or waits for an answer.
            if len(self._waiting) == 1:
                self._sendable.notify_all()
                self._call._wake()
            return delivery

    def has_room(self) -> bool:
        """Whether the program may send more."""
        return self._buffered_bytes <= self._limit

    def stats(self) -> Stats:
        """The current state."""
        return self.monitor.stats(self._buffered_bytes)

    def wait_for_room(self, delivery: Delivery) -> None:
        """Waits until there is room, or the record has its outcome."""
        if not self.has_room():
            with self._lock:
                self._room.wait_for(lambda: self.has_room() or delivery.done())

    def call_with_room(self, wake: Callable[[], None]) -> None:
        """Calls `wake` when there is room."""
        with self._lock:
            if self.has_room():
                wake()
            else:
                self._on_room.append(wake)

    def outstanding(self) -> list[Delivery]:
        """The records without an outcome."""
        with self._lock:
            sent = [delivery for request in self._unanswered.values() for delivery in request.deliveries]
            return sent + list(self._stalls.held) + list(self._waiting)

    def begin_flush(self) -> list[Delivery]:
        """The records that the caller's flush covers: unreported failures, and those without an outcome."""
        with self._lock:
            sent = [one for request in self._unanswered.values() for one in request.deliveries[request.expired :]]
            return self._failures.due(current_caller()) + sent + list(self._stalls.held) + list(self._waiting)

    def end_flush(self, covered: list[Delivery]) -> list[BaseException]:
        """The errors that the program has not read, which the caller must report. All records need their outcome."""
        errors = {one: error for one in covered if (error := one._failure()) is not None}
        with self._lock:
            due = self._failures.reported(current_caller(), set(errors))
        return [error for delivery, error in errors.items() if delivery in due and not delivery._is_seen]

    def close(self) -> None:
        """Refuses further records."""
        with self._lock:
            self._is_closed = True
            self._sendable.notify_all()

    def after_fork(self) -> None:
        """Leaves the records to the parent process. This one hears nothing of their outcome."""
        message = "the record was sent before the process forked: only its parent knows the outcome"
        error = UnavailableError(message, reason="OUTCOME_UNKNOWN", perhaps_applied=True)
        for delivery in self.outstanding():
            delivery._settle_after_fork(error)
        for delivery, outcome in chain.from_iterable(self._latest.values()):
            delivery._settle_after_fork(outcome)
        self._stalls = Stalls()
        self._waiting.clear()
        self._unanswered.clear()
        self._failures = Failures(is_strict=self._failures.is_strict)
        self.close()

    # What the thread with the calls does.

    def wait_for_work(self) -> bool:
        """Waits until a call is needed. Returns `False` if none will be."""
        with self._lock:
            self._sendable.wait_for(lambda: self._waiting or self._unanswered or self._is_closed)
            return bool(self._waiting or self._unanswered)

    def begin_call(self, wake: Callable[[], None] = lambda: None) -> Call:
        """Begins a call. The one before has ended. `wake` tells it that there may be a request to send."""
        with self._lock:
            self._call = Call(list(self._unanswered.values()), wake)
            return self._call

    def connected(self, call: Call) -> None:
        """Notes that the node is reached. Before, no request counts as sent."""
        with self._lock:
            call._is_connected = True

    def next_request(self, call: Call) -> bytes | Sending:
        """The next message of a call."""
        with self._lock:
            while self._may_send(call) and (call._again or self._may_gather()):
                request = call._again.popleft() if call._again else self._gather()
                # All of its records may have been cancelled, or have failed at their deadline.
                if request is None or request.number not in self._unanswered:
                    continue
                if dropped := request.drop_expired():
                    self._reduced(request, dropped)
                call._unanswered.add(request.number)
                if call._silent_since is None:
                    call._silent_since = time.monotonic()
                message = _repeated(request) if request.was_sent else request.message
                request.was_sent = True
                request.sent_at = time.monotonic()
                request.delivered_before = self._admission.delivered
                return message
            return Sending.NONE_YET

    def receive(self, call: Call, response: PutResponse, request_id: str) -> Outcomes:
        """Notes an answer. Raises an error if the call is of no use, and the requests need another one.

        `request_id` is that of the call, for the errors of its records.
        """
        with self._lock:
            request = self._unanswered.get(response.number)
            if request is None:
                return []
            outcomes: Outcomes
            if response.HasField("refused"):
                call._unanswered.discard(request.number)
                error = _error(response.refused, request_id)
                request.is_doubtful |= error.perhaps_applied
                if not call.has_worked and (_errors.is_transient(error) or _errors.may_be_outdated(error)):
                    raise error
                outcomes = self._fail(request, error)
            else:
                call.has_worked = True
                if not request.stalled:
                    self._admission.answered(request.size, request.delivered_before, time.monotonic() - request.sent_at)
                self._cause = None
                self._full = response.advised if response.HasField("advised") else _USUAL_SIZE
                # The constructor of a named tuple takes twice as long.
                results = [
                    request.failure(_error(result.failure, request_id))
                    if result.HasField("failure")
                    else tuple.__new__(Position, (result.shard, result.sequence_number))
                    for result in response.results
                ]
                missing = len(request.deliveries) - len(results)
                unknown = UnavailableError(
                    "the node did not report whether the record was written",
                    reason="OUTCOME_UNKNOWN",
                    perhaps_applied=True,
                    request_id=request_id,
                )
                outcomes = list(zip(request.deliveries, results + [unknown] * missing, strict=False))[request.expired :]
                if not (response.keeps_headers and response.keeps_kafka_fields):
                    outcomes = _of_old_node(outcomes, response, request_id)
            # A node that is cut off from the others answers too: it gives up on each record at its deadline.
            can_write = not all(isinstance(one, ThalwegError) and _errors.is_transient(one) for _, one in outcomes)
            if response.stalled:
                self._reduced(request, request.stall(response))
                pending = set(request.deliveries)
                outcomes = [(delivery, outcome) for delivery, outcome in outcomes if delivery not in pending]
            else:
                self._forget(request)
            if can_write or response.stalled:
                call._silent_since = time.monotonic() if self._answers_due(call) else None
            return self._noted(outcomes)

    def end_call(self, call: Call, error: ThalwegError, *, is_final: bool) -> Outcomes:
        """Notes why a call has ended. If the cluster refuses it for good, all records fail."""
        with self._lock:
            call._silent_since = None
            self._cause = _errors.clearest(self._cause, error)
            # A node that refuses a call from its beginning has written nothing.
            is_unsent = isinstance(error, CertificateError)
            if not is_unsent and (call.has_worked or _errors.is_transient(error) or error.perhaps_applied):
                for number in call._unanswered:
                    self._unanswered[number].is_doubtful = True
            call._unanswered.clear()
            for request in list(self._unanswered.values()):
                if request.expired == len(request.deliveries):
                    self._forget(request)
            if self._buffered_bytes:
                self.monitor.failed(error)
            self._admission.failed()
            self._free(0)
            return self.fail_all(error) if is_final else []

    def fail_all(self, error: ThalwegError) -> Outcomes:
        """Fails all records. Those that may have been written say so."""
        with self._lock:
            outcomes: Outcomes = []
            for request in list(self._unanswered.values()):
                request.is_doubtful |= request.number in self._call._unanswered
                outcomes += self._fail(request, error)
                self._forget(request)
            outcomes += [(delivery, error) for delivery in self._take_waiting(lambda _: True)]
            return self._noted(outcomes)

    def expire(self) -> tuple[Outcomes, float, bool]:
        """Fails the records whose time is over.

        Also returns the seconds until the next call is due, and whether the node has been silent for too long.
        """
        with self._lock:
            now = time.monotonic()
            outcomes: Outcomes = []
            is_stuck = False
            deadlines = []
            # Deadlines are in the order of the records.
            for request in list(self._unanswered.values()):
                late = [delivery for delivery in request.deliveries[request.expired :] if delivery._deadline <= now]
                request.expired += len(late)
                is_sent = request.number in self._call._unanswered
                applied = request.is_doubtful or is_sent
                outcomes += [(delivery, self._timeout_error(perhaps_applied=applied)) for delivery in late]
                if request.expired < len(request.deliveries):
                    deadlines.append(request.deliveries[request.expired]._deadline)
                # The node is not at fault for a stalled request, and answers when it stops trying.
                elif not (is_sent and request.stalled):
                    is_stuck = is_stuck or is_sent
                    self._forget(request)
            self._waiting.extendleft(reversed(self._stalls.release(now)))
            late = self._take_waiting(lambda delivery: delivery._deadline <= now)
            outcomes += [(delivery, self._timeout_error(perhaps_applied=False)) for delivery in late]
            deadlines += [unsent[0]._deadline for unsent in (self._stalls.held, self._waiting) if unsent]
            # What is sent meanwhile has the whole time before it.
            deadlines.append(now + self._patience)
            if (since := self._call._silent_since) is not None:
                if now - since >= self._patience:
                    is_stuck = True
                    self._admission.stalled(sum(request.size for request in self._active()))
                    # The call ends soon.
                    since = self._call._silent_since = now
                deadlines.append(since + self._patience)
            if outcomes:
                self._call._wake()
            return self._noted(outcomes), min(deadlines) - now, is_stuck

    def _gather(self) -> _Request | None:
        """The next request, with all that is waiting and fits."""
        taken: list[Delivery] = []
        left = self._request_bytes()
        for delivery in islice(self._waiting, self._full.records):
            left -= delivery._bytes
            if left < 0 and taken:
                break
            taken.append(delivery)
        for _ in taken:
            self._waiting.popleft()
        deliveries = self._keep(self._stalls.hold(taken))
        if self._stalls.held:
            self._free(0)
        if not deliveries:
            return None
        if deliveries[-1]._deadline > (latest := time.monotonic() + _REPEAT_SECONDS):
            for delivery in deliveries:
                delivery._deadline = min(delivery._deadline, latest)
        self._last_number += 1
        head = PutRequest(stream_name=self._stream, producer_id=self._producer_id, number=self._last_number)
        head.timeout_ms = _timeout_ms(deliveries)
        parts = [head.SerializeToString()]
        for delivery in deliveries:
            parts.append(delivery._content)
            delivery._content = b""
        request = _Request(self._last_number, b"".join(parts), deliveries)
        self._unanswered[request.number] = request
        return request

    def _request_bytes(self) -> int:
        return min(self._full.bytes, self._admission.request_bytes())

    def _active(self) -> list[_Request]:
        return [request for request in self._unanswered.values() if not request.stalled]

    def _answers_due(self, call: Call) -> int:
        return sum(request.number in call._unanswered for request in self._active())

    def _may_send(self, call: Call) -> bool:
        has_room = self._answers_due(call) < _UNANSWERED_MAX if call.has_worked else not call._unanswered
        return call._is_connected and has_room

    def _may_gather(self) -> bool:
        oldest = next((request.number for request in self._active()), self._last_number)
        return bool(self._waiting) and self._last_number - oldest < _LATER_MAX and not self._waits_for_more()

    def _waits_for_more(self) -> bool:
        """Whether the node is busy and the next request is not full.

        It would wait for its turn at the node, and each request costs the cluster a batch in each of its shards.
        """
        sent = self._active()
        is_busy = len(sent) >= _BUSY_REQUESTS and sum(len(request.deliveries) for request in sent) >= _BUSY_RECORDS
        waiting_bytes = self._buffered_bytes - self._stalls.size() - sum(request.size for request in sent)
        return is_busy and len(self._waiting) < self._full.records and waiting_bytes < self._request_bytes()

    def _fail(self, request: _Request, error: ThalwegError) -> Outcomes:
        """The same error for all records of a request that is refused."""
        error = request.failure(error)
        return [(delivery, error) for delivery in request.deliveries[request.expired :]]

    def _forget(self, request: _Request) -> None:
        """Lets other requests follow."""
        del self._unanswered[request.number]
        self._call._unanswered.discard(request.number)
        self._reduced(request, request.size)

    def _reduced(self, request: _Request, size: int) -> None:
        """Notes that some or all records have left a request."""
        if request.stalled:
            stalled = [one for one in self._unanswered.values() if one.stalled]
            ranges = {hash_range for one in stalled for hash_range in one.stalled}
            self._waiting.extendleft(reversed(self._stalls.update(ranges, sum(one.size for one in stalled))))
        self._free(size)

    def _free(self, number: int) -> None:
        self._buffered_bytes -= number
        # Records that wait for unavailable shards put no load on the network.
        self._limit = min(self._max_buffered_bytes, self._admission.buffer_bytes() + self._stalls.size())
        if self.has_room():
            self._room.notify_all()
            waiting, self._on_room = self._on_room, []
            for wake in waiting:
                wake()

    def _keep(self, deliveries: list[Delivery]) -> list[Delivery]:
        """The records that the program still wants. The room of the others is free."""
        wanted = keep(deliveries)
        if len(wanted) < len(deliveries):
            self._free(sum(map(_bytes_of, deliveries)) - sum(map(_bytes_of, wanted)))
        return wanted

    def _take_waiting(self, is_over: Callable[[Delivery], bool]) -> list[Delivery]:
        """Removes the first records that wait, as long as the condition holds."""
        taken = []
        while self._waiting and is_over(self._waiting[0]):
            taken.append(self._waiting.popleft())
        if wanted := self._keep(taken):
            self._free(sum(map(_bytes_of, wanted)))
        return wanted

    def _noted(self, outcomes: Outcomes) -> Outcomes:
        self._latest[threading.get_ident()] = outcomes
        failed = [delivery for delivery, outcome in outcomes if type(outcome) is not Position]
        for delivery in failed:
            self._failures.add(delivery)
        self.monitor.failures += len(failed)
        self.monitor.records += len(outcomes) - len(failed)
        return outcomes

    def _timeout_error(self, *, perhaps_applied: bool) -> ThalwegError:
        cause = f": {self._cause}" if self._cause is not None else ""
        outcome = "may or may not have been written" if perhaps_applied else "was not written"
        seconds = min(self._timeout, _REPEAT_SECONDS) if perhaps_applied else self._timeout
        remedy = self.monitor.explanation() or (
            "; check that the cluster is running, and verify the addresses in `endpoints` or THALWEG_ENDPOINT"
        )
        message = f"no node has confirmed the record within {seconds:g} s, so it {outcome}{cause}{remedy}"
        request_id = self._cause.request_id if self._cause is not None else ""
        return UnavailableError(message, reason="TIMEOUT", perhaps_applied=perhaps_applied, request_id=request_id)


def _timeout_ms(deliveries: list[Delivery]) -> int:
    """How long a node may try to write a request from now on."""
    left = max(0.0, deliveries[-1]._deadline - time.monotonic())
    return max(1, int((left - min(left / 10, _ANSWER_SECONDS)) * 1000))


def _repeated(request: _Request) -> bytes:
    """The message of a request that is sent again. In Protobuf, a later field replaces an earlier one."""
    return request.message + PutRequest(is_retry=True, timeout_ms=_timeout_ms(request.deliveries)).SerializeToString()


def _of_old_node(outcomes: Outcomes, response: PutResponse, request_id: str) -> Outcomes:
    """Fails the records that a node of an earlier release has written without some of their attributes."""

    def checked(delivery: Delivery, written: Position) -> Position | ThalwegError:
        if delivery._has_attributes and not response.keeps_headers:
            dropped = "headers and producer time"
        elif delivery._has_kafka_fields and not response.keeps_kafka_fields:
            dropped = "Kafka key or tombstone"
        else:
            return written
        message = (
            f"the record was written as {written.sequence_number} of shard {written.shard}, but without its "
            f"{dropped}, which the node does not support: upgrade all nodes"
        )
        return _errors.from_reason("INVALID_ARGUMENT", message, perhaps_applied=True, request_id=request_id)

    return [
        (delivery, checked(delivery, outcome) if isinstance(outcome, Position) else outcome)
        for delivery, outcome in outcomes
    ]


def _error(failure: PutFailure, request_id: str) -> ThalwegError:
    known = Error.Reason.values()
    reason = Error.Reason.Name(failure.reason) if failure.reason in known else "UNSPECIFIED"
    return _errors.from_reason(reason, failure.message, perhaps_applied=failure.perhaps_applied, request_id=request_id)
