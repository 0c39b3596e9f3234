"""A producer repeats the batches whose answers it has lost. No client can be made to do that at a chosen moment."""

import socket
import struct

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder

from brokers import Topic
from cluster import PATIENCE_SECONDS, eventually

PRODUCER = 77


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def produce(connection, topic, sequence, epoch=0):
    """Writes one record to partition 0 with version 3 of Produce. Returns the error code."""
    builder = DefaultRecordBatchBuilder(2, 0, False, PRODUCER, epoch, sequence, 1_024)
    builder.append(0, 1, b"key", str(sequence).encode(), [])
    batch = bytes(builder.build())
    request = struct.pack(">hhihhhii", 0, 3, 0, -1, -1, -1, 20_000, 1) + text(topic.name)
    request += struct.pack(">iii", 1, 0, len(batch)) + batch
    connection.sendall(struct.pack(">i", len(request)) + request)
    (length,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
    answer = connection.recv(length, socket.MSG_WAITALL)
    return struct.unpack_from(">h", answer, 8 + len(text(topic.name)) + 8)[0]


def connect(cluster, nth=0):
    host, port = cluster.servers.split(",")[nth].split(":")
    return socket.create_connection((host, int(port)), PATIENCE_SECONDS)


def write(connection, topic, *sequences):
    for sequence in sequences:
        eventually(lambda sequence=sequence: produce(connection, topic, sequence) == 0)


@pytest.mark.parametrize("partitions", [4, None])
def test_batches_that_a_closed_shard_has_are_not_written_to_its_child(cluster, partitions):
    topic = Topic(cluster, partitions).create(1)
    with connect(cluster) as slow, connect(cluster) as second, connect(cluster) as third:
        write(slow, topic, 0)
        write(second, topic, 1, 2, 3)
        topic.scale(2)
        write(third, topic, 2, 3, 4)
        # A request of the first connection arrives after its retry.
        write(slow, topic, 1)
    assert [record["Data"] for record in topic.by_kinesis()] == [b"0", b"1", b"2", b"3", b"4"]
