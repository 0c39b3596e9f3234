"""How a node reads its key file, and what it reports when a key is missing or a batch was modified."""

import hashlib
import json
import os
import subprocess

import pytest

from cluster import BINARY, PATIENCE_SECONDS, eventually
from keyed import crc32c, key_line

READ_ALL = ("--from", "trim-horizon", "--no-follow")


def encrypting(start, size=1):
    cluster = start(size, keys=[key_line()])
    cluster.run("admin", "encryption", "enable")
    return cluster


def create(cluster, stream, *options):
    cluster.run("stream", "create", stream, "--shards", "1", "--encryption-key", "default", *options)
    cluster.put(stream, [("k", "first")])


def data(cluster, stream):
    return [record["data"] for record in cluster.records(stream)]


def await_problem(cluster, reason, text, nth=0):
    eventually(lambda: text in cluster.attempt("status").stdout)
    assert cluster.attempt("status").returncode != 0
    assert cluster.metric(f'thalweg_encryption_problems{{reason="{reason}"}}', nth) == 1


def await_health(cluster):
    eventually(lambda: cluster.attempt("status").returncode == 0)
    assert cluster.metric("thalweg_encryption_problems") == 0


@pytest.fixture(scope="module")
def cluster(start_shared_cluster):
    started = encrypting(start_shared_cluster)
    create(started, "orders")
    yield started
    assert started.keys[0].split()[1][:20] not in started.log()


def test_a_broken_or_deleted_file_is_a_problem_and_keeps_the_keys(cluster):
    cluster.write_keys(["# truncated", cluster.keys[0][:-3]])
    await_problem(cluster, "key_file", "the key on line 2")
    cluster.key_files[0].unlink()
    await_problem(cluster, "key_file", "does not exist")
    advice = cluster.attempt("status").stdout
    assert "only in memory" in advice
    assert "empty file" not in advice
    assert data(cluster, "orders") == ["first"]
    cluster.write_keys(cluster.keys)
    await_health(cluster)


def test_a_key_that_is_missing_at_the_start_is_reported_without_traffic(cluster):
    cluster.restart_with_keys([])
    await_problem(cluster, "key_missing", "neither write nor read")
    assert "is missing" in cluster.refused("tail", "orders", *READ_ALL)
    assert "is missing" in cluster.refused("put", "orders", given="refused\n")
    cluster.write_keys(cluster.keys)
    await_health(cluster)
    assert data(cluster, "orders") == ["first"]


def test_the_file_is_followed_through_the_symbolic_links_of_kubernetes(cluster, tmp_path):
    def link(path, target):
        (tmp_path / "link").symlink_to(target)
        (tmp_path / "link").replace(path)

    def publish(lines, encoding):
        (tmp_path / encoding).mkdir()
        (tmp_path / encoding / "keys").write_bytes("\r\n".join(lines).encode(encoding))
        link(tmp_path / "..data", encoding)

    lines = [*cluster.keys, key_line("second"), key_line("third")]
    publish(lines[:2], "utf-8-sig")
    link(cluster.key_files[0], tmp_path / "..data" / "keys")
    eventually(lambda: cluster.metric("thalweg_encryption_keys") == len(lines[:2]))
    publish(lines, "utf-16")
    eventually(lambda: cluster.metric("thalweg_encryption_keys") == len(lines))
    assert data(cluster, "orders") == ["first"]


def replace_digest(backup, file, before, after):
    """Updates the name of a changed object, and all manifests that lead to it."""
    old, new = (hashlib.sha256(content).hexdigest() for content in (before, after))
    file.rename(file.with_name(file.name.replace(old, new)))
    for manifest in list(backup.rglob("*.json")):
        if manifest.exists() and old in (line := manifest.read_text().splitlines()[0]):
            changed = line.replace(old, new)
            manifest.write_text(f"{changed}\n{hashlib.sha256(changed.encode()).hexdigest()}\n")
            replace_digest(backup, manifest, line.encode(), changed.encode())


