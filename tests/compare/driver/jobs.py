"""Triggers, and queues beside those of NATS: how fast jobs are handled, how soon, and what a million open ones cost."""

import argparse
import contextlib
import json
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from servers import HOST, cpu_seconds, environment, free_ports, wait_until
from systems import GRACE_SECONDS, NODES, SOURCES, Installed, System, Thalweg, metrics_of
from versions import MEBIBYTE

SHARDS = 4
# The longest time for putting the open jobs, and for receiving them.
FILL_SECONDS_MAX = 60
HOLD_SECONDS_MAX = 15
SETTLE_SECONDS = 2
Figures = dict[str, float]


class Program(Installed):
    """The load in `work/`."""

    name = "work"
    tools = ("go",)
    install = "Go 1.27 or later: https://go.dev/dl"
    uses = (SOURCES.parent.parent / "clients/go",)

    def build_commands(self) -> list[list[str]]:
        """One binary for both systems."""
        return [["go", "build", "-buildvcs=false", "-o", f"{self.out}/load", "."]]


class Trial:
    """The three servers of one system."""

    def __init__(self, system: System, options: argparse.Namespace) -> None:
        """The servers run already."""
        self.system, self.options, self.kind = system, options, system.name

    def load(self, stream: str, command: str, count: int = 0, seconds: float = GRACE_SECONDS) -> dict[str, Any]:
        """The answer of the load program, with the processor time that the servers have used meanwhile."""
        words = [Program().out / "load", self.kind, self.system.addresses, stream, SHARDS, command, count, seconds]
        cpu, limit = cpu_seconds(self.system.pids()), seconds + GRACE_SECONDS
        said = subprocess.run(
            list(map(str, words)), capture_output=True, text=True, env=environment(), check=False, timeout=limit
        )
        if said.returncode != 0:
            raise RuntimeError(f"`{command}` of {stream} failed: {said.stderr.strip()}")
        answer: dict[str, Any] = json.loads(said.stdout) | {"cpu": cpu_seconds(self.system.pids()) - cpu}
        if command in ("drain", "hold") and not answer["seconds"]:
            raise RuntimeError(f"`{command}` of {stream} got {answer['jobs']} jobs, too few to measure")
        return answer

    def create(self, stream: str) -> None:
        """Creates a stream as soon as all servers are there."""

        def is_created() -> bool:
            with contextlib.suppress(RuntimeError):
                return bool(self.load(stream, "create", seconds=5))
            return False

        if isinstance(self.system, Thalweg):
            self.system.run("stream", "create", stream, "--shards", str(SHARDS), "--durability", self.system.durability)
        wait_until(f"{self.kind} creates a stream", is_created)

    def backlog(self, stream: str) -> dict[str, Any]:
        """Creates a stream with as many jobs as can be put in the measured time."""
        self.create(stream)
        return self.load(stream, "fill", self.options.jobs, self.options.seconds)

    def latency(self, stream: str, label: str) -> Figures:
        """Of jobs that are put at a steady rate."""
        p50, p99 = self.load(stream, "steady", self.options.rate, self.options.seconds)["latency_ms"]
        return {f"{label}, p50, ms": p50, f"{label}, p99, ms": p99}

    def queue(self) -> Figures:
        """A steady load, and then a backlog that is worked off."""
        self.create("steady")
        self.load("steady", "open")
        latency = self.latency("steady", "queue: from put to handler")
        put = self.backlog("backlog")
        self.load("backlog", "open")
        time.sleep(SETTLE_SECONDS)
        done = self.load("backlog", "drain", put["jobs"], self.options.seconds)
        return latency | {
            "queue: jobs put a second": put["jobs"] / put["seconds"],
            "queue: server CPU to put a job, µs": put["cpu"] / put["jobs"] * 1e6,
            "queue: jobs received and acknowledged a second": done["jobs"] / done["seconds"],
            "queue: server CPU to receive and acknowledge a job, µs": done["cpu"] / done["jobs"] * 1e6,
        }

    @contextlib.contextmanager
    def trigger(self, system: Thalweg, stream: str, *settings: str) -> Iterator[None]:
        """Meanwhile the load program is the webhook of a trigger."""
        (port,) = free_ports(1)
        system.run("trigger", "create", "hook", "--stream", stream, "--url", f"http://{HOST}:{port}", *settings)
        self.kind = f"hook:{port}"
        yield
        self.kind = system.name
        system.run("trigger", "delete", "hook", "--yes")

    def triggers(self) -> Figures:
        """A steady load, and then a backlog with one job in a call and with the default settings."""
        if not isinstance(system := self.system, Thalweg):
            return {}
        self.create("hooked")
        with self.trigger(system, "hooked"):
            figures = self.latency("hooked", "trigger: from put to call")
        jobs = self.backlog("calls")["jobs"]
        for label, settings in (("1 job", ["--batch-size", "1", "--lanes", "8"]), ("100 jobs", [])):
            with self.trigger(system, "calls", *settings):
                done = self.load("calls", "drain", jobs, self.options.seconds)
            figures[f"trigger: calls of {label} a second"] = done["batches"] / done["seconds"]
            figures[f"trigger: calls of {label} a second and server core"] = done["batches"] / done["cpu"]
        return figures

    def usage(self) -> Figures:
        """What a server has, on average."""
        time.sleep(SETTLE_SECONDS)
        statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in self.system.pids())
        usage = {"memory": total(r"RssAnon:\s+(\d+) kB", statuses) * 1024, "files": folder_bytes(self.system.folder)}
        for address in self.system.admin_addresses if isinstance(self.system, Thalweg) else []:
            appended = total(r"thalweg_wal_appended_bytes_total (\d+)", metrics_of(address))
            usage["log"] = usage.get("log", 0) + appended
        return {name: size / len(NODES) for name, size in usage.items()}

    def open_jobs(self) -> Figures:
        """What each step adds to a server: the jobs, their queue, and receiving as many as it hands out."""
        self.create("open")
        idle, put = self.usage(), self.load("open", "fill", self.options.jobs, FILL_SECONDS_MAX)["jobs"]
        stored = self.usage()
        self.load("open", "open")
        waiting, held = self.usage(), self.load("open", "hold", put, HOLD_SECONDS_MAX)["jobs"]
        return {
            "open jobs": put,
            **growth("in the stream", idle, stored),
            **growth("their queue while all wait", stored, waiting),
            "jobs in flight": held,
            **growth("having them in flight", waiting, self.usage()),
        }


