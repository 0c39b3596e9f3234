"""Readers that stall on a stream with many shards do not exhaust the node's memory, and afterwards get every record."""

import json
import os
import time
from base64 import b64encode
from collections import defaultdict
from contextlib import ExitStack, closing
from itertools import chain, islice

import pytest

from account import client
from cluster import KEY
from teams import MEMORY_MIB, Node
from wire import connect, kinesis_request

SHARDS = 100
READERS = 5
KEYS = 400
ROUNDS = 25
# Without a bound, the node would have read ahead in all shards long before.
STALL_SECONDS = 10
# The command writes its own messages to the same pipe. Only a short line is atomic.
ECHO_TO_STDERR = r"""import json, os, sys
for line in sys.stdin:
    record = json.loads(json.loads(line)["data"])
    os.write(2, f"\n{json.dumps(record | {'pad': record['pad'][:4000]})}\n".encode())
    print(flush=True)
"""


def write(node, rounds):
    """Each round has about 5 MB, which hardly compress."""
    for number in rounds:
        records = ({"key": key, "round": number, "pad": b64encode(os.urandom(9_000)).decode()} for key in range(KEYS))
        node.put("wide", ((record["key"], record) for record in records))


def follower(node, _):
    """With a filter, the node reads the shards on behalf of the command."""
    output = node.piped("tail", "wide", "--from", "oldest", "--where", "round >= 0", "-o", "raw").stdout
    return map(json.loads, output)


def worker(node, number):
    output = node.piped("work", "wide", "--group", f"group-{number}", "--", "python3", "-c", ECHO_TO_STDERR).stderr
    return (json.loads(line) for line in output if line.startswith(b"{"))


@pytest.mark.parametrize(("reader", "backlog"), [(follower, ROUNDS), (follower, 1), (worker, 1)])
def test_stalled_readers_of_many_shards_stay_within_the_budget(tmp_path, reader, backlog):
    with closing(Node(tmp_path)) as node:
        node.run("stream", "create", "wide", "--shards", str(SHARDS))
        write(node, range(backlog))
        readers = [reader(node, number) for number in range(READERS)]
        first = [list(islice(records, KEYS)) for records in readers]
        # From here on nobody reads the pipes, which stalls the readers.
        write(node, range(backlog, ROUNDS))
        time.sleep(STALL_SECONDS)
        print(f"\n{node.most_mib} MiB")
        assert node.most_mib < MEMORY_MIB

        rounds = defaultdict(list)
        for record in chain(first[0], islice(readers[0], KEYS * (ROUNDS - 1))):
            rounds[record["key"]].append(record["round"])
        assert rounds == {key: list(range(ROUNDS)) for key in range(KEYS)}


def write_batch(kinesis, shard, rounds):
    """One batch with 20 KB per round."""
    place = {"PartitionKey": str(shard), "ExplicitHashKey": str((2 * shard + 1 << 127) // SHARDS)}
    records = ({"key": shard, "round": number, "pad": b64encode(os.urandom(15_000)).decode()} for number in rounds)
    written = kinesis.put_records(StreamName="wide", Records=[{"Data": json.dumps(it), **place} for it in records])
    assert not written["FailedRecordCount"]


@pytest.mark.parametrize("reader", [follower, worker])
def test_large_batches_that_stalled_readers_cannot_accept_are_read_again(tmp_path, reader):
    with closing(Node(tmp_path)) as node:
        node.run("stream", "create", "wide", "--shards", str(SHARDS))
        kinesis = client("kinesis", node.addresses[0], KEY)
        for shard in range(SHARDS):
            write_batch(kinesis, shard, [0])
        # With more, the unread responses would exceed their pool, and the node would disconnect the readers.
        readers = [reader(node, number) for number in range(3)]
        first = [list(islice(records, SHARDS)) for records in readers]
        for shard in range(SHARDS):
            write_batch(kinesis, shard, range(1, 41))

        # The other readers keep the share full.
        rounds = defaultdict(list)
        for record in chain(first[0], islice(readers[0], SHARDS * 40)):
            rounds[record["key"]].append(record["round"])
        assert rounds == {shard: list(range(41)) for shard in range(SHARDS)}
        print(f"\n{node.most_mib} MiB")
        assert node.most_mib < MEMORY_MIB
        assert node.metric("thalweg_memory_pool_held_back_total", "read_ahead") > 0


def test_the_node_does_not_read_ahead_for_stalled_subscriptions(tmp_path):
    with closing(Node(tmp_path, 2_048)) as node, ExitStack() as opened:
        node.run("stream", "create", "wide", "--shards", "1")
        kinesis = client("kinesis", node.addresses[0], KEY)
        stream = kinesis.describe_stream_summary(StreamName="wide")["StreamDescriptionSummary"]["StreamARN"]
        for _ in range(60):
            write_batch(kinesis, 0, range(14))
        before = node.most_mib
        for number in range(20):
            consumer = kinesis.register_stream_consumer(StreamARN=stream, ConsumerName=f"reader-{number}")["Consumer"]
            fields = {"ConsumerARN": consumer["ConsumerARN"], "ShardId": "shardId-000000000000"}
            fields["StartingPosition"] = {"Type": "TRIM_HORIZON"}
            connection = opened.enter_context(connect(node.addresses[0]))
            connection.sendall(kinesis_request(node.addresses[0], KEY, "SubscribeToShard", **fields))
            assert connection.recv(12) == b"HTTP/1.1 200"
        time.sleep(STALL_SECONDS)
        print(f"\n{node.most_mib - before} MiB")
        # An event and the buffer of its connection have about 1 MiB.
        assert node.most_mib - before < 20 * 2
