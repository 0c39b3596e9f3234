"""A restart of all nodes after `kill -9`: how long it takes until every shard has a leader again."""

import argparse
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

from figures import in_order_of_round
from servers import cpu_seconds, wait_until
from systems import Thalweg, metrics_of

SECONDS_MAX = 600
# A stream is created within the time of one call.
STREAM_SHARDS = 1000


def leaders_in(metrics: str) -> int:
    """The shards that a node leads, from the text of its `/metrics`."""
    lines = (line.split() for line in metrics.splitlines())
    return next((int(float(words[1])) for words in lines if words[:1] == ["thalweg_replicas_leading"]), 0)


def leaders(system: Thalweg) -> int:
    """The shards that have a leader."""
    count = 0
    for address in system.admin_addresses:
        try:
            count += leaders_in(metrics_of(address))
        except OSError:
            # The node does not listen yet.
            continue
    return count


def measure(system: Thalweg, folder: Path, shards: int) -> tuple[float, float]:
    """Seconds from the start of the processes until all shards are led, and the processor time of all nodes."""

    def wait_until_led() -> None:
        wait_until(f"{shards} shards have leaders", lambda: leaders(system) >= shards, SECONDS_MAX, pause=0.5)

    try:
        system.start(folder, "fsync")
        for first in range(0, shards, STREAM_SHARDS):
            system.run("stream", "create", f"from-{first}", "--shards", str(min(STREAM_SHARDS, shards - first)))
        wait_until_led()
        system.servers.kill()
        started = time.monotonic()
        system.start_servers()
        wait_until_led()
        return time.monotonic() - started, cpu_seconds(system.pids())
    finally:
        system.stop()


def compare(versions: dict[str, Thalweg], options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Prints the medians of each build. Returns the exit code."""
    rounds: dict[str, list[tuple[float, float]]] = {name: [] for name in versions}
    for nth in range(1, options.rounds + 1):
        for name, system in in_order_of_round(nth, versions.items()):
            with tempfile.TemporaryDirectory(prefix="thalweg-compare-", dir=options.dir) as folder:
                seconds, cpu = measure(system, Path(folder) / name, options.restart)
            say(f"round {nth} of {options.rounds}: {name}: {seconds:.1f} s, {cpu:.1f} CPU-s")
            rounds[name].append((seconds, cpu))
    print(f"| {options.restart:,} shards | seconds until all are led | CPU-s |\n|---|--:|--:|")
    for name, figures in rounds.items():
        seconds, cpu = (median(each) for each in zip(*figures, strict=True))
        print(f"| {name} | {seconds:.1f} | {cpu:.1f} |")
    return 0
