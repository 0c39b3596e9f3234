"""The systems that are compared: how each is built, started as three servers, and put under load."""

import base64
import hashlib
import json
import os
import shutil
import subprocess
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar

from servers import HOST, Processes, ask, environment, free_ports, wait_until

SOURCES = Path(__file__).resolve().parent.parent
CACHE = Path(os.environ.get("THALWEG_CACHE") or Path.home() / ".cache/thalweg")

NODES = (1, 2, 3)
SHARDS = 16
RECORD_BYTES = 1024
# A write may take this much longer than its load: until the last records are acknowledged.
GRACE_SECONDS = 60


@dataclass(frozen=True)
class Load:
    """How much is written for how long; a rate of 0 means as much as the servers take."""

    warm_up: float
    seconds: float
    records_per_second: int = 0
    # Records that are due at the same time, and go to the same shard.
    burst: int = 0


@dataclass(frozen=True)
class Written:
    """What a load has measured; a latency is a median and a 99th percentile in milliseconds."""

    # Acknowledged within the measured time, and in all.
    bytes: int
    total_bytes: int
    ack_ms: tuple[float, float] | None
    end_to_end_ms: tuple[float, float] | None

    @staticmethod
    def from_answer(answer: dict[str, Any]) -> Written:
        """What a load program has answered."""
        ack, end_to_end = answer.get("ack_ms"), answer.get("end_to_end_ms")
        return Written(
            answer["bytes"],
            answer["total_bytes"],
            ack and (ack[0], ack[1]),
            end_to_end and (end_to_end[0], end_to_end[1]),
        )


def metrics_of(admin_address: str) -> str:
    """The page `/metrics` of a node of Thalweg."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{admin_address}/metrics", timeout=30) as page:
        text: str = page.read().decode()
    return text


def node_ports(purposes: int) -> list[list[int]]:
    """For each purpose, a free port for each node. All differ, because they are looked for at the same time."""
    ports = free_ports(purposes * len(NODES))
    return [ports[purpose::purposes] for purpose in range(purposes)]


class Installed(ABC):
    """What the folder of that name has, built outside the checkout."""

    name: ClassVar[str]
    # The commands that it needs, and how to get them.
    tools: tuple[str, ...] = ()
    install = ""
    # The folder that contains its own.
    sources = SOURCES
    # Folders with further sources.
    uses: tuple[Path, ...] = ()

    def missing(self) -> list[str]:
        """The tools that this machine lacks."""
        return [tool for tool in self.tools if shutil.which(tool) is None]

    def build(self) -> None:
        """Fetches and compiles what is needed, unless that is done already."""
        folders = (self.sources / self.name, *self.uses)
        sources = sorted(path for folder in folders for path in folder.rglob("*") if path.is_file())
        wanted = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()
        stamp = self.out / ".installed"
        if stamp.exists() and stamp.read_text() == wanted:
            return
        shutil.rmtree(self.out, ignore_errors=True)
        self.out.mkdir(parents=True)
        for command in self.build_commands():
            subprocess.run(command, cwd=self.sources / self.name, env=os.environ | {"OUT": str(self.out)}, check=True)
        stamp.write_text(wanted)

    @property
    def out(self) -> Path:
        """Where it is built: outside the checkout."""
        return CACHE / "compare" / self.name

    @abstractmethod
    def build_commands(self) -> list[list[str]]:
        """The commands that build it into `out`, run in its folder."""


class Placement:
    """Where servers run: by default on loopback, without zones."""

    def host(self, node: int) -> str:
        """The IP address of a server."""
        return HOST

    def zone(self, node: int) -> str | None:
        """The zone of a server."""
        return None

    def launcher(self, node: int) -> list[str]:
        """The words before a server's command."""
        return []

    def addresses(self, purposes: int) -> list[list[str]]:
        """For each purpose, a free address for each node."""
        return [
            [f"{self.host(node)}:{port}" for node, port in zip(NODES, ports, strict=True)]
            for ports in node_ports(purposes)
        ]


