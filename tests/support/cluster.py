"""Nodes as processes on this machine, and the command `thalweg` as their client."""

import json
import os
import subprocess
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from ports import free_address
from variables import without_settings
from waiting import PATIENCE_SECONDS as PATIENCE_SECONDS
from waiting import wait_until

BINARY = os.environ["THALWEG_BIN"]
KEY = ("AKIAOPERATOR00000000", "a-secret-that-only-these-tests-know-0000")


def eventually[T](condition: Callable[[], T]) -> T:
    """`wait_until` without a description, because pytest shows the line of the caller."""
    return wait_until("the condition holds", condition)


def is_ready(admin_address: str) -> bool:
    with suppress(OSError), closing(HTTPConnection(admin_address, timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == HTTPStatus.OK
    return False


class Cluster:
    """Its nodes, and all other processes that it has started, end with `close`."""

    def __init__(
        self, folder: Path, size: int, key: tuple[str, str] | None = None, founders: int | None = None
    ) -> None:
        """With `key`, the cluster demands access keys, and has this first one. By default all nodes are founders."""
        self.folder = folder
        self.delivered = folder / "delivered"
        self.delivered.mkdir()
        public, peers = [free_address() for _ in range(size)], [free_address() for _ in range(size)]
        self.admins = [free_address() for _ in range(size)]
        self.environment = without_settings() | {
            "THALWEG_ENDPOINT": ",".join(public),
            "XDG_STATE_HOME": str(folder),
            "TMPDIR": str(folder),
            "TOKIO_WORKER_THREADS": "2",
        }
        seeds = ",".join(peers[:founders])
        common = ["--seeds", seeds, "--outgoing-dir", str(self.delivered), "--outgoing-hosts", "127.0.0.1"]
        if key:
            (folder / "key").write_text(f"aws_access_key_id = {key[0]}\naws_secret_access_key = {key[1]}\n")
            common += ["--auth", "required", "--access-key-file", str(folder / "key")]
            self.environment["THALWEG_CREDENTIALS"] = str(folder / "key")
        self.commands = [
            [
                *["server", "--node-id", str(nth + 1), "--data-dir", str(folder / f"node-{nth}"), *common],
                *["--public-address", public[nth], "--peer-address", peers[nth], "--admin-address", self.admins[nth]],
                *["--ready-file", str(folder / f"ready-{nth}")],
            ]
            for nth in range(size)
        ]
        self.processes: list[subprocess.Popen[bytes]] = []
        self.nodes = [self.start(*command) for command in self.commands]
        try:
            eventually(lambda: len(list(folder.glob("ready-?"))) == size or any(node.poll() for node in self.nodes))
            self.run("stream", "create", "ready")
        except AssertionError as error:
            self.close()
            raise AssertionError((folder / "log").read_text()[-2_000:]) from error

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Starts a command, whose output goes to the file `log`."""
        with (self.folder / "log").open("ab") as log:
            process = subprocess.Popen(
                [BINARY, *arguments], env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self.processes.append(process)
        return process

    def restart(self, nth: int) -> None:
        """Kills a node, and starts it again."""
        self.nodes[nth].kill()
        self.nodes[nth].wait()
        self.nodes[nth] = self.start(*self.commands[nth])

    def await_all_replicas(self) -> None:
        """Also waits for the nodes, because the check can pass before a restarted node serves clients."""
        eventually(lambda: all(map(is_ready, self.admins)))
        eventually(lambda: self.attempt("stream", "check").returncode == 0)

    def attempt(self, *arguments: str, given: str = "", seconds: int = 60) -> subprocess.CompletedProcess[str]:
        """Runs a command with this input."""
        command = [BINARY, *arguments, "--timeout", f"{seconds}s"]
        return subprocess.run(command, env=self.environment, input=given, capture_output=True, text=True, timeout=900)

    def run(self, *arguments: str, given: str = "") -> list[Any]:
        """The lines of JSON of a command that must succeed."""
        ended = self.attempt(*arguments, given=given)
        assert ended.returncode == 0, ended.stderr
        return [json.loads(line) for line in ended.stdout.splitlines()]

    def put(self, stream: str, records: Iterable[tuple[str, Any]]) -> None:
        """Writes records with their keys. What is no text is written as JSON."""
        lines = [f"{key}\t{data if isinstance(data, str) else json.dumps(data)}\n" for key, data in records]
        self.run("put", stream, "--key-from", "prefix", "--separator", "\t", "--deadline", "2min", given="".join(lines))

    def records(self, stream: str, *options: str) -> list[Any]:
        """All records, as `tail` prints them."""
        return self.run("tail", stream, "--from", "trim-horizon", "--no-follow", *options)

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()


def padded(record: dict[str, Any]) -> str:
    """JSON with so much white space that 20,000 records exceed the size up to which a stream is sampled completely."""
    return "{" + " " * 220 + json.dumps(record)[1:]
