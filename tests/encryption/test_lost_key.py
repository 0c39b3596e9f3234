"""The manual's steps for keys that are lost, or destroyed on purpose."""

import pytest
from confluent_kafka import TopicPartition

import compacted
from cluster import eventually
from keyed import key_line

ADMIN = ("admin", "encryption")


def configure(topic, *settings):
    options = [f"--kafka-setting={setting}" for setting in settings]
    topic.cluster.run("stream", "change", topic.name, "--retention", "unlimited", *options)


def replace_key(cluster):
    cluster.restart_with_keys([key_line()])
    cluster.run(*ADMIN, "use-key", "default")


def delete_records(topic, starts):
    admin = topic.admin()
    for deletion in admin.delete_records([TopicPartition(topic.name, *start) for start in starts.items()]).values():
        deletion.result()


@pytest.fixture
def cluster(start_cluster):
    started = start_cluster(keys=[key_line()], **compacted.NODE_SETTINGS)
    started.run(*ADMIN, "enable")
    return started


def test_a_compacted_topic_and_its_delivery_continue_without_the_records_of_a_lost_key(cluster, tmp_path):
    topic = compacted.create(cluster, 2)
    cluster.run("stream", "change", topic.name, "--encryption-key", "default")
    pairs = [(f"key-{nth % 10}", str(nth)) for nth in range(30)]
    in_base = topic.write(pairs)
    eventually(lambda: compacted.survivors(topic) == compacted.newest(in_base))
    # The paused delivery keeps the next records out of the base.
    options = ["--from", "latest", "--to", "file:///files/", "--every", "1s"]
    cluster.run("deliver", "create", "files", "--stream", topic.name, *options)
    cluster.run("deliver", "pause", "files")
    topic.write(pairs)
    replace_key(cluster)
    cluster.run("deliver", "resume", "files")

    ends = topic.ends()
    configure(topic, "cleanup.policy=compact,delete", "max.compaction.lag.ms=1000")
    cluster.run("deliver", "seek", "files", "--to", "latest", "--yes")
    delete_records(topic, {partition: end - 1 for partition, end in ends.items()})
    # A batch with a record that is not deleted must not be skipped.
    eventually(lambda: cluster.metric("thalweg_compaction_failing_shards") > 0)
    delete_records(topic, ends)
    kept = topic.write(pairs)

    eventually(lambda: compacted.survivors(topic) == compacted.newest(kept))
    eventually(lambda: cluster.report("deliver", "describe", "files")["health"]["records_done"] == len(kept))
    eventually(lambda: len(cluster.report(*ADMIN, "status")["keys"]) == 1)
    configure(topic, "cleanup.policy=compact")
    cluster.run("backup", "create", str(tmp_path / "backup"))
    cluster.run("backup", "restore", str(tmp_path / "backup"), "--stream", topic.name, "--as", "copy")
    eventually(lambda: cluster.attempt("status").returncode == 0)


def test_deleting_a_delivery_that_cannot_finish_names_the_way_out(cluster):
    cluster.run("stream", "change", "ready", "--encryption-key", "default")
    cluster.put("ready", [("k", "lost")])
    replace_key(cluster)
    cluster.run("deliver", "create", "files", "--stream", "ready", "--from", "oldest", "--to", "file:///files/")
    cluster.start("deliver", "delete", "files", "--yes")
    eventually(lambda: cluster.has_logged("is still retrying", "--now"))
    cluster.run("deliver", "delete", "files", "--yes", "--now")


def test_shredding_reports_misspelt_names_and_needs_no_pause(cluster, tmp_path):
    cluster.run("stream", "create", "managed", "--encryption-key", "alias/aws/kinesis")
    cluster.run("stream", "create", "payments", "--encryption-key", "pay")
    [notice] = cluster.report("status")["notices"]
    assert "no key is named `pay`, so stream `payments` uses the key `default`" in notice
    cluster.write_keys([*cluster.keys, key_line("pay")])
    eventually(lambda: not cluster.report("status")["notices"])
    cluster.put("payments", [("k", "secret")])
    cluster.run("backup", "create", str(tmp_path / "backup"))

    cluster.run("stream", "delete", "payments", "--yes")
    assert "no encryption key named `pya`" in cluster.refused(*ADMIN, "remove-key", "pya")
    early = cluster.attempt(*ADMIN, "remove-key", "pay")
    assert "stays available" in early.stderr
    assert "not current yet" not in early.stdout
    cluster.write_keys(cluster.keys)
    [removed] = cluster.run(*ADMIN, "remove-key", "pay")
    assert ([key["name"] for key in removed["keys"]], removed["notices"]) == (["default"], [])
    assert "already removed" in cluster.refused(*ADMIN, "remove-key", "pay")
    cluster.run("backup", "restore", str(tmp_path / "backup"), "--stream", "managed", "--as", "copy")
