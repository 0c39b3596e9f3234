"""The servers' processor time for a gigabyte read, with few and with many partitions that each have one consumer."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from statistics import median

from figures import Turn, relative
from kafka_tools import (
    AS_SHIPPED,
    Backlog,
    consumers,
    produce,
    reading_each_partition,
    records_of_round,
    topic_for,
    with_cpu_seconds,
)
from systems import RECORD_BYTES, System

FEW, MANY = 12, 480
# The cost with many partitions should stay below this multiple of the cost with few.
GROWTH_GOAL = 1.5
TAIL_RECORDS_PER_SECOND = 20_000
BACKLOG, TAIL = "backlog", "tail"


@dataclass(frozen=True)
class ReadLoad:
    """Consumers that read a backlog or follow the tail."""

    position: str
    partitions: int

    @property
    def name(self) -> str:
        """Identifies its turns."""
        return f"{self.position}-{self.partitions}"

    def measure(self, system: System, run: str, nth: int, _seconds: float, megabytes: int) -> Turn:
        """One turn, on a new topic."""
        backlog = Backlog(f"{self.name}-{nth}", self.partitions, records_of_round(nth, megabytes, RECORD_BYTES))
        with topic_for(system, backlog):
            load = _following if self.position == TAIL else reading_each_partition
            records_per_second, cpu = load(system, backlog)
        return Turn(
            run=run,
            round=nth,
            durability=AS_SHIPPED,
            system=system.name,
            mb_per_s=records_per_second * RECORD_BYTES / 1e6,
            cpu_s_per_gb=cpu / (backlog.megabytes / 1e3),
            client=self.name,
        )


LOADS = tuple(ReadLoad(position, partitions) for position in (BACKLOG, TAIL) for partitions in (FEW, MANY))


def _following(system: System, backlog: Backlog) -> tuple[float, float]:
    """The records per second, and the processor time that consumers at the tail add to the same writes without them."""
    unread = replace(backlog, topic=f"{backlog.topic}-unread")
    with topic_for(system, unread):
        _, writing = with_cpu_seconds(system, lambda: produce(system, unread, TAIL_RECORDS_PER_SECOND))
        with consumers(system, backlog) as read, ThreadPoolExecutor(1) as background:

            def write_and_read() -> float:
                written = background.submit(produce, system, backlog, TAIL_RECORDS_PER_SECOND)
                read()
                return written.result()

            records_per_second, both = with_cpu_seconds(system, write_and_read)
    return records_per_second, both - writing


def table(turns: list[Turn], labels: dict[str, str]) -> str | None:
    """The medians for each system in `labels`, and their growth. `None` if no round has both numbers of partitions."""
    lines = [
        f"| server CPU-s/GB read | {FEW} partitions | {MANY} partitions | ratio (goal: below {GROWTH_GOAL}) |",
        "|---|--:|--:|--:|",
    ]
    for system, label in labels.items():
        for position in (BACKLOG, TAIL):
            few, many = ReadLoad(position, FEW).name, ReadLoad(position, MANY).name
            # A ratio is formed within a round, here between two loads instead of two systems.
            own = [replace(turn, system=turn.client) for turn in turns if turn.system == system]
            ratio = relative(own, many, lambda turn: turn.cpu_s_per_gb, few)
            if ratio is not None:
                costs = [median(turn.cpu_s_per_gb for turn in own if turn.client == name) for name in (few, many)]
                lines.append(f"| {label}, {position} | {costs[0]:.1f} | {costs[1]:.1f} | {ratio:.2f} |")
    return "\n".join(lines) if len(lines) > 2 else None
