"""Kafka Streams repartitions records, purges its repartition topic, and restores its stores from their changelogs."""

import time
from collections import Counter

from confluent_kafka.admin import OffsetSpec

from brokers import Topic, texts
from cluster import eventually
from compacted import has_removed, survivors
from jvm import existing, running

HOUR_MS = 3_600_000
ORDERS = [f"order-{nth}" for nth in range(30)]


def test_counts_and_a_windowed_join_continue_on_an_empty_disk(cluster, tmp_path):
    lines, orders, payments = (Topic(cluster, 3, name).create() for name in ("lines", "orders", "payments"))
    expected, now_ms = Counter(), time.time_ns() // 1_000_000

    def write(topic, pairs, time_ms=now_ms):
        topic.send({"key": key, "value": value, "timestamp": time_ms} for key, value in pairs)

    def read(name):
        return texts(survivors(topic)) if (topic := existing(cluster, name)) else []

    def split(streams, distinct):
        written = [(f"line-{nth}", f"common word-{nth % 7} word-{nth % distinct}") for nth in range(200)]
        write(lines, written)
        expected.update(word for _, line in written for word in line.split())
        streams.until(lambda: len(read("words")) >= expected.total())
        assert Counter(word for _, word in read("words")) == expected

    def has_counted():
        return all({word: int(count) for word, count in read(name)} == expected for name in ("counts", "hourly-counts"))

    def is_purged():
        repartitioned = existing(cluster, "word-count-by-word-repartition")
        return repartitioned.offsets_at(OffsetSpec.earliest()) == repartitioned.ends()

    write(orders, [("too-early", "ordered")], now_ms - 2 * HOUR_MS)
    write(orders, [(order, "ordered") for order in ORDERS])
    with running(tmp_path, "apache", "WordCount", cluster.servers, tmp_path / "state") as streams:
        split(streams, distinct=11)
        streams.until(has_counted)
        streams.until(is_purged)
        changelogs = [existing(cluster, f"word-count-{store}-changelog") for store in ("total", "hourly")]
        first_changes = [survivors(changelog) for changelog in changelogs]
        split(streams, distinct=100)
        cluster.restart_coordinator()
        split(streams, distinct=200)
        streams.until(lambda: all(each.committed("word-count") == each.ends() for each in (lines, orders)))
    assert has_counted()
    eventually(lambda: all(map(has_removed, changelogs, first_changes, strict=True)))

    write(payments, [(order, "paid") for order in ["too-early", "unknown", *ORDERS]])
    with running(tmp_path, "apache", "WordCount", cluster.servers, tmp_path / "empty") as streams:
        split(streams, distinct=200)
        streams.until(lambda: len(read("paid-orders")) >= len(ORDERS))
    assert has_counted()
    assert sorted(read("paid-orders")) == sorted((order, "ordered and paid") for order in ORDERS)
