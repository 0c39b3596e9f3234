"""The work of shards that needs a key apart from reads and writes: compaction, hot keys and withdrawn records."""

import base64
import json
import subprocess

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

import compacted
from cluster import BINARY, PATIENCE_SECONDS, eventually
from keyed import key_line


def encrypting(start_cluster, **settings):
    cluster = start_cluster(keys=[key_line()], **settings)
    cluster.run("admin", "encryption", "enable", "--all")
    return cluster


def test_compaction_pauses_without_the_key_and_then_continues(start_cluster):
    cluster = encrypting(start_cluster, **compacted.NODE_SETTINGS)
    topic = compacted.create(cluster, 2, {"min.compaction.lag.ms": "3600000"})
    written = topic.write([(f"key-{nth % 5}", str(nth)) for nth in range(50)])
    cluster.restart_with_keys([])
    no_lag = ConfigEntry("min.compaction.lag.ms", "0", incremental_operation=AlterConfigOpType.SET)
    change = ConfigResource("topic", topic.name, incremental_configs=[no_lag])
    admin = topic.admin()
    admin.incremental_alter_configs([change])[change].result()
    eventually(lambda: cluster.metric("thalweg_compaction_failing_shards") > 0)
    eventually(lambda: f"`{topic.name}` is failing: cannot write" in json.dumps(cluster.report("status")))
    assert cluster.metric("thalweg_compaction_written_bytes") == 0

    cluster.write_keys(cluster.keys)
    eventually(lambda: cluster.metric("thalweg_compaction_failing_shards") == 0)
    eventually(lambda: compacted.survivors(topic) == compacted.newest(written))


def test_hot_partition_keys_disappear_with_the_encryption_key(start_cluster, moto, monkeypatch):
    cluster = start_cluster(encryption_kms_recheck="1s")
    moto.connect(cluster)
    cluster.run("admin", "encryption", "add-kms-key", "default", "--connection", "aws", "--key-id", moto.create_key())
    cluster.run("admin", "encryption", "enable", "--all")
    cluster.put("ready", [("customer-17", "order")] * 100)

    def is_shown():
        return "customer-17" in json.dumps(cluster.run("stream", "hot", "ready"))

    eventually(is_shown)
    monkeypatch.setattr(moto, "failure", (400, "DisabledException"))
    eventually(lambda: not is_shown())


def test_withdrawn_records_can_be_decrypted_with_the_key_file(start_cluster, tmp_path):
    cluster = encrypting(start_cluster)
    cluster.put("ready", [("customer-17", "order")])
    cluster.run("backup", "create", str(tmp_path / "backup"))
    stored = b"".join(file.read_bytes() for file in (tmp_path / "backup").rglob("*") if file.is_file())
    envelope = stored[stored.index(b"TWEN") :]
    envelope = envelope[: int.from_bytes(envelope[8:12], "little")]
    batch = {"index": 5, "arrived_ms": 7, "record_count": 1, "batch_base64": base64.b64encode(envelope).decode()}
    file = tmp_path / "withdrawn.jsonl"
    file.write_text(f'\ufeff{{"index": 4}}\r\n{json.dumps(batch)}\r\n', encoding="utf-8")

    def decrypt():
        command = [BINARY, "admin", "encryption", "decrypt-withdrawn", file]
        command += ["--encryption-key-file", cluster.key_files[0]]
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    record = {"index": 5, "place": 0, "arrived_ms": 7, "partition_key": "customer-17", "data": "order"}
    assert list(map(json.loads, decrypt().stdout.splitlines())) == [{"index": 4}, record]
    cluster.write_keys([key_line()])
    refused = decrypt()
    assert refused.returncode == 1
    assert "is missing" in refused.stderr
