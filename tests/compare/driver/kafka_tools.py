"""Kafka's own tools with their default settings, against Kafka and Thalweg as they are shipped."""

import contextlib
import json
import random
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from statistics import median

from clients import Python
from figures import Turn, relative
from kafka_clients import MB_PER_SECOND_MIN, SETTLE_SECONDS
from servers import Processes, ask, cpu_seconds
from systems import GRACE_SECONDS, RECORD_BYTES, Kafka, System, Thalweg, WithLoadProgram

# Takes the place of a durability class: Thalweg syncs every write, and Kafka does not.
AS_SHIPPED = "shipped"
UNLIMITED = -1
# Hundreds of consumers connect one after the other.
CONNECT_SECONDS_MAX = 300


@dataclass(frozen=True)
class Backlog:
    """A topic, and the records that `ProducerPerformance` writes to it."""

    topic: str
    partitions: int
    records: int
    record_bytes: int = RECORD_BYTES
    # JSON compressed with lz4, instead of the tool's random letters.
    is_json: bool = False

    @property
    def megabytes(self) -> float:
        """Before compression."""
        return self.records * self.record_bytes / 1e6

    @property
    def seconds_max(self) -> float:
        """A tool that takes longer counts as hanging."""
        return self.megabytes / MB_PER_SECOND_MIN + GRACE_SECONDS


def produce(system: System, backlog: Backlog, records_per_second: int = UNLIMITED) -> float:
    """Writes the backlog with `ProducerPerformance`, and returns the records per second."""
    words = ["--throughput", str(records_per_second)]
    if backlog.is_json:
        payloads = system.folder / "payloads.json"
        payloads.write_text("\n".join(json_payloads(backlog.record_bytes)))
        words += ["--payload-file", str(payloads), "--command-property", "compression.type=lz4"]
    else:
        words += ["--record-size", str(backlog.record_bytes)]
    return produced_per_second(_run_tool("ProducerPerformance", system, backlog, words), backlog.records)


def consume(system: System, backlog: Backlog) -> float:
    """Reads the backlog with `ConsumerPerformance`, and returns the records per second."""
    return consumed_per_second(_run_tool("ConsumerPerformance", system, backlog, []), backlog.records)


def _run_tool(tool: str, system: System, backlog: Backlog, words: list[str]) -> str:
    assert isinstance(system, WithLoadProgram)
    command = ["tool", tool, "--bootstrap-server", system.endpoint, "--topic", backlog.topic]
    command += ["--num-records", str(backlog.records), *words]
    return str(system.order(" ".join(command), backlog.seconds_max)["output"])


def produced_per_second(output: str, records: int) -> float:
    """The rate in the summary of `ProducerPerformance`. The tool exits with 0 even if some writes have failed."""
    summary = re.search(r"^(\d+) records sent, ([\d.]+) records/sec .* 99\.9th", output, re.MULTILINE)
    if summary is None or int(summary[1]) != records:
        raise RuntimeError(f"ProducerPerformance did not write {records} records: {output.strip()[-500:]}")
    return float(summary[2])


def consumed_per_second(output: str, records: int) -> float:
    """The rate in the summary of `ConsumerPerformance`, without the time in which the consumer joins its group."""
    rows = [line.split(", ") for line in output.splitlines() if line.count(", ") >= 9]
    summary = dict(zip(rows[0], rows[-1], strict=True)) if len(rows) > 1 else {}
    if int(summary.get("data.consumed.in.nMsg", 0)) < records:
        raise RuntimeError(f"ConsumerPerformance did not read {records} records: {output.strip()[-500:]}")
    return float(summary["fetch.nMsg.sec"])


