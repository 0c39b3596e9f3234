"""Producers that note each record and its outcome in a ledger. Each producer has partition keys of its own."""

import hashlib
import json
import struct
from abc import ABC, abstractmethod
from collections.abc import Sequence
from concurrent.futures import Future
from functools import partial
from itertools import count
from typing import Any

import confluent_kafka
import grpc  # type: ignore[import-untyped]
import thalweg
from thalweg._proto import record_pb2

from ledger import Ledger, Offset, Outcome, Position, Write
from nodes import Nodes
from waiting import PATIENCE_SECONDS, wait_until

_IDS = count()


class Writer(ABC):
    """One thread at a time may use it."""

    def __init__(self, nodes: Nodes, ledger: Ledger) -> None:
        self.nodes = nodes
        self.ledger = ledger
        self.name = f"{type(self).__name__}-{next(_IDS)}"
        self.writes: list[Write] = []
        self._pending: list[Write] = []

    def send(self, *keys: int) -> list[Write]:
        """Sends one record for each of these keys."""
        writes = [self.ledger.add(f"{self.name}-{key}") for key in keys]
        self.writes += writes
        self._pending += writes
        self._send(writes)
        return writes

    def pending_count(self) -> int:
        self._pending = [write for write in self._pending if write.outcome is Outcome.PENDING]
        return len(self._pending)

    def flush(self) -> None:
        wait_until(f"each record of {self.name} has an outcome", lambda: self.pending_count() == 0, pause=0.01)

    def write(self, record_count: int) -> list[Write]:
        """Writes records of one key, each after the previous one was acknowledged."""
        for _ in range(record_count):
            self.send(0)
            self.flush()
        assert not self.failures()
        return self.writes[-record_count:]

    def failures(self) -> list[Write]:
        return [write for write in self.writes if write.error]

    @abstractmethod
    def _send(self, writes: Sequence[Write]) -> None: ...

    @abstractmethod
    def close(self) -> None:
        """Does not wait for pending records."""


class Library(Writer):
    """The Python library. A node packs its records, and pipelines its requests."""

    def __init__(self, nodes: Nodes, ledger: Ledger, endpoints: str = "", timeout: float = PATIENCE_SECONDS) -> None:
        super().__init__(nodes, ledger)
        cluster = thalweg.Cluster(endpoints or nodes.servers)
        self._producer = thalweg.Producer(ledger.stream, cluster=cluster, timeout=timeout)

    def _send(self, writes: Sequence[Write]) -> None:
        for write in writes:
            self._producer.send(write.key, write.value).add_done_callback(partial(self._settle, write))

    @staticmethod
    def _settle(write: Write, delivery: Future[thalweg.Position]) -> None:
        try:
            write.acknowledge(position=Position.of(delivery.result().sequence_number))
        except thalweg.ThalwegError as error:
            write.fail(error, perhaps_applied=error.perhaps_applied)

    def close(self) -> None:
        try:
            self._producer.close(timeout=0)
        except thalweg.ThalwegError as error:
            self.nodes.note(f"{self.name} was closed with pending records: {error}")


class Kafka(Writer):
    """An idempotent producer of librdkafka, with up to five requests in flight."""

    def __init__(self, nodes: Nodes, ledger: Ledger, endpoints: str = "") -> None:
        super().__init__(nodes, ledger)
        self._producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": endpoints or nodes.servers,
                "enable.idempotence": True,
                "linger.ms": 0,
                "message.timeout.ms": PATIENCE_SECONDS * 1_000,
                "reconnect.backoff.max.ms": 500,
                "log_level": 2,
            }
        )

    def _send(self, writes: Sequence[Write]) -> None:
        for write in writes:
            self._producer.produce(self.ledger.stream, write.value, write.key, on_delivery=partial(self._settle, write))

    @staticmethod
    def _settle(write: Write, error: object, message: Any) -> None:
        if error:
            write.fail(error, perhaps_applied=True)
        elif message.offset() is None or message.offset() < 0:
            # The answer to a retry may lack the offset.
            write.acknowledge()
        else:
            write.acknowledge(offset=Offset(message.partition(), message.offset()))

    def pending_count(self) -> int:
        self._producer.poll(0)
        return super().pending_count()

    def close(self) -> None:
        self._producer.purge()
        self._producer.close()


class Command(Writer):
    """`thalweg put`, and so the Rust client, which packs batches itself. Each call is a new producer, and blocks."""

    def _send(self, writes: Sequence[Write]) -> None:
        lines = "".join(f"{write.key}:{write.value}\n" for write in writes)
        options = ("--key-from", "prefix", "--deadline", f"{PATIENCE_SECONDS}s")
        ended = self.nodes.attempt("put", self.ledger.stream, *options, given=lines)
        if ended.returncode == 0:
            for write, line in zip(writes, ended.stdout.splitlines(), strict=True):
                write.acknowledge(position=Position.of(json.loads(line)["sequence_number"]))
        else:
            for write in writes:
                write.fail(ended.stderr, perhaps_applied=True)

    def close(self) -> None:
        """No process outlives `send`."""


class Steady(Writer):
    """Appends to a stream's only shard what a node appends for a producer that always has a request in flight.

    Each batch names its predecessor. A real producer keeps that up through a trim and a snapshot only with luck.
    """

    def _send(self, writes: Sequence[Write]) -> None:
        [stream] = self.nodes.insist("stream", "describe", self.ledger.stream)
        for sequence, write in enumerate(writes, len(self.writes) - len(writes) + 1):
            tag = record_pb2.ProducerTag(producer_id=self.name.encode().ljust(16), sequence=sequence, has_gaps=True)
            if sequence > 1:
                tag.follows = sequence - 1
            shard = record_pb2.ShardRef(stream_id=stream["id"])
            request = record_pb2.AppendRequest(shard=shard, batch=_batch_of(write), producer=tag)
            answer = wait_until(f"{write.value} is appended", partial(self._append, request.SerializeToString()))
            appended = record_pb2.AppendResponse.FromString(answer)
            offset = Offset(0, appended.first_offset) if appended.HasField("first_offset") else None
            write.acknowledge(position=Position.of(appended.first_sequence_number), offset=offset)

    def _append(self, request: bytes) -> bytes:
        [shard] = self.nodes.shards(self.ledger.stream)
        try:
            return self.nodes.call(shard["leader"] or shard["replicas"][0], "Append", request)
        except grpc.RpcError as error:
            self.nodes.note(f"{self.name} cannot append yet: {error.details()}")
            return b""

    def close(self) -> None:
        """No connection outlives `send`."""


def _batch_of(write: Write) -> bytes:
    """A batch with one record, as proto/thalweg/v1/record.proto describes it."""
    key, value = write.key.encode(), write.value.encode()
    record = struct.pack("<IHB", len(value), len(key), 0) + key + value
    hash_key = hashlib.md5(key).digest()[::-1]
    checked = struct.pack("<II16s16s16x", 64 + len(record), 1, hash_key, hash_key) + record
    return b"TWB1" + struct.pack("<I", _crc32c(checked)) + checked


def _crc32c(data: bytes) -> int:
    crc = 0xFFFF_FFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F6_3B78 if crc & 1 else 0)
    return crc ^ 0xFFFF_FFFF
