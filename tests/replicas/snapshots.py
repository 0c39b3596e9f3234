"""Steps that make a replica start from a snapshot in the middle of a producer's pipelined batches."""

import time
from collections.abc import Sequence
from contextlib import closing

from ledger import Ledger, Stored, Write
from nodes import Nodes
from reading import assert_leaders_match, each_replica
from writers import Kafka, Library, Steady

# librdkafka has at most five requests in flight.
PIPELINED = {Library: 6, Kafka: 5}
ATTEMPTS_MAX = 10


def create(nodes: Nodes, *, is_topic: bool) -> Ledger:
    """Creates a stream with one shard, whose replicas and leader move only when the test says so."""
    ledger = Ledger("records")
    nodes.insist("admin", "balancing", "pause")
    nodes.run("stream", "create", ledger.stream, *(["--partitions", "1"] if is_topic else []))
    nodes.await_all_replicas()
    return ledger


def write_pipelined(nodes: Nodes, ledger: Ledger, producer: type[Library | Kafka], absent: int) -> list[Write]:
    """Writes entries that the leader appends before the first of them is committed, while the node `absent` is stopped.

    The other follower is paused meanwhile, so the arrival times prove the overlap. A slow machine needs longer gaps.
    """
    leader, follower = (node for node in nodes.shards(ledger.stream)[0]["replicas"] if node != absent)
    for attempt in range(1, ATTEMPTS_MAX + 1):
        nodes.lead(ledger.stream, leader)
        with closing(producer(nodes, ledger, nodes.address(leader))) as writer:
            # A producer pipelines only after its first answer.
            writer.write(1)
            with nodes.paused(follower):
                for _ in range(PIPELINED[producer]):
                    writer.send(0)
                    time.sleep(0.03 * attempt)
                resumed_ms = time.time() * 1_000
            writer.flush()
        assert not writer.failures()
        assert_leaders_match(nodes, ledger)
        arrivals = {seen(write).arrived_ms for write in writer.writes[1:]}
        if len(arrivals) == PIPELINED[producer] and max(arrivals) < resumed_ms:
            return writer.writes[1:]
    raise AssertionError(f"the leader has not pipelined {PIPELINED[producer]} batches in {ATTEMPTS_MAX} attempts")


def seen(write: Write) -> Stored:
    assert write.seen is not None, f"the leader does not serve {write}"
    return write.seen


def trim_before(nodes: Nodes, ledger: Ledger, write: Write) -> None:
    nodes.trim(ledger.stream, seen(write).arrived_ms)
    ledger.note_trim(seen(write).arrived_ms)


def start_from_snapshot(nodes: Nodes, ledger: Ledger, absent: int) -> None:
    """Starts a node that has missed a trim.

    A leader keeps trimmed entries while it is trying to send them, so the other follower takes over first.
    """
    [shard] = nodes.shards(ledger.stream)
    nodes.lead(ledger.stream, next(node for node in shard["replicas"] if node not in (absent, shard["leader"])))
    nodes.start_again(absent)
    nodes.await_all_replicas()


def restart_one_from_snapshot(nodes: Nodes, ledger: Ledger, producer: type[Library | Kafka]) -> Sequence[Write]:
    """Node 3 misses pipelined records, and a trim of the first one. Returns the others."""
    nodes.stop(3)
    _, *kept = write_pipelined(nodes, ledger, producer, absent=3)
    trim_before(nodes, ledger, kept[0])
    start_from_snapshot(nodes, ledger, 3)
    return kept


def rebuild_all_from_snapshots(nodes: Nodes, ledger: Ledger, producer: type[Library | Kafka]) -> Sequence[Write]:
    """All replicas apply pipelined records. The first one is trimmed, and each of the three nodes is drained once.

    It needs a fourth node. Returns the records that were not trimmed.
    """
    replicas = nodes.shards(ledger.stream)[0]["replicas"]
    nodes.stop(replicas[-1])
    _, *kept = write_pipelined(nodes, ledger, producer, absent=replicas[-1])
    nodes.start_again(replicas[-1])
    nodes.await_all_replicas()
    trim_before(nodes, ledger, kept[0])
    for node in replicas:
        nodes.drain(node)
    nodes.await_all_replicas()
    return kept


def lead_from_snapshot_under_steady_load(nodes: Nodes, ledger: Ledger) -> Sequence[Write]:
    """A replica starts from a snapshot while a producer keeps pipelining, and then becomes the leader.

    Returns the records that were written after the snapshot.
    """
    node = nodes.shards(ledger.stream)[0]["replicas"][-1]
    nodes.stop(node)
    with closing(Steady(nodes, ledger)) as writer:
        _, second, _ = writer.write(3)
        assert_leaders_match(nodes, ledger)
        trim_before(nodes, ledger, second)
        start_from_snapshot(nodes, ledger, node)
        # Each replica must have applied the log so far to answer.
        each_replica(nodes, ledger.stream)
        later = writer.write(4)
    nodes.lead(ledger.stream, node)
    return later
