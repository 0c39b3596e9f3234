"""Keys from AWS KMS, with moto in its place."""

import json
import re
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from moto.core import enable_iam_authentication

from aws_clients import aws_client
from brokers import Topic, numbered, texts
from cluster import BINARY, KEY, eventually

ENCRYPTION = ("admin", "encryption")
MANUAL = Path(__file__).parents[2] / "docs/operating/encryption-kms.md"
REFUSED = 'thalweg_encryption_problems{reason="kms_refused"'
UNREACHABLE = 'thalweg_encryption_problems{reason="kms_unreachable"'


def add_key(key_id, name="orders", connection="aws"):
    return (*ENCRYPTION, "add-kms-key", name, "--connection", connection, "--key-id", key_id)


def create_orders(cluster, key_id):
    cluster.run(*add_key(key_id))
    cluster.run(*ENCRYPTION, "enable")
    cluster.run("stream", "create", "orders", "--shards", "1", "--encryption-key", "orders")
    write(cluster, "first")


def write(cluster, data):
    cluster.put("orders", [("key", data)])


def read(cluster):
    return [record["data"] for record in cluster.records("orders")]


def problems(cluster):
    return json.dumps(cluster.report("status")["problems"])


def await_health(cluster):
    eventually(lambda: cluster.attempt("status").returncode == 0)


@contextmanager
def failing(moto, status, name):
    moto.failure = (status, name)
    try:
        yield
    finally:
        moto.failure = None


@pytest.fixture
def cluster(start_cluster, moto):
    """One node without a key file. It is not shared, because moto counts and fails the calls of all clusters."""
    started = start_cluster(access_key=KEY, encryption_kms_recheck="1s")
    moto.connect(started)
    return started


def test_records_of_all_nodes_open_after_a_restart_without_a_call_per_batch(start_cluster, moto):
    cluster = start_cluster(3, encryption_kms_recheck="1h")
    moto.connect(cluster)
    moto.calls.clear()
    cluster.run(*add_key(moto.create_key(), "default"))
    cluster.run(*ENCRYPTION, "enable", "--all")
    topic = Topic(cluster, 3).create(shards=3)
    written = [*numbered(range(100)), ("key", "a-marker-for-the-disks")]
    topic.write(written, {"batch.num.messages": 1})
    assert sorted(texts(topic.read())) == sorted(written)
    # The check and each node generate one data key. Each node may decrypt the keys of all three.
    assert moto.calls["GenerateDataKey"] == 1 + 3
    assert moto.calls["Decrypt"] <= 1 + 3 * 3

    for node in cluster.nodes:
        node.kill()
        node.wait()
    files = [file for folder in cluster.data_dirs for file in folder.rglob("*") if file.is_file()]
    assert not [file for file in files if b"a-marker-for-the-disks" in file.read_bytes()]
    for nth in range(3):
        cluster.restart(nth)
    cluster.await_all_replicas()
    assert sorted(texts(topic.read())) == sorted(written)


