"""A cluster that loses nodes for good, and an operator who does only what the commands advise."""

import json
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

from cluster import BINARY
from nodes import Nodes, running
from waiting import wait_until

RECOVER = "thalweg admin recover"
# The smallest files, because the disks of the survivors are copied.
SETTINGS = {"segment_bytes": "48MiB", "reserve_bytes": "0", "node_dead_after": "20s"}


@dataclass(frozen=True)
class Written:
    """An acknowledged record."""

    stream: str
    key: str
    data: str
    shard: str
    sequence_number: str


class Disaster:
    """Notes each acknowledged record. The data of no two records is equal."""

    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.written: list[Written] = []
        self.trimmed: list[Written] = []
        self.streams: dict[str, int] = {}
        self.topics: set[str] = set()
        self.lost: set[int] = set()
        self.plans: list[Any] = []
        self._numbers = count()

    def create(self, stream: str, replicas: int = 3, shards: int = 1, *, is_topic: bool = False) -> None:
        options = ["--shards", str(shards), "--replication", str(replicas), *(["--partitions", "8"] * is_topic)]
        self.nodes.note(f"create {stream} {' '.join(options)}")
        self.nodes.run("stream", "create", stream, *options)
        self.streams[stream] = replicas
        if is_topic:
            self.topics.add(stream)

    def write(self, stream: str, record_count: int = 40) -> list[Written]:
        self.nodes.note(f"write {record_count} records to {stream}")
        records = [(f"key-{nth % 40}", f"{stream}-{next(self._numbers)}") for nth in range(record_count)]
        lines = "".join(f"{key}\t{data}\n" for key, data in records)
        options = ("--key-from", "prefix", "--separator", "\t", "--deadline", "2min")
        places = zip(records, self.nodes.run("put", stream, *options, given=lines), strict=True)
        written = [Written(stream, *record, place["shard"], place["sequence_number"]) for record, place in places]
        self.written += written
        return written

    def open_shards(self, stream: str) -> list[Any]:
        """In the order of their ranges."""
        shards = self.nodes.insist("stream", "shards", stream, "--open")
        return sorted(shards, key=lambda shard: int(shard["starting_hash_key"]))

    def split(self, stream: str, nth: int = 0) -> None:
        self.nodes.insist("stream", "split", stream, self.open_shards(stream)[nth]["shard"])

    def voters(self) -> list[int]:
        return [node["node"] for node in self.nodes.insist("admin", "nodes") if node["controller"]]

    def survivors(self) -> list[int]:
        return [node for node in self.nodes.ids if node not in self.lost]

    def lose(self, lost: Iterable[int], restarted: Iterable[int] = (), without_catalog: Iterable[int] = ()) -> None:
        """Kills the lost and the restarted nodes together, and then starts all survivors that are stopped."""
        self.lost |= set(lost)
        for node in (self.lost | set(restarted) | set(without_catalog)) - self.nodes.stopped:
            self.nodes.stop(node)
        for node in without_catalog:
            (self.data_dir(node) / "catalog").unlink(missing_ok=True)
        self.start(*(self.nodes.stopped - self.lost))
        self.nodes.environment["THALWEG_ENDPOINT"] = ",".join(map(self.nodes.address, self.survivors()))

    def start(self, *nodes: int) -> None:
        """Waits until they respond, because they may never become ready."""
        for node in nodes:
            self.nodes.nodes[node - 1] = self.nodes.start(*self.nodes.commands[node - 1])
            self.nodes.stopped.discard(node)
        wait_until(f"the nodes {nodes} respond", lambda: all(map(self.nodes.responds, nodes)))

    def data_dir(self, node: int) -> Path:
        return self.nodes.folder / f"node-{node - 1}"

    def at(self, node: int, *arguments: str) -> subprocess.CompletedProcess[str]:
        # Without a controller, `status` waits until its timeout.
        seconds = 10 if arguments == ("status",) else 60
        ended = self.nodes.attempt(*arguments, "--endpoint", self.nodes.address(node), seconds=seconds)
        self.nodes.note(f"at node {node}, {' '.join(arguments)}: {ended.returncode} {ended.stdout} {ended.stderr}")
        return ended

    def await_advice(self, node: int) -> str:
        """What `status` prints once it names the recovery."""

        def advice() -> str:
            ended = self.at(node, "status")
            return ended.stdout + ended.stderr if RECOVER in ended.stdout + ended.stderr else ""

        return wait_until("status advises a recovery", advice, pause=1)

    def recover(self, node: int) -> Any:
        """Returns the plan."""
        self.await_advice(node)
        ended = self.at(node, "admin", "recover", "--yes")
        assert ended.returncode == 0, ended.stderr
        self.plans.append(json.loads(ended.stdout))
        return self.plans[-1]

    def read(self, stream: str) -> list[Any]:
        return self.nodes.insist("tail", stream, "--from", "trim-horizon", "--no-follow")

    def extract(self, data_dir: Path, *options: str) -> list[Any]:
        command = [BINARY, "admin", "extract", str(data_dir), *options]
        ended = subprocess.run(command, env=self.nodes.environment, capture_output=True, text=True, timeout=900)
        assert ended.returncode == 0, ended.stderr
        return [json.loads(line) for line in ended.stdout.splitlines()]

    def on_disk(self, node: int, groups: Iterable[int] | None = None) -> set[str]:
        """The data of the records in a node's replicas. A running node is paused while its directory is copied."""
        copy = self.nodes.folder / "copy"
        command = ["cp", "--archive", "--sparse=always", str(self.data_dir(node)), str(copy)]
        if node in self.nodes.stopped:
            subprocess.run(command, check=True)
        else:
            with self.nodes.paused(node):
                subprocess.run(command, check=True)
        groups = [replica["group"] for replica in self.extract(copy)] if groups is None else groups
        found = {record["data"] for group in groups for record in self.extract(copy, "--group", str(group))}
        shutil.rmtree(copy)
        return found

    def set_aside(self) -> set[str]:
        """The data of the records in the replicas that the plans have set aside."""
        replicas = [replica for plan in self.plans for replica in plan["set_aside"]]
        groups = {it["node"]: [other["group"] for other in replicas if other["node"] == it["node"]] for it in replicas}
        return {data for node, of_node in groups.items() for data in self.on_disk(node, of_node)}


@contextmanager
def disaster(size: int, founders: int, program: str = BINARY) -> Iterator[Disaster]:
    """The founders are the seeds of all nodes, and the first voters of the controller."""
    with running(size, program, founders, **SETTINGS) as nodes:
        yield Disaster(nodes)
