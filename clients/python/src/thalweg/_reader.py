"""Reading a stream without a consumer group: what it has, a part of it, or what comes from now on."""

from __future__ import annotations

import operator
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from types import TracebackType

from thalweg._calls import millis_of
from thalweg._cluster import Cluster
from thalweg._monitor import Stats
from thalweg._proto.groups_pb2 import GroupStart
from thalweg._proto.plain_pb2 import FollowEnd, FollowRequest, FollowResponse
from thalweg._reading import Reading
from thalweg._record import ReadRecord
from thalweg._time_slice import TimeSlice

_LAST_MAX = 100_000


def read(
    stream: str,
    *,
    start: datetime | None = None,
    end: datetime | None = None,
    last: int | None = None,
    follow: bool = False,
    shard: int | None = None,
    whole_records: bool = False,
    cluster: Cluster | None = None,
    timeout: float = 10.0,
) -> Reader:
    """Reads a stream without a consumer group. Returns the records, for a loop.

    ```python
    for record in thalweg.read("orders", last=100):
        print(record.partition_key, record.data)
    ```

    Without further arguments, these are all records that the stream has now, from the oldest on.

    start: leaves out the records that arrived before this time.
    end: leaves out the records that arrived at this time or later. It may not be in the future.
    last: begins with this number of the newest records, at most 100,000.
    follow: goes on with new records until the program leaves the loop. Without `start` and `last`, it begins with them.
    shard: reads only this one.
    whole_records: whether records in which the Kinesis Producer Library has packed others come as they are in the
        stream. Otherwise the packed ones come.
    cluster: by default the one that the environment names.
    timeout: seconds without an answer after which reading fails. With `follow`, this holds until it has begun. Later it
        connects again for as long as it takes.
    """
    if not isinstance(stream, str):
        raise TypeError(f"the stream is a {type(stream).__name__}, but must be the stream's name")
    if start is not None and last is not None:
        raise ValueError("`start` and `last` both set the start position: use only one of them")
    if end is not None and follow:
        raise ValueError("`follow` reads indefinitely and cannot be combined with `end`: use only one of them")
    if timeout <= 0:
        raise ValueError("`timeout` must be above 0")
    request = FollowRequest(stream_name=stream, shard=shard, whole_records=whole_records)
    if last is not None:
        request.last = _checked_last(last)
    if start is not None:
        request.start.at_timestamp_ms = _millis(start, "start")
        request.exact_start = start > datetime.now(start.tzinfo)
    else:
        # A node of an earlier version does not know `last`, and must not send everything.
        is_new = follow or last is not None
        request.start.CopyFrom(GroupStart(latest=True) if is_new else GroupStart(trim_horizon=True))
    if end is not None:
        request.end.at_timestamp_ms = _millis(end, "end")
        if start is not None and end < start:
            raise ValueError(f"`end` ({end}) is before `start` ({start}): swap them")
    elif not follow:
        request.end.CopyFrom(FollowEnd(now=True))
    return Reader(Reading(cluster or Cluster(), request, timeout))


class Reader:
    """The records that `read` returns, for `for` and `async for`.

    Reading begins with the first record that is asked for, or at the beginning of `with`: then it has the records that
    are written from there on. It ends with the loop, at the end of `with`, or by `close`.

    Records of one partition key come in the order in which they were written. If a connection breaks, reading goes on
    at another node, and no record is missing or comes twice. At most some MiB are read ahead.
    """

    def __init__(self, reading: Reading) -> None:
        """Made by `read`."""
        self._reading = reading
        self._time_slice = TimeSlice()
        #: The rest of the newest response.
        self._records: Iterator[ReadRecord] = iter(())

    def __del__(self) -> None:
        """Ends a loop that was left without `with`."""
        # `read` may have failed, and the interpreter may be ending.
        with suppress(Exception):
            self.close()

    def __enter__(self) -> Reader:
        """Waits until reading has begun. Raises an error if it cannot, for example because there is no such stream."""
        self._reading.start()
        try:
            self._reading.waiting.wait_for(self._reading.has_begun)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Ends reading."""
        self.close()

    def __iter__(self) -> Reader:
        """The records."""
        return self

    def __next__(self) -> ReadRecord:
        """Waits for a record."""
        record = next(self._records, None)
        if record is not None:
            return record
        self._reading.start()
        for found in self._reading.waiting.wait_for(self._next_now):
            return found
        raise StopIteration

    async def __aenter__(self) -> Reader:
        """As `with`, for coroutines."""
        self._reading.start()
        try:
            await self._reading.waiting.wait_for_async(self._reading.has_begun)
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Ends reading."""
        self.close()

    def __aiter__(self) -> Reader:
        """The records."""
        return self

    async def __anext__(self) -> ReadRecord:
        """As `next`, for coroutines. If the task is cancelled, no record is lost."""
        if self._time_slice.is_over():
            await self._time_slice.renew()
        record = next(self._records, None)
        if record is not None:
            return record
        self._reading.start()
        for found in await self._reading.waiting.wait_for_async(self._next_now):
            return found
        raise StopAsyncIteration

    def stats(self) -> Stats:
        """The current state, for health checks and metrics. May be called from any thread."""
        return self._reading.stats()

    def close(self) -> None:
        """Ends reading at once, and with it a loop that waits for a record. May be called from any thread."""
        self._reading.close()
        self._records = iter(())

    def _next_now(self) -> list[ReadRecord] | None:
        """The next record, `None` if there is none yet, and an empty list after the last one. The lock is held."""
        # Another thread may have taken a response meanwhile.
        record = next(self._records, None)
        if record is None:
            response = self._reading.take()
            if response is None:
                return None
            self._records = iter(_records(response))
            record = next(self._records, None)
        return [] if record is None else [record]


def _records(response: FollowResponse) -> list[ReadRecord]:
    # All are of the shard of the first position.
    shard = response.positions[0].shard if response.positions else 0
    messages, behind = response.records, response.millis_behind_latest
    return [ReadRecord(shard, messages, place, behind) for place in range(len(messages))]


def _checked_last(last: int) -> int:
    number = operator.index(last)
    if not 1 <= number <= _LAST_MAX:
        raise ValueError(f"`last` is {number}, but must be 1 to {_LAST_MAX:,}: use `start` for more records")
    return number


def _millis(time: datetime, name: str) -> int:
    if not isinstance(time, datetime):
        raise TypeError(f"`{name}` is {time!r}, but must be a datetime, such as datetime.now(timezone.utc)")
    return millis_of(time, name)
