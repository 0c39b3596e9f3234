"""Cuts the bytes of a node into frames of HTTP/2, and their data into messages of gRPC, with one copy.

`h2` copies the data of each frame several times, which takes a quarter of a reader's time. So ordinary frames of data
go past it. It gets all others, and with them every change of a stream's state and every error.

Holds: the result does not depend on the pieces in which the bytes arrive.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

FRAME_BYTES_MAX = 256 * 1024
# The largest message that a node may send. A record may have 10 MiB, and comes with its key.
MESSAGE_BYTES_MAX = 16 * 1024 * 1024
_FRAME_HEADER_BYTES, _MESSAGE_HEADER_BYTES = 9, 5
# The kind DATA, without padding and without the end of its stream.
_ORDINARY_DATA = b"\0\0"


class ProtocolError(Exception):
    """The other side does not speak HTTP/2, or not as agreed."""


class Compressed(bytes):
    """A message in gzip format."""


class Frames:
    """The frames of a connection."""

    def __init__(self) -> None:
        """Begins before the first frame."""
        self._header = b""
        #: What is missing of the present frame after its header, and whether that is ordinary data.
        self._missing = 0
        self._is_data = False

    def cut(self, content: bytes, expects_data: Callable[[int], bool]) -> Iterator[tuple[bool, bytes | memoryview]]:
        """Parts of frames, and whether each is data of a stream that `expects_data`. Such data comes without header."""
        rest = memoryview(content)
        while rest:
            wanted = self._missing or _FRAME_HEADER_BYTES - len(self._header)
            part, rest = rest[:wanted], rest[wanted:]
            if self._missing:
                self._missing -= len(part)
                yield self._is_data, part
            elif len(part) < wanted:
                self._header += part
            else:
                header, self._header = self._header + part, b""
                self._missing = int.from_bytes(header[:3], "big")
                is_ordinary = header[3:5] == _ORDINARY_DATA and self._missing <= FRAME_BYTES_MAX
                self._is_data = is_ordinary and expects_data(int.from_bytes(header[5:], "big"))
                if not self._is_data:
                    yield False, header


class Messages:
    """The messages in the data of a call."""

    def __init__(self) -> None:
        """Begins before the first message."""
        #: What has arrived of the next message or of its header, and how much is missing.
        self._parts: list[memoryview] = []
        self._missing = _MESSAGE_HEADER_BYTES
        self._is_header = True
        self._is_compressed = False

    def cut(self, data: bytes | memoryview) -> Iterator[bytes]:
        """The messages that are complete with `data`."""
        rest = memoryview(data)
        while len(rest) >= self._missing:
            whole = b"".join([*self._parts, rest[: self._missing]])
            self._parts, rest = [], rest[self._missing :]
            self._missing = _size_in(whole) if self._is_header else _MESSAGE_HEADER_BYTES
            self._is_header = not self._is_header
            if self._is_header:
                yield Compressed(whole) if self._is_compressed else whole
            else:
                self._is_compressed = whole[0] == 1
        if rest:
            self._parts.append(rest)
            self._missing -= len(rest)


def _size_in(header: bytes) -> int:
    size = int.from_bytes(header[1:], "big")
    if header[0] > 1 or size > MESSAGE_BYTES_MAX:
        raise ProtocolError(f"it sent a message with unknown flags or more than {MESSAGE_BYTES_MAX} bytes")
    return size
