"""Reads a stream from each of its replicas, and as `thalweg tail` and Kafka's consumers do.

A client that names a zone silently falls back to the leader, and leaders move. So this module calls `Read` on each
node, which answers from its own replica or not at all. proto/thalweg/v1/record.proto describes the batches.
"""

import struct
from collections.abc import Callable, Iterator
from datetime import datetime
from itertools import count
from typing import Any

import grpc  # type: ignore[import-untyped]
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from thalweg._proto import record_pb2

from ledger import Ledger, Offset, Position, Stored
from nodes import EPOCH, MILLISECOND, Nodes
from waiting import PATIENCE_SECONDS, wait_until

HEADER_BYTES = 64
HAS_HASH_KEY = 1
HAS_ATTRIBUTES = 2
RUN = struct.Struct("<HIQq")


def assert_replicas_match(nodes: Nodes, ledger: Ledger) -> list[Stored]:
    """Compares every replica with the ledger and with the others, and returns the records."""
    return _assert_match(ledger, lambda: each_replica(nodes, ledger.stream))


def assert_leaders_match(nodes: Nodes, ledger: Ledger) -> list[Stored]:
    """Compares what `thalweg tail` receives with the ledger, and returns it. This also works while a node is down."""
    return _assert_match(ledger, lambda: {"on the leaders": tail(nodes, ledger.stream)})


def _assert_match(ledger: Ledger, read: Callable[[], dict[str, list[Stored]]]) -> list[Stored]:
    required = ledger.required()
    copies = read()
    report = ledger.report(copies, required)
    assert not report, f"the records do not match the ledger:\n{report}"
    records = next(iter(copies.values()))
    ledger.note_read(records)
    return records


def each_replica(nodes: Nodes, stream: str) -> dict[str, list[Stored]]:
    """Complete copies of a stream, each from one replica of every shard. Their names list the nodes, shard by shard."""
    [described] = nodes.insist("stream", "describe", stream)

    def attempt() -> dict[str, list[Stored]]:
        try:
            shards = [_replicas_of(nodes, described["id"], shard) for shard in nodes.shards(stream)]
        except grpc.RpcError as error:
            # A replica has moved, or is catching up.
            nodes.note(f"cannot read a replica of `{stream}` yet: {error.details()}")
            return {}
        copies = {}
        for nth in range(max(map(len, shards))):
            # While a shard moves, it has one more replica than the others.
            chosen = [replicas[nth % len(replicas)] for replicas in shards]
            name = f"on node {','.join(str(node) for node, _ in chosen)}"
            copies[name] = [record for _, records in chosen for record in records]
        return copies

    return wait_until(f"every replica of `{stream}` answers", attempt)


def _replicas_of(nodes: Nodes, stream_id: int, shard: Any) -> list[tuple[int, list[Stored]]]:
    """Reads all replicas of a shard up to the same index of its log."""
    reference = record_pb2.ShardRef(stream_id=stream_id, shard=int(shard["shard"].removeprefix("shardId-")))

    def read(node: int, position: record_pb2.Position, applied: int = 0) -> record_pb2.ReadResponse:
        request = record_pb2.ReadRequest(shard=reference, position=position, min_applied_index=applied)
        request.accepts_extended = request.accepts_large_headers = True
        page = record_pb2.ReadResponse()
        page.ParseFromString(nodes.call(node, "Read", request.SerializeToString()))
        return page

    def batches(node: int, end: int) -> Iterator[record_pb2.StoredBatch]:
        position = record_pb2.Position(trim_horizon=True)
        while (page := read(node, position, applied=end - 1)).batches:
            yield from (batch for batch in page.batches if batch.index < end)
            position = record_pb2.Position(at_index=page.next_index)

    end = read(shard["leader"] or shard["replicas"][0], record_pb2.Position(latest=True)).next_index
    return [
        (node, [record for batch in batches(node, end) for record in _records_of(reference.shard, batch)])
        for node in sorted(shard["replicas"])
    ]


def tiered_until(nodes: Nodes, stream: str) -> int:
    """The log index after the tiered records of a stream's only shard, as its leader knows them."""
    [described] = nodes.insist("stream", "describe", stream)
    [shard] = nodes.shards(stream)
    reference = record_pb2.ShardRef(stream_id=described["id"])
    request = record_pb2.ReadRequest(shard=reference, position=record_pb2.Position(latest=True))
    answer = nodes.call(shard["leader"] or shard["replicas"][0], "Read", request.SerializeToString())
    return int(record_pb2.ReadResponse.FromString(answer).tiered.next_index)


def _records_of(shard: int, stored: record_pb2.StoredBatch) -> Iterator[Stored]:
    batch = stored.batch
    [record_count] = struct.unpack_from("<I", batch, 12)
    at = HEADER_BYTES
    for nth, offset in enumerate(_offsets_of(batch, record_count)):
        value_bytes, key_bytes, flags = struct.unpack_from("<IHB", batch, at)
        key = batch[at + 7 : at + 7 + key_bytes]
        at += 7 + key_bytes + (16 if flags & HAS_HASH_KEY else 0)
        if flags & HAS_ATTRIBUTES:
            at += 4 + struct.unpack_from("<I", batch, at)[0]
        value = batch[at : at + value_bytes]
        at += value_bytes
        yield Stored(Position(shard, stored.index, nth), offset, stored.arrived_ms, key.decode(), value.decode())


def _offsets_of(batch: bytes, record_count: int) -> list[Offset | None]:
    """crates/base/types/src/batch/offsets.rs describes this part of a batch."""
    [size] = struct.unpack_from("<I", batch, 56)
    if size == 0:
        return [None] * record_count
    part = batch[-size:]
    runs_end = 2 + struct.unpack_from("<H", part)[0] * RUN.size
    runs = list(RUN.iter_unpack(part[2:runs_end]))
    places = [place for (place,) in struct.iter_unpack("<H", part[runs_end:])]
    places = places or [place for place, (_, records, _, _) in enumerate(runs) for _ in range(records)]
    offsets = [count(first) for _, _, first, _ in runs]
    return [Offset(runs[place][0], next(offsets[place])) for place in places]


def tail(nodes: Nodes, stream: str) -> list[Stored]:
    """What `thalweg tail` receives from the leaders."""
    return [
        Stored(
            position=Position.of(line["sequence_number"]),
            offset=Offset(line["partition"], line["offset"]) if "offset" in line else None,
            arrived_ms=(datetime.fromisoformat(line["arrived"]) - EPOCH) // MILLISECOND,
            key=line["partition_key"],
            value=line["data"],
        )
        for line in nodes.insist("tail", stream, "--from", "oldest", "--no-follow")
    ]


def consume(nodes: Nodes, topic: str) -> list[tuple[Offset, str]]:
    """The offsets and values that a Kafka consumer receives from the leader of partition 0."""
    consumer = Consumer({"bootstrap.servers": nodes.servers, "group.id": "unused", "enable.partition.eof": True})
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        received = []
        while (message := consumer.poll(PATIENCE_SECONDS)) is not None and message.error() is None:
            received.append((Offset(0, message.offset() or 0), (message.value() or b"").decode()))
        assert message is not None, "the partition does not end"
        error = message.error()
        assert error is not None and error.name() == "_PARTITION_EOF", error
        return received
    finally:
        consumer.close()
