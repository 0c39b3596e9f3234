"""A record as it stands in a `PutRequest`.

Messages of Protobuf may be joined, so a request is its other fields followed by these bytes. Protobuf's library would
make an object for each record, and copy its data into it and out again.
"""

from functools import lru_cache

# The number of a field, followed by three bits that announce a length.
_RECORDS = b"\x12"
_PARTITION_KEY = b"\x0a"
_DATA = b"\x12"
_EXPLICIT_HASH_KEY = b"\x1a"
_TRACEPARENT = b"\x32"


def encode(partition_key: bytes, data: bytes, explicit_hash_key: bytes = b"", more: bytes = b"") -> bytes:
    """The same as a serialized `PutRequest` that has only this record. `more` are its other fields, serialized."""
    key = _head(_PARTITION_KEY, len(partition_key)) + partition_key
    if explicit_hash_key:
        key += _head(_EXPLICIT_HASH_KEY, len(explicit_hash_key)) + explicit_hash_key
    before_data = key + more + _head(_DATA, len(data))
    return _head(_RECORDS, len(before_data) + len(data)) + before_data + data


def traceparent(text: str) -> bytes:
    """This field of a record."""
    value = text.encode()
    return _head(_TRACEPARENT, len(value)) + value


@lru_cache(maxsize=4096)
def _head(tag: bytes, length: int) -> bytes:
    """What precedes the bytes of a field: its tag, and their number in groups of seven bits, the lowest first."""
    head = bytearray(tag)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    head.append(length)
    return bytes(head)
