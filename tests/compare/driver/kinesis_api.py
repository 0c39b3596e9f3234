"""The Kinesis API with TLS and signatures, under the load of an AWS SDK, beside the native API and an earlier build.

Holds: each row starts new nodes, so its figures do not depend on which other rows are measured.
"""

import argparse
import contextlib
import secrets
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from bulk_reads import Backlog, repeated
from figures import in_order_of_round
from servers import HOST, cpu_seconds, environment
from systems import GRACE_SECONDS, Installed, Thalweg, WithLoadProgram

NOW, BEFORE = "now", "before"
# The same as in `kinesis/records.go`.
RECORD_BYTES = 200
KEY_ID = "AKIACOMPARE000000000"
# The budget for pages depends on a node's memory, which would otherwise be that of the machine.
NODE_MEMORY = "2GiB"
READERS = 32
CALL_RECORDS = 500
# At a fixed rate, there are enough callers that a slow call does not delay the next one.
PACED_CALLERS = 64
WARM_UP_SECONDS = 1
FILL_SECONDS_MAX = 300
# A stream is created within the time of one call.
STREAM_SHARDS = 1000


@dataclass(frozen=True)
class Figure:
    """One line of the table, for one build and round."""

    label: str
    value: float
    goal: str = ""


class Program(Installed):
    """The load in `kinesis/`."""

    name = "kinesis"
    tools = ("go", "kcat")
    install = "Go 1.27 or later (https://go.dev/dl), and the package kcat"

    def build_commands(self) -> list[list[str]]:
        """The test shows that the load notices wrong records."""
        return [["go", "test", "."], ["go", "build", "-buildvcs=false", "-o", f"{self.out}/load", "."]]


