"""Kafka's own client for Java, with the same program and settings for the servers of Kafka and of Thalweg."""

import time
from pathlib import Path

from figures import SAME_CLIENT, Turn, relative
from servers import cpu_seconds
from systems import RECORD_BYTES, Kafka, System, Thalweg, WithLoadProgram

WRITING_GOAL = 2
READING_GOAL = 0.5
# A slower load counts as a hang.
MB_PER_SECOND_MIN = 2
# Servers go on working for a moment after the last acknowledgement.
SETTLE_SECONDS = 1


class ThalwegForKafka(WithLoadProgram, Thalweg):
    """Thalweg's servers with Kafka's load program, which also creates the topics."""

    def start(self, folder: Path, durability: str) -> None:
        """Kafka's jars are built already."""
        super().start(folder, durability)
        self.start_load(Kafka().load_command(self.addresses))


def disk_bytes(megabytes: int) -> float:
    """Three replicas, those of the last turn while they are being deleted, and room to spare."""
    return 8 * megabytes * 1e6


def measure(system: System, run: str, nth: int, _seconds: float, megabytes: int) -> Turn:
    """One turn: writes a backlog, then reads it. The warm-up has half the size."""
    assert isinstance(system, WithLoadProgram)
    topic = f"backlog-{nth}"
    records = int(megabytes * 1e6 / RECORD_BYTES / (1 if nth else 2))
    system.create(topic)
    mb_per_s, cpu_s_per_gb = _rates(system, "fill", topic, records)
    read_mb_per_s, read_cpu_s_per_gb = _rates(system, "read", topic, records)
    system.delete(topic)
    return Turn(
        run=run,
        round=nth,
        durability=system.durability,
        system=system.name,
        mb_per_s=mb_per_s,
        cpu_s_per_gb=cpu_s_per_gb,
        client=SAME_CLIENT,
        read_mb_per_s=read_mb_per_s,
        read_cpu_s_per_gb=read_cpu_s_per_gb,
    )


def _rates(system: WithLoadProgram, command: str, topic: str, records: int) -> tuple[float, float]:
    """Megabytes a second, and the servers' processor time for a gigabyte."""
    megabytes = records * RECORD_BYTES / 1e6
    before = cpu_seconds(system.pids())
    seconds = system.order(f"{command} {topic} {records}", megabytes / MB_PER_SECOND_MIN)["seconds"]
    time.sleep(SETTLE_SECONDS)
    return megabytes / seconds, (cpu_seconds(system.pids()) - before) / (megabytes / 1e3)


def ratios(turns: list[Turn]) -> str | None:
    """Thalweg's throughput as a multiple of Kafka's, beside the goals. `None` if no round has both."""
    turns = [turn for turn in turns if turn.client == SAME_CLIENT]
    writing = relative(turns, Thalweg.name, lambda turn: turn.mb_per_s, Kafka.name)
    reading = relative(turns, Thalweg.name, lambda turn: turn.read_mb_per_s, Kafka.name)
    if writing is None or reading is None:
        return None
    return (
        f"Thalweg writes {writing:.2f} times as fast as Kafka (goal: {WRITING_GOAL}).\n"
        f"Thalweg reads a backlog {reading:.2f} times as fast as Kafka (goal: {READING_GOAL})."
    )
