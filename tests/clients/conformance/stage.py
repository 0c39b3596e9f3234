"""Nodes, agents and the network between them, for `services.py`. All traffic stays on loopback.

Each process has its own /etc/hosts. `cluster.test` stands for all nodes, and `node-N.test` leads through a relay that
belongs to the caller, so that single links can be cut or slowed down.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
from variables import without_settings
from waiting import wait_until

CLEAN = without_settings()
# Node N listens at 127.0.NODES.N. Agents reach it at 127.0.AGENTS.N, and node M at 127.0.M.N.
NODES, AGENTS = 9, 8
# A single node is behind all addresses of the name.
ADDRESSES = (1, 2, 3)
# The period in which Linux applies a CPU limit.
THROTTLE_PERIOD_SECONDS = 0.1

eventually = partial(wait_until, seconds=90, pause=0.1)


def in_thread(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Link:
    """Relays the connections of one caller to one node."""

    def __init__(self, caller, address, node, ports):
        self.is_up = threading.Event()
        self.is_up.set()
        self.bytes_per_second = None
        self.bytes = 0
        for port in ports:
            in_thread(
                self.accept, socket.create_server((f"127.0.{caller}.{address}", port)), (f"127.0.{NODES}.{node}", port)
            )

    def accept(self, listener, target):
        while True:
            near, _ = listener.accept()
            try:
                far = socket.create_connection(target)
            except OSError:
                near.close()
                continue
            in_thread(self.copy, near, far)
            in_thread(self.copy, far, near)

    def copy(self, source, sink):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(32 * 1024):
                self.is_up.wait()
                if rate := self.bytes_per_second:
                    time.sleep(len(data) / rate)
                self.bytes += len(data)
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Cluster:
    def __init__(self, binary, folder, stack, size):
        self.binary, self.folder, self.stack = binary, folder, stack
        self.numbers = range(1, size + 1)
        with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
            self.port, self.peer_port = ports = (one.getsockname()[1], other.getsockname()[1])
        callers = [AGENTS, *self.numbers]
        self.links = {(caller, to): Link(caller, to, min(to, size), ports) for caller in callers for to in ADDRESSES}
        self.nodes = {}
        self.start(*self.numbers)

    def spawn(self, name, caller, command, variables, **pipes):
        hosts = self.folder / f"{name}.hosts"
        names = "".join(f"127.0.{caller}.{node} node-{node}.test cluster.test\n" for node in ADDRESSES)
        hosts.write_text(Path("/etc/hosts").read_text() + "\n" + names)
        private = ["unshare", "-Urm", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
        with (self.folder / f"{name}.log").open("a") as log:
            environment = {**CLEAN, "RESOLV_MULTI": "on", **variables}
            process = subprocess.Popen([*private, *command], env=environment, stderr=log, text=True, **pipes)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def start(self, *numbers, changed=None):
        for node in numbers:
            (self.folder / f"ready-{node}").unlink(missing_ok=True)
            host = f"node-{node}.test" if len(self.numbers) > 1 else "cluster.test"
            settings = {
                "node-id": node,
                "data-dir": self.folder / f"data-{node}",
                "ready-file": self.folder / f"ready-{node}",
                "auth": "off",
                "zone": f"zone-{node}",
                "public-address": f"127.0.{NODES}.{node}:{self.port}",
                "peer-address": f"127.0.{NODES}.{node}:{self.peer_port}",
                "admin-address": "127.0.0.1:0",
                "advertise-public": f"{host}:{self.port}",
                "advertise-peer": f"node-{node}.test:{self.peer_port}",
                "seeds": ",".join(f"node-{other}.test:{self.peer_port}" for other in self.numbers),
                **(changed or {}),
            }
            command = [self.binary, "server", *(f"--{name}={value}" for name, value in settings.items())]
            self.nodes[node] = self.spawn(f"node-{node}", node, command, {})
        for node in numbers:
            eventually(f"node {node} starts", partial(self.is_ready, node))

    def is_ready(self, node):
        assert self.nodes[node].poll() is None, (self.folder / f"node-{node}.log").read_text()[-2000:]
        return (self.folder / f"ready-{node}").exists()

    def kill(self, node):
        self.nodes[node].kill()
        self.nodes[node].wait()

    def connect(self, node, is_up, *, agents_too):
        """Drops or passes everything between a node and its peers. No connection is reset."""
        for (caller, target), link in self.links.items():
            if (caller == node) != (target == node) and (agents_too or caller != AGENTS):
                (link.is_up.set if is_up else link.is_up.clear)()

    def slow_down(self, bytes_per_second):
        """Limits each connection of an agent."""
        for node in ADDRESSES:
            self.links[AGENTS, node].bytes_per_second = bytes_per_second

    def agent_bytes(self):
        return sum(self.links[AGENTS, node].bytes for node in ADDRESSES)

    def command(self, line, host="cluster.test", caller=AGENTS):
        name = f"command-{threading.get_ident()}"
        command = [self.binary, *line.split(), "--endpoint", f"{host}:{self.port}"]
        # `put --file` has to work with its defaults.
        if "--file" not in line:
            command.append("--timeout=60s")
        process = self.spawn(name, caller, command, {}, stdout=subprocess.PIPE)
        output, _ = process.communicate()
        assert process.returncode == 0, (self.folder / f"{name}.log").read_text()
        return output


class Agent:
    """One language. Its commands use the stream of the current scenario."""

    def __init__(self, cluster, script, out, **variables):
        self.another = partial(Agent, cluster, script, out)
        self.name = Path(script).parents[1].name if Path(script).name == "run" else "rust"
        self.log = cluster.folder / f"{self.name}.log"
        self.stream = ""
        self.events = {}
        variables = {"THALWEG_ENDPOINT": f"cluster.test:{cluster.port}", "OUT": out, **variables}
        self.process = cluster.spawn(
            self.name, AGENTS, [script], variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        in_thread(self.read_events)

    def with_variables(self, **variables):
        """A further process of this language, for the same stream."""
        other = self.another(**variables)
        other.stream = self.stream
        return other

    def end(self):
        self.process.stdin.close()
        assert self.process.wait(90) == 0

    @contextmanager
    def throttled(self, share):
        """Lets the process run on one core for this share of the time, as the CPU limit of a container does."""

        def throttle():
            while not is_over.wait(share * THROTTLE_PERIOD_SECONDS):
                self.process.send_signal(signal.SIGSTOP)
                time.sleep((1 - share) * THROTTLE_PERIOD_SECONDS)
                self.process.send_signal(signal.SIGCONT)

        core = {max(os.sched_getaffinity(0))}
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), core)
        is_over = threading.Event()
        in_thread(throttle)
        try:
            yield
        finally:
            is_over.set()

    def read_events(self):
        for line in self.process.stdout:
            event = {**json.loads(line), "at": time.monotonic()}
            self.events.setdefault(event["id"], []).append(event)

    def send(self, action, name, **fields):
        usual = {"stream": self.stream, "group": "g", "member": name, "handle_ms": 0, "form": "batches", "only": []}
        usual |= {"keys": 16, "bytes": 40, "pause_ms": 0, "start_ms": 1}
        print(
            json.dumps({"do": action, "id": f"{self.stream}/{name}", **usual, **fields}),
            file=self.process.stdin,
            flush=True,
        )

    def seen(self, name, *kinds):
        assert self.process.poll() is None, "the agent has ended"
        events = self.events.get(f"{self.stream}/{name}", [])
        assert not (errors := [one for one in events if one["event"] == "error"]), errors
        return [one for one in events if one["event"] in kinds]

    def wait(self, name, kind, count=1):
        eventually(f"{name} reports {count} times {kind}", lambda: len(self.seen(name, kind)) >= count)
        return self.seen(name, kind)

    def do(self, action, name, **fields):
        self.send(action, name, **fields)
        self.wait(name, "done")

    def create(self, shards):
        self.do("create_stream", "stream", shards=shards)
        self.do("create_group", "group")

    def stats(self, name, action="stats", **fields):
        count = len(self.seen(name, "stats"))
        self.send(action, name, **fields)
        return self.wait(name, "stats", count + 1)[-1]

    def wait_for(self, name, field, holds):
        eventually(f"the {field} of {name} is as expected", lambda: holds(self.stats(name).get(field)), pause=0.3)
