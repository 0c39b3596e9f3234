"""Enabling encryption, and the life of a key: distribution, rotation, loss and shredding."""

import signal

import pytest
from botocore.exceptions import ClientError

from cluster import KEY, eventually
from keyed import key_line

ADMIN = ("admin", "encryption")
DEFAULT = key_line()


@pytest.fixture(scope="module")
def cluster(start_shared_cluster):
    started = start_shared_cluster(3, keys=[DEFAULT])
    started.run(*ADMIN, "enable")
    return started


def status(cluster):
    return cluster.report(*ADMIN, "status")


def keys_named(cluster, name):
    return [key for key in status(cluster)["keys"] if key["name"] == name]


def current(cluster, name):
    return next((key["fingerprint"] for key in keys_named(cluster, name) if key["current"]), None)


def await_notice(cluster, words):
    eventually(lambda: words in " ".join(status(cluster)["notices"]))


def binding(cluster, stream):
    def settled():
        [described] = cluster.run("stream", "describe", stream)
        return described["status"] == "active" and described["encryption"]

    encryption = eventually(settled)
    return encryption["state"], encryption["key"]


def data(cluster, stream):
    return [record["data"] for record in cluster.records(stream)]


def write_error(cluster, stream):
    try:
        cluster.aws("kinesis").put_record(StreamName=stream, PartitionKey="k", Data=b"probe")
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def stream_with_own_key(cluster, name):
    """Returns the line of the key."""
    line = key_line(name)
    cluster.write_keys([DEFAULT, line])
    eventually(lambda: current(cluster, name))
    cluster.run("stream", "create", name, "--encryption-key", f"alias/{name}")
    assert binding(cluster, name) == ("encrypted", name)
    cluster.put(name, [("k", "first")])
    return line


def delete(cluster, stream):
    cluster.run("stream", "delete", stream, "--yes")
    eventually(lambda: cluster.attempt("status").returncode == 0)


def test_the_mode_decides_which_streams_start_to_encrypt(start_cluster):
    cluster = start_cluster(keys=[])
    cluster.run("stream", "create", "marked", "--encryption-key", "alias/aws/kinesis")
    cluster.put("marked", [("k", "plain")])
    assert binding(cluster, "marked") == ("marked", None)
    orders = key_line("orders")
    cluster.write_keys([orders])
    eventually(lambda: current(cluster, "orders"))
    assert "no encryption key for stream `marked`" in cluster.refused(*ADMIN, "enable")

    cluster.write_keys([orders, DEFAULT])
    eventually(lambda: current(cluster, "default"))
    cluster.run(*ADMIN, "enable")
    cluster.put("marked", [("k", "secret")])
    assert binding(cluster, "marked") == ("encrypted", "default")
    assert binding(cluster, "ready") == ("plain", None)
    assert data(cluster, "marked") == ["plain", "secret"]

    cluster.run(*ADMIN, "enable", "--all")
    assert binding(cluster, "ready") == ("encrypted", "default")
    kinesis = cluster.aws("kinesis")
    request = {"StreamName": "ready", "EncryptionType": "KMS", "KeyId": "alias/orders"}
    kinesis.start_stream_encryption(**request)
    assert binding(cluster, "ready") == ("encrypted", "orders")
    kinesis.stop_stream_encryption(**request)
    assert binding(cluster, "ready") == ("encrypted", "default")

    cluster.run(*ADMIN, "disable", "--yes")
    cluster.run("stream", "create", "later")
    assert binding(cluster, "later") == ("plain", None)
    assert binding(cluster, "ready") == ("encrypted", "default")
    kinesis.stop_stream_encryption(**request)
    assert binding(cluster, "ready") == ("plain", None)


def test_a_rotation_waits_for_all_nodes_and_the_old_line_is_needed_until_its_records_are_gone(cluster):
    old = stream_with_own_key(cluster, "rotated")
    first = current(cluster, "rotated")
    new = key_line("rotated")
    cluster.write_keys([DEFAULT, old, new], nodes=[0, 1])
    await_notice(cluster, "differ between node 1 and node 3")
    assert "differ between node 1 and node 3" in cluster.refused(*ADMIN, "enable", "--all")
    assert current(cluster, "rotated") == first

    cluster.write_keys([DEFAULT, old, new])
    eventually(lambda: current(cluster, "rotated") != first)
    cluster.run("stream", "split", "rotated", "0")
    cluster.put("rotated", [("k", "second")])
    assert data(cluster, "rotated") == ["first", "second"]
    assert [key["streams"] for key in keys_named(cluster, "rotated")] == [["rotated"]] * 2

    cluster.run("stream", "trim", "rotated", "--before", "now", "--yes")
    removable = eventually(lambda: [key["fingerprint"] for key in keys_named(cluster, "rotated") if key["removable"]])
    assert removable == [first]
    cluster.write_keys([DEFAULT, new])
    eventually(lambda: len(keys_named(cluster, "rotated")) == 1)
    cluster.put("rotated", [("k", "third")])
    assert data(cluster, "rotated") == ["third"]
    assert status(cluster)["problems"] == []
    delete(cluster, "rotated")


