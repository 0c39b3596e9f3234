"""Signs users up through a split and a silent node, and checks that `database.py` has inserted all of them."""

import json
import os
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

from system import STEP_SECONDS, STREAM, DemoError, find_binary

import thalweg

NODES = 3
#: In each of the three phases, at 100 per second.
USERS = 700


def free_addresses(count: int) -> list[str]:
    """Distinct addresses on this machine."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def start(stack: ExitStack, *command: str) -> "subprocess.Popen[bytes]":
    """Starts a process that `stack` kills."""
    process = stack.enter_context(subprocess.Popen(command))
    stack.callback(process.kill)
    return process


def get(address: str, path: str) -> str:
    """The body of an HTTP response."""
    with closing(HTTPConnection(address, timeout=STEP_SECONDS)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def sign_up(producer: thalweg.Producer, phase: str) -> None:
    """Writes the users of one phase."""
    for number in range(USERS):
        address = f"{phase}-{number}@example.com"
        producer.send(address, json.dumps({"address": address, "plan": "free"}))
        time.sleep(0.01)


def main(stack: ExitStack) -> None:
    """Runs each node as its own process, so that one can be frozen."""
    binary = find_binary()
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="thalweg-sign-up-")))
    monitoring, *addresses = free_addresses(1 + 2 * NODES)
    publics, peers = addresses[:NODES], addresses[NODES:]
    for name in [name for name in os.environ if name.startswith(("THALWEG_", "AWS_"))]:
        del os.environ[name]
    os.environ.update(THALWEG_LOG="off", THALWEG_ENDPOINT=",".join(publics))
    nodes = {}
    for number, (public, peer) in enumerate(zip(publics, peers, strict=True), 1):
        settings = [f"--node-id={number}", f"--data-dir={folder}/{number}", f"--seeds={','.join(peers)}", "--auth=off"]
        ports = [f"--public-address={public}", f"--peer-address={peer}", "--admin-address=127.0.0.1:0"]
        nodes[public] = start(stack, binary, "server", *settings, *ports, f"--ready-file={folder}/{number}.ready")
    while len(list(folder.glob("*.ready"))) < NODES:
        if any(node.poll() is not None for node in nodes.values()):
            raise DemoError("a node has ended")
        time.sleep(0.2)
    thalweg.Streams(timeout=STEP_SECONDS).create(STREAM, shards=1)
    thalweg.Groups(timeout=STEP_SECONDS).create(STREAM, "database")
    program = Path(__file__).with_name("database.py")
    worker = start(stack, sys.executable, "-u", str(program), f"{folder}/users.db", monitoring.partition(":")[2])

    with thalweg.Producer(STREAM) as producer:
        sign_up(producer, "first")
        print("The shard is split.", flush=True)
        thalweg.Streams(timeout=STEP_SECONDS).set_shards(STREAM, 2)
        sign_up(producer, "second")
        while (node := get(monitoring, "/health")) not in nodes:
            time.sleep(0.2)
        print(f"The worker's node, {node}, falls silent.", flush=True)
        nodes[node].send_signal(signal.SIGSTOP)
        sign_up(producer, "third")

    database = stack.enter_context(closing(sqlite3.connect(folder / "users.db")))
    deadline = time.monotonic() + STEP_SECONDS
    while (users := database.execute("SELECT count(*) FROM users").fetchone()[0]) < 3 * USERS:
        if worker.poll() is not None or time.monotonic() > deadline:
            raise DemoError(f"only {users} users are in the database")
        time.sleep(0.2)
    print(f"\n{get(monitoring, '/metrics')}\nAll {users} users are in the database.")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with ExitStack() as processes:
            main(processes)
    except (DemoError, thalweg.ThalwegError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
