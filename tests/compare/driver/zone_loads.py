"""The loads of the three-zone mode. Each yields figures under the keys of `zone_table.ROWS`."""

import contextlib
import json
import random
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

from clients import Clients
from network import FAR, NEAR, SCRATCH, Network
from servers import Processes, ask, cpu_seconds, environment, wait_until
from systems import GRACE_SECONDS, NODES, RECORD_BYTES, SOURCES, Thalweg, WithLoadProgram

Figures = Iterator[tuple[str, float]]

SYNC_MS = 3
SLOW_SYNC_MS = 10
STEADY_RATE = 500
# At this rate, a record is acknowledged before the next one is due.
LONE_RATE = 20
# Records for each of `--seconds`, in the loads that write a fixed amount.
BULK_RECORDS = 75_000
ORDERS = SCRATCH / "orders.json"
ORDER_COUNT = 20_000
ORDER_BYTES = 512
# More than a node's `cache_bytes` and `hot_tail_bytes`.
EVICTING_RECORDS = 300_000
# The zone of readers that have one.
HOME = NODES[0]


def orders() -> Iterator[str]:
    """JSON values that Zstandard compresses to about a tenth. They are the same in every run."""
    draw = random.Random(0)
    for number in range(ORDER_COUNT):
        items = [
            {"product": f"product-{draw.randrange(200):05}", "quantity": draw.randint(1, 3), "currency": "EUR"}
            for _ in range(6)
        ]
        order = {"order": number, "session": f"{draw.getrandbits(96):024x}", "status": "confirmed", "items": items}
        yield json.dumps(order).ljust(ORDER_BYTES)


@dataclass
class Client:
    """Runs the functions of python/zone_client.py."""

    network: Network
    python: Clients
    servers: str
    seconds: float
    # An earlier build is measured without the options for zones, compression and adaptive windows.
    is_earlier: bool = False

    def command(self, function: str, topic: str, site: int, job: dict[str, object]) -> list[str]:
        """The command line for a client at a site."""
        options = [f"THALWEG_ZONE={self.network.zone(site)}"] if site in NODES else []
        launcher = [
            *self.network.launcher(site),
            "env",
            *(["THALWEG_COMPRESSION=none"] if self.is_earlier else options),
        ]
        program = [f"{self.python.out}/venv/bin/python", "-B", f"{SOURCES}/python/zone_client.py"]
        return [*launcher, *program, function, json.dumps({"servers": self.servers, "topic": topic} | job)]

    @property
    def seconds_max(self) -> float:
        """A client that takes longer counts as hanging, or as waiting for a lost record."""
        return GRACE_SECONDS + 10 * self.seconds

    def output(self, command: list[str]) -> str:
        """Runs a command that must succeed. Its errors go to stderr."""
        return subprocess.check_output(command, text=True, env=environment(), timeout=self.seconds_max)

    def call(self, function: str, topic: str = "", site: int = NEAR, **job: object) -> float:
        """Returns the function's result."""
        return float(self.output(self.command(function, topic, site, job)))


