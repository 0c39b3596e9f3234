"""A cluster whose nodes are stopped, paused and upgraded one by one. Nodes are named by their IDs, from 1."""

import json
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]

from cluster import BINARY, Cluster, is_ready
from waiting import PATIENCE_SECONDS, wait_until

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)


class Nodes(Cluster):
    """Each node logs to a file of its own. The file `log` lists the steps of the test."""

    def __init__(
        self, folder: Path, size: int, program: str, settings: Mapping[str, str], founders: int | None = None
    ) -> None:
        self.ids = range(1, size + 1)
        self.programs = dict.fromkeys(self.ids, program)
        self.settings = {f"THALWEG_{name.upper()}": value for name, value in settings.items()}
        self.stopped: set[int] = set()
        (folder / "log").touch()
        super().__init__(folder, size, founders=founders)
        self.servers = self.environment["THALWEG_ENDPOINT"]

    def note(self, step: str) -> None:
        with (self.folder / "log").open("a") as log:
            print(datetime.now(UTC).isoformat(timespec="milliseconds"), step, file=log)

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        node = int(arguments[arguments.index("--node-id") + 1])
        self.note(f"start node {node} with {self.programs[node]}")
        with (self.folder / f"log-of-node-{node}").open("ab") as log:
            process = subprocess.Popen(
                [self.programs[node], *arguments],
                env=self.environment | self.settings,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.processes.append(process)
        return process

    def address(self, node: int) -> str:
        return self.servers.split(",")[node - 1]

    def call(self, node: int, method: str, request: bytes) -> bytes:
        """Calls a method of a node's `RecordService`, which only that node's own replica can answer."""
        with grpc.insecure_channel(self.address(node), [("grpc.enable_http_proxy", 0)]) as channel:
            return bytes(channel.unary_unary(f"/thalweg.v1.RecordService/{method}")(request, timeout=PATIENCE_SECONDS))

    def responds(self, node: int) -> bool:
        host, port = self.admins[node - 1].rsplit(":", 1)
        with suppress(OSError), closing(HTTPConnection(host, int(port), timeout=PATIENCE_SECONDS)) as connection:
            connection.request("GET", "/healthz")
            return connection.getresponse().status > 0
        return False

    def assert_none_has_exited(self) -> None:
        for node in set(self.ids) - self.stopped:
            if (code := self.nodes[node - 1].poll()) is not None:
                last_lines = (self.folder / f"log-of-node-{node}").read_text(errors="replace")[-1_000:]
                raise AssertionError(f"node {node} has exited by itself with code {code}:\n{last_lines}")

    def stop(self, node: int, how: signal.Signals = signal.SIGKILL) -> None:
        self.note(f"{how.name} to node {node}")
        self.assert_none_has_exited()
        self.stopped.add(node)
        self.nodes[node - 1].send_signal(how)
        self.nodes[node - 1].wait(PATIENCE_SECONDS)

    def start_again(self, *nodes: int) -> None:
        for node in nodes:
            self.nodes[node - 1] = self.start(*self.commands[node - 1])
            self.stopped.discard(node)
        wait_until(f"the nodes {nodes} are ready", lambda: all(is_ready(self.admins[node - 1]) for node in nodes))

    @contextmanager
    def paused(self, node: int) -> Iterator[None]:
        self.note(f"pause node {node}")
        self.nodes[node - 1].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.nodes[node - 1].send_signal(signal.SIGCONT)
            self.note(f"resume node {node}")

    def insist(self, *arguments: str) -> list[Any]:
        """Repeats an idempotent command until it succeeds, because a fault may still be taking effect."""

        def attempt() -> subprocess.CompletedProcess[str] | None:
            self.assert_none_has_exited()
            ended = self.attempt(*arguments)
            self.note(f"thalweg {' '.join(arguments)}: exit code {ended.returncode} {ended.stderr.strip()}")
            return ended if ended.returncode == 0 else None

        ended = wait_until(f"`thalweg {' '.join(arguments)}` succeeds", attempt, pause=0.5)
        assert ended is not None
        return [json.loads(line) for line in ended.stdout.splitlines()]

    def shards(self, stream: str) -> list[Any]:
        return self.insist("stream", "shards", stream)

    def lead(self, stream: str, node: int) -> None:
        """Makes a node the leader of a stream's only shard."""
        self.insist("admin", "transfer-leader", stream, "0", "--to", str(node))
        wait_until(f"node {node} leads", lambda: self.shards(stream)[0]["leader"] == node)

    def trim(self, stream: str, before_ms: int) -> None:
        before = (EPOCH + before_ms * MILLISECOND).isoformat(timespec="milliseconds")
        self.insist("stream", "trim", stream, "--before", before, "--now", "--yes")

    def drain(self, node: int) -> None:
        """Moves all replicas off a node, and returns it to service."""
        self.insist("admin", "drain", str(node), "--entirely", "--wait", f"{PATIENCE_SECONDS}s")
        self.insist("admin", "drain", str(node), "--cancel")

    def logged(self, pattern: str) -> Sequence[str]:
        logs = "".join(log.read_text(errors="replace") for log in self.folder.glob("log-of-node-*"))
        return re.findall(rf"^.*(?:{pattern}).*$", logs, re.MULTILINE)


@contextmanager
def running(size: int, program: str = BINARY, founders: int | None = None, **settings: str) -> Iterator[Nodes]:
    """After a failure, the logs and the data stay. They are not in pytest's folders, which later runs delete."""
    folder = Path(tempfile.mkdtemp(prefix="thalweg-replicas-"))
    try:
        nodes = Nodes(folder, size, program, settings, founders)
        try:
            yield nodes
        finally:
            nodes.close()
        assert not nodes.logged("panicked")
    except BaseException as error:
        error.add_note(f"The steps of the test, and the logs and data of the nodes, are in {folder}")
        raise
    shutil.rmtree(folder)
