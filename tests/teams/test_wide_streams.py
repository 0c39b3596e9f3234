"""Readers that stall on a stream with many shards do not exhaust the node's memory, and afterwards get every record."""

import json
import os
import time
from base64 import b64encode
from collections import defaultdict
from contextlib import closing
from itertools import chain, islice

import pytest

from teams import MEMORY_MIB, Node

SHARDS = 100
READERS = 5
KEYS = 400
ROUNDS = 25
# Without a bound, the node would have read ahead in all shards long before.
STALL_SECONDS = 10
ECHO_TO_STDERR = "import sys\nfor line in sys.stdin: sys.stderr.write(line); print(flush=True)"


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
    return (json.loads(json.loads(line)["data"]) for line in output if line.startswith(b"{"))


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