def json_payloads(record_bytes: int) -> Iterator[str]:
    """Ten thousand events of exactly this size, which are the same in every run."""
    draw = random.Random(0)
    words = [f"{draw.getrandbits(24):x}" for _ in range(500)]
    for _ in range(10_000):
        event = {
            "id": f"{draw.getrandbits(128):032x}",
            "user": draw.randrange(1_000_000),
            "type": draw.choice(["page_view", "click", "search", "purchase"]),
            "text": "",
        }
        text_bytes = record_bytes - len(json.dumps(event))
        event["text"] = " ".join(draw.choices(words, k=text_bytes // 4)).ljust(text_bytes)[:text_bytes]
        yield json.dumps(event)


@contextlib.contextmanager
def consumers(system: System, backlog: Backlog) -> Iterator[Callable[[], float]]:
    """Connects one librdkafka consumer to each partition. The function reads the backlog, and returns the seconds."""
    python = Python()
    command = [str(python.out / "venv/bin/python"), "-B", str(python.sources / python.name / "consumers.py")]
    command += [system.endpoint, backlog.topic, str(backlog.partitions)]
    processes = Processes(system.folder)
    program = processes.start("consumers", command, asks=True)

    def order(words: str, seconds: float) -> dict[str, float]:
        if not (answer := ask(program, words, seconds)):
            raise RuntimeError(f"the consumers have exited at `{words}`")
        found: dict[str, float] = json.loads(answer)
        return found

    try:
        order("connect", CONNECT_SECONDS_MAX)
        yield lambda: order(f"read {backlog.records}", backlog.seconds_max)["seconds"]
    finally:
        processes.end()


@contextlib.contextmanager
def topic_for(system: System, backlog: Backlog) -> Iterator[None]:
    """Creates the topic, and deletes it unless the load fails."""
    assert isinstance(system, WithLoadProgram)
    system.create(backlog.topic, backlog.partitions)
    yield
    system.delete(backlog.topic)


def with_cpu_seconds(system: System, load: Callable[[], float]) -> tuple[float, float]:
    """The result of a load, and the processor time of the servers. Earlier work is not counted."""
    time.sleep(SETTLE_SECONDS)
    before = cpu_seconds(system.pids())
    result = load()
    time.sleep(SETTLE_SECONDS)
    return result, cpu_seconds(system.pids()) - before


def records_of_round(nth: int, megabytes: int, record_bytes: int) -> int:
    """The warm-up has half the size."""
    return int(megabytes * 1e6 / record_bytes / (1 if nth else 2))


# Each of these returns the records per second, and the processor time of the servers.
def _writing(system: System, backlog: Backlog) -> tuple[float, float]:
    return with_cpu_seconds(system, lambda: produce(system, backlog))


def _reading(system: System, backlog: Backlog) -> tuple[float, float]:
    produce(system, backlog)
    return with_cpu_seconds(system, lambda: consume(system, backlog))


def reading_each_partition(system: System, backlog: Backlog) -> tuple[float, float]:
    """Writes the backlog, and measures how one consumer for each partition reads it."""
    produce(system, backlog)
    with consumers(system, backlog) as read:
        return with_cpu_seconds(system, lambda: backlog.records / read())


@dataclass(frozen=True)
class ToolLoad:
    """One row of the table. Its goal is Thalweg's throughput as a multiple of Kafka's."""

    name: str
    label: str
    goal: float
    run: Callable[[System, Backlog], tuple[float, float]]
    partitions: int
    record_bytes: int = RECORD_BYTES
    is_json: bool = False

    def measure(self, system: System, run: str, nth: int, _seconds: float, megabytes: int) -> Turn:
        """One turn, on a new topic."""
        records = records_of_round(nth, megabytes, self.record_bytes)
        backlog = Backlog(f"{self.name}-{nth}", self.partitions, records, self.record_bytes, self.is_json)
        with topic_for(system, backlog):
            records_per_second, cpu = self.run(system, backlog)
        return Turn(
            run=run,
            round=nth,
            durability=AS_SHIPPED,
            system=system.name,
            mb_per_s=records_per_second * self.record_bytes / 1e6,
            cpu_s_per_gb=cpu / (backlog.megabytes / 1e3),
            client=self.name,
        )


LOADS = (
    ToolLoad("write-1", "`ProducerPerformance`, 1 KiB, one partition", 3, _writing, 1),
    ToolLoad("write-48", "the same, 48 partitions", 2, _writing, 48),
    ToolLoad("write-small", "100 bytes, 12 partitions", 2, _writing, 12, record_bytes=100),
    ToolLoad("write-json", "JSON with lz4, 12 partitions", 2, _writing, 12, is_json=True),
    ToolLoad("read-small", "`ConsumerPerformance`, 100 bytes", 1, _reading, 12, record_bytes=100),
    ToolLoad("read-48", "48 librdkafka consumers, one partition each", 1, reading_each_partition, 48),
)


def table(turns: list[Turn]) -> str | None:
    """The medians of each load, and their ratio beside its goal. `None` if a load has no round with both systems."""
    lines = [
        "| tool and load | Thalweg, MB/s | Kafka, MB/s | ratio | goal | Thalweg, CPU-s/GB | Kafka, CPU-s/GB |",
        f"|---|{'--:|' * 6}",
    ]
    for load in LOADS:
        of_load = [turn for turn in turns if turn.client == load.name]
        ratio = relative(of_load, Thalweg.name, lambda turn: turn.mb_per_s, Kafka.name)
        if ratio is None:
            return None
        both = [[turn for turn in of_load if turn.system == name] for name in (Thalweg.name, Kafka.name)]
        speeds = [f"{median(turn.mb_per_s for turn in own):.1f}" for own in both]
        costs = [f"{median(turn.cpu_s_per_gb for turn in own):.1f}" for own in both]
        lines.append(f"| {' | '.join([load.label, *speeds, f'{ratio:.2f}', str(load.goal), *costs])} |")
    return "\n".join(lines)
