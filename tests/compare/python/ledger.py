"""Numbered records, and the check that a reader receives each one once, unchanged and in order."""


class Ledger:
    """The records of one topic or stream."""

    def __init__(self, records: int, values: list[bytes]) -> None:
        """The records use the values in turn."""
        self.missing = set(range(records))
        self._values = values
        self._last: dict[object, int] = {}

    def value(self, number: int) -> bytes:
        """The value of a record."""
        return self._values[number % len(self._values)]

    def receive(self, shard: object, number: int, value: bytes) -> None:
        """Raises `ValueError` unless the record may come next in its shard or partition."""
        if number not in self.missing:
            raise ValueError(f"record {number} is a duplicate, or was never written")
        if number < self._last.get(shard, 0):
            raise ValueError(f"record {number} arrived after record {self._last[shard]}")
        if value != self.value(number):
            raise ValueError(f"record {number} has changed")
        self.missing.remove(number)
        self._last[shard] = number