class Cluster(WithLoadProgram, Thalweg):
    """Three nodes that require TLS and signatures, and a load program that is connected to them."""

    def __init__(self, servers: str, keys: Path, more_flags: Sequence[str] = ()) -> None:
        """With the folder of `create_keys`."""
        flags = ["--auth", "required", "--access-key-file", f"{keys}/credentials", "--memory-bytes", NODE_MEMORY]
        flags += ["--tls-certificate", f"{keys}/{HOST}.pem", "--tls-key", f"{keys}/{HOST}-key.pem"]
        flags += ["--tls-authority", f"{keys}/authority.pem", "--tls-clients", "required"]
        super().__init__(servers, (*flags, *more_flags))
        self.keys = keys
        self.secret = (keys / "credentials").read_text().split()[-1]

    def start(self, folder: Path, durability: str) -> None:
        """Also starts the load program."""
        super().start(folder, durability)
        self.start_load([Program().out / "load", self.keys / "authority.pem", KEY_ID, self.secret])
        self.order(f"connect {self.addresses}", 0)

    def run(self, *words: str, launcher: Sequence[str] = ()) -> str:
        """With TLS and the access key."""
        access = ["--tls-authority", f"{self.keys}/authority.pem", "--credentials", f"{self.keys}/credentials"]
        return super().run(*words, *access, launcher=launcher)

    def kafka_settings(self) -> dict[str, str]:
        """For librdkafka."""
        login = {"sasl.mechanism": "PLAIN", "sasl.username": KEY_ID, "sasl.password": self.secret}
        return login | {"security.protocol": "SASL_SSL", "ssl.ca.location": f"{self.keys}/authority.pem"}

    def fill(self, stream: str, shards: int, records: int = 0, batch: int = CALL_RECORDS) -> None:
        """Creates a stream, and writes so many records to each shard."""
        self.run("stream", "create", stream, "--shards", str(shards), "--timeout", f"{GRACE_SECONDS}s")
        self.order(f"fill {stream} shards={shards} records={records} batch={batch}", FILL_SECONDS_MAX)

    def with_cpu(self, load: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """The report of a load, with the CPU time of the nodes as `cpu`."""
        before = cpu_seconds(self.pids())
        return load() | {"cpu": cpu_seconds(self.pids()) - before}

    def measure(self, command: str, seconds: int) -> dict[str, Any]:
        """Runs a command of the load program, after a warm-up that opens the connections and wakes the shards."""
        self.order(f"{command} seconds={WARM_UP_SECONDS}", WARM_UP_SECONDS)
        return self.with_cpu(lambda: self.order(f"{command} seconds={seconds}", seconds))

    def produce_natively(self, stream: str, seconds: int, *words: str) -> dict[str, Any]:
        """The report of `thalweg bench produce`."""
        times = ["--warm-up", f"{WARM_UP_SECONDS}s", "--duration", f"{seconds}s", "--settle", "0s"]
        return self.bench("produce", "--stream", stream, *times, *words, record_bytes=RECORD_BYTES)


def create_keys(binary: str, folder: Path) -> None:
    """Creates an authority, one certificate for all nodes, and an access key."""
    command = [binary, "certs", "create", "--dir", str(folder), "--node", HOST]
    subprocess.run(command, capture_output=True, env=environment(), check=True)
    key = f"[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {secrets.token_hex(20)}\n"
    (folder / "credentials").touch(0o600)
    (folder / "credentials").write_text(key)


@dataclass(frozen=True)
class Trial:
    """One turn of one build."""

    # Starts a new cluster with these further flags, which runs until the turn ends.
    cluster: Callable[..., Cluster]
    folder: Path
    seconds: int
    # The records in each shard of a backlog.
    backlog_records: int


def ms_per_call(report: dict[str, Any]) -> float:
    """The CPU time of the nodes for one step of the load."""
    return float(report["cpu"] / report["steps"] * 1e3)


def cpu_s_per_gb(report: dict[str, Any]) -> float:
    """The CPU time of the nodes for a gigabyte of data, without keys."""
    return float(report["cpu"] / (report["records"] * RECORD_BYTES / 1e9))


def mb_per_s(report: dict[str, Any]) -> float:
    """The throughput of data, without keys."""
    return float(report["records"] * RECORD_BYTES / 1e6 / report["seconds"])


def with_ratio(label: str, value: float, reference_label: str, reference: float, goal: str = "") -> list[Figure]:
    """A figure, its reference, and their ratio."""
    ratio = Figure("ratio", value / reference if reference else float("nan"), goal)
    return [Figure(label, value), Figure(reference_label, reference), ratio]


def replay(trial: Trial) -> list[Figure]:
    """Writes beside readers of a backlog. Writes to another cluster show what sharing the machine alone costs."""
    busy, other = trial.cluster(), trial.cluster()
    busy.fill("backlog", READERS, trial.backlog_records)
    for cluster in (busy, other):
        cluster.run("stream", "create", "live", "--shards", "3")
    busy.order(f"start skim backlog callers={READERS}", 0)
    put, native = [], []
    for cluster in (busy, other):
        # The readers' process is too busy to measure latency, so the other cluster's load program writes to both.
        other.order(f"connect {cluster.addresses}", 0)
        other.order("fill live shards=3", 0)
        put.append(other.measure(f"put live batch=1 rate=50 callers={PACED_CALLERS}", trial.seconds)["latency_ms"])
        report = cluster.produce_natively("live", trial.seconds, "--one-record-per-call", "--rate", "50")
        native.append(report["ack_latency_us"]["p50"] / 1e3)
    read = busy.order("stop", GRACE_SECONDS)
    elsewhere = "with the readers on another cluster"
    return [
        *with_ratio(f"PutRecord beside {READERS} readers of a backlog, p50, ms", put[0][0], elsewhere, put[1][0], "3"),
        *with_ratio("the same, p99, ms", put[0][1], elsewhere, put[1][1]),
        *with_ratio("a native write, p50, ms", native[0], elsewhere, native[1]),
        Figure("throughput of the readers, MB/s", mb_per_s(read)),
    ]


def bulk(trial: Trial) -> list[Figure]:
    """As `replay`, beside the other ways to read a backlog."""
    (folder := trial.folder / "outgoing").mkdir()
    busy, other = trial.cluster("--outgoing-dir", str(folder), "--buckets-as-folders", "true"), trial.cluster()
    backlog = Backlog(busy, folder, busy.kafka_settings())
    backlog.fill(trial.backlog_records * READERS * RECORD_BYTES // 10**6)
    for cluster in (busy, other):
        cluster.fill("live", 3)
    figures = []
    for name, (load, loops) in backlog.loads().items():
        began, command = time.monotonic(), f"put live batch=1 rate=50 callers={PACED_CALLERS}"
        with repeated(load, loops) as passes:
            beside, elsewhere = (cluster.measure(command, trial.seconds)["latency_ms"][0] for cluster in (busy, other))
        figures += with_ratio(f"PutRecord beside {name}, p50, ms", beside, "on another cluster", elsewhere, "3")
        figures.append(Figure("passes of that load per minute", 60 * sum(passes) / (time.monotonic() - began)))
    return figures


def together(trial: Trial) -> list[Figure]:
    """Pollers that ask at the same moment once per second, each for the 2,000 records of its shard."""
    cluster = trial.cluster()
    cluster.fill("recent", READERS, 2000)
    pages = cluster.measure(f"page recent callers={READERS} rate={READERS} burst={READERS}", trial.seconds)
    cut = 100 * pages["small"] / pages["steps"]
    return [
        Figure(f"pages cut to 500 records when {READERS} pollers ask together, %", cut, "under 5"),
        Figure("records per page, of 2,000", pages["records"] / pages["steps"]),
    ]


def limit(trial: Trial) -> list[Figure]:
    """The same first page of two streams, of which only one continues, for more than a mebibyte.

    Each record is a log entry, as with PutRecord. Reading too much costs the most then.
    """
    cluster = trial.cluster()
    costs = []
    for stream, records in (("long", 5000), ("short", 100)):
        cluster.fill(stream, 1, records, batch=1)
        costs.append(ms_per_call(cluster.measure(f"page {stream} limit=100 callers=4", trial.seconds)))
    return with_ratio("a page with `Limit` 100, CPU-ms", costs[0], "with nothing behind it", costs[1], "1.5")


def read(trial: Trial) -> list[Figure]:
    """A backlog, with so few readers that every page is full."""
    cluster = trial.cluster()
    cluster.fill("backlog", READERS, trial.backlog_records)
    pages = cluster.measure("read backlog callers=2", trial.seconds)
    # Each native reader reads everything. Several make the CPU time long enough to measure.
    words = ["consume", "--stream", "backlog", "--readers", "8"]
    native = cluster.with_cpu(lambda: cluster.bench(*words, record_bytes=RECORD_BYTES)["read"])
    if native["records"] != (wanted := 8 * READERS * trial.backlog_records):
        raise RuntimeError(f"the native readers received {native['records']} of {wanted} records")
    return [
        Figure("GetRecords, CPU-s/GB", cpu_s_per_gb(pages), "0.65 × 0.3.0"),
        Figure("native reads, CPU-s/GB", cpu_s_per_gb(native)),
        Figure("GetRecords, MB/s", mb_per_s(pages)),
    ]


def poll(trial: Trial) -> list[Figure]:
    """Each of 1,000 idle shards once per second, and a call that does nothing at the same rate."""
    cluster = trial.cluster()
    cluster.fill("idle", STREAM_SHARDS)
    time.sleep(trial.seconds)
    pace = f"idle rate={STREAM_SHARDS} callers={PACED_CALLERS}"
    polls, limits = (cluster.measure(f"{command} {pace}", trial.seconds) for command in ("page", "limits"))
    return [
        *with_ratio("an empty GetRecords, CPU-ms", ms_per_call(polls), "DescribeLimits", ms_per_call(limits), "1.3"),
        Figure("polls per second, of 1,000", polls["steps"] / polls["seconds"]),
    ]


def put(trial: Trial) -> list[Figure]:
    """PutRecords with random keys. The heavier loads come later, because the nodes are still busy after them."""
    cluster = trial.cluster()

    def measure(shards: int, pace: str) -> dict[str, Any]:
        return cluster.measure(f"put to-{shards} batch={CALL_RECORDS} {pace}", trial.seconds)

    for shards in (4, 100):
        cluster.fill(f"to-{shards}", shards)
    few, many = (ms_per_call(measure(shards, f"rate=20 callers={PACED_CALLERS}")) for shards in (4, 100))
    figures = with_ratio("PutRecords to 100 shards, CPU-ms", many, "to 4 shards", few, "4")
    cluster.fill(f"to-{STREAM_SHARDS}", STREAM_SHARDS)
    for shards in (STREAM_SHARDS, 100, 4):
        peak = measure(shards, "callers=16")
        figures.append(Figure(f"peak with {shards:,} shards, records/s", peak["records"] / peak["seconds"]))
    for shards in (100, 4):
        native = cluster.produce_natively(f"to-{shards}", trial.seconds, "--producer")
        figures.append(Figure(f"native peak with {shards} shards, records/s", native["records_per_s"]))
    return figures


def idle(trial: Trial) -> list[Figure]:
    """Two clusters without clients, during the same time. By default that is a minute, to include rare timers."""
    many, few = trial.cluster(), trial.cluster()
    few.fill("few", 3)
    for nth in range(3):
        many.fill(f"many-{nth}", STREAM_SHARDS)
    time.sleep(2 * trial.seconds)
    seconds = 12 * trial.seconds
    before = [cpu_seconds(cluster.pids()) for cluster in (many, few)]
    time.sleep(seconds)
    cores = [(cpu_seconds(cluster.pids()) - cpu) / seconds for cluster, cpu in zip((many, few), before, strict=True)]
    return with_ratio("idle with 3,000 shards, cores", cores[0], "with 3 shards", cores[1], "1.5")


ROWS = {row.__name__: row for row in (replay, bulk, together, limit, read, poll, put, idle)}
# For each row, the rounds in which all builds were measured. A round has the figures of each build.
Results = dict[str, list[dict[str, list[Figure]]]]


def table(results: Results, builds: list[str]) -> str:
    """The medians of each build and, with two builds, the median of their ratios within a round."""
    columns = [*builds, *([f"{NOW} / {BEFORE}"] if BEFORE in builds else []), "goal"]
    lines = [f"| row | | {' | '.join(columns)} |", f"|---|---|{'--:|' * len(columns)}"]
    for row, rounds in results.items():
        for i, figure in enumerate(rounds[0][NOW]):
            values = [{build: figures[build][i].value for build in builds} for figures in rounds]
            cells = [_digits(median(each[build] for each in values)) for build in builds]
            if BEFORE in builds:
                ratios = [each[NOW] / each[BEFORE] for each in values if each[BEFORE] > 0]
                cells.append(f"{median(ratios):.2f}" if ratios else "–")
            lines.append(f"| {' | '.join(['' if i else row, figure.label, *cells, figure.goal])} |")
    return "\n".join(lines)


def _digits(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


@contextlib.contextmanager
def trial_of(build: Thalweg, options: argparse.Namespace) -> Iterator[Trial]:
    """Stops the trial's clusters and deletes their data at the end."""
    with (
        tempfile.TemporaryDirectory(prefix="thalweg-compare-", dir=options.dir) as folder,
        contextlib.ExitStack() as ends,
    ):
        keys = Path(folder) / "keys"
        create_keys(build.binary, keys)
        clusters: list[Cluster] = []

        def start(*flags: str) -> Cluster:
            clusters.append(cluster := Cluster(build.server_binary, keys, flags))
            ends.callback(cluster.stop)
            cluster.start(Path(folder) / f"cluster-{len(clusters)}", "fsync")
            return cluster

        backlog_records = options.megabytes * 10**6 // RECORD_BYTES // READERS
        try:
            yield Trial(start, Path(folder), max(1, round(options.seconds)), backlog_records)
        except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
            raise RuntimeError("\n".join([str(error), *(cluster.logs() for cluster in clusters)])) from error


def compare(builds: dict[str, Thalweg], options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Prints the table. If a row fails, the others continue. Returns the exit code."""
    results: Results = {}
    for nth in range(1, options.rounds + 1):
        for row in options.rows:
            figures = {}
            try:
                for name, build in in_order_of_round(nth, builds.items()):
                    with trial_of(build, options) as trial:
                        figures[name] = ROWS[row](trial)
                    say(f"round {nth}: {row}: {name}: {', '.join(_digits(each.value) for each in figures[name])}")
                results.setdefault(row, []).append(figures)
            except RuntimeError as error:
                say(f"round {nth}: {row} failed with the build `{name}`: {error}")
    print("\n".join(f"{name}: {build.version()}" for name, build in builds.items()))
    print(f"\n{table(results, list(builds))}")
    return 0 if all(len(results.get(row, [])) == options.rounds for row in options.rows) else 1
