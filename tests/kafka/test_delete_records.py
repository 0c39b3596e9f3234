"""DeleteRecords and the offset of the highest timestamp work across splits and merges."""

import json

from confluent_kafka import OFFSET_END, TopicPartition
from confluent_kafka.admin import NewTopic, OffsetSpec

from brokers import Topic, record_of, refusal, take
from cluster import PATIENCE_SECONDS
from programs import output, tool


def fill(topic, each):
    """So many records in each partition."""
    return topic.send({"value": "v", "partition": place} for _ in range(each) for place in range(topic.partitions))


def delete(topic, starts):
    """Returns the new first offset of each of these partitions."""
    admin = topic.admin()
    asked = [TopicPartition(topic.name, partition, offset) for partition, offset in starts.items()]
    answers = admin.delete_records(asked, request_timeout=PATIENCE_SECONDS)
    return {place.partition: answer.result().low_watermark for place, answer in answers.items()}


def test_records_are_deleted_in_closed_and_open_shards_and_later_ones_are_not(cluster):
    topic = Topic(cluster, partitions=4).create(shards=1)
    written = fill(topic, 5)
    topic.scale(2)
    written += fill(topic, 5)
    assert delete(topic, {1: 3, 2: 7, 3: OFFSET_END}) == {1: 3, 2: 7, 3: 10}
    assert delete(topic, {2: 1}) == {2: 7}
    topic.scale(1)
    written += fill(topic, 1)

    starts = {0: 0, 1: 3, 2: 7, 3: 10}
    assert topic.offsets_at(OffsetSpec.earliest()) == starts
    assert topic.offsets_at(OffsetSpec.for_timestamp(1)) == starts
    kept = sorted(record for record in written if record.offset >= starts[record.partition])
    with topic.consumer() as consumer:
        consumer.assign(topic.each_partition())
        assert sorted(map(record_of, take(consumer, len(kept)))) == kept
        # librdkafka caches the `logStartOffset` of its last fetch. Partition 3 is read in a shard that deleted nothing.
        known = [consumer.get_watermark_offsets(place, cached=True) for place in topic.each_partition()[:3]]
        assert known == [(0, 11), (3, 11), (7, 11)]
    with topic.consumer(settings={"auto.offset.reset": "error"}) as consumer:
        consumer.assign([TopicPartition(topic.name, 2, 6)])
        with refusal("_AUTO_OFFSET_RESET", "out of range"):
            take(consumer, 1)


def test_an_offset_beyond_the_end_deletes_nothing(topic):
    fill(topic, 2)
    with refusal("OFFSET_OUT_OF_RANGE"):
        delete(topic, {0: 3})
    assert set(topic.offsets_at(OffsetSpec.earliest()).values()) == {0}


def test_a_compacted_topic_allows_deletions_only_together_with_the_delete_policy(cluster):
    compacted, both = Topic(cluster, partitions=1), Topic(cluster, partitions=1)
    admin = compacted.admin()
    for topic, policy in [(compacted, "compact"), (both, "compact,delete")]:
        admin.create_topics([NewTopic(topic.name, 1, config={"cleanup.policy": policy})])[topic.name].result()
        topic.write([("key", "value")])
    with refusal("POLICY_VIOLATION"):
        delete(compacted, {0: 1})
    assert delete(both, {0: 1}) == {0: 1}


def test_the_tool_of_kafka_deletes_records(topic, tmp_path):
    fill(topic, 3)
    offsets = tmp_path / "offsets.json"
    offsets.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic.name, "partition": 5, "offset": 2}]}))
    command = [*tool("DeleteRecordsCommand"), "--bootstrap-server", topic.cluster.servers]
    assert "low_watermark: 2" in output([*command, "--offset-json-file", str(offsets)])


def test_the_highest_timestamp_is_found_in_any_shard_among_the_records_that_are_left(cluster):
    topic = Topic(cluster, partitions=2).create(shards=1)

    def write(*times):
        topic.send({"value": "v", "partition": 0, "timestamp": time} for time in times)

    def highest(partition):
        admin, place = topic.admin(), TopicPartition(topic.name, partition)
        (answer,) = admin.list_offsets({place: OffsetSpec.max_timestamp()}, request_timeout=PATIENCE_SECONDS).values()
        return answer.result().offset, answer.result().timestamp

    write(100, 900, 700, 200)
    topic.scale(2)
    write(700, 300)
    assert [highest(0), highest(1)] == [(1, 900), (-1, -1)]
    delete(topic, {0: 2})
    assert highest(0) == (2, 700)
    write(800)
    assert highest(0) == (6, 800)
