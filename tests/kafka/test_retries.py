"""A producer repeats the batches whose answers it has lost. No client can be made to do that at a chosen moment."""

import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder

from brokers import Topic
from cluster import PATIENCE_SECONDS, eventually

PRODUCER = 77
OUT_OF_ORDER = 45


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def request(topic, sequence, epoch=0, partitions=(0,), acks=-1, producer=PRODUCER):
    """A frame in version 3 of Produce, with one record for each partition."""
    builder = DefaultRecordBatchBuilder(2, 0, False, producer, epoch, sequence, 1_024)
    builder.append(0, 1, b"key", str(sequence).encode(), [])
    batch = bytes(builder.build())
    body = struct.pack(">hhihhhii", 0, 3, 0, -1, -1, acks, 20_000, 1) + text(topic.name)
    body += struct.pack(">i", len(partitions))
    body += b"".join(struct.pack(">ii", partition, len(batch)) + batch for partition in partitions)
    return struct.pack(">i", len(body)) + body


def receive(connection, topic):
    """The error code and the offset of each partition in the next answer."""
    (length,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
    answer = connection.recv(length, socket.MSG_WAITALL)
    partitions = answer[8 + len(text(topic.name)) + 4 : -4]
    return [(code, offset) for _, code, offset, _ in struct.iter_unpack(">ihqq", partitions)]


def produce(connection, topic, sequence, epoch=0):
    """Writes one record to partition 0. Returns the error code."""
    connection.sendall(request(topic, sequence, epoch))
    return receive(connection, topic)[0][0]


def pipeline(connection, topic, sequences, **options):
    """Sends the requests in one packet, so that the node receives them together. Returns their answers."""
    connection.sendall(b"".join(request(topic, sequence, **options) for sequence in sequences))
    return [receive(connection, topic) for _ in sequences]


def log_entries(topic):
    """The sequence numbers of the records of one entry are 2^80 apart."""
    numbers = [int(record["SequenceNumber"]) for record in topic.by_kinesis()]
    return 1 + sum(later - earlier != 2**80 for earlier, later in pairwise(numbers))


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


def test_requests_that_arrive_together_share_a_log_entry_and_each_can_be_repeated(cluster):
    topic, both = Topic(cluster, 4).create(1), (0, 1)
    with connect(cluster) as first, connect(cluster, -1) as second:
        eventually(lambda: pipeline(first, topic, [0], partitions=both) == [[(0, 0), (0, 0)]])
        expected = [[(0, offset), (0, offset)] for offset in range(1, 6)]
        assert pipeline(first, topic, range(1, 6), partitions=both) == expected
        assert log_entries(topic) == 3, "the first batch of a partition has an entry of its own"
        assert pipeline(second, topic, range(3, 6), partitions=both) == expected[2:]
        topic.scale(2)
        assert pipeline(second, topic, range(4, 8))[:2] == [[(0, 4)], [(0, 5)]]
    values = [record.value for record in topic.read() if record.partition == 0]
    assert values == [str(sequence).encode() for sequence in range(8)]


def test_a_restore_keeps_the_offsets_of_batches_that_share_a_log_entry(cluster, tmp_path):
    topic, restored, both = Topic(cluster, 4).create(1), Topic(cluster, 4), (0, 1)
    with connect(cluster) as connection:
        eventually(lambda: pipeline(connection, topic, [0], partitions=both) == [[(0, 0), (0, 0)]])
        pipeline(connection, topic, range(1, 6), partitions=both)
        assert log_entries(topic) == 3, "the last entry has five batches of each partition"
        cluster.run("backup", "create", str(tmp_path), topic.name)
        options = ("--stream", topic.name, "--as", restored.name, "--offset-gap", "0")
        cluster.run("backup", "restore", str(tmp_path), *options)
    with connect(cluster) as connection:
        eventually(lambda: pipeline(connection, restored, [6], partitions=both) == [[(0, 6), (0, 6)]])
    expected = [(partition, offset, b"key", str(offset).encode()) for partition in both for offset in range(7)]
    assert sorted(record[:4] for record in restored.read()) == expected


def test_late_requests_are_not_merged_if_another_connection_has_repeated_one(cluster):
    topic = Topic(cluster, 4).create(1)
    with connect(cluster) as slow, connect(cluster) as second:
        write(slow, topic, 0)
        write(second, topic, 1)
        assert pipeline(slow, topic, [1, 2, 3]) == [[(0, 1)], [(0, 2)], [(0, 3)]]
    assert [record.value for record in topic.read()] == [b"0", b"1", b"2", b"3"]


def test_a_request_behind_a_missing_one_is_refused_and_those_before_it_are_written(cluster):
    topic = Topic(cluster, 4).create(1)
    with connect(cluster) as connection:
        write(connection, topic, 0)
        answers = pipeline(connection, topic, [1, 2, 4, 5])
    assert answers == [[(0, 1)], [(0, 2)], [(OUT_OF_ORDER, -1)], [(OUT_OF_ORDER, -1)]]


def test_requests_without_a_sequence_or_an_answer_keep_their_order(cluster):
    topic = Topic(cluster, 4).create(1)
    with connect(cluster) as connection:
        write(connection, topic, 0)
        unanswered = b"".join(request(topic, value, acks=0, producer=-1) for value in range(1, 20))
        connection.sendall(unanswered + request(topic, 20, producer=-1))
        assert receive(connection, topic) == [(0, 20)]
    assert [record.value for record in topic.read()] == [str(value).encode() for value in range(21)]


@pytest.mark.parametrize("producer", [PRODUCER, -1])
def test_pipelined_requests_are_written_once_and_in_order_while_their_shard_is_replaced(cluster, producer):
    topic, answers = Topic(cluster, 4).create(1), []
    with connect(cluster) as connection, ThreadPoolExecutor() as pool:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        write(connection, topic, 0)
        scaling = pool.submit(lambda: [topic.scale(shards) for shards in (2, 1)])
        while not scaling.done():
            for nth in range(1, 21):
                connection.sendall(request(topic, len(answers) + nth, producer=producer))
                # Requests that arrive together would be merged instead.
                time.sleep(0.002)
            answers += [receive(connection, topic)[0] for _ in range(20)]
        scaling.result()
    assert answers == [(0, nth + 1) for nth in range(len(answers))]
    assert [int(record.value) for record in topic.read()] == list(range(len(answers) + 1))
