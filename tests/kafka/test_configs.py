"""The settings of topics, through librdkafka's admin client and Kafka's own tool."""

from contextlib import closing

import pytest
from botocore.exceptions import ClientError
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from brokers import Brokers, Topic, numbered, refusal
from cluster import KEY, PATIENCE_SECONDS, eventually
from programs import output, tool

DAY_MS = 86_400_000
SET, DELETE, APPEND = AlterConfigOpType.SET, AlterConfigOpType.DELETE, AlterConfigOpType.APPEND


def create(topic, config=None, factor=-1):
    admin = topic.admin()
    admin.create_topics([NewTopic(topic.name, topic.partitions, factor, config=config or {})])[topic.name].result()
    return topic


def described(topic, kind="topic", name=None):
    admin = topic.admin()
    [answer] = admin.describe_configs([ConfigResource(kind, name or topic.name)]).values()
    return answer.result()


def overrides(topic):
    return {name: entry.value for name, entry in described(topic).items() if not entry.is_default}


def alter(topic, *changes, **options):
    admin = topic.admin()
    entries = [ConfigEntry(name, value, incremental_operation=operation) for operation, name, value in changes]
    resource = ConfigResource("topic", topic.name, incremental_configs=entries)
    [answer] = admin.incremental_alter_configs([resource], **options).values()
    answer.result()


def test_a_new_topic_keeps_seven_days_and_has_no_override(cluster):
    topic = create(Topic(cluster, partitions=1))
    settings = described(topic)
    assert settings["retention.ms"].value == str(7 * DAY_MS)
    assert all(entry.is_default and not entry.is_read_only for entry in settings.values())
    assert cluster.run("stream", "describe", topic.name)[0]["retention_hours"] == 168


def test_the_common_settings_of_a_mirrored_topic_are_accepted_and_described_as_in_force(cluster):
    kept = {
        "compression.type": "lz4",
        "delete.retention.ms": "1000",
        "max.message.bytes": "2097164",
        "message.timestamp.difference.max.ms": "60000",
        "min.cleanable.dirty.ratio": "0.1",
        "min.insync.replicas": "2",
        "retention.bytes": "1073741824",
        "segment.bytes": "52428800",
        "unclean.leader.election.enable": "true",
        "confluent.tier.enable": "true",
    }
    topic = create(Topic(cluster, partitions=2), kept | {"retention.ms": "3600000"}, factor=2)
    assert overrides(topic) == kept | {"retention.ms": str(DAY_MS)}
    assert cluster.run("stream", "describe", topic.name)[0]["replication"] == 3
    with refusal("INVALID_CONFIG", "`retention.mss=1`"):
        create(Topic(cluster), {"retention.mss": "1"})


@pytest.mark.parametrize("unlimited", [-1, 2**63 - 1])
def test_retention_is_unlimited_for_kafka_and_a_year_for_kinesis(cluster, unlimited):
    topic = create(Topic(cluster, partitions=1), {"retention.ms": str(unlimited)})
    assert topic.write(numbered(range(3))) == topic.read()
    kinesis = cluster.kinesis()
    summary = kinesis.describe_stream_summary(StreamName=topic.name)["StreamDescriptionSummary"]
    assert summary["RetentionPeriodHours"] == 8_760
    kinesis.decrease_stream_retention_period(StreamName=topic.name, RetentionPeriodHours=8_760)
    with pytest.raises(ClientError, match="Maximum allowed retention period is 8760 hours"):
        kinesis.increase_stream_retention_period(StreamName=topic.name, RetentionPeriodHours=8_761)
    assert overrides(topic) == {"retention.ms": "-1"}


def test_settings_are_changed_all_together_or_not_at_all(cluster):
    topic = create(Topic(cluster, partitions=1), {"segment.ms": "5"})
    alter(topic, (SET, "retention.ms", "-1"), validate_only=True)
    with refusal("INVALID_CONFIG", "`segment.bytes=many`"):
        alter(topic, (SET, "retention.ms", "-1"), (SET, "segment.bytes", "many"))
    assert overrides(topic) == {"segment.ms": "5"}
    alter(topic, (DELETE, "segment.ms", None), (APPEND, "cleanup.policy", "compact"))
    eventually(lambda: overrides(topic) == {"cleanup.policy": "delete,compact"})


