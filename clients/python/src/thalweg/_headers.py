"""The headers of a record and its producer's time: their limits, and their form in messages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta, timezone
from typing import NamedTuple

from thalweg._errors import InvalidRequestError
from thalweg._proto.groups_pb2 import WorkRecord
from thalweg._proto.plain_pb2 import PutRecord

_NAME_BYTES_MAX = 65_535
# What the batch format of record.proto needs besides names and values.
_FLAGS_BYTES = 1
_TIME_BYTES = 8
_LENGTHS_BYTES = 6
_KEY_LENGTH_BYTES = 4

_EPOCH = datetime.fromtimestamp(0, timezone.utc)
_MILLISECOND = timedelta(milliseconds=1)
_MILLIS_MIN = (datetime.min.replace(tzinfo=timezone.utc) - _EPOCH) // _MILLISECOND
_MILLIS_MAX = (datetime.max.replace(tzinfo=timezone.utc) - _EPOCH) // _MILLISECOND


class Header(NamedTuple):
    """A name and a value that travel with a record."""

    name: str
    #: `None` is Kafka's null, which differs from an empty value.
    value: bytes | None


#: As a program gives them. In pairs, a name may occur several times.
Headers = Mapping[str, bytes | str | None] | Iterable[tuple[str, bytes | str | None]]


class Attributes(NamedTuple):
    """The headers, producer time and Kafka fields of a record that is to be written."""

    #: The serialized fields of a `PutRecord`.
    fields: bytes = b""
    #: What they add to the record's size, as the cluster counts it.
    size: int = 0
    #: Whether they include a tombstone, a null key or a binary key.
    has_kafka_fields: bool = False


NO_ATTRIBUTES = Attributes()


def encode(headers: Headers | None, producer_time: datetime | None) -> Attributes:
    """The attributes of a new record. Refuses what no stream takes."""
    if headers is None and producer_time is None:
        return NO_ATTRIBUTES
    pairs = [] if headers is None else list(headers.items() if isinstance(headers, Mapping) else headers)
    message = PutRecord()
    for name, value in map(_checked, pairs):
        message.headers.add(name=name, value=value)
    if producer_time is not None:
        message.producer_time_ms = _millis(producer_time)
    return _serialized(message)


def copy(original: WorkRecord) -> Attributes:
    """The attributes of a record that was read, unchanged."""
    message = PutRecord(
        headers=original.headers, has_null_key=original.has_null_key, is_tombstone=original.is_tombstone
    )
    if original.HasField("producer_time_ms"):
        message.producer_time_ms = original.producer_time_ms
    if original.HasField("binary_key"):
        message.binary_key = original.binary_key
    return _serialized(message)


def _serialized(message: PutRecord) -> Attributes:
    has_kafka_fields = message.HasField("binary_key") or message.has_null_key or message.is_tombstone
    size = sum(_LENGTHS_BYTES + len(one.name.encode()) + len(one.value) for one in message.headers)
    if message.HasField("producer_time_ms"):
        size += _TIME_BYTES
    if message.HasField("binary_key"):
        size += _KEY_LENGTH_BYTES + len(message.binary_key)
    if size or has_kafka_fields:
        size += _FLAGS_BYTES
    return Attributes(message.SerializeToString(), size, has_kafka_fields)


def time_of(millis: int) -> datetime:
    """A producer's time in UTC. A producer may give any number, so it is limited to the years 1 to 9999."""
    return _EPOCH + min(max(millis, _MILLIS_MIN), _MILLIS_MAX) * _MILLISECOND


def _checked(pair: object) -> Header:
    if not isinstance(pair, (tuple, list)) or len(pair) != 2:
        raise TypeError(
            f"a header is a {type(pair).__name__}: `headers` must be a dict, or pairs of a name and a value"
        )
    name, value = pair
    if not isinstance(name, str):
        raise TypeError(f"the name of a header is a {type(name).__name__}, but must be a string")
    if (size := len(name.encode())) > _NAME_BYTES_MAX:
        raise _invalid(f"a header name has {size} bytes, but the maximum is {_NAME_BYTES_MAX}")
    if value is not None and not isinstance(value, (bytes, str)):
        raise TypeError(f"the value of the header {name!r} is a {type(value).__name__}, but must be bytes or a string")
    return Header(name, value.encode() if isinstance(value, str) else value)


def _millis(time: datetime) -> int:
    if not isinstance(time, datetime):
        raise TypeError(f"`producer_time` is a {type(time).__name__}, but must be a datetime with a time zone")
    if time.utcoffset() is None:
        raise ValueError("`producer_time` has no time zone: use datetime.now(timezone.utc) or add tzinfo")
    return (time - _EPOCH) // _MILLISECOND


def _invalid(message: str) -> InvalidRequestError:
    return InvalidRequestError(message, reason="INVALID_ARGUMENT")