class System(Installed):
    """One system, as three servers on this machine."""

    # Only Thalweg and Kafka support another one.
    placement = Placement()
    # Where clients connect.
    endpoint: str
    # Those of all servers, with commas between them.
    addresses: str

    @abstractmethod
    def version(self) -> str:
        """Name and version."""

    def start(self, folder: Path, durability: str) -> None:
        """Starts the servers, with their data in a new folder."""
        folder.mkdir()
        self.folder = folder
        self.durability = durability
        self.servers = Processes(folder)
        self.clients = Processes(folder)

    def stop(self) -> None:
        """Ends all processes."""
        self.clients.end()
        self.servers.end()

    def logs(self) -> str:
        """The last lines that each process has said."""
        logs = sorted(self.folder.glob("*.log"))
        return "\n".join(f"{log.stem}: {line}" for log in logs for line in log.read_text().splitlines()[-5:])

    def pids(self) -> list[int]:
        """The servers."""
        return [server.pid for server in self.servers.running]

    @abstractmethod
    def create(self, stream: str) -> None:
        """Creates a stream."""

    @abstractmethod
    def write(self, stream: str, load: Load) -> Written:
        """Writes to a stream; at a fixed rate, a reader follows."""

    @abstractmethod
    def delete(self, stream: str) -> None:
        """Deletes a stream and its data."""


class Thalweg(System):
    """The release binary in THALWEG_BIN."""

    name = "thalweg"

    def __init__(self, servers: str | None = None, flags: tuple[str, ...] = ()) -> None:
        """With the binary that is to be measured; the servers may have another one, and further flags."""
        self.flags = flags
        self.binary = os.environ.get("THALWEG_BIN", "thalweg")
        self.server_binary = servers or self.binary
        self.tools = tuple(dict.fromkeys((self.binary, self.server_binary)))
        self.install = "a release build, which `make compare` makes"

    def build(self) -> None:
        """`make` has done that."""

    def build_commands(self) -> list[list[str]]:
        """None."""
        return []

    def version(self) -> str:
        """As the binary of the servers says it."""
        said = subprocess.run([self.server_binary, "--version"], capture_output=True, text=True, check=True)
        return said.stdout.strip().capitalize()

    def start(self, folder: Path, durability: str) -> None:
        """Three servers with their default settings."""
        super().start(folder, durability)
        public, peer, admin = self.placement.addresses(3)
        seeds = ",".join(peer)
        ready = [folder / f"ready-{node}" for node in NODES]
        self.commands = {}
        for i, node in enumerate(NODES):
            command = [self.server_binary, "server", "--node-id", str(node), "--data-dir", str(folder / f"data-{node}")]
            command += ["--public-address", public[i], "--peer-address", peer[i]]
            command += ["--admin-address", admin[i], "--seeds", seeds, "--ready-file", str(ready[i])]
            if zone := self.placement.zone(node):
                command += ["--zone", zone]
            self.commands[f"server-{node}"] = [*self.placement.launcher(node), *command, *self.flags]
        self.start_servers()
        self.endpoint = public[0]
        self.addresses = ",".join(public)
        self.admin_addresses = admin
        wait_until("all nodes are ready", lambda: all(path.exists() for path in ready))

    def start_servers(self) -> None:
        """Starts the processes, with the data and the addresses that they had."""
        for name, command in self.commands.items():
            self.servers.start(name, command)

    def create(self, stream: str) -> None:
        """The class of durability is a setting of the stream."""
        self.run("stream", "create", stream, "--shards", str(SHARDS), "--durability", self.durability)

    def write(self, stream: str, load: Load) -> Written:
        """With `thalweg bench`."""
        common = ["--stream", stream, "--settle", "0s"]
        common += ["--warm-up", f"{load.warm_up}s", "--duration", f"{load.seconds}s"]
        if load.records_per_second:
            pace = ["--rate", str(load.records_per_second), "--batch-records", str(load.burst)]
            report = self.bench("roundtrip", *pace, *common)
        else:
            report = self.bench("produce", "--producer", "--uncompressed", "--batch-size", "256KiB", *common)

        def millis(name: str) -> tuple[float, float] | None:
            found = report.get(f"{name}_latency_us")
            return (found["p50"] / 1e3, found["p99"] / 1e3) if found else None

        return Written(report["bytes"], report["total_bytes"], millis("ack"), millis("end_to_end"))

    def delete(self, stream: str) -> None:
        """Deletes it."""
        self.run("stream", "delete", stream, "--yes")

    def bench(self, *words: str, launcher: Sequence[str] = (), record_bytes: int = RECORD_BYTES) -> dict[str, Any]:
        """What `thalweg bench` says about a load."""
        report: dict[str, Any] = json.loads(
            self.run("bench", *words, "--record-size", str(record_bytes), "--no-host", "--json", launcher=launcher)
        )
        if report.get("failed_calls"):
            raise RuntimeError(f"{report['failed_calls']} calls failed: {report.get('first_error')}")
        return report

    def run(self, *words: str, launcher: Sequence[str] = ()) -> str:
        """What a command says."""
        command = [*launcher, self.binary, *words, "--endpoint", self.endpoint]
        said = subprocess.run(
            command, capture_output=True, text=True, env=environment(), check=False, timeout=GRACE_SECONDS * 2
        )
        if said.returncode != 0:
            raise RuntimeError(f"`{' '.join(command)}` failed: {said.stderr.strip()}")
        return said.stdout


