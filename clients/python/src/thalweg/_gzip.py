"""The compression of single gRPC messages."""

from __future__ import annotations

import gzip
import zlib

from thalweg._incoming import MESSAGE_BYTES_MAX, Compressed, ProtocolError

_BYTES_MIN = 512
_SAMPLE_BYTES = 4096
_GZIP_FORMAT = 16 + zlib.MAX_WBITS


def compress(message: bytes) -> bytes:
    """Leaves the message as it is if it is small, or if a sample shrinks by less than an eighth."""
    sample = message[-_SAMPLE_BYTES:]
    if len(sample) < _BYTES_MIN or len(zlib.compress(sample, 1)) > len(sample) * 7 // 8:
        return message
    return Compressed(gzip.compress(message, 1, mtime=0))


def decompress(message: bytes) -> bytes:
    """The original of a message that may be compressed."""
    if not isinstance(message, Compressed):
        return message
    decoder = zlib.decompressobj(_GZIP_FORMAT)
    try:
        original = decoder.decompress(message, MESSAGE_BYTES_MAX)
    except zlib.error as error:
        raise ProtocolError(f"it sent a message that is not valid gzip: {error}") from None
    if not decoder.eof:
        raise ProtocolError(f"it sent a message that is truncated or has more than {MESSAGE_BYTES_MAX} bytes")
    return original