@dataclass
class Target:
    """Running servers and their client."""

    system: WithLoadProgram
    client: Client

    @property
    def library(self) -> str:
        """Kafka is measured with librdkafka where Thalweg is measured with its own libraries."""
        return "library" if isinstance(self.system, Thalweg) else "kafka"

    def records(self, per_second: float) -> int:
        """Scales a load with `--seconds`."""
        return max(1, int(per_second * self.client.seconds))

    @contextlib.contextmanager
    def topic(self, partitions: int, native: bool = False) -> Iterator[str]:
        """A new topic. With `native`, Thalweg gets a stream with that many shards instead."""
        name = f"load-{uuid.uuid4().hex[:8]}"
        if native and isinstance(self.system, Thalweg):
            self.system.run("stream", "create", name, "--shards", str(partitions))
            yield name
            Thalweg.delete(self.system, name)
        else:
            self.system.create(name, partitions)
            yield name
            self.system.delete(name)

    @contextlib.contextmanager
    def reader(self, function: str, topic: str, site: int, **job: object) -> Iterator[Callable[[], float]]:
        """Connects a reader. The function reads and checks all records, and returns the seconds."""
        processes = Processes(self.system.folder)
        program = processes.start("reader", self.client.command(function, topic, site, job), asks=True)

        def order(command: str) -> float:
            if not (answer := ask(program, command, self.client.seconds_max)):
                raise RuntimeError(f"the reader has exited at `{command}`")
            return float(answer)

        try:
            order("connect")
            yield partial(order, "read")
        finally:
            processes.kill()

    def steady(self, library: str, topic: str, **job: object) -> float:
        """Writes at the steady rate, and returns the median latency."""
        # Kafka handles a connection's requests one at a time. Without the limit that its Java client has, librdkafka
        # queues small requests faster than Kafka commits them, and the latency grows for as long as the load lasts.
        settings = {} if isinstance(self.system, Thalweg) else {"max.in.flight": 5}
        usual = {"records": self.records(STEADY_RATE), "rate": STEADY_RATE, "settings": settings}
        return self.client.call(f"{library}_steady", topic, NEAR, **(usual | job))

    def bench(self, site: int, words: str) -> dict[str, Any]:
        """Runs the Rust client of the servers' own build."""
        assert isinstance(self.system, Thalweg)
        words += f" --data random --settle 0s --duration {self.client.seconds}s"
        return self.system.bench(*words.split(), launcher=self.client.network.launcher(site))

    def address(self, node: int) -> str:
        """Where clients reach one server."""
        return self.client.servers.split(",")[NODES.index(node)]

    def settle(self) -> None:
        """Waits for up to ten seconds until the servers use less than a tenth of a core."""

        def is_idle() -> bool:
            before = cpu_seconds(self.system.pids())
            time.sleep(0.5)
            return cpu_seconds(self.system.pids()) - before < 0.05

        with contextlib.suppress(TimeoutError):
            wait_until("the servers are idle", is_idle, seconds=10, pause=0)


def lone_kafka_ms(target: Target, topic: str) -> float:
    """The latency of a single record, for which librdkafka does not wait to fill a batch."""
    records = target.records(LONE_RATE / 2)
    return target.client.call("kafka_steady", topic, records=records, rate=LONE_RATE, settings={"linger.ms": 0})


def one_shard(target: Target, sync_ms: int) -> Figures:
    """The latency of single and of steady writes."""
    target.client.network.set_sync_ms(sync_ms)
    with target.topic(1, native=True) as topic:
        servers = target.client.servers
        if isinstance(target.system, Thalweg):
            for key, rate in (("lone", LONE_RATE), ("rust", STEADY_RATE)):
                report = target.bench(NEAR, f"produce --producer --stream {topic} --rate {rate} --warm-up 500ms")
                yield f"{key}-{sync_ms}", report["ack_latency_us"]["p50"] / 1e3
            # The library writes through any one node, which is a follower in two of three cases.
            leader = json.loads(target.system.run("stream", "shards", topic))["leader"]
            servers = target.address(next(node for node in NODES if node != leader))
        else:
            yield f"lone-{sync_ms}", lone_kafka_ms(target, topic)
        yield f"python-{sync_ms}", target.steady(target.library, topic, servers=servers)


def partitions(target: Target) -> Figures:
    """The latency of librdkafka with 16 partitions and slow syncs."""
    target.client.network.set_sync_ms(SLOW_SYNC_MS)
    with target.topic(16) as topic:
        yield "steady-16", target.steady("kafka", topic)
        yield "lone-16", lone_kafka_ms(target, topic)


def mb_per_s(records: int, seconds: float) -> float:
    """For records of the usual size."""
    return records * RECORD_BYTES / 1e6 / seconds


def bulk(target: Target) -> Figures:
    """The throughput of librdkafka."""
    records = target.records(BULK_RECORDS)
    for count in (1, 16):
        with target.topic(count) as topic:
            yield f"bulk-{count}", mb_per_s(records, target.client.call("kafka_fill", topic, records=records))


def far(target: Target) -> Figures:
    """A distant client writes one shard, and reads it back."""
    with target.topic(1, native=True) as topic:
        if isinstance(target.system, Thalweg):
            window = "--batch-size 256KiB" if target.client.is_earlier else "--adaptive"
            written = target.bench(FAR, f"produce --producer --stream {topic} {window}")
            read = target.bench(FAR, f"consume --stream {topic}")["read"]
            if read["bytes"] != written["total_bytes"]:
                raise RuntimeError(f"{written['total_bytes']} bytes were written, but {read['bytes']} were read")
            yield "far-write", written["mb_per_s"]
            yield "far-read", read["mb_per_s"]
        else:
            records = target.records(BULK_RECORDS / 3)
            yield "far-write", mb_per_s(records, target.client.call("kafka_fill", topic, FAR, records=records))
            with target.reader("kafka_read", topic, FAR, records=records) as read_all:
                yield "far-read", mb_per_s(records, read_all())


