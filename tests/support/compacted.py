"""Compacted topics on nodes that compact within seconds."""

from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic

from brokers import Topic, record_of
from cluster import PATIENCE_SECONDS

NODE_SETTINGS = {"compaction_window": "1s", "compaction_min_bytes": 1}
# With this ratio, any new record leads to a round.
EAGER = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}


def create(cluster, partitions, settings=None):
    topic = Topic(cluster, partitions)
    admin = topic.admin()
    admin.create_topics([NewTopic(topic.name, partitions, config=EAGER | (settings or {}))])[topic.name].result()
    return topic


def strict_consumer(topic, settings=None):
    """Reports the end of each partition, and fails on an offset that is out of range."""
    strict = {"enable.partition.eof": True, "auto.offset.reset": "error", "check.crcs": True, "fetch.wait.max.ms": 50}
    return topic.consumer(settings=strict | (settings or {}))


def until_end(consumer):
    messages, unfinished = [], {place.partition for place in consumer.assignment()}
    while unfinished:
        message = consumer.poll(PATIENCE_SECONDS)
        assert message is not None, f"the partitions {unfinished} do not end"
        if message.error() and message.error().code() == KafkaError._PARTITION_EOF:
            unfinished.discard(message.partition())
        else:
            record_of(message)
            messages.append(message)
    return messages


def survivors(topic, places=None):
    """All records by partition, and within a partition in the order of their delivery."""
    with strict_consumer(topic) as consumer:
        consumer.assign(places or topic.each_partition())
        return sorted(map(record_of, until_end(consumer)), key=lambda record: record.partition)


def newest(records):
    """The records that a complete round keeps."""
    return sorted({(record.partition, record.key): record for record in sorted(records)}.values())


def table(records):
    """The state of an application that has read these records."""
    values = {record.key: record.value for record in records}
    return {key: value for key, value in values.items() if value is not None}


def has_removed(topic, records):
    """Whether compaction has removed any of these records, which were read or acknowledged earlier."""
    return not set(records) <= set(survivors(topic))
