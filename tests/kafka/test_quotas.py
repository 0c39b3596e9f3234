"""Quotas slow Kafka's clients down without losing a record, and their other limits appear as policy violations."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic

from brokers import Brokers, refusal
from cluster import KEY, eventually
from teams import Team, batch

RATE = 500_000
RECORD_BYTES = 10_000
SECONDS = 8


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with closing(Brokers(tmp_path_factory.mktemp("quotas"), 1, KEY)) as started:
        yield started


def limited(cluster, *limits):
    team = Team(cluster)
    cluster.run("quota", "create", team.topic.name, "--prefix", team.prefix, *limits)
    return team


@pytest.mark.parametrize(("limit", "codec"), [("write", "none"), ("write", "zstd"), ("read", "zstd")])
def test_a_client_is_told_to_pause_and_loses_no_record(cluster, limit, codec):
    pauses = []
    topic = limited(cluster, f"--{limit}-rate", str(RATE)).topic
    topic = replace(topic, settings=topic.settings | {"throttle_cb": pauses.append})
    records = [(str(nth), bytes(RECORD_BYTES)) for nth in range(SECONDS * RATE // RECORD_BYTES)]
    began = time.monotonic()
    written = topic.write(records, {"compression.type": codec, "batch.size": 50_000})
    assert topic.read() == written
    assert [record.key.decode() for record in written] == [key for key, _ in records]
    # The first second is a burst, and the last request leaves a debt.
    assert SECONDS - 2.5 < time.monotonic() - began < 3 * SECONDS
    assert any(pause.throttle_time > 0 for pause in pauses)


@pytest.mark.parametrize("limit", ["write", "read"])
def test_clients_that_reconnect_instead_of_pausing_gain_nothing(cluster, limit):
    team = limited(cluster, f"--{limit}-rate", str(RATE))
    records = batch(os.urandom(5 * RECORD_BYTES))
    with team.link() as link:
        assert link.produce(team.topic, [records]) == [0]
    began = time.monotonic()

    def flood(_):
        count = 0
        while time.monotonic() < began + SECONDS:
            with team.link() as link:
                if limit == "write":
                    count += link.produce(team.topic, [records]) == [0]
                else:
                    link.request_fetch(team.topic, len(records))
                    count += len(link.answer()) > len(records)
            time.sleep(0.05)
        return count * len(records)

    with ThreadPoolExecutor(8) as threads:
        passed = sum(threads.map(flood, range(8)))
    assert RATE * SECONDS / 2 < passed < 1.1 * RATE * (time.monotonic() - began + 1)


@pytest.mark.parametrize("limit", ["--max-streams", "--max-shards"])
def test_a_topic_beyond_the_quota_is_a_policy_violation(cluster, limit):
    team = limited(cluster, limit, "1")
    admin, name = team.topic.admin(), f"{team.prefix}second"
    with refusal("POLICY_VIOLATION", "quota"):
        admin.create_topics([NewTopic(name, 1)])[name].result()


@pytest.mark.parametrize("limit", ["--max-streams", "--max-shards"])
def test_validation_counts_the_topics_of_its_request_towards_the_quota(cluster, limit):
    team = limited(cluster, limit, "2")
    admin, names = team.topic.admin(), [f"{team.prefix}second", f"{team.prefix}third"]
    outcomes = admin.create_topics([NewTopic(name, 1) for name in names], validate_only=True)
    outcomes[names[0]].result()
    with refusal("POLICY_VIOLATION", "quota"):
        outcomes[names[1]].result()
    admin.create_topics([NewTopic(names[1], 1)])[names[1]].result()


def test_a_write_beyond_the_stored_bytes_is_a_policy_violation(cluster):
    team = limited(cluster, "--max-size", "1MiB")
    records = batch(os.urandom(200_000))
    with team.link() as link:
        assert eventually(lambda: link.produce(team.topic, [records])[0]) == KafkaError.POLICY_VIOLATION