def compressed(target: Target) -> Figures:
    """The bytes that a consumer of compressed JSON receives, and those that cross zones if it names its rack."""
    network = target.client.network
    job: dict[str, Any] = {"records": ORDER_COUNT, "payloads": str(ORDERS)}
    with target.topic(6) as topic:
        # Full batches, so that their size does not depend on the speed of the machine.
        target.client.call("kafka_fill", topic, settings={"compression.type": "zstd", "linger.ms": 500}, **job)
        rack = {"client.rack": network.zone(HOME)}
        for key, site, counted, settings in (("fetched", NEAR, [NEAR], {}), ("rack", HOME, list(NODES), rack)):
            with target.reader("kafka_read", topic, site, settings=settings, **job) as read:
                before = network.received_bytes(*counted)
                read()
                yield key, (network.received_bytes(*counted) - before) / 1e6


def tail(target: Target) -> Figures:
    """The bytes across zones that a reader at the tail adds to those of the same writes without a reader."""
    network = target.client.network
    records = target.records(STEADY_RATE)
    rack = {"client.rack": network.zone(HOME)}
    reader = partial(target.reader, f"{target.library}_read", site=HOME, records=records, settings=rack)

    def crossing_bytes(topic: str, read: Callable[[], float]) -> int:
        before = network.received_bytes(*NODES)
        with ThreadPoolExecutor(1) as background:
            reading = background.submit(read)
            target.steady(target.library, topic, servers=target.address(HOME))
            reading.result()
        return network.received_bytes(*NODES) - before

    for key, node in (("tail-own", HOME), ("tail-other", NODES[-1])):
        # Both measurements use the same stream, because the bytes of a write depend on where the leaders are.
        with target.topic(6, native=True) as topic:
            with reader(topic, servers=target.address(node)) as read:
                with_reader = crossing_bytes(topic, read)
            yield key, (with_reader - crossing_bytes(topic, lambda: 0)) / (records * RECORD_BYTES)


def many_consumers(target: Target, evict: bool) -> Figures:
    """The servers' processor time while 48 consumers read what a steady Java producer has written."""
    rate = 10_000
    records = target.records(3 * rate)
    with target.topic(48) as topic:
        target.system.order(f"keyed {topic} {records} {rate} {ORDERS}", records / rate)
        if evict:
            with target.topic(3) as filler:
                target.client.call("kafka_fill", filler, records=EVICTING_RECORDS)
        with target.reader("kafka_read", topic, NEAR, records=records, payloads=str(ORDERS), consumers=48) as read:
            target.settle()
            before = cpu_seconds(target.system.pids())
            read()
            used = cpu_seconds(target.system.pids()) - before
    yield "evicted" if evict else "consumers", used / (records * ORDER_BYTES / 1e9)


def warm_up(target: Target) -> None:
    """Lets the JVMs compile their code for small and large requests."""
    with target.topic(16) as topic:
        target.steady("kafka", topic, records=target.records(5 * STEADY_RATE))
    with target.topic(48) as topic:
        records = target.records(BULK_RECORDS)
        target.client.call("kafka_fill", topic, records=records)
        with target.reader("kafka_read", topic, NEAR, records=records, consumers=48) as read:
            read()


# Heavy loads come last, because the servers are still busy after them.
LOADS: dict[str, Callable[[Target], Figures]] = {
    "compressed": compressed,
    "tail": tail,
    "consumers": partial(many_consumers, evict=False),
    "shard": partial(one_shard, sync_ms=SYNC_MS),
    "slow-shard": partial(one_shard, sync_ms=SLOW_SYNC_MS),
    "partitions": partitions,
    "evicted": partial(many_consumers, evict=True),
    "far": far,
    "bulk": bulk,
}
# The loads that also measure a Kafka that syncs.
SYNCED_LOADS = ("shard", "slow-shard", "partitions", "bulk")