def test_a_wrong_file_stops_writes_until_it_is_corrected_or_accepted(cluster):
    right = stream_with_own_key(cluster, "mixed")
    wrong = key_line("mixed")
    cluster.restart_with_keys([DEFAULT, wrong])
    await_notice(cluster, "use-key mixed")
    assert write_error(cluster, "mixed") == "KMSNotFoundException"
    cluster.write_keys([DEFAULT, right])
    eventually(lambda: write_error(cluster, "mixed") is None)
    assert data(cluster, "mixed") == ["first", "probe"]

    cluster.restart_with_keys([DEFAULT, wrong])
    await_notice(cluster, "use-key mixed")
    cluster.run(*ADMIN, "use-key", "mixed")
    eventually(lambda: write_error(cluster, "mixed") is None)
    delete(cluster, "mixed")


def test_a_shredded_stream_fails_and_alerts_until_it_is_deleted(cluster):
    stream_with_own_key(cluster, "shredded")
    cluster.restart_with_keys([DEFAULT])
    eventually(lambda: keys_named(cluster, "shredded")[0]["missing_on"] == [1, 2, 3])
    assert write_error(cluster, "shredded") == "KMSNotFoundException"
    assert "`shredded`" in cluster.refused("tail", "shredded", "--from", "trim-horizon", "--no-follow")
    assert "missing on all nodes" in cluster.refused("stream", "create", "again", "--encryption-key", "shredded")
    eventually(lambda: cluster.attempt("status").returncode != 0)
    delete(cluster, "shredded")
    assert keys_named(cluster, "shredded") == []


def test_encryption_starts_without_a_stalled_node(cluster):
    cluster.run("stream", "create", "stalled", "--shards", "3")
    kinesis = cluster.aws("kinesis")
    cluster.nodes[2].send_signal(signal.SIGSTOP)
    try:
        change = ("stream", "change", "stalled", "--encryption-key", "default")
        eventually(lambda: cluster.attempt(*change, "--endpoint", cluster.servers.split(",")[0]).returncode == 0)
        eventually(
            lambda: kinesis.describe_stream(StreamName="stalled")["StreamDescription"]["StreamStatus"] == "ACTIVE"
        )
    finally:
        cluster.nodes[2].send_signal(signal.SIGCONT)
    cluster.put("stalled", [(str(nth), "record") for nth in range(30)])
    for shard in kinesis.list_shards(StreamName="stalled")["Shards"]:
        position = {"StreamName": "stalled", "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = kinesis.get_shard_iterator(**position)["ShardIterator"]
        records = eventually(lambda iterator=iterator: kinesis.get_records(ShardIterator=iterator)["Records"])
        assert {record["EncryptionType"] for record in records} == {"KMS"}


def test_only_administrators_manage_keys_and_a_team_sees_only_its_own(start_cluster):
    cluster = start_cluster(keys=[key_line("team-a"), key_line("team-b")], access_key=KEY)
    cluster.run(*ADMIN, "enable")
    for team in ("team-a", "team-b"):
        cluster.run("stream", "create", team, "--encryption-key", team)
    [key] = cluster.run("admin", "access-key", "create", "--streams", "team-a*")
    credentials = cluster.folder / "team"
    credentials.write_text(f"aws_access_key_id = {key['id']}\naws_secret_access_key = {key['secret']}\n")
    cluster.environment["THALWEG_CREDENTIALS"] = str(credentials)

    seen = str(status(cluster))
    assert "team-a" in seen
    assert "team-b" not in seen
    for command in (["enable"], ["disable", "--yes"], ["use-key", "team-a"], ["remove-key", "team-a"]):
        assert "administ" in cluster.refused(*ADMIN, *command).lower()
    log = (cluster.folder / "log").read_text().splitlines()
    assert any("SetEncryptionMode" in line and "mode marked" in line for line in log)
