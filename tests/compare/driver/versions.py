"""Two versions of Thalweg in turns: what an earlier build of the servers does beside the present one."""

import argparse
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from figures import in_order_of_round
from systems import NODES, Thalweg

SHARDS_MANY = 1000
MEBIBYTE = 1 << 20
# What `thalweg bench` says, by the names of its loads.
Reports = dict[str, dict[str, Any]]


@dataclass(frozen=True)
class Row:
    """One line of the table."""

    label: str
    figure: Callable[[Reports], float]


# The arguments of `thalweg bench` for each load. Latencies come first, because a heavy load keeps the disk busy.
LATENCY_LOADS = {
    "single": ["produce", "--one-record-per-call", "--rate", "1000"],
    "reader": ["roundtrip", "--rate", "10MB/s", "--batch-records", "16"],
}
HEAVY_LOADS = {
    "spread": ["produce", "--stream", "many", "--one-record-per-call", "--rate", "1000"],
    "kinesis": ["produce", "--api", "kinesis", "--concurrency", "8", "--compare", "native"],
    "maximum": ["produce"],
    "after": ["roundtrip", "--rate", "1000", "--batch-records", "10"],
    "many shards": ["produce", "--stream", "many"],
}


ROWS = (
    Row("16 shards, MB/s", lambda said: said["maximum"]["mb_per_s"]),
    Row("server CPU-s/GB", lambda said: said["maximum"]["servers"]["cpu_s_per_gb"]),
    Row("disk bytes a byte and replica", lambda said: said["maximum"]["servers"]["device_bytes_per_byte_and_replica"]),
    Row("1,000 records a second after it, p99 ms", lambda said: said["after"]["ack_latency_us"]["p99"] / 1e3),
    Row("1,000 shards, MB/s", lambda said: said["many shards"]["mb_per_s"]),
    Row("server CPU-s/GB", lambda said: said["many shards"]["servers"]["cpu_s_per_gb"]),
    Row("one record a call, acknowledged, p99 ms", lambda said: said["single"]["ack_latency_us"]["p99"] / 1e3),
    Row("server CPU-ms a record", lambda said: said["single"]["servers"]["cpu_s_per_gb"] * 1024 / 1e6),
    Row("the same in 1,000 shards", lambda said: said["spread"]["servers"]["cpu_s_per_gb"] * 1024 / 1e6),
    Row("10 MB/s, at the reader, p99 ms", lambda said: said["reader"]["end_to_end_latency_us"]["p99"] / 1e3),
    Row("from acknowledgement to reader, p99 ms", lambda said: said["reader"]["after_ack_latency_us"]["p99"] / 1e3),
    Row("PutRecords, MB/s", lambda said: said["kinesis"]["mb_per_s"]),
    Row("the Kinesis front alone, CPU-s/GB", lambda said: said["kinesis"]["front_alone_cpu_s_per_gb"]),
    Row("a stream of 1,000 shards, s", lambda said: said["open"]["seconds"]),
    Row("peak memory of a node, MiB", lambda said: said["memory"]["mebibytes"]),
)


def measure(system: Thalweg, folder: Path, seconds: float) -> Reports:
    """Starts new servers and gives them one load after the other."""

    def bench(loads: dict[str, list[str]]) -> Reports:
        return {name: system.bench(*load, "--duration", f"{seconds}s") for name, load in loads.items()}

    try:
        system.start(folder, "fsync")
        reports = bench(LATENCY_LOADS)
        started = time.monotonic()
        system.run("stream", "create", "many", "--shards", str(SHARDS_MANY))
        reports["open"] = {"seconds": time.monotonic() - started}
        reports |= bench(HEAVY_LOADS)
        peaks = [peak_memory(Path(f"/proc/{pid}/status").read_text()) for pid in system.pids()]
        return reports | {"memory": {"mebibytes": sum(peaks) / len(NODES) / MEBIBYTE}}
    finally:
        system.stop()


def peak_memory(status: str) -> int:
    """The most memory that a process has had, from its `status` file."""
    line = next(line for line in status.splitlines() if line.startswith("VmHWM:"))
    return int(line.split()[1]) * 1024


def table(rounds: list[tuple[Reports, Reports]]) -> str:
    """Medians of both versions, and the median of the ratios within a round."""
    lines = ["| | before | now | ratio |", "|---|---|---|---|"]
    for row in ROWS:
        pairs = [(row.figure(before), row.figure(now)) for before, now in rounds]
        before, now = (median(figures) for figures in zip(*pairs, strict=True))
        ratio = median(new / old for old, new in pairs)
        lines.append(f"| {row.label} | {before:.3g} | {now:.3g} | {ratio:.2f} |")
    return "\n".join(lines)


def compare(versions: dict[str, Thalweg], options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Prints the table of the builds `before` and `now`. Returns the exit code."""
    rounds = []
    for nth in range(1, options.rounds + 1):
        reports = {}
        with tempfile.TemporaryDirectory(prefix="thalweg-compare-", dir=options.dir) as folder:
            for name, system in in_order_of_round(nth, versions.items()):
                say(f"round {nth} of {options.rounds}: {name}")
                try:
                    reports[name] = measure(system, Path(folder) / name, options.seconds)
                except (RuntimeError, TimeoutError) as error:
                    say(f"round {nth} does not count: {error}")
                    break
        if len(reports) == len(versions):
            rounds.append((reports["before"], reports["now"]))
            say(f"round {nth} of {options.rounds}:\n{table(rounds[-1:])}")
    if not rounds:
        return 1
    print(table(rounds))
    return 0