def test_a_disabled_key_is_reported_without_traffic_and_stops_reads_and_writes(cluster, moto):
    key = moto.create_key()
    create_orders(cluster, key)
    kinesis = cluster.aws("kinesis")
    start = {"StreamName": "orders", "ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
    iterator = kinesis.get_shard_iterator(**start)["ShardIterator"]
    assert [record["EncryptionType"] for record in kinesis.get_records(ShardIterator=iterator)["Records"]] == ["KMS"]

    moto.client("kms").disable_key(KeyId=key)
    eventually(lambda: "enable the key in KMS" in problems(cluster) and cluster.metric(REFUSED))
    cluster.refused("status")
    with pytest.raises(ClientError, match="KMSDisabledException"):
        kinesis.put_record(StreamName="orders", PartitionKey="key", Data=b"refused")
    with pytest.raises(ClientError, match="KMSDisabledException"):
        kinesis.get_records(ShardIterator=iterator)
    cluster.put("ready", [("key", "other streams still work")])

    moto.client("kms").enable_key(KeyId=key)
    eventually(lambda: cluster.attempt("put", "orders", given="second\n").returncode == 0)
    assert read(cluster) == ["first", "second"]
    await_health(cluster)


def test_an_outage_is_reported_and_stops_only_a_node_that_restarts(cluster, moto):
    create_orders(cluster, moto.create_key())
    with failing(moto, 500, "KMSInternalException"):
        eventually(lambda: "KMSInternalException" in problems(cluster) and cluster.metric(UNREACHABLE))
        write(cluster, "second")
        assert read(cluster) == ["first", "second"]

        cluster.restart(0)
        cluster.await_all_replicas()
        with pytest.raises(ClientError):
            cluster.aws("kinesis").put_record(StreamName="orders", PartitionKey="key", Data=b"refused")
    write(cluster, "third")
    assert read(cluster) == ["first", "second", "third"]
    await_health(cluster)


def test_the_records_of_a_stopped_node_can_be_extracted(cluster, moto, tmp_path):
    create_orders(cluster, moto.create_key())
    cluster.nodes[0].terminate()
    cluster.nodes[0].wait()

    def extract(*options):
        command = [BINARY, "admin", "extract", cluster.folder / "node-0", *options]
        return subprocess.run(command, env=cluster.environment, capture_output=True, text=True, timeout=60)

    (group,) = (str(it["group"]) for it in map(json.loads, extract().stdout.splitlines()) if it["stream"] == "orders")
    refused = extract("--group", group)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "--config" in refused.stderr
    (tmp_path / "node.toml").write_text('outgoing_hosts = ["127.0.0.1"]')
    extracted = extract("--group", group, "--config", tmp_path / "node.toml")
    assert [json.loads(line)["data"] for line in extracted.stdout.splitlines()] == ["first"], extracted.stderr


def test_a_key_that_does_not_work_is_not_added(cluster, moto):
    key = moto.create_key()
    assert "check the key ID" in cluster.refused(*add_key("alias/typo"))
    assert "`typo`" in cluster.refused(*add_key(key, connection="typo"))
    with failing(moto, 400, "AccessDeniedException"):
        assert "allow kms:GenerateDataKey and kms:Decrypt" in cluster.refused(*add_key(key))

    cluster.run("connection", "create", "anonymous", "--url", moto.url)
    assert "thalweg connection change anonymous" in cluster.refused(*add_key(key, connection="anonymous"))

    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        cluster.run("connection", "create", "silent", "--url", url, "--key-id", KEY[0], given=KEY[1])
        assert "check the network" in cluster.refused(*add_key(key, connection="silent"))
    assert cluster.report(*ENCRYPTION, "status")["keys"] == []


def test_only_an_operator_adds_or_removes_a_key(cluster, moto, tmp_path):
    team = ("AKIATEAM000000000000", "a-secret-of-a-team-without-admin-rights0")
    cluster.run("access-key", "create", "--id", team[0], given=team[1])
    (tmp_path / "team").write_text(f"aws_access_key_id = {team[0]}\naws_secret_access_key = {team[1]}\n")
    as_team = ("--credentials", str(tmp_path / "team"))
    key = moto.create_key()
    moto.calls.clear()
    assert team[0] in cluster.refused(*add_key(key), *as_team)
    assert not moto.calls

    create_orders(cluster, key)
    assert team[0] in cluster.refused(*ENCRYPTION, "remove-key", "orders", *as_team)
    kinesis = aws_client("kinesis", f"http://{cluster.servers}", team)
    with pytest.raises(ClientError, match="KMSNotFoundException"):
        kinesis.start_stream_encryption(StreamName="ready", EncryptionType="KMS", KeyId=moto.create_key())


def test_a_key_and_its_connection_can_be_removed_once_no_stream_needs_them(cluster, moto):
    key = moto.create_key()
    create_orders(cluster, key)
    assert "`orders`" in cluster.refused(*ENCRYPTION, "remove-key", "orders")
    assert "`orders`" in cluster.refused("connection", "delete", "aws", "--yes")
    moto.client("kms").disable_key(KeyId=key)
    eventually(lambda: cluster.metric(REFUSED))

    cluster.run("stream", "delete", "orders", "--yes")
    cluster.run(*ENCRYPTION, "remove-key", "orders")
    cluster.run("connection", "delete", "aws", "--yes")
    eventually(lambda: not cluster.metric(REFUSED))
    await_health(cluster)


def test_a_first_call_that_hangs_is_a_problem_before_it_times_out(cluster, moto):
    create_orders(cluster, moto.create_key())
    moto.responding.clear()
    try:
        cluster.restart(0)
        eventually(lambda: "`orders`" in cluster.attempt("status").stdout and cluster.metric(UNREACHABLE))
        # On a busy machine, `status` may already show the timeout.
        assert cluster.has_logged("has no data key yet")
    finally:
        moto.responding.set()
    await_health(cluster)


def test_a_restore_names_only_the_connections_that_are_missing(cluster, start_cluster, moto, tmp_path):
    moto.connect(cluster, "spare")
    cluster.run("backup", "create", str(tmp_path))
    other = start_cluster()
    moto.connect(other)
    told = other.attempt("backup", "restore", str(tmp_path)).stderr
    assert re.findall("not restored: connection `(.*)`", told) == ["spare"]


def test_records_of_a_replaced_kms_key_open_in_another_cluster(cluster, start_cluster, moto, tmp_path):
    earlier, later = moto.create_key(), moto.create_key()
    create_orders(cluster, earlier)
    cluster.run(*add_key(later))
    write(cluster, "second")
    cluster.run("backup", "create", str(tmp_path), "orders")

    other = start_cluster()
    restore = ("backup", "restore", str(tmp_path), "--stream", "orders")
    assert "add-kms-key orders" in other.refused(*restore)
    moto.connect(other, "elsewhere")
    other.run(*add_key(later, connection="elsewhere"))
    other.run(*restore)
    write(other, "third")
    assert read(other) == ["first", "second", "third"]

    second = cluster.records("orders")[1]
    moto.client("kms").disable_key(KeyId=earlier)
    eventually(lambda: cluster.has_logged("dropping the cached data keys", earlier))
    kinesis = cluster.aws("kinesis")
    start = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": second["sequence_number"]}
    iterator = kinesis.get_shard_iterator(StreamName="orders", ShardId=second["shard"], **start)["ShardIterator"]
    assert [record["Data"] for record in kinesis.get_records(ShardIterator=iterator)["Records"]] == [b"second"]
    assert earlier in cluster.refused("tail", "orders", "--from", "trim-horizon", "--no-follow")


def test_a_restore_names_any_kms_key_that_refuses_to_decrypt(cluster, start_cluster, moto, tmp_path):
    first, middle, last = (moto.create_key() for _ in range(3))
    create_orders(cluster, first)
    for key in (middle, last):
        cluster.run(*add_key(key))
        write(cluster, "later")
    cluster.run("backup", "create", str(tmp_path), "orders")
    restore = ("backup", "restore", str(tmp_path), "--stream", "orders", "--as", "copy")
    intact = cluster.attempt(*restore)
    assert intact.returncode == 0 and "decrypt" not in intact.stderr, intact.stderr

    other = start_cluster()
    moto.connect(other)
    other.run(*add_key(last))
    moto.client("kms").disable_key(KeyId=middle)
    refused = other.attempt(*restore)
    assert refused.returncode == 0 and re.search(f"cannot decrypt all.*{middle}", refused.stderr), refused.stderr


def test_the_policy_of_the_manual_suffices_and_changed_credentials_take_effect(start_cluster, moto):
    policy = json.loads(re.search(r"```json(.*?)```", MANUAL.read_text(), re.DOTALL)[1])
    # moto does not know the resource of a request to KMS.
    policy["Statement"][0]["Resource"] = "*"
    iam = moto.client("iam")
    iam.create_user(UserName="nodes")
    iam.put_user_policy(UserName="nodes", PolicyName="kms", PolicyDocument=json.dumps(policy))
    login = iam.create_access_key(UserName="nodes")["AccessKey"]
    key = moto.create_key()
    cluster = start_cluster()
    moto.connect(cluster, key=(login["AccessKeyId"], login["SecretAccessKey"]))
    with enable_iam_authentication():
        create_orders(cluster, key)
        cluster.run("connection", "change", "aws", "--key-id", login["AccessKeyId"], given="a-wrong-secret")
        eventually(lambda: "Signature" in problems(cluster))
        cluster.run("connection", "change", "aws", "--key-id", login["AccessKeyId"], given=login["SecretAccessKey"])
        await_health(cluster)
        assert read(cluster) == ["first"]

    policy["Statement"][0]["Action"].remove("kms:Decrypt")
    iam.put_user_policy(UserName="nodes", PolicyName="kms", PolicyDocument=json.dumps(policy))
    with enable_iam_authentication():
        assert "Decrypt failed with AccessDeniedException" in cluster.refused(*add_key(key, "write-only"))


def test_a_connection_with_a_role_reaches_kms(start_cluster, moto, tmp_path):
    (tmp_path / "token").write_text("a-token-of-a-service-account")
    cluster = start_cluster(outgoing_token_file=tmp_path / "token", outgoing_sts_url=moto.url)
    cluster.run("connection", "create", "aws", "--url", moto.url, "--role", "arn:aws:iam::123456789012:role/nodes")
    create_orders(cluster, moto.create_key())
    assert read(cluster) == ["first"]
