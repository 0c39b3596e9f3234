"""Offsets are counted, and groups keep them, whatever the shards do."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import kafka
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec

from brokers import Topic, grouped, numbered, offsets, record_of, refusal, take, texts
from cluster import PATIENCE_SECONDS, eventually
from programs import output, tool


def open_shards(topic):
    """From the lowest hash keys to the highest."""
    shards = topic.cluster.kinesis().list_shards(StreamName=topic.name, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    return [shard["ShardId"] for shard in sorted(shards, key=lambda it: int(it["HashKeyRange"]["StartingHashKey"]))]


def split(topic):
    topic.cluster.run("stream", "split", topic.name, open_shards(topic)[0])


def merge(topic):
    topic.cluster.run("stream", "merge", topic.name, *open_shards(topic)[-2:])


def fill(topic, each):
    """So many records in each partition."""
    places = [partition for _ in range(each) for partition in range(topic.partitions)]
    return topic.send({"value": str(nth), "partition": partition} for nth, partition in enumerate(places))


def commit(topic, offset, text=None):
    """Without being a member."""
    places = [
        TopicPartition(topic.name, partition, offset, *filter(None, [text])) for partition in range(topic.partitions)
    ]
    with topic.consumer() as consumer:
        assert not any(place.error for place in consumer.commit(offsets=places, asynchronous=False))


def consumer_groups(topic, *arguments):
    command = [*tool("consumer.group.ConsumerGroupCommand"), "--bootstrap-server", topic.cluster.servers]
    return output([*command, "--timeout", str(PATIENCE_SECONDS * 1_000), *arguments])


def test_offsets_have_no_gaps_through_splits_and_merges_and_a_member_reads_on(topic):
    acknowledged, followed = [], []
    with topic.consumer() as member:
        member.subscribe([topic.name])
        for nth, change in enumerate([split, merge, lambda topic: topic.scale(5), lambda topic: topic.scale(1), None]):
            acknowledged += fill(topic, 3)
            topic.cluster.put(topic.name, numbered(range(nth * 50, nth * 50 + 50)))
            followed += map(record_of, take(member, 3 * topic.partitions + 50))
            if change:
                change(topic)

    ends = topic.ends()
    assert offsets(followed) == {partition: list(range(end)) for partition, end in ends.items()}
    assert set(acknowledged) <= set(followed)
    assert grouped(texts(record for record in followed if record.key)) == grouped(numbered(range(250)))
    assert sorted(topic.read()) == sorted(followed)
    assert set(topic.offsets_at(OffsetSpec.earliest()).values()) == {0}


def test_a_fetch_that_overlaps_a_commit_returns_the_old_or_the_new_offset(cluster):
    topic = Topic(cluster, 2).create(shards=1)
    groups = [f"{topic.name}-{nth}" for nth in range(10)]
    fill(topic, 10)

    def move(consumer, offset):
        consumer.commit(offsets=topic.each_partition(offset), asynchronous=False)

    def fetch(consumer):
        return {place.offset for place in consumer.committed(topic.each_partition(), PATIENCE_SECONDS)}

    for group in groups:
        with topic.consumer(group) as consumer:
            move(consumer, 3)
    # The fetch visits the closed shards one by one, which gives the commit time to overtake it.
    for change in [split, merge] * 6:
        change(topic)
        fill(topic, 1)
    for group in groups:
        with topic.consumer(group) as writer, topic.consumer(group) as reader, ThreadPoolExecutor() as pool:
            assert fetch(writer) == fetch(reader) == {3}
            moving = pool.submit(move, writer, 15)
            while not moving.done():
                assert fetch(reader) <= {3, 15}
            moving.result()
            assert fetch(reader) == {15}


def test_lag_is_the_difference_of_offsets_and_a_group_goes_on_in_a_closed_shard(topic):
    written = fill(topic, 10)
    commit(topic, 4)
    split(topic)
    written += fill(topic, 5)
    merge(topic)
    committed = topic.committed()
    assert [end - committed[partition] for partition, end in topic.ends().items()] == [11] * topic.partitions
    with topic.consumer() as member:
        member.subscribe([topic.name])
        read = map(record_of, take(member, 11 * topic.partitions))
    assert sorted(read) == sorted(record for record in written if record.offset >= 4)


def test_a_commit_may_go_back_also_behind_a_split_and_keeps_its_text(topic):
    fill(topic, 5)
    commit(topic, 5, "first")
    split(topic)
    fill(topic, 5)
    for offset, text in [(9, "forward"), (2, "zurück")]:
        commit(topic, offset, text)
        with topic.consumer() as consumer:
            places = consumer.committed(topic.each_partition(), PATIENCE_SECONDS)
        assert {(place.offset, place.metadata) for place in places} == {(offset, text)}
    topic.scale(1)
    assert topic.committed() == dict.fromkeys(range(topic.partitions), 2)
    assert topic.committed("another-group") == {}


def test_a_time_gives_the_first_offset_from_then_on(topic):
    def next_moment():
        """A time after the arrival of all records so far, and before that of the next."""
        newest = max(record["ApproximateArrivalTimestamp"].timestamp() for record in topic.by_kinesis())
        moment = int(max(newest, time.time()) * 1_000) + 2
        eventually(lambda: time.time() * 1_000 > moment)
        return moment

    expected = {1: 0}
    for nth, change in enumerate([lambda _: None, split, merge]):
        fill(topic, 3)
        expected[next_moment()] = 3 * (nth + 1)
        change(topic)
    fill(topic, 3)
    expected[next_moment()] = -1
    found = {moment: set(topic.offsets_at(OffsetSpec.for_timestamp(moment)).values()) for moment in expected}
    assert found == {moment: {offset} for moment, offset in expected.items()}


def test_a_consumer_begins_within_a_batch_and_learns_of_an_offset_out_of_range(cluster):
    topic = Topic(cluster, partitions=1).create(shards=1)
    written = fill(topic, 50)

    def first_from(offset, reset):
        with topic.consumer(settings={"auto.offset.reset": reset}) as consumer:
            consumer.assign(topic.each_partition(offset))
            return record_of(*take(consumer, 1))

    assert first_from(37, "error") == written[37]
    with refusal("_AUTO_OFFSET_RESET", "out of range"):
        first_from(51, "error")
    assert first_from(1_000_000, "earliest") == written[0]


def test_kafka_consumer_groups_lists_describes_resets_and_deletes(topic):
    group = ["--group", topic.name]
    fill(topic, 10)
    with topic.consumer(settings={"client.id": "the-member"}) as member:
        member.subscribe([topic.name])
        take(member, 10 * topic.partitions)
        member.commit(asynchronous=False)
        split(topic)
        fill(topic, 3)
        described = consumer_groups(topic, "--describe", *group)
    rows = re.findall(rf"^{topic.name} +{topic.name} +(\d+) +10 +13 +3 +\S+ +\S+ +the-member", described, re.MULTILINE)
    assert sorted(map(int, rows)) == list(range(topic.partitions)), described
    assert topic.name in consumer_groups(topic, "--list").split()

    for how, offset in [(["--shift-by", "-4"], 6), (["--to-earliest"], 0)]:
        printed = consumer_groups(topic, "--reset-offsets", *group, "--topic", topic.name, *how, "--execute")
        assert topic.committed() == dict.fromkeys(range(topic.partitions), offset), printed
    assert "was successful" in consumer_groups(topic, "--delete", *group)
    assert topic.committed() == {}


def test_a_group_that_has_committed_all_is_not_behind_after_shards_without_records(cluster):
    topic = Topic(cluster, partitions=2).create(shards=1)
    fill(topic, 10)
    topic.scale(2)
    topic.scale(1)
    for offset, left in [(5, 10), (10, 0)]:
        commit(topic, offset)
        [described] = cluster.run("group", "describe", topic.name, topic.name)
        assert described["records_behind"] == left


def test_a_seek_right_after_the_first_commit_makes_the_member_read_again(topic):
    written = fill(topic, 2)
    with topic.consumer() as member:
        member.subscribe([topic.name])
        take(member, len(written))
        member.commit(asynchronous=False)
        topic.cluster.run("group", "seek", topic.name, topic.name, "--to", "oldest", "-y")
        topic.cluster.run("group", "describe", topic.name, topic.name)
        assert sorted(map(record_of, take(member, len(written)))) == sorted(written)


def test_a_commit_of_the_number_for_the_earliest_offset_comes_back_as_it_is(topic):
    """KafkaJS resets a group in this way. librdkafka would not send the number."""
    fill(topic, 3)
    commit(topic, 3)
    split(topic)
    first = kafka.TopicPartition(topic.name, 0)
    with closing(kafka.KafkaConsumer(bootstrap_servers=topic.cluster.servers, group_id=topic.name)) as consumer:
        consumer.commit({first: kafka.OffsetAndMetadata(-2, "", -1)})
    with topic.consumer() as consumer:
        places = consumer.committed(topic.each_partition(), PATIENCE_SECONDS)
    assert [place.offset for place in places] == [-2] + [3] * (topic.partitions - 1)
    [described] = topic.cluster.run("group", "describe", topic.name, topic.name)
    assert described["records_behind"] == 3
