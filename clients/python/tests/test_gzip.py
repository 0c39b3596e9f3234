"""Compressed messages."""

import gzip
import random

import pytest

from thalweg._gzip import compress, decompress
from thalweg._incoming import MESSAGE_BYTES_MAX, Compressed, ProtocolError


def test_only_large_messages_that_shrink_are_compressed() -> None:
    messages = [bytes(100), random.Random(1).randbytes(10_000), bytes(10_000)]
    assert [isinstance(compress(message), Compressed) for message in messages] == [False, False, True]
    assert [decompress(compress(message)) for message in messages] == messages


def test_a_damaged_or_oversized_message_is_refused() -> None:
    for message in (b"no gzip", gzip.compress(b"data")[:-1], gzip.compress(bytes(MESSAGE_BYTES_MAX + 1), 1)):
        with pytest.raises(ProtocolError):
            decompress(Compressed(message))
