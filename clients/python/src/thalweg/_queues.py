"""Creating, describing, purging and deleting queues, and their dead letters."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from thalweg import _errors
from thalweg._calls import Service, duration_ms, time_of
from thalweg._cluster import Cluster
from thalweg._groups import Start, start_message
from thalweg._proto import groups_pb2 as proto

_PEEKED_MAX = 100


@dataclass(frozen=True)
class Queue:
    """A queue, with the settings of `Queues.create`."""

    name: str
    stream: str
    visibility: float
    max_receives: int
    delay: float
    time_limit: float
    paused: bool
    created: datetime


@dataclass(frozen=True)
class QueueDescription:
    """A queue, and how many of its records are in each state."""

    queue: Queue
    #: A worker could get them now. If `has_more_visible` is set, there are more than were counted.
    visible: int
    has_more_visible: bool
    #: They are being handled, or wait for a retry.
    in_flight: int
    delayed: int
    dead_letters: int
    #: These shards have not answered, and are missing in the counts.
    unknown_shards: tuple[int, ...]


@dataclass(frozen=True)
class DeadLetter:
    """A record that a queue has given up."""

    sequence_number: str
    arrived: datetime
    receive_count: int
    reason: str


class Queues:
    """The queues of a cluster."""

    def __init__(self, cluster: Cluster | None = None, *, timeout: float = 10.0) -> None:
        """Uses the cluster that the environment names by default. `timeout` limits each call, in seconds."""
        self._service = Service("QueueService", cluster or Cluster(), timeout)

    def create(
        self,
        stream: str,
        queue: str,
        *,
        start: Start = "trim-horizon",
        visibility: float | None = None,
        max_receives: int | None = None,
        delay: float | None = None,
        time_limit: float | None = None,
    ) -> Queue:
        """Creates a queue. If it exists with the same settings and start, nothing changes.

        visibility: seconds after which the records of a worker that has died come again. Default: 30.
        max_receives: after so many receives, a record becomes a dead letter; with 0, never. Default: 6.
        delay: seconds from the arrival of a record until a worker may get it. Default: 0.
        time_limit: seconds after which workers fail a job. Default: 0, for no limit.
        """
        settings = proto.QueueSettings(visibility_ms=duration_ms(visibility, "visibility"), max_receives=max_receives)
        timing = proto.QueueTiming(
            delay_ms=duration_ms(delay, "delay"), time_limit_ms=duration_ms(time_limit, "time_limit")
        )
        request = proto.CreateQueueRequest(
            queue=queue, stream_name=stream, start=start_message(start), settings=settings, timing=timing
        )
        made = self._service.call("CreateQueue", request, proto.CreateQueueResponse).queue
        _errors.check_kept(
            f"queue `{queue}`",
            delay=made.timing.delay_ms >= timing.delay_ms,
            time_limit=made.timing.time_limit_ms >= timing.time_limit_ms,
        )
        return _queue(made)

    def describe(self, queue: str) -> QueueDescription:
        """Returns the settings of a queue, and counts its records."""
        request = proto.DescribeQueueRequest(queue=queue)
        described = self._service.call("DescribeQueue", request, proto.DescribeQueueResponse)
        counts = described.counts
        return QueueDescription(
            queue=_queue(described.queue),
            visible=counts.visible,
            has_more_visible=counts.has_more_visible,
            in_flight=counts.in_flight,
            delayed=counts.delayed,
            dead_letters=counts.visible_dead_letters + counts.in_flight_dead_letters,
            unknown_shards=tuple(described.unknown_shards),
        )

    def purge(self, queue: str) -> None:
        """Lets a queue forget all its records and dead letters. The stream keeps them, and workers go on."""
        request = proto.SeekQueueRequest(queue=queue, start=start_message("latest"))
        # A second attempt would pass over the records since the first.
        self._service.call("SeekQueue", request, proto.SeekQueueResponse, is_idempotent=False)

    def delete(self, queue: str) -> None:
        """Deletes a queue. A worker that starts later creates it anew, and runs all jobs again: see `purge`."""
        request = proto.DeleteQueueRequest(queue=queue)
        self._service.call("DeleteQueue", request, proto.DeleteQueueResponse, done=_errors.QueueNotFoundError)

    def dead_letters(self, queue: str) -> Sequence[DeadLetter]:
        """Returns up to 100 dead letters, and changes nothing."""
        request = proto.PeekDeadLettersRequest(queue=queue, limit=_PEEKED_MAX)
        letters = self._service.call("PeekDeadLetters", request, proto.PeekDeadLettersResponse).letters
        return tuple(
            DeadLetter(one.sequence_number, time_of(one.arrived_ms), one.receive_count, one.reason) for one in letters
        )

    def restore_dead_letter(self, queue: str, sequence_number: str) -> None:
        """Makes a dead letter a job again, as if it had never been received."""
        self._change("Restore", proto.RestoreRequest(queue=queue, receipts=[sequence_number]))

    def drop_dead_letter(self, queue: str, sequence_number: str) -> None:
        """Removes a dead letter from its queue."""
        self._change("Ack", proto.AckRequest(queue=queue, receipts=[sequence_number], dead_letters=True))

    def _change(self, name: str, request: proto.RestoreRequest | proto.AckRequest) -> None:
        # A second attempt would not find the dead letter.
        for failed in self._service.call(name, request, proto.ReceiptsResponse, is_idempotent=False).failed:
            message = f"dead letter {request.receipts[0]} of queue `{request.queue}`: {failed.message}"
            if failed.failure == proto.RECEIPT_FAILURE_UNKNOWN:
                raise _errors.from_reason("OUTCOME_UNKNOWN", message, perhaps_applied=True)
            remedy = "check that `dead_letters` lists it, and that all nodes are upgraded"
            raise _errors.from_reason("INVALID_ARGUMENT", f"{message}; {remedy}")


def _queue(queue: proto.Queue) -> Queue:
    return Queue(
        name=queue.name,
        stream=queue.stream_name,
        visibility=queue.settings.visibility_ms / 1000,
        max_receives=queue.settings.max_receives,
        delay=queue.timing.delay_ms / 1000,
        time_limit=queue.timing.time_limit_ms / 1000,
        paused=queue.paused,
        created=time_of(queue.created_ms),
    )
