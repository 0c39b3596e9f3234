"""MirrorMaker 2 moves topics and a group from a real Kafka, as docs/coming-from/kafka.md describes."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from confluent_kafka.admin import ConfigResource, NewTopic

from brokers import Topic, numbered, take
from jvm import command, existing, running, write_properties
from ports import free_address
from programs import output

GUIDE = Path(__file__).parents[3] / "docs/coming-from/kafka.md"
# Each topic has the settings of one common use.
SETTINGS = {
    "plain": {},
    "short": {"retention.ms": "3600000", "segment.bytes": "104857600", "compression.type": "lz4"},
    "forever": {"retention.ms": "-1", "retention.bytes": "-1", "max.message.bytes": "2097152"},
    "bounded": {"retention.bytes": "1073741824", "file.delete.delay.ms": "1000", "index.interval.bytes": "8192"},
    "state": {
        "cleanup.policy": "compact",
        "delete.retention.ms": "3600000",
        "min.cleanable.dirty.ratio": "0.1",
        "min.compaction.lag.ms": "3600000",
    },
}


@pytest.fixture
def kafka(tmp_path):
    broker, controller = free_address(), free_address()
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.quorum.voters": f"1@{controller}",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"PLAINTEXT://{broker},CONTROLLER://{controller}",
        "log.dirs": tmp_path / "kafka",
        "offsets.topic.replication.factor": 1,
        "offsets.topic.num.partitions": 1,
    }
    file = write_properties(tmp_path / "kafka.properties", settings)
    output([*command("apache", "kafka.tools.StorageTool"), "format", "-t", "dGhhbHdlZy1taXJyb3JlZA", "-c", file])
    with running(tmp_path, "apache", "kafka.Kafka", file):
        yield SimpleNamespace(servers=broker)


def mirror_settings(kafka, cluster):
    """The file of the guide, for a source with one broker, and with shorter intervals."""
    [documented] = re.findall(r"```properties\n +(clusters = .*?)```", GUIDE.read_text(), re.DOTALL)
    return dict(line.strip().split(" = ") for line in documented.splitlines() if " = " in line) | {
        "kafka.bootstrap.servers": kafka.servers,
        "thalweg.bootstrap.servers": cluster.servers,
        "plugin.discovery": "service_load",
        "offset-syncs.topic.replication.factor": 1,
        "emit.checkpoints.interval.seconds": 2,
        "sync.group.offsets.interval.seconds": 2,
        "sync.topic.configs.interval.seconds": 2,
    }


def setting(topic, name):
    admin = topic.admin()
    [described] = admin.describe_configs([ConfigResource("topic", topic.name)]).values()
    return described.result()[name].value


def test_records_settings_and_offsets_arrive(cluster, kafka, tmp_path):
    admin = Topic(kafka).admin()
    for created in admin.create_topics([NewTopic(name, 3, config=SETTINGS[name]) for name in SETTINGS]).values():
        created.result()
    written = {name: Topic(kafka, 3, name).write(numbered(range(420))) for name in SETTINGS}
    large = ("large", "x" * 1_500_000)
    written["forever"] += Topic(kafka, 3, "forever").write([large], {"message.max.bytes": 2_000_000})
    ends = Topic(kafka, 3, "plain").ends()
    with Topic(kafka).consumer("orders:billing") as consumer:
        consumer.subscribe(["plain"])
        take(consumer, len(written["plain"]))
        consumer.commit(asynchronous=False)

    file = write_properties(tmp_path / "mm2.properties", mirror_settings(kafka, cluster))
    main = "org.apache.kafka.connect.mirror.MirrorMaker"
    with running(tmp_path, "apache", main, file, "--clusters", "thalweg") as mirror:
        for name, records in written.items():
            assert sorted(mirror.records(cluster, name, len(records))) == sorted(records)
        mirror.until(lambda: existing(cluster, "plain").committed("orders:billing") == ends)

    assert setting(existing(cluster, "short"), "retention.ms") == "86400000"
    assert setting(existing(cluster, "forever"), "retention.ms") == "-1"
    assert setting(existing(cluster, "state"), "cleanup.policy") == "compact"
