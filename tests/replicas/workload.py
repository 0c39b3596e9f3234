"""A stream and a topic under light, pipelined load from all kinds of producers, and the faults that they must survive.

Holds: the seed alone determines the steps. The speed of the machine affects only which records they hit.
"""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random
from threading import Event

from alarms import assert_agreement, await_all_well
from ledger import Ledger, Outcome
from nodes import Nodes
from reading import assert_leaders_match, assert_replicas_match
from waiting import PATIENCE_SECONDS
from writers import Command, Kafka, Library, Writer

PARTITIONS = 4
KEYS = 5
BURST_RECORDS = 12
# A producer sends no further burst while this many records are pending, so the load adapts to a slow machine.
PENDING_MAX = 50
# With this timeout, an outage makes the library report records as not written, or as perhaps written.
IMPATIENT_SECONDS = 1.5


class Workload:
    def __init__(self, nodes: Nodes, seed: int) -> None:
        self.nodes = nodes
        self.random = Random(seed)
        self.ledgers = [Ledger("stream"), Ledger("topic")]
        stream, topic = self.ledgers
        nodes.run("stream", "create", stream.stream, "--shards", "2")
        nodes.run("stream", "create", topic.stream, "--partitions", str(PARTITIONS))
        self.shard_counts = {stream.stream: 2, topic.stream: 1}
        self.impatient = Library(nodes, stream, timeout=IMPATIENT_SECONDS)
        self.patient = [
            Library(nodes, stream),
            Command(nodes, stream),
            Library(nodes, topic),
            Kafka(nodes, topic),
            Command(nodes, topic),
        ]
        self.writers = [self.impatient, *self.patient]

    def close(self) -> None:
        for writer in self.writers:
            writer.close()

    @contextmanager
    def writing(self) -> Iterator[None]:
        """All producers write during the block. Afterwards, each of their records has an outcome."""
        is_over = Event()
        with ThreadPoolExecutor(len(self.writers)) as pool:
            threads = [pool.submit(_write, writer, Random(self.random.random()), is_over) for writer in self.writers]
            try:
                self.wait()
                yield
                self.wait()
            finally:
                is_over.set()
        for thread in threads:
            thread.result()
        for writer in self.writers:
            writer.flush()

    def wait(self) -> None:
        """Varies when the next step happens. No assertion depends on it."""
        time.sleep(self.random.uniform(0.2, 1))

    def verify(self) -> None:
        for ledger in self.ledgers:
            assert_replicas_match(self.nodes, ledger)
        assert_agreement(self.nodes)
        await_all_well(self.nodes)
        for writer in self.patient:
            assert not writer.failures(), f"{writer.name} has failed: {writer.failures()[:3]}"
            assert any(write.outcome is Outcome.ACKNOWLEDGED for write in writer.writes)

    def trim(self, share_min: float = 0.5, share_max: float = 1) -> None:
        """Deletes a share of each stream, up to some record, which is usually in the middle of a burst."""
        for ledger in self.ledgers:
            share = self.random.uniform(share_min, share_max)
            records = assert_leaders_match(self.nodes, ledger)
            # A shard forgets trimmed batches, so it would store their retries again. And the records of a new shard can
            # have arrival times in the future.
            pending = [record.arrived_ms for record in records if not ledger.is_settled(record)]
            latest_ms = min([*pending, time.time() * 1_000])
            if times := sorted({record.arrived_ms for record in records if record.arrived_ms <= latest_ms}):
                before_ms = times[int(share * (len(times) - 1))]
                self.nodes.trim(ledger.stream, before_ms)
                ledger.note_trim(before_ms)

    def any_node(self) -> int:
        return self.random.choice(self.nodes.ids)

    @contextmanager
    def draining(self) -> Iterator[None]:
        node = self.any_node()
        self.nodes.insist("admin", "drain", str(node), "--no-wait")
        yield
        self.nodes.drain(node)

    @contextmanager
    def resharding(self) -> Iterator[None]:
        for stream, before in self.shard_counts.items():
            self.shard_counts[stream] = self.random.choice([shards for shards in (1, 2, 3) if shards != before])
        self._scale("--no-wait")
        yield
        self._scale("--wait", f"{PATIENCE_SECONDS}s")

    def _scale(self, *options: str) -> None:
        for stream, shards in self.shard_counts.items():
            self.nodes.insist("stream", "scale", stream, "--shards", str(shards), *options)

    def kill_one(self) -> None:
        node = self.any_node()
        self.nodes.stop(node)
        self.wait()
        self.nodes.start_again(node)

    def kill_one_and_trim(self) -> None:
        """The node then needs snapshots to catch up."""
        node = self.any_node()
        self.nodes.stop(node)
        self.wait()
        self.wait()
        self.trim()
        self.nodes.start_again(node)

    def kill_all(self) -> None:
        for node in self.nodes.ids:
            self.nodes.stop(node)
        time.sleep(self.random.uniform(1, 2) * IMPATIENT_SECONDS)
        self.nodes.start_again(*self.nodes.ids)

    def pause_one(self) -> None:
        """A long pause ends the node's leaderships while it has batches in flight, which the producers then retry."""
        with self.nodes.paused(self.any_node()):
            time.sleep(self.random.uniform(0.5, 6))


def _write(writer: Writer, random: Random, is_over: Event) -> None:
    """Writes at least one burst. The gaps within a burst are shorter than a commit, so its batches are pipelined."""
    while True:
        if writer.pending_count() < PENDING_MAX:
            # Batches follow each other only within a shard or a partition, so most bursts have one key.
            keys = random.choices(random.sample(range(KEYS), random.choice((1, 1, KEYS))), k=BURST_RECORDS)
            if isinstance(writer, Command):
                writer.send(*keys)
                is_over.wait(0.5)
            else:
                for key in keys:
                    writer.send(key)
                    time.sleep(random.uniform(0, 0.001))
        if is_over.wait(random.uniform(0.1, 0.5)):
            return