class Earlier(Thalweg):
    """The servers of an earlier build, as a system beside the others."""

    name = "before"

    def version(self) -> str:
        """Two builds may have the same version."""
        return f"{super().version()}, the earlier build"


class WithLoadProgram(System):
    """A system whose load is a program that takes commands."""

    def start_load(self, command: list[str | Path]) -> None:
        """Starts the program."""
        self.load = self.clients.start("load", command, asks=True)

    def create(self, stream: str, partitions: int | None = None) -> None:
        """Creates it as soon as all servers are there. Only Kafka's program accepts a number of partitions."""
        command = f"create {stream} {self.durability} {partitions or ''}".rstrip()

        def created() -> bool:
            self.refusal = self._ask(command).get("error")
            return self.refusal is None

        try:
            wait_until(f"{self.name} creates a stream", created)
        except TimeoutError as error:
            raise RuntimeError(f"{error}: {self.refusal}") from error

    def write(self, stream: str, load: Load) -> Written:
        """Through the system's own client library."""
        words = [stream, load.warm_up, load.seconds, load.records_per_second, load.burst]
        return Written.from_answer(self.order(f"write {' '.join(map(str, words))}", load.warm_up + load.seconds))

    def order(self, command: str, seconds: float) -> dict[str, Any]:
        """The answer to a command that takes about so long, and must succeed."""
        answer = self._ask(command, seconds)
        if "error" in answer:
            raise RuntimeError(answer["error"])
        return answer

    def delete(self, stream: str) -> None:
        """Deletes it."""
        self._ask(f"delete {stream}")

    def _ask(self, command: str, seconds: float = 0) -> dict[str, Any]:
        answer = ask(self.load, command, seconds + GRACE_SECONDS)
        if not answer:
            raise RuntimeError(f"the load program has ended at `{command}`")
        found: dict[str, Any] = json.loads(answer)
        return found