def total(pattern: str, text: str) -> int:
    """The sum of the numbers in all lines that match."""
    return sum(int(number) for number in re.findall(f"^{pattern}$", text, re.MULTILINE))


def folder_bytes(folder: Path) -> int:
    """The size of all files, which the servers may delete meanwhile."""
    size = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            size += path.stat().st_size
    return size


def growth(label: str, before: Figures, after: Figures) -> Figures:
    """What was added, in MiB."""
    return {f"{label}: {name} of a server, MiB": (after[name] - before[name]) / MEBIBYTE for name in before}


def table(columns: dict[str, Figures]) -> str:
    """A row for each figure, and a column for each system."""

    def cell(figure: float | None) -> str:
        return "–" if figure is None else f"{figure:,.{0 if abs(figure) >= 100 else 2}f}"

    labels = dict.fromkeys(label for figures in columns.values() for label in figures)
    rows = [[label, *(cell(figures.get(label)) for figures in columns.values())] for label in labels]
    return "\n".join(f"| {' | '.join(row)} |" for row in [["", *columns], ["---"] * (len(columns) + 1), *rows])


def measure(systems: list[System], options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Prints the tables. Returns the exit code."""
    tables = [(f"Durability `{each}`", each, [Trial.queue]) for each in options.durability]
    tables[0][2].append(Trial.triggers)
    # Durability changes only how long it takes to get there.
    tables.append(("Open jobs", "os", [Trial.open_jobs]))
    code = 0
    for title, durability, parts in tables:
        columns: dict[str, Figures] = {}
        for system in systems:
            say(f"{title}: {system.name}")
            # New servers, so that the memory is that of this part, and no other system takes the machine.
            with tempfile.TemporaryDirectory(prefix="thalweg-compare-", dir=options.dir) as folder:
                try:
                    system.start(Path(folder) / system.name, durability)
                    for part in parts:
                        columns.setdefault(system.version(), {}).update(part(Trial(system, options)))
                except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
                    say(f"{title}: {system.name} failed: {error}\n{system.logs()}")
                    code = 1
                finally:
                    system.stop()
        print(f"\n{title}:\n\n{table(columns)}", flush=True)
    return code
