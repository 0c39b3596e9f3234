"""The records that a program reads.

A record is a place among the messages of one answer. It keeps no object of Protobuf's library for its own message,
which would cost a tenth of a worker's time.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime

from thalweg import _headers
from thalweg._calls import time_of
from thalweg._headers import Header
from thalweg._proto.groups_pb2 import WorkRecord


class ReadRecord:
    """A record of a stream."""

    __slots__ = ("_messages", "_millis_behind_latest", "_place", "_shard")

    def __init__(self, shard: int, messages: Sequence[WorkRecord], place: int, millis_behind_latest: int) -> None:
        """Made by the library. `millis_behind_latest` is that of the last message."""
        self._shard = shard
        self._messages = messages
        self._place = place
        self._millis_behind_latest = millis_behind_latest

    @property
    def data(self) -> bytes:
        """The data, as it was written."""
        return self._messages[self._place].data

    @property
    def partition_key(self) -> str:
        """Records of one partition key come in the order in which they were written."""
        return self._messages[self._place].partition_key

    @property
    def explicit_hash_key(self) -> str | None:
        """The explicit hash key in decimal, if the record was written with one."""
        return self._messages[self._place].explicit_hash_key or None

    @property
    def headers(self) -> tuple[Header, ...]:
        """Pairs of a name and a value, in the order in which they were written. A name may occur several times."""
        headers = self._messages[self._place].headers
        return tuple(Header(one.name, one.value if one.HasField("value") else None) for one in headers)

    def header(self, name: str) -> bytes | None:
        """The value of the last header with this name. `None` if there is none, or if its value is null."""
        for one in reversed(self._messages[self._place].headers):
            if one.name == name:
                return one.value if one.HasField("value") else None
        return None

    @property
    def producer_time(self) -> datetime | None:
        """The time that the producer gave, if it gave one, in UTC."""
        message = self._messages[self._place]
        return _headers.time_of(message.producer_time_ms) if message.HasField("producer_time_ms") else None

    @property
    def binary_key(self) -> bytes | None:
        """The key that a producer of Kafka gave, if it is not 1 to 256 characters. `partition_key` is its MD5 then."""
        message = self._messages[self._place]
        return message.binary_key if message.HasField("binary_key") else None

    @property
    def has_null_key(self) -> bool:
        """Whether a producer of Kafka wrote the record without a key. The node has chosen `partition_key` then."""
        return self._messages[self._place].has_null_key

    @property
    def is_tombstone(self) -> bool:
        """Whether a producer of Kafka wrote the record with the value null. `data` is empty then."""
        return self._messages[self._place].is_tombstone

    @property
    def sequence_number(self) -> str:
        """The position in the shard."""
        return self._messages[self._place].sequence_number

    @property
    def sub_sequence_number(self) -> int | None:
        """The place in the record that the Kinesis Producer Library has packed it in, if it has.

        Records that were packed together have the same sequence number.
        """
        message = self._messages[self._place]
        return message.sub_sequence_number if message.HasField("sub_sequence_number") else None

    @property
    def arrived(self) -> datetime:
        """When the cluster received the record, in UTC."""
        return time_of(self._messages[self._place].arrived_ms)

    @property
    def millis_behind_latest(self) -> int:
        """How far the reader was behind the newest record of the shard when this one came, in milliseconds.

        It is 0 only if there was no later record, and for records of a queue.
        """
        if self._place == len(self._messages) - 1:
            return self._millis_behind_latest
        newest = self._millis_behind_latest + self._messages[-1].arrived_ms
        # Clocks may go back, but an earlier record is never the newest.
        return max(1, newest - self._messages[self._place].arrived_ms)

    @property
    def shard(self) -> int:
        """The number of the shard."""
        return self._shard

    def __reduce__(self) -> tuple[Callable[[int, bytes, int], ReadRecord], tuple[int, bytes, int]]:
        """Another process gets a `ReadRecord`, without the other records of the answer and without the worker."""
        return _unpickled, (self._shard, self._messages[self._place].SerializeToString(), self.millis_behind_latest)

    def __copy__(self) -> ReadRecord:
        """A record never changes. Without this, a copy would lose its worker as in another process."""
        return self

    def __repr__(self) -> str:
        """Shows where the record is, and the size of its data."""
        return (
            f"<{type(self).__name__} {self.sequence_number} of shard {self.shard}, key {self.partition_key!r}, "
            f"{len(self.data)} bytes>"
        )


def _unpickled(shard: int, message: bytes, millis_behind_latest: int) -> ReadRecord:
    return ReadRecord(shard, [WorkRecord.FromString(message)], 0, millis_behind_latest)