def test_kafka_configs_changes_and_lists_overrides(topic):
    command = [*tool("ConfigCommand"), "--bootstrap-server", topic.cluster.servers, "--topic", topic.name]
    output([*command, "--alter", "--add-config", f"retention.ms={3 * DAY_MS},compression.type=zstd"])
    listed = output([*command, "--describe"])
    assert f"retention.ms={3 * DAY_MS} " in listed
    assert "compression.type=zstd " in listed
    assert "cleanup.policy" not in listed
    assert topic.cluster.run("stream", "describe", topic.name)[0]["retention_hours"] == 72


def test_a_compacted_topic_keeps_recent_records_and_refuses_what_could_lose_a_key(cluster):
    topic = create(Topic(cluster, partitions=1), {"cleanup.policy": "compact"})
    assert overrides(topic) == {"cleanup.policy": "compact"}
    written = topic.write([("key", "old"), ("key", "new"), ("key", None)])
    with refusal("INVALID_RECORD"):
        topic.send([{"value": "no key"}])
    with pytest.raises(ClientError, match=r"cleanup\.policy=compact,delete"):
        cluster.kinesis().decrease_stream_retention_period(StreamName=topic.name, RetentionPeriodHours=24)
    assert topic.read() == written


def test_the_retention_of_a_compacted_topic_applies_once_its_policy_deletes(cluster):
    settings = {"cleanup.policy": "compact", "retention.ms": str(3 * DAY_MS)}
    topic = create(Topic(cluster, partitions=1), settings)
    assert overrides(topic) == settings
    assert cluster.run("stream", "describe", topic.name)[0]["retention_hours"] == 2**32 - 1
    alter(topic, (APPEND, "cleanup.policy", "delete"))
    eventually(lambda: cluster.run("stream", "describe", topic.name)[0]["retention_hours"] == 72)
    eventually(lambda: overrides(topic) == {**settings, "cleanup.policy": "compact,delete"})


def test_log_append_time_replaces_the_timestamp_of_the_producer(cluster):
    topic = create(Topic(cluster, partitions=1), {"message.timestamp.type": "LogAppendTime"})
    topic.send([{"value": "late", "timestamp": 1_000}])
    [message] = topic.messages()
    kind, timestamp = message.timestamp()
    assert kind == TIMESTAMP_LOG_APPEND_TIME
    assert timestamp > 1_000


def test_partitions_are_added_with_their_share_of_the_size_limit(cluster):
    topic = create(Topic(cluster, partitions=3), {"retention.bytes": "1073741824"})
    admin = topic.admin()
    admin.create_partitions([NewPartitions(topic.name, 6)])[topic.name].result()
    eventually(lambda: len(admin.list_topics(topic.name, PATIENCE_SECONDS).topics[topic.name].partitions) == 6)
    eventually(lambda: overrides(topic) == {"retention.bytes": "1073741824"})
    with refusal("INVALID_PARTITIONS", "already has 6 partitions"):
        admin.create_partitions([NewPartitions(topic.name, 6)])[topic.name].result()


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    """One node that requires access keys and creates topics on first use."""
    settings = {"kafka_auto_create_topics": "true", "kafka_default_partitions": 4}
    with closing(Brokers(tmp_path_factory.mktemp("creating"), 1, KEY, **settings)) as started:
        yield started


def topic_of_key(cluster, allowed):
    topic = Topic(cluster, partitions=4)
    [key] = cluster.run("admin", "access-key", "create", "--streams", topic.name, "--allow", allowed)
    topic.settings.update({"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"})
    topic.settings.update({"sasl.username": key["id"], "sasl.password": key["secret"]})
    return topic


def test_the_first_write_creates_a_topic_if_the_key_may_create_it(guarded):
    with refusal("TOPIC_AUTHORIZATION_FAILED"):
        topic_of_key(guarded, "PutRecords").write([("key", "value")])
    topic = topic_of_key(guarded, "PutRecords,CreateStream")
    assert topic.send([{"value": "first", "partition": 3}]) == [(3, 0, None, b"first")]
    assert overrides(topic) == {}
    broker = described(topic, "broker", "1")
    assert (broker["auto.create.topics.enable"].value, broker["num.partitions"].value) == ("true", "4")


def test_a_change_needs_the_actions_of_its_effects_and_is_audited(guarded):
    topic = create(topic_of_key(guarded, "CreateStream,PutRecords,UpdateStream"), factor=3)
    alter(topic, (SET, "segment.ms", "5"))
    with refusal("TOPIC_AUTHORIZATION_FAILED"):
        alter(topic, (SET, "retention.ms", str(DAY_MS)))
    assert overrides(topic) == {"segment.ms": "5"}
    eventually(lambda: guarded.has_logged("thalweg::audit", "kafka:IncrementalAlterConfigs", topic.name))
