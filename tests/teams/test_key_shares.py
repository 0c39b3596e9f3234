"""One access key cannot use up the Kafka groups of a topic, the lease tables or a node's open files."""

import resource
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from unittest.mock import patch

import pytest
from botocore.exceptions import ClientError

from account import client
from cluster import KEY, eventually
from teams import Node
from wire import Kafka, connect, kinesis_request

OFFSET_COMMIT = 8
POLICY_VIOLATION = 44
# A timeout, and the errors of a coordinator that is not ready.
RETRIABLE = {7, 14, 15, 16}
OPEN_FILES = 512


@pytest.fixture
def node(tmp_path):
    with closing(Node(tmp_path)) as started:
        eventually(lambda: started.attempt("access-key", "create", "--expires", "1d").returncode == 0)
        yield started


def commit(connection, group):
    """Returns the error code."""
    name = struct.pack(">h", len(group)) + group.encode()

    def attempt():
        connection.send(OFFSET_COMMIT, 2, name + struct.pack(">ihqih6siiqh", -1, 0, -1, 1, 6, b"shared", 1, 0, 0, 0))
        return {int.from_bytes(connection.answers.read(connection.length())[-2:])} - RETRIABLE

    return eventually(attempt).pop()


def test_a_key_without_group_patterns_leaves_kafka_groups_for_the_others(node):
    node.run("stream", "create", "shared", "--partitions", "1")
    greedy, other = (node.new_key("shared", "*") for _ in range(2))

    def commits(key, groups):
        connection = Kafka(node.addresses[0], key)
        with connection.socket, connection.answers:
            return [commit(connection, group) for group in groups]

    with ThreadPoolExecutor(22) as threads:
        codes = threads.map(lambda thread: commits(greedy, [f"g-{thread}-{nth}" for nth in range(100)]), range(22))
        assert sum(each.count(0) for each in codes) == 2_187
    assert commits(greedy, ["more", "g-0-0"]) == [POLICY_VIOLATION, 0]
    assert commits(other, ["own"]) == [0]
    node.run("group", "rm", "shared", "g-0-0", "--yes")
    eventually(lambda: commits(greedy, ["more"]) == [0])


def test_a_key_leaves_lease_tables_for_the_others(node):
    greedy, other = (client("dynamodb", node.addresses[0], node.new_key("app-*", "*")) for _ in range(2))
    table = {
        "KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "leaseKey", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    for nth in range(875):
        greedy.create_table(TableName=f"app-{nth}", **table)
    with pytest.raises(ClientError, match="its maximum of 875 tables"):
        greedy.create_table(TableName="app-more", **table)
    other.create_table(TableName="app-more", **table)


def list_streams(connection, address, key):
    connection.sendall(kinesis_request(address, key, "ListStreams"))
    assert connection.recv(1 << 16).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("protocol", ["http", "kafka"])
def test_a_key_that_leaks_connections_loses_its_own(tmp_path, protocol):
    start = Node.start

    def start_limited(*arguments):
        process = start(*arguments)
        resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
        return process

    with patch.object(Node, "start", start_limited), closing(Node(tmp_path)) as node, ExitStack() as opened:
        address, greedy = node.addresses[0], node.new_key("*", "*")
        node.run("stream", "create", "shared", "--partitions", "1")
        oldest = Kafka(address, KEY)
        opened.enter_context(oldest.socket)
        for _ in range(OPEN_FILES):
            if protocol == "kafka":
                opened.enter_context(Kafka(address, greedy).socket)
            else:
                list_streams(opened.enter_context(connect(address)), address, greedy)
        assert commit(oldest, "own") == 0
        list_streams(opened.enter_context(connect(address)), address, KEY)
        eventually(lambda: f"`{greedy[0]}` has used up its fair share of the pool `open_files`" in node.status())
