"""Tiering to SeaweedFS on this machine: reads of cold records, writes beside them, and replacing a node."""

import argparse
import json
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from delivery import KEY, SECRET, Figures, Trial, start_storage, table
from servers import HOST, Processes, environment, wait_until
from systems import RECORD_BYTES, Thalweg

BACKLOG_MB = 1_000
READER_BYTES_PER_SECOND = 20e6
SECONDS_MAX = 600


def curl(*words: str) -> str:
    """Sends signed requests to the storage, one after the other."""
    command = ["curl", "--silent", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]
    command += ["--user", f"{KEY}:{SECRET}", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *words]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def record_objects(listing: str) -> list[str]:
    """The names of the objects with records, in an answer of S3."""
    return re.findall(r"<Key>([^<]*\.records)</Key>", listing)


class TieringTrial(Trial):
    """Three servers with storage for tiered records."""

    def __init__(self, system: Thalweg, storage_url: str, seconds: float) -> None:
        """The servers run already."""
        super().__init__(system, storage_url, seconds)
        self.bucket = f"{storage_url}/lake"
        # The storage may still be starting.
        patiently = ["--retry", "60", "--retry-delay", "1", "--retry-all-errors"]
        curl(*patiently, "-X", "PUT", "-d", "x", f"{self.bucket}/first")
        system.run("tiering", "create", "s3://lake/site", "--timeout", "60s")

    def fill(self, shards: int, megabytes: int) -> str:
        """Returns the name of a new stream with records that no compression makes shorter."""
        load = ["--shards", str(shards), "--backlog", f"{megabytes}MB", "--data", "random", "--keep"]
        return str(self.system.bench("consume", *load)["stream"])

    def tier(self, stream: str) -> None:
        """Waits until all records have left the disks."""
        self.system.run("stream", "change", stream, "--keep-local", "1s")

        def is_tiered() -> bool:
            described = json.loads(self.system.run("stream", "describe", stream, "-o", "json"))
            return bool(described["bytes"] == 0 and described["tiered_bytes"])

        wait_until("all records are tiered", is_tiered, SECONDS_MAX, pause=1)
        self.wait_idle()

    def read(self, stream: str) -> float:
        """The MB/s of one reader of all records."""
        return float(self.system.bench("consume", "--stream", stream)["read"]["mb_per_s"])

    def download(self) -> float:
        """The MB/s of curl for all objects."""
        names = record_objects(curl(f"{self.bucket}?list-type=2"))
        requests = [word for name in names for word in ("--output", "/dev/null", f"{self.bucket}/{name}")]
        started = time.monotonic()
        sizes = curl("--write-out", "%{size_download}\n", *requests)
        return sum(map(int, sizes.split())) / 1e6 / (time.monotonic() - started)

    @contextmanager
    def steady_reader(self, stream: str) -> Iterator[Callable[[], float]]:
        """Reads from the oldest record on. Yields what tells its MB/s so far."""
        command = [self.system.binary, "tail", stream, "--from", "oldest", "--format", "{seq}{seq}{seq}{seq}"]
        command += ["--endpoint", self.system.endpoint]
        done, records = threading.Event(), 0
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment()) as reader:

            def take() -> None:
                nonlocal records
                while reader.stdout and not done.is_set() and (lines := reader.stdout.read(65_536)):
                    records += lines.count(b"\n")
                    done.wait(started + records * RECORD_BYTES / READER_BYTES_PER_SECOND - time.monotonic())

            taker, started = threading.Thread(target=take), time.monotonic()
            taker.start()
            try:
                yield lambda: records * RECORD_BYTES / 1e6 / (time.monotonic() - started)
            finally:
                done.set()
                reader.kill()
                taker.join()

    def writes(self, stream: str) -> float:
        """The MB/s of the fastest writes into a new stream."""
        self.system.create(stream)
        return float(self.write(stream)["mb_per_s"])

    def reading(self, rounds: int) -> Iterator[Figures]:
        """One shard with a backlog, first local and then cold."""
        cold = self.fill(1, BACKLOG_MB)
        self.wait_idle()
        yield from ({"a reader of local records, MB/s": self.read(cold)} for _ in range(rounds))
        self.tier(cold)
        for nth in range(rounds):
            downloaded, read = self.download(), self.read(cold)
            alone = self.writes(f"alone-{nth}")
            self.wait_idle()
            with self.steady_reader(cold) as rate:
                beside, steady = self.writes(f"beside-{nth}"), rate()
            self.system.delete(f"alone-{nth}")
            self.system.delete(f"beside-{nth}")
            self.wait_idle()
            yield {
                "a plain download, MB/s": downloaded,
                "a reader of cold records, MB/s": read,
                "the reader, as a multiple of the download": read / downloaded,
                "fastest writes, MB/s": alone,
                "beside a cold reader of 20 MB/s, as a multiple": beside / alone,
                "what that reader got, MB/s": steady,
                "peak memory of a node, MiB": self.memory(),
            }

    def replace_node(self) -> float:
        """Seconds from the start of a node with an empty disk until it has all replicas of the last one."""
        name, command = list(self.system.commands.items())[-1]
        lost = self.system.servers.running.pop()
        with lost:
            lost.kill()
        shutil.rmtree(command[command.index("--data-dir") + 1])
        command[command.index("--node-id") + 1] = "auto"
        probe = ["curl", "--silent", "--fail", "--noproxy", "*", f"http://{self.system.admin_addresses[-1]}/readyz"]
        started = time.monotonic()
        self.system.servers.start(name, command)

        def is_ready() -> bool:
            return subprocess.run(probe, capture_output=True, check=False).returncode == 0

        wait_until("the new node is ready", is_ready, SECONDS_MAX, pause=0.2)
        return time.monotonic() - started

    def replacing(self, _rounds: int) -> Iterator[Figures]:
        """The same 4 GB in all: local, and then a tenth of it."""
        yield {"replacing a node without records, s": self.replace_node()}
        older = [self.fill(16, 900) for _ in range(4)]
        self.fill(16, 400)
        self.wait_idle()
        yield {"replacing a node with 4 GB, s": self.replace_node()}
        for stream in older:
            self.tier(stream)
        yield {"replacing it when nine tenths are tiered, s": self.replace_node()}


def measure(options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Prints the table. Returns the exit code."""
    if shutil.which("weed") is None or shutil.which("curl") is None:
        say("tiering needs curl, and `weed` of SeaweedFS: `micromamba install -c conda-forge seaweedfs` has it")
        return 2
    system, rounds = Thalweg(flags=("--outgoing-hosts", HOST)), []
    for part in (TieringTrial.reading, TieringTrial.replacing):
        with tempfile.TemporaryDirectory(prefix="thalweg-compare-", dir=options.dir) as folder:
            storage = Processes(Path(folder))
            try:
                storage_url = start_storage(storage, Path(folder) / "lake")
                system.start(Path(folder) / "thalweg", "fsync")
                for figures in part(TieringTrial(system, storage_url, options.seconds), options.rounds):
                    say(str(figures))
                    rounds.append(figures)
            finally:
                system.stop()
                storage.end()
    print(table(rounds))
    return 0
