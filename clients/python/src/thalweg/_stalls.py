"""Holds back the records of unavailable shards, so that the records of other shards can pass.

Holds: held records are in their original order, and older than all waiting ones.
"""

from __future__ import annotations

import hashlib
import math
from collections import deque

from thalweg._delivery import Delivery
from thalweg._proto.plain_pb2 import PutRequest

#: The first and the last hash key as big-endian bytes.
HashRange = tuple[bytes, bytes]


class Stalls:
    """The ranges that partial responses have named, and the unsent records in them."""

    def __init__(self) -> None:
        """Holds nothing."""
        self._ranges: set[HashRange] = set()
        self._request_bytes = 0
        self._held_bytes = 0
        self.held: deque[Delivery] = deque()

    def size(self) -> int:
        """The bytes of all records that wait for unavailable shards."""
        return self._request_bytes + self._held_bytes

    def hold(self, deliveries: list[Delivery]) -> list[Delivery]:
        """Keeps the records whose shards are unavailable, and returns the others."""
        if not self._ranges:
            return deliveries
        passing = []
        for delivery in deliveries:
            key = _hash_key(delivery)
            if any(first <= key <= last for first, last in self._ranges):
                self.held.append(delivery)
                self._held_bytes += delivery._bytes
            else:
                passing.append(delivery)
        return passing

    def update(self, ranges: set[HashRange], request_bytes: int) -> list[Delivery]:
        """Takes the ranges and the size of the stalled requests. If a range has ended, it releases all held records."""
        has_ended = not self._ranges <= ranges
        self._ranges = ranges
        self._request_bytes = request_bytes
        return self.release(math.inf) if has_ended else []

    def release(self, deadline: float) -> list[Delivery]:
        """Removes the held records up to this deadline."""
        released = []
        while self.held and self.held[0]._deadline <= deadline:
            self._held_bytes -= self.held[0]._bytes
            released.append(self.held.popleft())
        return released


def _hash_key(delivery: Delivery) -> bytes:
    (record,) = PutRequest.FromString(delivery._content).records
    if record.explicit_hash_key:
        return int(record.explicit_hash_key).to_bytes(16, "big")
    return hashlib.md5(record.partition_key.encode(), usedforsecurity=False).digest()
