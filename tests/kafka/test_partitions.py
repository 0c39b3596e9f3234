"""A topic receives partitions, and a stream becomes a topic, while clients write and read."""

from dataclasses import replace
from itertools import count

from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewPartitions

from brokers import Topic, grouped, numbered, offsets, record_of, refusal, take, texts
from cluster import PATIENCE_SECONDS, eventually


def add_partitions(topic, total):
    admin = topic.admin()
    admin.create_partitions([NewPartitions(topic.name, total)])[topic.name].result(PATIENCE_SECONDS)
    return replace(topic, partitions=total)


def is_shown_by_all_nodes(topic):
    admins = [replace(topic, settings={"bootstrap.servers": node}).admin() for node in topic.cluster.servers.split(",")]
    shown = [admin.list_topics(topic.name, PATIENCE_SECONDS).topics[topic.name] for admin in admins]
    return all(len(each.partitions) == topic.partitions for each in shown)


def fill(topic):
    return topic.send({"value": "filler", "partition": partition} for partition in range(topic.partitions))


def test_every_acknowledged_record_stays_at_its_partition_and_offset_while_partitions_are_added(cluster):
    topic = Topic(cluster, 3).create(3)
    acknowledged = fill(topic)
    with topic.consumer() as consumer:
        consumer.commit(offsets=[TopicPartition(topic.name, 2, 1)], asynchronous=False)

    admin, producer, answers = topic.admin(), topic.producer(), []
    change = admin.create_partitions([NewPartitions(topic.name, 6)])[topic.name]
    for nth in count():
        producer.produce(topic.name, str(nth), partition=nth % 3, on_delivery=lambda _, sent: answers.append(sent))
        if nth % 30 == 29:
            assert producer.flush(PATIENCE_SECONDS) == 0
            if change.done():
                break
    change.result()
    topic = replace(topic, partitions=6)
    eventually(lambda: is_shown_by_all_nodes(topic))
    acknowledged += [*map(record_of, answers), *fill(topic)]

    read = topic.read()
    assert sorted(read) == sorted(acknowledged)
    assert offsets(read) == {partition: list(range(end)) for partition, end in topic.ends().items()}
    assert [topic.ends()[partition] for partition in (3, 4, 5)] == [1, 1, 1]
    assert topic.committed() == {2: 1}
    with refusal("INVALID_PARTITIONS"):
        add_partitions(topic, 4)


def test_a_member_reads_the_partitions_that_a_topic_of_one_receives_and_keys_stay_in_order_for_kinesis(cluster):
    topic = Topic(cluster, 1).create(1)
    cluster.put(topic.name, numbered(range(100)))
    with topic.consumer(settings={"topic.metadata.refresh.interval.ms": 500}) as member:
        member.subscribe([topic.name])
        followed = take(member, 100)
        member.commit(asynchronous=False)
        topic = add_partitions(topic, 50)
        eventually(lambda: topic.has_settled_at(3))
        eventually(lambda: is_shown_by_all_nodes(topic))
        cluster.put(topic.name, numbered(range(100, 200)))
        followed += take(member, 100)

    assert sorted(texts(map(record_of, followed))) == sorted(numbered(range(200)))
    assert len({message.partition() for message in followed}) > 10
    by_kinesis = [(record["PartitionKey"], record["Data"].decode()) for record in topic.by_kinesis()]
    assert grouped(by_kinesis) == grouped(numbered(range(200)))


def test_consumers_read_the_records_that_follow_the_conversion_of_a_stream(cluster):
    stream = Topic(cluster, None).create(3)
    cluster.put(stream.name, numbered(range(50)))
    cluster.run("stream", "change", stream.name, "--partitions", "12")
    topic = replace(stream, partitions=12)
    eventually(lambda: is_shown_by_all_nodes(topic))
    eventually(lambda: topic.has_settled_at(3))
    cluster.put(topic.name, numbered(range(50, 100)))
    filler = fill(topic)

    with topic.consumer() as member:
        member.subscribe([topic.name])
        read = [record_of(message) for message in take(member, 50 + len(filler))]
        member.commit(asynchronous=False)
    assert grouped(texts(record for record in read if record.key)) == grouped(numbered(range(50, 100)))
    assert offsets(read) == {partition: list(range(end)) for partition, end in topic.ends().items()}
    assert topic.committed() == topic.ends()
    assert len(topic.by_kinesis()) == 100 + len(filler)