class Kafka(WithLoadProgram):
    """Three servers that are brokers and controllers."""

    name = "kafka"
    tools = ("java", "javac", "mvn")
    install = "JDK 25 or later (https://adoptium.net) and Maven 3.10 or later (https://maven.apache.org)"

    # As Kafka's own start script has it.
    JVM = ("-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")
    IN_ZONE = """
        broker.rack={}
        replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
        # The kernel sizes the buffers. Kafka's fixed 64 and 100 KiB would limit each round trip to about that much.
        socket.send.buffer.bytes=-1
        socket.receive.buffer.bytes=-1
        replica.socket.receive.buffer.bytes=-1
        """

    def build_commands(self) -> list[list[str]]:
        """All jars, and the load."""
        return [["mvn", "-q", "-B", f"-Dmaven.repo.local={CACHE}/maven", "compile", "dependency:copy-dependencies"]]

    def version(self) -> str:
        """From the name of the jar."""
        return next((self.out / "dependency").glob("kafka-clients-*.jar")).stem.replace("kafka-clients-", "Kafka ")

    def java(self) -> list[str]:
        """The command that runs a class."""
        classes = f"{self.out}/classes:{self.out}/dependency/*"
        return ["java", *self.JVM, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classes]

    def load_command(self, servers: str) -> list[str | Path]:
        """The load program, for any servers that speak Kafka's protocol."""
        return [*self.java(), "Load", str(SHARDS), str(RECORD_BYTES), servers]

    def start(self, folder: Path, durability: str) -> None:
        """Formats the folders and starts the servers."""
        super().start(folder, durability)
        brokers, controllers = self.placement.addresses(2)
        voters = ",".join(f"{node}@{address}" for node, address in zip(NODES, controllers, strict=True))
        java = self.java()
        cluster = base64.urlsafe_b64encode(b"thalweg-compare!").decode().rstrip("=")
        for i, node in enumerate(NODES):
            settings = folder / f"server-{node}.properties"
            zone = self.placement.zone(node)
            settings.write_text(
                f"""
                process.roles=broker,controller
                node.id={node}
                controller.quorum.voters={voters}
                controller.listener.names=CONTROLLER
                listeners=PLAINTEXT://{brokers[i]},CONTROLLER://{controllers[i]}
                log.dirs={folder}/data-{node}
                auto.create.topics.enable=false
                # So that the disk does not fill up.
                log.segment.delete.delay.ms=1000
                {self.IN_ZONE.format(zone) if zone else ""}
                """
            )
            self.clients.start(
                f"format-{node}", [*java, "kafka.tools.StorageTool", "format", "-t", cluster, "-c", settings]
            )
        statuses = [process.wait() for process in self.clients.running]
        if any(statuses):
            raise RuntimeError(f"cannot format the data folders:\n{self.logs()}")
        self.clients.end()
        for node in NODES:
            command = [*self.placement.launcher(node), *java, "kafka.Kafka", f"{folder}/server-{node}.properties"]
            self.servers.start(f"server-{node}", command)
        self.endpoint = self.addresses = ",".join(brokers)
        self.start_load(self.load_command(self.endpoint))


class Nats(WithLoadProgram):
    """Three servers with JetStream."""

    name = "nats"
    tools = ("go",)
    install = "Go 1.27 or later: https://go.dev/dl"

    def build_commands(self) -> list[list[str]]:
        """The server, which is a Go module, and the load."""
        build = ["go", "build", "-buildvcs=false", "-o"]
        return [
            [*build, f"{self.out}/nats-server", "github.com/nats-io/nats-server/v2"],
            [*build, f"{self.out}/load", "."],
        ]

    def version(self) -> str:
        """As the server says it."""
        said = subprocess.run([self.out / "nats-server", "--version"], capture_output=True, text=True, check=True)
        return said.stdout.strip().replace("nats-server: v", "NATS ")

    def start(self, folder: Path, durability: str) -> None:
        """The class of durability is a setting of the servers."""
        super().start(folder, durability)
        ports, routes = node_ports(2)
        sync = "sync_interval: always" if durability == "fsync" else ""
        for i, node in enumerate(NODES):
            settings = folder / f"server-{node}.conf"
            settings.write_text(
                f"""
                server_name: server-{node}
                listen: "{HOST}:{ports[i]}"
                jetstream {{ store_dir: "{folder}/data-{node}", max_file_store: 100GB, {sync} }}
                cluster {{
                  name: compare
                  listen: "{HOST}:{routes[i]}"
                  routes: [{", ".join(f'"nats://{HOST}:{port}"' for port in routes)}]
                }}
                """
            )
            self.servers.start(f"server-{node}", [self.out / "nats-server", "--config", settings])
        urls = [f"nats://{HOST}:{port}" for port in ports]
        self.addresses = ",".join(urls)
        self.start_load([self.out / "load", str(SHARDS), str(RECORD_BYTES), *urls])


ALL: tuple[type[System], ...] = (Thalweg, Kafka, Nats)