def test_a_modified_batch_with_correct_checksums_is_a_problem_until_its_stream_is_deleted(cluster, tmp_path):
    cluster.run("backup", "create", str(tmp_path), "orders")
    [file] = [file for file in (tmp_path / "records").rglob("*") if file.is_file() and b"TWEN" in file.read_bytes()]
    original = file.read_bytes()
    modified = bytearray(original)
    modified[-17] ^= 1
    start = modified.index(b"TWEN")
    modified[start + 4 : start + 8] = crc32c(modified[start + 8 :])
    file.write_bytes(modified)
    replace_digest(tmp_path, file, original, modified)

    cluster.run("backup", "restore", str(tmp_path), "--stream", "orders", "--as", "modified")
    assert "failed authentication" in cluster.refused("tail", "modified", *READ_ALL)
    await_problem(cluster, "authentication_failed", "failed authentication")
    cluster.run("stream", "delete", "modified", "--yes")
    await_health(cluster)


def test_a_rotated_key_is_missed_as_long_as_its_records_are_retained(start_cluster):
    cluster = encrypting(start_cluster)
    create(cluster, "orders")

    def current():
        return [key["fingerprint"] for key in cluster.report("admin", "encryption", "status")["keys"] if key["current"]]

    old, new = current(), key_line()
    cluster.write_keys([*cluster.keys, new])
    eventually(lambda: current() != old)
    cluster.restart_with_keys([new])
    await_problem(cluster, "key_missing", "cannot read the retained records")
    assert old[0] in cluster.refused("tail", "orders", *READ_ALL)
    cluster.run("stream", "delete", "orders", "--yes")
    await_health(cluster)


def test_the_largest_record_is_replicated_backed_up_and_restored(start_cluster, tmp_path):
    cluster = encrypting(start_cluster, 3)
    create(cluster, "large", "--max-record-size", "10MiB")
    kinesis, record = cluster.aws("kinesis"), os.urandom(10 * 1024 * 1024 - 1)
    written = kinesis.put_record(StreamName="large", PartitionKey="k", Data=record)
    cluster.run("backup", "create", str(tmp_path), "large")
    cluster.run("backup", "restore", str(tmp_path), "--stream", "large", "--as", "copy")
    position = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": written["SequenceNumber"]}
    iterator = kinesis.get_shard_iterator(StreamName="copy", ShardId=written["ShardId"], **position)["ShardIterator"]
    [read] = kinesis.get_records(ShardIterator=iterator)["Records"]
    assert (read["EncryptionType"], read["Data"] == record) == ("KMS", True)


@pytest.mark.parametrize("command", [["server", "--check", "--node-id", "1"], ["dev", "--port", "0"]])
def test_a_node_does_not_start_with_an_invalid_file(cluster, tmp_path, command):
    secret = os.urandom(32).hex()
    (tmp_path / "keys").write_text(f"# no name\n{secret}\n")
    arguments = [BINARY, *command, "--data-dir", tmp_path / "data", "--encryption-key-file", tmp_path / "keys"]
    ended = subprocess.run(arguments, env=cluster.environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert ended.returncode != 0
    assert "line 2 must contain a name" in ended.stderr
    assert secret not in ended.stdout + ended.stderr


def test_a_development_cluster_encrypts_until_it_is_reset(cluster, tmp_path, monkeypatch):
    ready = tmp_path / "ready"
    files = ["--encryption-key-file", str(cluster.key_files[0]), "--ready-file", str(ready)]
    dev = cluster.start("dev", "--nodes", "1", "--port", "0", "--stream", "orders", *files)
    eventually(lambda: ready.exists() or dev.poll())
    monkeypatch.setitem(cluster.environment, "THALWEG_ENDPOINT", json.loads(ready.read_text())["endpoints"][0])
    cluster.run("admin", "encryption", "enable", "--all")
    assert cluster.report("stream", "describe", "orders")["encryption"]["state"] == "encrypted"
    cluster.run("dev", "reset")
    assert cluster.report("stream", "describe", "orders")["encryption"]["state"] == "plain"
    dev.terminate()
    dev.wait()
