"""A replica that starts from a snapshot has the same records as the others."""

from contextlib import closing

import pytest

from alarms import assert_agreement
from nodes import running
from reading import assert_replicas_match, consume, tail
from snapshots import (
    create,
    lead_from_snapshot_under_steady_load,
    rebuild_all_from_snapshots,
    restart_one_from_snapshot,
)
from writers import Kafka, Library

each_producer = pytest.mark.parametrize("producer", [Library, Kafka], ids=["stream", "topic"])


def assert_serves_and_continues(nodes, ledger, producer, kept):
    assert [record.value for record in tail(nodes, ledger.stream)] == [write.value for write in kept]
    with closing(producer(nodes, ledger)) as writer:
        later = writer.write(2)
    assert_replicas_match(nodes, ledger)
    assert_agreement(nodes)
    if producer is Kafka:
        assert consume(nodes, ledger.stream) == [(write.offset, write.value) for write in (*kept, *later)]


@each_producer
def test_a_node_that_missed_a_trim_serves_the_pipelined_records_after_it(producer):
    with running(3) as nodes:
        ledger = create(nodes, is_topic=producer is Kafka)
        kept = restart_one_from_snapshot(nodes, ledger, producer)
        nodes.lead(ledger.stream, 3)
        assert_serves_and_continues(nodes, ledger, producer, kept)


@each_producer
def test_pipelined_records_after_a_trim_survive_a_drain_of_each_node(producer):
    with running(4) as nodes:
        ledger = create(nodes, is_topic=producer is Kafka)
        kept = rebuild_all_from_snapshots(nodes, ledger, producer)
        assert_serves_and_continues(nodes, ledger, producer, kept)


def test_a_leader_that_started_from_a_snapshot_under_steady_load_assigns_no_offset_twice():
    with running(3) as nodes:
        ledger = create(nodes, is_topic=True)
        *_, last = lead_from_snapshot_under_steady_load(nodes, ledger)
        with closing(Kafka(nodes, ledger)) as writer:
            [later] = writer.write(1)
        assert later.offset > last.offset
        assert_replicas_match(nodes, ledger)
