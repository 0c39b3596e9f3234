"""Kafka's own client for Java, with the same program and settings for the servers of Kafka and of Thalweg."""

import itertools
import time
from collections.abc import Callable
from pathlib import Path

from figures import SAME_CLIENT, Turn, relative
from servers import cpu_seconds
from systems import RECORD_BYTES, Kafka, Load, System, Thalweg, WithLoadProgram

WRITING_GOAL = 2
READING_GOAL = 0.8
# A slower load counts as a hang.
MB_PER_SECOND_MIN = 2
# Servers go on working for a moment after the last acknowledgement.
SETTLE_SECONDS = 1
# One pass of the warm-up. A JVM compiles a method after thousands of calls, which only small requests reach soon.
WARM_UP_STEADY = Load(0, 2, records_per_second=1000, burst=1)
WARM_UP_RECORDS = 100_000
WARM_UP_READS = 3


class ThalwegForKafka(WithLoadProgram, Thalweg):
    """Thalweg's servers with Kafka's load program, which also creates the topics."""

    def start(self, folder: Path, durability: str) -> None:
        """Kafka's jars are built already."""
        super().start(folder, durability)
        self.start_load(Kafka().load_command(self.addresses))


def disk_bytes(megabytes: int) -> float:
    """Three replicas, those of the last turn while they are being deleted, and room to spare."""
    return 8 * megabytes * 1e6


def warm_up(system: System, seconds: float, say: Callable[[str], None]) -> None:
    """Repeats small and large requests, so that the JVMs of the brokers and of the load program compile their code."""
    if not isinstance(system, Kafka | ThalwegForKafka):
        return
    # With Thalweg, only the client is a JVM, and it has far less code than a broker.
    end = time.monotonic() + (seconds if isinstance(system, Kafka) else seconds / 4)
    megabytes = WARM_UP_RECORDS * RECORD_BYTES / 1e6
    for nth in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        small, large = f"warm-small-{nth}", f"warm-large-{nth}"
        system.create(small)
        system.write(small, WARM_UP_STEADY)
        system.create(large)
        rates = []
        for command in ("fill", *["read"] * WARM_UP_READS):
            answer = system.order(f"{command} {large} {WARM_UP_RECORDS}", megabytes / MB_PER_SECOND_MIN)
            rates.append(megabytes / answer["seconds"])
        system.delete(small)
        system.delete(large)
        say(f"warming up the JVMs: {system.name}: {rates[0]:.0f} MB/s, read at {rates[-1]:.0f} MB/s")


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
