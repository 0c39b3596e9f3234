"""What producers sent to one stream, what they were told, and the rules that the stream's records must meet. No I/O.

Holds: every record has a value of its own, and each partition key belongs to one producer.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import count, pairwise
from typing import NamedTuple

EXAMPLES_MAX = 5


class Position(NamedTuple):
    """Positions sort in the order of reading, because a child shard has a higher number than its parents."""

    shard: int
    log_index: int
    record: int

    @staticmethod
    def of(sequence_number: str) -> Position:
        number = int(sequence_number)
        log_index, record = divmod((number >> 80) % 2**63, 2**20)
        return Position(shard=(number >> 4) % 2**32, log_index=log_index, record=record)


class Offset(NamedTuple):
    partition: int
    offset: int


class Stored(NamedTuple):
    """A record as a reader receives it."""

    position: Position
    offset: Offset | None
    arrived_ms: int
    key: str
    value: str


class Outcome(Enum):
    PENDING = "pending"
    ACKNOWLEDGED = "acknowledged"
    NOT_WRITTEN = "not written"
    UNKNOWN = "perhaps written"


@dataclass
class Write:
    key: str
    number: int
    outcome: Outcome = Outcome.PENDING
    # From the acknowledgement: the libraries report a position, and Kafka's producers an offset.
    position: Position | None = None
    offset: Offset | None = None
    error: str = ""
    # The record as it was first read.
    seen: Stored | None = None
    # It was sent before a trim, and its arrival time is unknown, so that trim may have deleted it.
    may_be_trimmed: bool = False
    # A forked topic gave its offset to two records. The repair stores this one again, at the end of its partition.
    may_move: bool = False

    @property
    def value(self) -> str:
        return f"{self.key}/{self.number}"

    def acknowledge(self, *, position: Position | None = None, offset: Offset | None = None) -> None:
        self.position = position
        self.offset = offset
        self.outcome = Outcome.ACKNOWLEDGED

    def fail(self, error: object, *, perhaps_applied: bool) -> None:
        self.error = str(error)
        self.outcome = Outcome.UNKNOWN if perhaps_applied else Outcome.NOT_WRITTEN


class Ledger:
    """Producers may call `add` and settle their writes in any thread. One thread calls the other methods."""

    def __init__(self, stream: str) -> None:
        self.stream = stream
        self.trimmed_before_ms = 0
        self._numbers = count()
        self._by_value: dict[str, Write] = {}

    def add(self, key: str) -> Write:
        """Call it before the record is sent."""
        write = Write(key, next(self._numbers))
        self._by_value[write.value] = write
        return write

    def writes(self) -> list[Write]:
        """The writes of each key are in the order of sending."""
        return list(self._by_value.values())

    def is_settled(self, record: Stored) -> bool:
        return self._by_value[record.value].outcome is not Outcome.PENDING

    def note_read(self, records: Iterable[Stored]) -> None:
        """From now on, these records must stay where they are, even if they were never acknowledged."""
        for record in records:
            write = self._by_value.get(record.value)
            if write and not write.seen:
                write.seen = record

    def note_trim(self, before_ms: int) -> None:
        """Call it when the trim has succeeded."""
        self.trimmed_before_ms = max(self.trimmed_before_ms, before_ms)
        keys_with_survivor = set()
        for write in self.writes():
            if write.seen and write.seen.arrived_ms >= before_ms and write.outcome is Outcome.ACKNOWLEDGED:
                keys_with_survivor.add(write.key)
            elif not write.seen and write.key not in keys_with_survivor:
                write.may_be_trimmed = True

    def is_trimmed(self, write: Write) -> bool:
        return write.seen is not None and write.seen.arrived_ms < self.trimmed_before_ms

    def required(self) -> list[Write]:
        """The records that a read must return if it starts now."""

        def is_required(write: Write) -> bool:
            if write.seen:
                return not self.is_trimmed(write)
            return write.outcome is Outcome.ACKNOWLEDGED and not write.may_be_trimmed

        return list(filter(is_required, self.writes()))

    def anomalies(self, records: Sequence[Stored], required: Sequence[Write]) -> dict[str, list[str]]:
        """Judges one complete copy of the stream."""
        found = defaultdict(list)
        for kind, example in (*self._of_each_record(records), *self._of_the_whole(sorted(records), required)):
            found[kind].append(example)
        return dict(found)

    def _of_each_record(self, records: Sequence[Stored]) -> Iterator[tuple[str, str]]:
        for record in records:
            write = self._by_value.get(record.value)
            if write is None or write.key != record.key:
                yield "never sent", str(record)
            elif self.is_trimmed(write):
                yield "trimmed", str(record)
            elif not write.may_move and _has_moved(write, record):
                yield "moved", f"{record}, although {write}"

    def _of_the_whole(self, records: Sequence[Stored], required: Sequence[Write]) -> Iterator[tuple[str, str]]:
        copies = Counter(record.value for record in records)
        yield from (("duplicated", value) for value, times in copies.items() if times > 1)
        for write in self.writes():
            if write.outcome is Outcome.NOT_WRITTEN and (write.seen or write.value in copies):
                yield "reported as not written", f"{write.value}: {write.error}"
        for write in required:
            if write.value not in copies:
                yield "missing", f"{write.value} at {write.position or write.offset or write.seen}"
        numbers = defaultdict(list)
        offsets = defaultdict(list)
        for record in records:
            sent = self._by_value.get(record.value)
            if sent and sent.outcome is Outcome.ACKNOWLEDGED and not sent.may_move:
                numbers[sent.key].append(sent.number)
            if record.offset:
                offsets[record.offset.partition].append(record.offset.offset)
        for key, of_key in numbers.items():
            yield from (("reordered", f"{key}/{a} before {key}/{b}") for a, b in pairwise(of_key) if a > b)
        for partition, of_partition in offsets.items():
            for a, b in pairwise(of_partition):
                if a >= b:
                    yield "offset reused", f"partition {partition} has offset {b} after {a}"

    def report(self, copies: Mapping[str, Sequence[Stored]], required: Sequence[Write]) -> str:
        """Describes what is wrong with each of these named copies. The result is empty if all are right and equal."""
        found = {name: self.anomalies(records, required) for name, records in copies.items()}
        # A batch that was in flight during a trim is deleted later, perhaps between the reads of two replicas.
        kept = {
            name: {record for record in records if record.arrived_ms >= self.trimmed_before_ms}
            for name, records in copies.items()
        }
        union = set().union(*kept.values())
        for name, records in kept.items():
            if lacking := union - records:
                found[name]["only on other replicas"] = list(map(str, sorted(lacking)))
        return "\n".join(
            f"`{self.stream}`, {name}: {len(examples)} {kind}: {'; '.join(examples[:EXAMPLES_MAX])}"
            for name, anomalies in found.items()
            for kind, examples in anomalies.items()
        )


def _has_moved(write: Write, record: Stored) -> bool:
    return (
        write.position not in (None, record.position)
        or write.offset not in (None, record.offset)
        or write.seen not in (None, record)
    )
