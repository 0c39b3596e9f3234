"""Kafka Streams repartitions records, purges its repartition topic, and restores its state from a changelog."""

from collections import Counter

from confluent_kafka.admin import OffsetSpec

from brokers import Topic, texts
from jvm import existing, running


def lines(numbers):
    return [(f"line-{nth}", f"common word-{nth % 7} word-{nth % 11}") for nth in numbers]


def test_a_word_count_continues_on_an_empty_disk(cluster, tmp_path):
    source, expected = Topic(cluster, 3, "lines").create(), Counter()

    def counts():
        topic = existing(cluster, "counts")
        return topic and {word: int(count) for word, count in texts(topic.read())}

    def is_purged():
        repartitioned = existing(cluster, "word-count-by-word-repartition")
        return repartitioned.offsets_at(OffsetSpec.earliest()) == repartitioned.ends()

    for run, written in enumerate([lines(range(100)), lines(range(100, 200))]):
        source.write(written)
        expected.update(word for _, line in written for word in line.split())
        with running(tmp_path, "apache", "WordCount", cluster.servers, tmp_path / f"state-{run}") as streams:
            words = streams.records(cluster, "words", expected.total())
            assert Counter(word for _, word in texts(words)) == expected
            streams.until(lambda: counts() == expected)
            if run == 0:
                streams.until(is_purged)
        cluster.restart(run)
        cluster.await_all_replicas()
