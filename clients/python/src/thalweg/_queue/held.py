"""The records of a queue that a worker has, from their receive until the cluster knows their outcome. No network.

```text
arrive ─► waiting ─take─► in a handler ─finish─► settling ─take_settling─► in a call ─forget
```

Holds: a receipt is acknowledged only when all of its records are handled. It is extended until its outcome is sent, and
never at the same time as it is rejected: the later call would decide when the record comes again. A record that
has to run alone is handed out when no other receipt is left, and there is no room until it is forgotten.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import islice, takewhile

from thalweg._proto.groups_pb2 import ReceivedRecord, WorkRecord
from thalweg._record import ReadRecord
from thalweg._session import Record

#: Most records of a Receive, and most receipts of other calls.
CALL_RECORDS_MAX = 500
#: For so long the cluster hides a record at most.
HIDDEN_SECONDS_MAX = 12 * 60 * 60
# A batch fails because of any of its records, so a record goes to the handler by itself after this many deliveries.
# One failure is usual when a service restarts. The cluster itself sends the last attempt singly.
_BATCHED_RECEIVES_MAX = 2
# The cluster keeps 200 bytes.
_REASON_CHARACTERS_MAX = 200


@dataclass(frozen=True)
class Rejection:
    """Why records are not done, and what follows. The fields are those of a `RejectRequest`."""

    reason: str = ""
    delay_ms: int | None = None
    give_up: bool = False
    unhandled: bool = False


_UNHANDLED = Rejection(unhandled=True)
_ABANDONED = Rejection("the worker stopped before the record was acknowledged", delay_ms=0)

#: Notes the outcome of a record: `None` if it is handled.
Finish = Callable[["QueueRecord", Rejection | None], None]


class Receipt:
    """One delivery of a record, or of the records that are packed in it."""

    __slots__ = (
        "bytes",
        "count",
        "deadline",
        "is_begun",
        "is_extendable",
        "is_in_extension",
        "open",
        "rejection",
        "text",
    )

    def __init__(self, received: ReceivedRecord) -> None:
        """Begins with no record handled."""
        self.text = received.receipt
        self.count = received.receive_count
        self.bytes = sum(map(_bytes_of, received.records))
        #: Records without an outcome.
        self.open = len(received.records)
        self.rejection: Rejection | None = None
        self.is_begun = False
        #: When its time limit passes.
        self.deadline = math.inf
        self.is_extendable = True
        self.is_in_extension = False


def _bytes_of(record: WorkRecord) -> int:
    size = len(record.data) + len(record.partition_key) + len(record.binary_key)
    for header in record.headers:
        size += len(header.name) + len(header.value)
    return size


class QueueRecord(Record):
    """A record of a queue. Its first outcome counts."""

    __slots__ = ("_finish", "_receipt")

    def __init__(self, receipt: Receipt, shard: int, message: WorkRecord, finish: Finish) -> None:
        """Made by the worker."""
        ReadRecord.__init__(self, shard, [message], 0, 0)
        self._receipt = receipt
        self._finish = finish
        self._is_done = False

    @property
    def token(self) -> int:
        """A queue has no tokens."""
        return 0

    @property
    def receive_count(self) -> int:
        """1 for the first delivery."""
        return self._receipt.count

    def ack(self) -> None:
        """Notes that the record is handled."""
        self._finish(self, None)

    def retry(self, reason: object = "", *, after: float | None = None) -> None:
        """Lets the record come again."""
        self._finish(self, Rejection(_reason_of(reason), delay_ms=None if after is None else _delay_ms(after)))

    def postpone(self, seconds: float) -> None:
        """Lets the record come again, and the receive not count."""
        self._finish(self, Rejection(delay_ms=_delay_ms(seconds), unhandled=True))

    def give_up(self, reason: object = "") -> None:
        """Makes the record a dead letter."""
        self._finish(self, Rejection(_reason_of(reason), give_up=True))


def overdue_reason(seconds: float) -> str:
    """The reason for a job that has passed this time limit."""
    return f"the job has passed its time limit of {seconds:g} s"


def _delay_ms(seconds: float) -> int:
    if not 0 <= seconds <= HIDDEN_SECONDS_MAX:
        raise ValueError(f"the delay is {seconds!r}, but must be from 0 to {HIDDEN_SECONDS_MAX} seconds")
    return round(seconds * 1000)


def _reason_of(cause: object) -> str:
    """What the cluster is told about an exception, or about another cause."""
    try:
        text = str(cause)
    except Exception:
        text = "its `__str__` has failed"
    if isinstance(cause, BaseException):
        text = f"{type(cause).__name__}: {text}" if text else type(cause).__name__
    # Protobuf refuses the surrogates that stand for bytes of another encoding.
    return text[:_REASON_CHARACTERS_MAX].encode(errors="replace").decode()


class Held:
    """All receipts of a worker. The caller holds its lock."""

    def __init__(self, bytes_max: int) -> None:
        """Asks for no records while it has `bytes_max`."""
        self._bytes_max = bytes_max
        self.bytes = 0
        #: In the order of their arrival.
        self._receipts: dict[Receipt, None] = {}
        self._waiting: deque[QueueRecord] = deque()
        self._settling: deque[Receipt] = deque()
        #: The receipt that has to run alone.
        self.alone: Receipt | None = None

    def __len__(self) -> int:
        """The number of receipts."""
        return len(self._receipts)

    def room(self, wanted: int) -> int:
        """How many records to receive if idle handlers want so many."""
        is_behind = self._waiting or self.bytes >= self._bytes_max or len(self._settling) >= CALL_RECORDS_MAX
        return 0 if is_behind or self.alone is not None else min(wanted, CALL_RECORDS_MAX)

    def arrive(self, received: ReceivedRecord, finish: Finish) -> None:
        """Notes a record of a Receive."""
        receipt = Receipt(received)
        self._receipts[receipt] = None
        if received.alone:
            self.alone = receipt
        self.bytes += receipt.bytes
        self._waiting.extend(QueueRecord(receipt, received.shard, one, finish) for one in received.records)
        if not received.records:
            self._settling.append(receipt)

    def take(self, limit: int, deadline: float = math.inf) -> list[QueueRecord]:
        """The next records for a handler."""
        if self.alone is not None and len(self._receipts) > 1:
            return []
        batched = takewhile(lambda one: one.receive_count <= _BATCHED_RECEIVES_MAX, self._waiting)
        records = list(islice(batched, limit)) or list(islice(self._waiting, 1))
        for record in records:
            self._waiting.popleft()
            record._receipt.is_begun = True
            record._receipt.deadline = deadline
        return records

    def finish(self, record: QueueRecord, rejection: Rejection | None) -> None:
        """Notes the outcome of a record, unless it has one."""
        receipt = record._receipt
        if record._is_done or not receipt.open:
            return
        record._is_done = True
        # Of packed records, one that is to come again outweighs one that is given up.
        if rejection is not None and (receipt.rejection is None or receipt.rejection.give_up):
            receipt.rejection = rejection
        receipt.open -= 1
        if not receipt.open:
            self._settling.append(receipt)

    def give_back_waiting(self) -> None:
        """Rejects the receipts of which no handler has got a record."""
        for record in self._waiting:
            if not record._receipt.is_begun:
                self.finish(record, _UNHANDLED)
        self._waiting = deque(record for record in self._waiting if record._receipt.is_begun)

    def give_back_all(self) -> int:
        """Rejects all receipts without an outcome. Returns how many of them were begun."""
        self.give_back_waiting()
        self._waiting.clear()
        return self.reject_due(math.inf, _ABANDONED)

    def reject_due(self, now: float, rejection: Rejection) -> int:
        """Rejects the receipts that have no outcome at their deadline. Returns their number."""
        due = [receipt for receipt in self._receipts if receipt.open and receipt.deadline <= now]
        for receipt in due:
            receipt.open, receipt.rejection = 0, receipt.rejection or rejection
        self._settling += due
        return len(due)

    def take_settling(self) -> list[Receipt]:
        """Receipts with the same outcome, for one call. `forget` or `settle_again` follows for each."""
        taken: list[Receipt] = []
        left: deque[Receipt] = deque()
        for receipt in self._settling:
            is_free = receipt.rejection is None or not receipt.is_in_extension
            fits = not taken or (receipt.rejection == taken[0].rejection and len(taken) < CALL_RECORDS_MAX)
            if is_free and fits:
                receipt.is_extendable = False
                taken.append(receipt)
            else:
                left.append(receipt)
        self._settling = left
        return taken

    def settle_again(self, receipt: Receipt) -> None:
        """Notes that the cluster perhaps does not know the outcome."""
        self._settling.append(receipt)

    def forget(self, receipt: Receipt) -> None:
        """Notes that no further call is of use."""
        del self._receipts[receipt]
        if receipt is self.alone:
            self.alone = None
        self.bytes -= receipt.bytes

    def extendable(self) -> list[Receipt]:
        """The receipts that have to stay hidden."""
        return [receipt for receipt in self._receipts if receipt.is_extendable]
