"""Creating, describing and deleting streams, and changing their number of shards."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Literal

from thalweg._calls import Service, time_of
from thalweg._cluster import Cluster
from thalweg._errors import AlreadyExistsError, StreamNotFoundError, ThalwegError
from thalweg._proto import stream_pb2

# How far the clock of this machine may be from those of the nodes.
_CLOCK_DIFFERENCE_MAX = timedelta(minutes=1)


@dataclass(frozen=True)
class Stream:
    """A stream."""

    name: str
    #: `updating` means that shards are being split or merged. Records are written and read meanwhile.
    status: Literal["creating", "active", "updating", "deleting", "unknown"]
    #: The number of open shards.
    shards: int
    retention_hours: int
    #: The number of nodes that keep each record.
    replication: int
    #: Most bytes of a record, data and partition key together.
    record_bytes_max: int
    created: datetime


class Streams:
    """The streams of a cluster."""

    def __init__(self, cluster: Cluster | None = None, *, timeout: float = 10.0) -> None:
        """Uses the cluster that the environment names by default. `timeout` limits each call, in seconds."""
        self._service = Service("StreamService", cluster or Cluster(), timeout)

    def create(
        self,
        stream: str,
        shards: int = 1,
        *,
        retention_hours: int | None = None,
        replication: int | None = None,
        record_bytes_max: int | None = None,
        exist_ok: bool = False,
    ) -> Stream:
        """Creates a stream, and returns when records can be written to it.

        shards: the number of shards. It limits how many workers of a consumer group can share the stream.
        retention_hours: how long records stay readable. Default: 24.
        replication: the number of nodes that keep each record. Default: 3, or all nodes if there are fewer.
        record_bytes_max: most bytes of a record, data and partition key together. Default: 1 MiB; at most 10 MiB.
        exist_ok: whether a stream that exists is returned as it is. Otherwise `AlreadyExistsError` is raised.
        """
        request = stream_pb2.CreateStreamRequest(
            name=stream,
            shard_count=_at_least_one("shards", shards),
            retention_hours=_at_least_one("retention_hours", retention_hours),
            replication=_at_least_one("replication", replication),
            record_bytes_max=_at_least_one("record_bytes_max", record_bytes_max),
        )
        began = datetime.now(timezone.utc)
        try:
            return _stream(self._service.call("CreateStream", request, stream_pb2.CreateStreamResponse).stream)
        except AlreadyExistsError as error:
            if not exist_ok and not error.perhaps_applied:
                raise
            try:
                existing = self.describe(stream)
            except ThalwegError as failure:
                failure.perhaps_applied |= error.perhaps_applied
                raise
            # An earlier attempt of this call may have made the stream, and its answer was lost.
            if exist_ok or existing.created > began - _CLOCK_DIFFERENCE_MAX:
                return existing
            error.perhaps_applied = False
            raise

    def describe(self, stream: str) -> Stream:
        """Returns the state and the settings of a stream."""
        request = stream_pb2.DescribeStreamRequest(name=stream)
        return _stream(self._service.call("DescribeStream", request, stream_pb2.DescribeStreamResponse).stream)

    def list(self) -> Sequence[Stream]:
        """Returns all streams, ordered by name."""
        found: list[Stream] = []
        request = stream_pb2.ListStreamsRequest(page_size=1000)
        while True:
            page = self._service.call("ListStreams", request, stream_pb2.ListStreamsResponse)
            found += map(_stream, page.streams)
            if not page.next_page_token:
                return tuple(found)
            request.page_token = page.next_page_token

    def delete(self, stream: str) -> None:
        """Deletes a stream with its records and consumer groups."""
        request = stream_pb2.DeleteStreamRequest(name=stream)
        self._service.call("DeleteStream", request, stream_pb2.DeleteStreamResponse, done=StreamNotFoundError)

    def set_shards(self, stream: str, shards: int) -> None:
        """Splits and merges shards until the stream has this number. Writers and workers go on meanwhile.

        Returns when this has begun. `describe` tells how far it is.
        """
        request = stream_pb2.UpdateShardCountRequest(name=stream, target_shard_count=_at_least_one("shards", shards))
        self._service.call("UpdateShardCount", request, stream_pb2.UpdateShardCountResponse)


def _at_least_one(name: str, given: int | None) -> int:
    """What the request has for a setting. The cluster takes 0 as its default."""
    if given is None:
        return 0
    if not 1 <= given < 2**32:
        raise ValueError(f"`{name}` is {given}, but must be at least 1")
    return given


_STATUSES: dict[int, Literal["creating", "active", "updating", "deleting"]] = {
    stream_pb2.STREAM_STATUS_CREATING: "creating",
    stream_pb2.STREAM_STATUS_ACTIVE: "active",
    stream_pb2.STREAM_STATUS_UPDATING: "updating",
    stream_pb2.STREAM_STATUS_DELETING: "deleting",
}


def _stream(stream: stream_pb2.StreamSummary) -> Stream:
    return Stream(
        name=stream.name,
        status=_STATUSES.get(stream.status, "unknown"),
        shards=stream.open_shard_count,
        retention_hours=stream.retention_hours,
        replication=stream.replication,
        record_bytes_max=stream.record_bytes_max,
        created=time_of(stream.created_ms),
    )
