"""What outlasts the calls of a worker: how batches fill, which shards are paused, and the events for the program.

Holds: each lease has an `assigned` event before its first record, and one other event after its last record. Events
come one at a time, and never while a handler has a record of their shard.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from thalweg._session import LaneName, Lease

# How long a handler or the listener may take before the worker stops reporting its batch wait.
_BUSY_SECONDS_MAX = 10.0


@dataclass(frozen=True)
class ShardEvent:
    """A change of a worker's shards."""

    #: `revoked`: the shard is moving, or the worker is stopping. `ended`: it was split or merged, and its children wait
    #: for its acknowledgements. `lost`: the worker no longer has it, and acknowledgements have no effect.
    kind: Literal["assigned", "revoked", "ended", "lost"]
    shard: int
    #: As `Record.token`.
    token: int


class Shards:
    """Guarded by the lock of the worker."""

    def __init__(self, *, has_listener: bool = False) -> None:
        """Without a listener, there are no events."""
        self.max_records = 1
        self.max_wait = 0.0
        self.are_all_paused = False
        #: The shards that were paused or resumed by their numbers.
        self._paused: dict[int, bool] = {}
        self._has_listener = has_listener
        #: A lease for each event that the program has not finished, in order.
        self.events: list[Lease] = []
        self._notifying: Lease | None = None
        #: When each running call of the program began: a handler's by its lane, and the listener's by its lease.
        self._busy_since: dict[LaneName | Lease, float] = {}

    def begin_call(self, key: LaneName | Lease) -> None:
        """Notes that a handler or the listener is about to be called."""
        if self.max_wait:
            self._busy_since[key] = time.monotonic()

    def end_call(self, key: LaneName | Lease) -> None:
        """Notes that the call has returned."""
        self._busy_since.pop(key, None)

    def reported_wait(self, now: float) -> float:
        """The batch wait for a heartbeat. It is 0 while the program is stuck, because the wait would hide that."""
        is_stuck = now - min(self._busy_since.values(), default=now) > _BUSY_SECONDS_MAX
        return 0.0 if is_stuck else self.max_wait

    def set_paused(self, shards: tuple[int, ...], *, is_paused: bool) -> None:
        """Pauses or resumes these shards; without any, all."""
        if not shards:
            self.are_all_paused = is_paused
            self._paused.clear()
        self._paused |= dict.fromkeys(shards, is_paused)

    def may_run(self, lease: Lease) -> bool:
        """Whether handlers may get records of the lease."""
        return lease.is_announced and not self.is_paused(lease)

    def is_paused(self, lease: Lease) -> bool:
        """A shard without a setting has that of its nearest ancestor."""
        if not self._paused:
            return self.are_all_paused
        settings = (self._paused[shard] for shard in (lease.shard, *lease.ancestors) if shard in self._paused)
        return next(settings, self.are_all_paused)

    def open(self, lease: Lease) -> None:
        """Queues the first event of a lease."""
        lease.is_announced = not self._has_listener
        lease.is_open = self._has_listener
        if lease.is_open:
            self.events.append(lease)

    def close(self, lease: Lease) -> None:
        """Queues the last event of a lease, once."""
        if not lease.is_announced and lease.has_ended and lease is not self._notifying:
            self.events = [other for other in self.events if other is not lease]
        elif lease.is_open:
            self.events.append(lease)
        lease.is_open = False

    def begin_event(self, busy: set[LaneName]) -> ShardEvent | None:
        """The next event, if one is due. `end_event` has to follow."""
        if not self.events or self._notifying is not None:
            return None
        blocked = {shard for shard, _ in busy}
        for lease in self.events:
            if lease.shard not in blocked and not (lease.is_announced and (lease.held or lease.lanes)):
                self._notifying = lease
                self.begin_call(lease)
                return ShardEvent(_kind(lease), lease.shard, lease.token)
            blocked.add(lease.shard)
        return None

    def end_event(self) -> None:
        """Notes that the listener has returned."""
        lease, self._notifying = self._notifying, None
        assert lease is not None, "an event has begun"
        self.end_call(lease)
        self.events.remove(lease)
        lease.is_announced = True
        lease.session.offer(lease)


def _kind(lease: Lease) -> Literal["assigned", "revoked", "ended", "lost"]:
    if not lease.is_announced:
        return "assigned"
    if lease.is_complete:
        return "ended"
    return "lost" if lease.has_ended else "revoked"
