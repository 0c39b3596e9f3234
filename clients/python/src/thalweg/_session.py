"""What a worker has of its shards during one Work call. No network: messages go in and out.

A lane has records that are handled one after the other: those of a shard, or those of one partition key in it.

Holds: an acknowledgement is sent only when all earlier records of its lease are handled. Records of a lease that has
ended are not handed out.
"""

from __future__ import annotations

import math
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence

from thalweg._errors import InvalidRequestError
from thalweg._http2 import Sending
from thalweg._proto.groups_pb2 import Ack, Batch, Heartbeat, Join, Release, WorkRecord, WorkRequest, WorkResponse
from thalweg._record import ReadRecord
from thalweg._shards import Shards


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

    def __init__(self, session: Session, lease_id: int, shard: int, token: int, ancestors: Sequence[int] = ()) -> None:
        """Begins without records."""
        self.session = session
        self.id = lease_id
        self.shard = shard
        self.token = token
        self.ancestors = ancestors
        #: All records from the oldest that is not acknowledged, as they are in the shard.
        self.unacked: deque[Record] = deque()
        #: Those of them that are not handed out.
        self.lanes: dict[LaneName, Lane] = {}
        self.is_revoked = False
        #: The records after `unacked`, which wait for a fuller batch until `due_at`, or for the end of a pause.
        self.held: list[Record] = []
        self.due_at = 0.0
        #: If each key has its own batches, the sizes of those that are filling.
        self.key_counts: Counter[str] = Counter()
        #: Whether the program has had the first event, and whether the last one has yet to be queued.
        self.is_announced = False
        self.is_open = False
        #: Whether the program gets all records up to the end of the shard.
        self.is_complete = False
        self.has_ended = False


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
        shards: Shards | None = None,
    ) -> None:
        """Calls `on_arrival` when there may be a record to take, and `wake` when there is a request to send.

        It has the lock then. `by_key` lets records of one shard overtake each other if their partition keys differ.
        """
        self._lock = lock
        self._on_arrival = on_arrival
        self._by_key = by_key
        self._shards = shards or Shards()
        self._wake = wake
        self._join: Join | None = join
        self._leases: dict[int, Lease] = {}
        #: Lanes with waiting records. They take turns.
        self._ready: deque[Lane] = deque()
        #: The newest record of each lease whose acknowledgement is not sent yet.
        self._acks: dict[int, Record] = {}
        self._releases: list[int] = []
        self._is_heartbeat_due = False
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
                return WorkRequest(heartbeat=self._heartbeat())
            return Sending.FINISHED if self._is_leaving else Sending.NONE_YET

    def _heartbeat(self) -> Heartbeat:
        """Reports the waits that the program has chosen, so that the group does not count as late because of them."""
        return Heartbeat(
            batch_wait_ms=math.ceil(self._shards.reported_wait(time.monotonic()) * 1000),
            paused_leases=[number for number, lease in self._leases.items() if self._shards.is_paused(lease)],
        )

    def receive(self, response: WorkResponse) -> None:
        """Notes a message of the node."""
        with self._lock:
            kind = response.WhichOneof("what")
            if kind == "leased":
                leased = response.leased
                self._leases[leased.lease] = Lease(self, leased.lease, leased.shard, leased.token, leased.ancestors)
                if not self._is_stopping:
                    self._shards.open(self._leases[leased.lease])
            elif kind == "batch" and (lease := self._receiving(response.batch.lease)):
                self._take_batch(lease, response.batch)
            elif kind == "flush" and (lease := self._receiving(response.flush.lease)):
                lease.due_at = 0.0
                self.offer(lease)
                if response.flush.is_shard_end:
                    lease.is_complete = True
                    self._shards.close(lease)
            elif kind == "revoking":
                self._revoke(response.revoking.lease)
            elif kind == "lost":
                self._end(response.lost.lease)
            elif kind == "finished":
                self._end(response.finished.lease, is_complete=True)
            elif kind == "heartbeat":
                # Only as an answer, because an older node refuses it.
                self._is_heartbeat_due = True
                self._wake()
            # `committed` needs no answer, and later versions may send further messages.
            if self._shards.events or self._is_stopping:
                self._on_arrival()

    def offer(self, lease: Lease) -> None:
        """Lets handlers take the held records that are due: full batches, and after the waiting time the rest."""
        if self._shards.may_run(lease):
            rest = len(lease.held) if self._by_key else len(lease.held) % self._shards.max_records
            self._offer_first(lease, len(lease.held) - (rest if time.monotonic() < lease.due_at else 0))

    def offer_due(self) -> float | None:
        """Offers the batches that have waited long enough. Returns when the next one has."""
        if not self._shards.max_wait:
            return None
        with self._lock:
            now = time.monotonic()
            holding = [lease for lease in self._leases.values() if lease.held]
            for lease in holding:
                self.offer(lease)
            return min((lease.due_at for lease in holding if lease.due_at > now), default=None)

    def apply_pauses(self) -> None:
        """Follows a change of the paused shards. The caller holds the lock."""
        for lease in filter(None, map(self._receiving, self._leases)):
            if not self._shards.may_run(lease):
                self._withhold(lease)
            self.offer(lease)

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
            if not ready or self._is_stopping or self._shards.events:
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
            for lease in filter(None, map(self._receiving, self._leases)):
                self._hand_over(lease)
            self._is_stopping = True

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
            for lease_id in list(self._leases):
                self._end(lease_id)

    def after_fork(self) -> None:
        """Leaves the shards to the parent process."""
        self._is_foreign = True
        self.end()

    def _receiving(self, lease_id: int) -> Lease | None:
        """The lease, if it still accepts records."""
        lease = self._leases.get(lease_id)
        return None if lease is None or lease.is_revoked or self._is_stopping else lease

    def _take_batch(self, lease: Lease, batch: Batch) -> None:
        messages, behind = batch.records, batch.millis_behind_latest
        # A new batch begins with this message, unless it only adds to one that is filling.
        if not lease.held or (not self._by_key and len(lease.held) + len(messages) >= self._shards.max_records):
            lease.due_at = time.monotonic() + self._shards.max_wait
            lease.key_counts.clear()
        if self._by_key and self._shards.max_wait:
            keys = [message.partition_key for message in messages]
            lease.key_counts.update(keys)
            if any(lease.key_counts[key] >= self._shards.max_records for key in keys):
                lease.due_at = 0.0
        lease.held += [Record(lease, messages, place, behind) for place in range(len(messages))]
        self.offer(lease)

    def _offer_first(self, lease: Lease, count: int) -> None:
        if not count:
            return
        records, lease.held = lease.held[:count], lease.held[count:]
        lease.unacked += records
        if self._by_key:
            for record in records:
                self._lane(lease, record).waiting.append(record)
        else:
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
            if self._receiving(lease_id):
                self._hand_over(lease)
            lease.is_revoked = True
            self._release_if_handled(lease)

    def _hand_over(self, lease: Lease) -> None:
        """Leaves the waiting records to the next owner of the shard, except for a batch that was filling."""
        self._withhold(lease)
        if self._shards.max_wait and self._shards.may_run(lease):
            is_filling = self._by_key and time.monotonic() < lease.due_at
            self._offer_first(lease, len(lease.held) if is_filling else min(len(lease.held), self._shards.max_records))
        lease.is_complete &= not lease.held
        lease.held = []
        self._shards.close(lease)

    def _withhold(self, lease: Lease) -> None:
        """Takes back the records after the last one that is handed out.

        Earlier ones are still handled here. Otherwise that one would come again, since acknowledgements have no gaps.
        """
        untaken = []
        while lease.unacked and not lease.unacked[-1]._is_taken:
            untaken.append(lease.lanes[lane_name(lease.unacked.pop(), by_key=self._by_key)].waiting.pop())
        lease.held[:0] = reversed(untaken)
        lease.lanes = {name: lane for name, lane in lease.lanes.items() if lane.waiting}
        self._ready = deque(lane for lane in self._ready if lane.waiting)

    def _release_if_handled(self, lease: Lease) -> None:
        if lease.is_revoked and not lease.unacked:
            self._releases.append(lease.id)
            self._wake()
            del self._leases[lease.id]

    def _end(self, lease_id: int, *, is_complete: bool = False) -> None:
        lease = self._leases.pop(lease_id, None)
        if lease is not None:
            self._forget_waiting(lease)
            self._acks.pop(lease_id, None)
            lease.held = []
            lease.has_ended = True
            lease.is_complete = is_complete
            self._shards.close(lease)

    def _forget_waiting(self, lease: Lease) -> None:
        if lease.lanes:
            lease.lanes.clear()
            self._ready = deque(lane for lane in self._ready if lane.lease is not lease)
