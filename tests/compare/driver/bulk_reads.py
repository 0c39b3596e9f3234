"""Loads that read a backlog again and again, through the APIs other than Kinesis."""

import contextlib
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from servers import environment
from systems import GRACE_SECONDS, Thalweg

STREAM = "orders"
PARTITIONS = 32


@dataclass(frozen=True)
class Backlog:
    """A topic with JSON records, in a cluster whose buckets are folders of `folder`."""

    cluster: Thalweg
    folder: Path
    # The settings with which a Kafka client logs in.
    kafka_settings: dict[str, str]

    def fill(self, megabytes: int) -> None:
        """Creates the topic."""
        self.cluster.run("stream", "create", STREAM, "--shards", "8", "--partitions", str(PARTITIONS))
        pace = ["--rate", "32MB/s", "--duration", f"{max(1, megabytes // 32)}s", "--warm-up", "0s", "--settle", "0s"]
        self.cluster.bench("produce", "--stream", STREAM, "--producer", "--uncompressed", "--data", "json", *pace)

    def natively(self, _: int) -> None:
        """As SQL reads it too."""
        self.cluster.bench("consume", "--stream", STREAM, "--readers", "4")

    def with_kafka(self, _: int) -> None:
        """One consumer of all partitions."""
        settings = [f"-X{name}={value}" for name, value in self.kafka_settings.items()]
        command = ["kcat", "-C", "-b", self.cluster.addresses, "-t", STREAM, "-e", "-f", "", *settings]
        subprocess.run(command, capture_output=True, env=environment(), check=True, timeout=2 * GRACE_SECONDS)

    def into_backup(self, loop: int) -> None:
        """A full backup."""
        self.cluster.run("backup", "create", str(location := self.folder / f"backup-{loop}"), STREAM)
        shutil.rmtree(location)

    def into_parquet(self, loop: int) -> None:
        """A new delivery of the whole topic."""
        name = f"lake-{loop}"
        self.cluster.run("deliver", "create", name, "--stream", STREAM, "--to", f"s3://{name}/", "--format", "parquet")
        self.cluster.run("deliver", "flush", name, "--timeout", f"{GRACE_SECONDS}s")
        self.cluster.run("deliver", "delete", name, "--yes")
        shutil.rmtree(self.folder / name)

    def loads(self) -> dict[str, tuple[Callable[[int], None], int]]:
        """Each load, with the number of loops that run it at the same time."""
        return {
            "16 native readers": (self.natively, 4),
            "8 Kafka consumers": (self.with_kafka, 8),
            "2 backups": (self.into_backup, 2),
            "2 Parquet deliveries": (self.into_parquet, 2),
        }


@contextlib.contextmanager
def repeated(load: Callable[[int], None], loops: int) -> Iterator[list[int]]:
    """Runs the load until the block ends. Afterwards, the list has the number of passes of each loop."""
    has_ended = threading.Event()
    passes = [0] * loops

    def repeat(loop: int) -> None:
        while not has_ended.is_set():
            load(loop)
            passes[loop] += 1

    with ThreadPoolExecutor(loops) as threads:
        running = [threads.submit(repeat, loop) for loop in range(loops)]
        try:
            yield passes
        finally:
            has_ended.set()
        for loop in running:
            loop.result()
