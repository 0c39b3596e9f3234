"""What a worker has of its shards during one Work call. No network: messages go in and out.

A lane has records that are handled one after the other: those of a shard, or those of one partition key in it.

Holds: an acknowledgement is sent only when all earlier records of its lease are handled. Records of a lease that has
ended are not handed out.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Sequence

from thalweg._errors import InvalidRequestError
from thalweg._http2 import Sending
from thalweg._proto.groups_pb2 import Ack, Batch, Heartbeat, Join, Release, WorkRecord, WorkRequest, WorkResponse
from thalweg._record import ReadRecord

_log = logging.getLogger("thalweg")


class Record(ReadRecord):
    """A record of a worker."""

    __slots__ = ("_is_done", "_is_taken", "_lease")

    def __init__(self, lease: Lease, messages: Sequence[WorkRecord], place: int, millis_behind_latest: int) -> None:
        """Made by the worker."""
        # A call of the base class would take as long as all of this.
        self._shard = lease.shard
        self._messages = messages
        self._place = place
        self._millis_behind_latest = millis_behind_latest
        self._lease = lease
        self._is_taken = False
        self._is_done = False

    @property
    def token(self) -> int:
        """Never falls for a partition key.

        A store that refuses lower tokens than it has seen is safe from a worker that has lost its shard without
        noticing. Records of a queue have 0.
        """
        return self._lease.token

    @property
    def receive_count(self) -> int:
        """How often a queue has handed the record out: 1 the first time. A consumer group does not count, and has 0."""
        return 0

    def ack(self) -> None:
        """Notes that the record is handled, so that it is not delivered again.

        May be called from any thread, in any order, and more than once. The position of the consumer group moves when
        all earlier records of the shard are acknowledged too.
        """
        self._lease.session.acknowledge([self])

    def retry(self, reason: object = "", *, after: float | None = None) -> None:
        """Gives a record of a queue back. It comes again `after` so many seconds, by default after the queue's pause.

        If this was its last receive, it becomes a dead letter with `reason`: a text or an exception.
        """
        raise _no_queue("retry")

    def postpone(self, seconds: float) -> None:
        """Gives a record of a queue back for so long without an attempt. The receive does not count."""
        raise _no_queue("postpone")

    def give_up(self, reason: object = "") -> None:
        """Makes a record of a queue a dead letter at once. `reason` is a text or an exception."""
        raise _no_queue("give_up")


def _no_queue(method: str) -> InvalidRequestError:
    message = f"`{method}` needs a worker with `queue=True`, because a consumer group processes records in order"
    return InvalidRequestError(message, reason="INVALID_ARGUMENT")


def acknowledge(records: Sequence[Record]) -> None:
    """Notes that records of one lane are handled."""
    records[0]._lease.session.acknowledge(records)


class Lease:
    """One shard in the hands of this worker."""

    __slots__ = ("id", "is_revoked", "lanes", "session", "shard", "token", "unacked")

    def __init__(self, session: Session, lease_id: int, shard: int, token: int) -> None:
        """Begins without records."""
        self.session = session
        self.id = lease_id
        self.shard = shard
        self.token = token
        #: All records from the oldest that is not acknowledged, as they are in the shard.
        self.unacked: deque[Record] = deque()
        #: Those of them that are not handed out.
        self.lanes: dict[LaneName, Lane] = {}
        self.is_revoked = False


#: The shard, and the partition key if only its records have to stay in order.
LaneName = tuple[int, str | None]


def lane_name(record: Record, *, by_key: bool) -> LaneName:
    """The lane of a record. It is the same in later calls."""
    return (record.shard, record.partition_key if by_key else None)


class Lane:
    """Records that wait and are handled one after the other."""

    __slots__ = ("lease", "name", "waiting")

    def __init__(self, lease: Lease, name: LaneName) -> None:
        """Begins without records."""
        self.lease = lease
        self.name = name
        self.waiting: deque[Record] = deque()


class Session:
    """The state of one call. All methods are safe for use by several threads."""

    def __init__(
        self,
        join: Join,
        lock: threading.RLock,
        on_arrival: Callable[[], None],
        wake: Callable[[], None] = lambda: None,
        *,
        by_key: bool,
    ) -> None:
        """Calls `on_arrival` when there may be a record to take, and `wake` when there is a request to send.

        It has the lock then. `by_key` lets records of one shard overtake each other if their partition keys differ.
        """
        self._lock = lock
        self._on_arrival = on_arrival
        self._by_key = by_key
        self._wake = wake
        self._join: Join | None = join
        self._leases: dict[int, Lease] = {}
        #: Lanes with waiting records. They take turns.
        self._ready: deque[Lane] = deque()
        #: The newest record of each lease whose acknowledgement is not sent yet.
        self._acks: dict[int, Record] = {}
        self._releases: list[int] = []
        self._is_heartbeat_due = False
        self._is_blocked = False
        self._is_stopping = False
        self._is_leaving = False
        self._has_ended = False
        #: Whether this is the copy of a child process.
        self._is_foreign = False

    def next_request(self) -> WorkRequest | Sending:
        """The next message for the node. After `leave` there are no more when all are sent."""
        with self._lock:
            if self._join is not None:
                join, self._join = self._join, None
                return WorkRequest(join=join)
            if self._acks:
                lease = next(iter(self._acks))
                last = self._acks.pop(lease)
                sub_sequence_number = last.sub_sequence_number or 0
                ack = Ack(lease=lease, up_to=last.sequence_number, sub_sequence_number=sub_sequence_number)
                return WorkRequest(ack=ack)
            if self._releases:
                return WorkRequest(release=Release(lease=self._releases.pop(0)))
            if self._is_heartbeat_due:
                self._is_heartbeat_due = False
                return WorkRequest(heartbeat=Heartbeat())
            return Sending.FINISHED if self._is_leaving else Sending.NONE_YET

    def receive(self, response: WorkResponse) -> None:
        """Notes a message of the node."""
        with self._lock:
            kind = response.WhichOneof("what")
            if kind == "leased":
                leased = response.leased
                self._leases[leased.lease] = Lease(self, leased.lease, leased.shard, leased.token)
            elif kind == "batch":
                lease = self._leases.get(response.batch.lease)
                if lease is not None and not lease.is_revoked and not self._is_stopping:
                    self._take_batch(lease, response.batch)
            elif kind == "revoking":
                self._revoke(response.revoking.lease)
            elif kind == "lost":
                self._end(response.lost.lease)
            elif kind == "finished":
                self._end(response.finished.lease)
            elif kind == "heartbeat":
                if response.heartbeat.problem and not self._is_blocked:
                    _log.warning("the worker is waiting: %s", response.heartbeat.problem)
                self._is_blocked = bool(response.heartbeat.problem)
                # Only as an answer, because an older node refuses it.
                self._is_heartbeat_due = True
                self._wake()
            # `committed` needs no answer, and later versions may send further messages.

    def take(self, busy: set[LaneName], limit: int) -> list[Record]:
        """The next records, at most `limit`, of a lane that is not in `busy`. Empty if there are none."""
        with self._lock:
            for _ in range(len(self._ready)):
                lane = self._ready.popleft()
                if lane.name in busy:
                    self._ready.append(lane)
                    continue
                records = [lane.waiting.popleft() for _ in range(min(limit, len(lane.waiting)))]
                for record in records:
                    record._is_taken = True
                if lane.waiting:
                    self._ready.append(lane)
                else:
                    del lane.lease.lanes[lane.name]
                return records
            return []

    def step(self, done: Record) -> Record | None:
        """`acknowledge` and `take` for one record each, as a loop needs them; `None` if there is none at once.

        Only does the usual case by itself, because that is most of what a loop costs.
        """
        lease = done._lease
        with self._lock:
            unacked, ready = lease.unacked, self._ready
            is_usual = ready and lease.id in self._acks and len(unacked) > 1 and unacked[0] is done
            if is_usual and not unacked[1]._is_done:
                done._is_done = True
                self._acks[lease.id] = unacked.popleft()
            else:
                self.acknowledge([done])
            if not ready or self._is_stopping:
                return None
            lane = ready[0]
            record = lane.waiting.popleft()
            record._is_taken = True
            if lane.waiting:
                ready.rotate(-1)
            else:
                del lane.lease.lanes[ready.popleft().name]
            return record

    def is_urgent(self) -> bool:
        """Whether a request must not wait: the program has no records left, or another member waits for a shard."""
        return not self._ready or bool(self._releases) or self._is_leaving

    def has_lease(self) -> bool:
        """Whether the worker has a shard."""
        return bool(self._leases)

    def has_waiting(self) -> bool:
        """Whether there are records that are not handed out, also in busy lanes."""
        return bool(self._ready)

    def acknowledge(self, records: Sequence[Record]) -> None:
        """Notes that records of one lane are handled."""
        if self._is_foreign:
            message = "the record was received before the process forked: only its parent can acknowledge it"
            raise InvalidRequestError(message, reason="INVALID_ARGUMENT")
        with self._lock:
            lease = records[0]._lease
            for record in records:
                record._is_done = True
            # The records of a lease that has ended are delivered again, with another lease.
            if self._has_ended or lease.id not in self._leases:
                return
            last = None
            while lease.unacked and lease.unacked[0]._is_done:
                last = lease.unacked.popleft()
            if last is not None:
                is_first = not self._acks
                self._acks[lease.id] = last
                # Otherwise the thread that sends is awake, or will be after its pause.
                if is_first or not self._ready:
                    self._wake()
            self._release_if_handled(lease)

    def stop(self) -> None:
        """Drops the records that the next owners of the shards get, and accepts no more."""
        with self._lock:
            self._is_stopping = True
            for lease in self._leases.values():
                self._drop_untaken(lease)

    def leave(self) -> None:
        """Sends what is acknowledged, and then closes this side of the call."""
        with self._lock:
            self._is_leaving = True
            self._wake()

    def end(self) -> None:
        """Notes that the call has ended. Its records are delivered again by the next one."""
        with self._lock:
            self._has_ended = True
            self._ready.clear()
            self._leases.clear()

    def after_fork(self) -> None:
        """Leaves the shards to the parent process."""
        self._is_foreign = True
        self.end()

    def _take_batch(self, lease: Lease, batch: Batch) -> None:
        messages, behind = batch.records, batch.millis_behind_latest
        records = [Record(lease, messages, place, behind) for place in range(len(messages))]
        lease.unacked += records
        if self._by_key:
            for record in records:
                self._lane(lease, record).waiting.append(record)
        elif records:
            self._lane(lease, records[0]).waiting += records
        self._on_arrival()

    def _lane(self, lease: Lease, record: Record) -> Lane:
        """The lane to which a record is about to be added."""
        name = lane_name(record, by_key=self._by_key)
        lane = lease.lanes.get(name)
        if lane is None:
            lane = lease.lanes[name] = Lane(lease, name)
            self._ready.append(lane)
        return lane

    def _revoke(self, lease_id: int) -> None:
        """Another member gets the shard."""
        lease = self._leases.get(lease_id)
        if lease is not None:
            lease.is_revoked = True
            self._drop_untaken(lease)
            self._release_if_handled(lease)

    def _drop_untaken(self, lease: Lease) -> None:
        """Forgets the records after the last one that is handed out. The next owner of the shard gets them.

        Earlier ones are still handled here. Otherwise that one would come again, since acknowledgements have no gaps.
        """
        while lease.unacked and not lease.unacked[-1]._is_taken:
            lease.lanes[lane_name(lease.unacked.pop(), by_key=self._by_key)].waiting.pop()
        lease.lanes = {name: lane for name, lane in lease.lanes.items() if lane.waiting}
        self._ready = deque(lane for lane in self._ready if lane.waiting)

    def _release_if_handled(self, lease: Lease) -> None:
        if lease.is_revoked and not lease.unacked:
            self._releases.append(lease.id)
            self._wake()
            del self._leases[lease.id]

    def _end(self, lease_id: int) -> None:
        lease = self._leases.pop(lease_id, None)
        if lease is not None:
            self._forget_waiting(lease)
            self._acks.pop(lease_id, None)

    def _forget_waiting(self, lease: Lease) -> None:
        if lease.lanes:
            lease.lanes.clear()
            self._ready = deque(lane for lane in self._ready if lane.lease is not lease)
