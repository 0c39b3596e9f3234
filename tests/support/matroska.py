"""Takes Matroska apart and writes its elements, independently of the node's parser."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from io import BytesIO

SEGMENT = b"\x18\x53\x80\x67"
TRACKS = b"\x16\x54\xae\x6b"
TRACK = b"\xae"
CODEC_PRIVATE = b"\x63\xa2"
CLUSTER = b"\x1f\x43\xb6\x75"
TIMESTAMP = b"\xe7"
SIMPLE_BLOCK = b"\xa3"
TAGS = b"\x12\x54\xc3\x67"
TAG = b"\x73\x73"
SIMPLE_TAG = b"\x67\xc8"
TAG_NAME = b"\x45\xa3"
TAG_TEXT = b"\x44\x87"
VOID = b"\xec"
UNKNOWN_SIZE = b"\xff"
KEY_FRAME = 0x80
AWS = "AWS_KINESISVIDEO_"


def head(kind: bytes, size: int) -> bytes:
    return kind + b"\x01" + size.to_bytes(7)


def element(kind: bytes, *parts: bytes) -> bytes:
    return head(kind, sum(map(len, parts))) + b"".join(parts)


def block(frame: bytes, offset_ms: int = 0, track: int = 1, is_key: bool = True) -> bytes:
    return element(SIMPLE_BLOCK, bytes([0x80 | track]), offset_ms.to_bytes(2), bytes([KEY_FRAME * is_key]), frame)


def cluster(timecode: int, *blocks: bytes) -> bytes:
    return element(CLUSTER, element(TIMESTAMP, timecode.to_bytes(8)), *blocks)


def open_cluster(timecode: int) -> bytes:
    return CLUSTER + UNKNOWN_SIZE + element(TIMESTAMP, timecode.to_bytes(8))


def tag(name: str, text: str) -> bytes:
    simple = element(SIMPLE_TAG, element(TAG_NAME, name.encode()), element(TAG_TEXT, text.encode()))
    return element(TAGS, element(TAG, simple))


def elements(read: Callable[[int], bytes], entered: tuple[bytes, ...]) -> Iterator[tuple[bytes, bytes]]:
    """Each id with its content. An entered element has none, and its children follow it."""

    def exactly(count: int) -> bytes:
        data = read(count) if count else b""
        assert len(data) == count, "the input ends within an element"
        return data

    def number(first: bytes) -> bytes:
        return first + exactly(8 - first[0].bit_length())

    while first := read(1):
        kind = number(first)
        size = number(exactly(1))
        yield kind, b"" if kind in entered else exactly(int.from_bytes(size) % 128 ** len(size))


def contents(data: bytes, wanted: bytes) -> list[bytes]:
    return [body for kind, body in elements(BytesIO(data).read, (SEGMENT, TRACKS, TRACK, CLUSTER)) if kind == wanted]


def coded_frames(data: bytes) -> list[bytes]:
    return [body[4:] for body in contents(data, SIMPLE_BLOCK)]


def split(film: bytes) -> tuple[bytes, list[bytes]]:
    """The header, and the clusters, whose sizes must be known."""
    clusters = [element(kind, body) for kind, body in elements(BytesIO(film).read, (SEGMENT,)) if kind == CLUSTER]
    return film[: film.index(CLUSTER)], clusters


@dataclass
class Fragment:
    """One of an answer of GetMedia."""

    tags: dict[str, str] = field(default_factory=dict)
    frames: list[bytes] = field(default_factory=list)

    @property
    def number(self) -> str:
        return self.tags[f"{AWS}FRAGMENT_NUMBER"]


def fragments(read: Callable[[int], bytes]) -> Iterator[Fragment]:
    """Yields each fragment as soon as its last tag has arrived."""
    fragment = Fragment()
    for kind, body in elements(read, (SEGMENT, CLUSTER)):
        if kind == SIMPLE_BLOCK:
            fragment.frames.append(body[4:])
        elif kind == TAGS:
            inside = elements(BytesIO(body).read, (TAG, SIMPLE_TAG))
            texts = [text.decode() for part, text in inside if part in (TAG_NAME, TAG_TEXT)]
            fragment.tags.update(zip(texts[::2], texts[1::2], strict=True))
            if fragment.tags.keys() & {f"{AWS}CONTINUATION_TOKEN", f"{AWS}ERROR_ID"}:
                yield fragment
                fragment = Fragment()
    assert fragment == Fragment(), "the answer ends within a fragment"
