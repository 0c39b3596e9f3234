"""Searches files for markers, without any knowledge of Thalweg's formats.

Zstandard is the only compression to undo: batches use it, while RocksDB, tiered objects and backups add none.
"""

import base64
import hashlib
import re
from contextlib import suppress

import zstandard

ZSTANDARD_MAGIC = re.compile(re.escape(zstandard.FRAME_HEADER))
BLOCK_BYTES = 4_096


def spellings(marker):
    """The byte strings that would reveal a marker, each with the name of its encoding."""
    text = marker.encode() if isinstance(marker, str) else marker
    yield "text", text
    yield "hex", text.hex().encode()
    # Base64 depends on the position within a group of three bytes, and its last group depends on the following bytes.
    for skipped in range(3):
        yield "base64", base64.b64encode(text[skipped:])[:-4]
    # The hash key would confirm a guess of the partition key.
    digest = hashlib.md5(text).digest()
    for hash_key in (digest, digest[::-1], digest.hex().encode(), b"%d" % int.from_bytes(digest)):
        yield "md5", hash_key


def content(file):
    """The bytes of a file, with each long run of zeros shortened. Log segments are preallocated, and mostly empty."""
    blocks = []
    # A running node may delete a file after it was listed.
    with suppress(FileNotFoundError), file.open("rb") as opened:
        while block := opened.read(BLOCK_BYTES):
            if not (blocks and block == blocks[-1] == bytes(BLOCK_BYTES)):
                blocks.append(block)
    return b"".join(blocks)


def decompressed(data):
    """The contents of all Zstandard frames that are embedded in `data`, also within each other."""
    for magic in ZSTANDARD_MAGIC.finditer(data):
        with suppress(zstandard.ZstdError):
            inner = zstandard.ZstdDecompressor().decompressobj().decompress(memoryview(data)[magic.start() :])
            yield inner
            yield from decompressed(inner)


class Snapshot:
    """The names and contents of some files, and of all files below some folders."""

    def __init__(self, *paths):
        files = [file for path in paths for file in [path, *path.rglob("*")] if file.is_file()]
        assert files, f"there are no files in {paths}"
        self.layers = []
        for file in files:
            stored = content(file)
            self.layers.append((file, "stored", bytes(file) + stored))
            self.layers.append((file, "compressed", b"".join(decompressed(stored))))

    def find(self, marker):
        """For each form in which the marker occurs, such as `compressed text`, one file that contains it."""
        return {
            f"{layer} {encoding}": file
            for encoding, spelling in spellings(marker)
            for file, layer, data in self.layers
            if spelling in data
        }
