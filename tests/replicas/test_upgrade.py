"""Rolling upgrades from 0.3.0, whose replicas reject the pipelined records that follow a snapshot.

Each test first shows that the old release has the damage, so that it cannot pass without a repair.
"""

import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import islice
from threading import Timer

import pytest
import thalweg

from alarms import assert_agreement, await_all_well, problems, without_alarm
from cluster import BINARY
from nodes import running
from reading import assert_leaders_match, assert_replicas_match, consume, each_replica, tail, tiered_until
from snapshots import (
    create,
    lead_from_snapshot_under_steady_load,
    rebuild_all_from_snapshots,
    restart_one_from_snapshot,
    start_from_snapshot,
    trim_before,
)
from waiting import PATIENCE_SECONDS, wait_until
from workload import Workload
from writers import Kafka, Library, Steady

pytestmark = pytest.mark.old_release
each_producer = pytest.mark.parametrize("producer", [Library, Kafka], ids=["stream", "topic"])


def old_cluster(size):
    return running(size, os.environ["THALWEG_OLD_BIN"], rollback_window="3s")


def values(records):
    return [record.value for record in records]


def write(nodes, ledger, producer, record_count):
    with closing(producer(nodes, ledger)) as writer:
        return writer.write(record_count)


def replicas_without(nodes, ledger, writes):
    """How many replicas have none of these records."""
    copies = each_replica(nodes, ledger.stream).values()
    return sum(set(values(writes)).isdisjoint(values(records)) for records in copies)


def upgrade(nodes, order, after_each=lambda: None):
    """Follows docs/operating/upgrades.md, and waits until the upgrade is final."""

    def levels():
        return [event for event in nodes.insist("admin", "events") if event["kind"] == "feature_level_raised"]

    last = max((event["number"] for event in levels()), default=0)
    for node in order:
        nodes.stop(node, signal.SIGTERM)
        nodes.programs[node] = BINARY
        nodes.start_again(node)
        after_each()
    wait_until("the upgrade is final", lambda: any(event["number"] > last for event in levels()))


def await_repair(nodes, ledger):
    """Deleted records must not return even for a moment."""

    def has_all_records():
        found = [
            ledger.anomalies(records, ledger.required()) for records in each_replica(nodes, ledger.stream).values()
        ]
        assert not any("trimmed" in anomalies for anomalies in found), found
        nodes.note(f"anomalies: {found}")
        return not any(found)

    wait_until("every replica serves every acknowledged record", has_all_records, pause=1)
    assert_agreement(nodes)
    return assert_replicas_match(nodes, ledger)


def await_gap(nodes, ledger):
    """The problem that `status` reports after a repair."""

    def reported():
        return [problem for problem in problems(nodes) if f"replicas acknowledge {ledger.stream}" in problem]

    [gap] = wait_until("`status` reports the gap", reported, pause=1)
    return gap


def assert_stays_repaired(nodes, ledger, producer):
    """Each replica leads and accepts a write, and a restart of all nodes repeats no part of the repair.

    `status` reports the gap until it is acknowledged.
    """
    expected = values(await_repair(nodes, ledger))
    for node in nodes.shards(ledger.stream)[0]["replicas"]:
        nodes.lead(ledger.stream, node)
        expected += values(write(nodes, ledger, producer, 1))
        records = tail(nodes, ledger.stream)
        assert values(records) == expected
        if producer is Kafka:
            assert consume(nodes, ledger.stream) == [(record.offset, record.value) for record in records]
    for node in nodes.ids:
        nodes.stop(node)
    nodes.start_again(*nodes.ids)
    assert_agreement(nodes)
    assert assert_replicas_match(nodes, ledger) == records
    await_gap(nodes, ledger)
    nodes.insist("admin", "replicas", "acknowledge", ledger.stream)
    await_all_well(nodes)


def allow_to_move(writes):
    for each in writes:
        each.may_move = True


@each_producer
@pytest.mark.parametrize("order", [(3, 1, 2), (1, 2, 3)], ids=["wrong-first", "wrong-last"])
def test_one_wrong_replica_is_repaired(producer, order):
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=producer is Kafka)
        kept = restart_one_from_snapshot(nodes, ledger, producer)
        assert replicas_without(nodes, ledger, kept) == 1
        # If the wrong replica leads during the upgrade, it may assign used offsets.
        upgrade(nodes, order, lambda: allow_to_move(write(nodes, ledger, producer, 1)))
        assert_stays_repaired(nodes, ledger, producer)


@each_producer
def test_records_that_all_replicas_rejected_return_to_their_positions(producer):
    with old_cluster(4) as nodes:
        ledger = create(nodes, is_topic=producer is Kafka)
        kept = rebuild_all_from_snapshots(nodes, ledger, producer)
        assert replicas_without(nodes, ledger, kept) == 3
        upgrade(nodes, nodes.ids)
        assert_stays_repaired(nodes, ledger, producer)


@pytest.mark.parametrize("later_count", [2, 7], ids=["within-the-gap", "beyond-the-gap"])
def test_a_topic_that_a_wrong_leader_has_forked_gets_one_record_per_offset(later_count):
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=True)
        kept = lead_from_snapshot_under_steady_load(nodes, ledger)
        later = write(nodes, ledger, Kafka, later_count)
        reusing = [each for each in later if each.offset in {earlier.offset for earlier in kept}]
        assert len(reusing) == min(later_count, len(kept))
        assert (replicas_without(nodes, ledger, kept), replicas_without(nodes, ledger, reusing)) == (1, 2)
        allow_to_move(reusing)
        upgrade(nodes, nodes.ids)
        assert_stays_repaired(nodes, ledger, Kafka)


def test_records_whose_offsets_all_replicas_have_reused_are_stored_again():
    with old_cluster(4) as nodes:
        ledger = create(nodes, is_topic=True)
        kept = lead_from_snapshot_under_steady_load(nodes, ledger)
        [shard] = nodes.shards(ledger.stream)
        for node in set(shard["replicas"]) - {shard["leader"]}:
            nodes.drain(node)
        assert replicas_without(nodes, ledger, kept) == 3
        # The other lost records keep unused offsets, but those are above the offsets of these later entries.
        later = write(nodes, ledger, Kafka, 2)
        assert [each.offset for each in later] == [each.offset for each in kept[:2]]
        allow_to_move(kept)
        upgrade(nodes, nodes.ids)
        assert_stays_repaired(nodes, ledger, Kafka)


@each_producer
@pytest.mark.parametrize("wrong_count", [1, 3], ids=["one-wrong", "all-wrong"])
def test_records_of_a_trim_that_a_wrong_replica_missed_do_not_return(producer, wrong_count):
    with old_cluster(3 if wrong_count == 1 else 4) as nodes:
        ledger = create(nodes, is_topic=producer is Kafka)
        diverge = restart_one_from_snapshot if wrong_count == 1 else rebuild_all_from_snapshots
        kept = diverge(nodes, ledger, producer)
        # A replica ignores a trim beyond the last record that it has accepted.
        trim_before(nodes, ledger, kept[2])
        assert replicas_without(nodes, ledger, kept) == wrong_count
        upgrade(nodes, reversed(nodes.ids))
        assert values(await_repair(nodes, ledger)) == values(kept[2:])
        assert_stays_repaired(nodes, ledger, producer)


@contextmanager
def worker(nodes, ledger, name, **options):
    cluster = thalweg.Cluster(nodes.servers)
    settings = {"cluster": cluster, "connect_timeout": PATIENCE_SECONDS, "stop_on_sigterm": False, **options}
    with thalweg.Worker(ledger.stream, name, **settings) as working:
        watchdog = Timer(PATIENCE_SECONDS, working.stop)
        watchdog.start()
        try:
            yield working
        finally:
            watchdog.cancel()


def process(nodes, ledger, name, record_count, **options):
    """Receives and acknowledges the next records of a group or a queue. Returns their values, in any order."""
    received = []
    with worker(nodes, ledger, name, auto_ack=False, **options) as records:
        for record in islice(records, record_count):
            received.append(record.data.decode())
            record.ack()
    return sorted(received)


def test_status_names_the_group_and_the_queue_that_passed_the_gap():
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=False)
        kept = restart_one_from_snapshot(nodes, ledger, Library)
        nodes.lead(ledger.stream, 3)
        later = write(nodes, ledger, Library, 3)
        for group in ("billing", "unstarted"):
            nodes.run("group", "create", ledger.stream, group)
        nodes.run("queue", "create", "mail", "--stream", ledger.stream)
        assert process(nodes, ledger, "billing", len(later)) == sorted(values(later))
        assert process(nodes, ledger, "mail", len(later), queue=True) == sorted(values(later))
        upgrade(nodes, nodes.ids)
        await_repair(nodes, ledger)
        gap = await_gap(nodes, ledger)
        assert "billing" in gap and "mail" in gap and "unstarted" not in gap, gap
        everything = sorted(values((*kept, *later)))
        assert process(nodes, ledger, "unstarted", len(everything)) == everything
        for noun, name in (("group", "billing"), ("queue", "mail")):
            [advice] = re.findall(rf"`thalweg ({noun} seek NAME [^`]*)`", gap)
            nodes.run(*advice.replace("NAME", name).split(), "--yes")
        assert process(nodes, ledger, "billing", len(everything)) == everything
        assert process(nodes, ledger, "mail", len(everything), queue=True) == everything
        assert_stays_repaired(nodes, ledger, Library)


def test_a_healthy_cluster_with_retries_and_pipelining_is_upgraded_without_alarm_or_added_record():
    with old_cluster(3) as nodes, without_alarm(nodes), closing(Workload(nodes, seed=1)) as workload:
        for fault in (workload.pause_one, workload.kill_one, workload.kill_all):
            with workload.writing():
                fault()
        with workload.writing(), workload.resharding():
            workload.kill_one()
        # All replicas have caught up, so none needs a snapshot. The oldest batches then lack their predecessors.
        workload.verify()
        workload.trim(share_min=0.02, share_max=0.05)
        before = [assert_replicas_match(nodes, ledger) for ledger in workload.ledgers]
        last_numbers = [ledger.writes()[-1].number for ledger in workload.ledgers]
        with workload.writing():
            upgrade(nodes, nodes.ids, workload.wait)
        workload.verify()
        for ledger, records, last in zip(workload.ledgers, before, last_numbers, strict=True):
            old = {each.value for each in ledger.writes() if each.number <= last}
            assert [record for record in assert_replicas_match(nodes, ledger) if record.value in old] == records


def tier_everything(nodes, ledger):
    """Lets the leader tier all that it serves. Replicas whose logs begin elsewhere ignore its cut."""
    last_index = tail(nodes, ledger.stream)[-1].position.log_index
    # All records must be due at once, so that they share one object.
    time.sleep(2)
    nodes.insist("stream", "change", ledger.stream, "--keep-local", "1s")
    wait_until("the leader has cut its log", lambda: tiered_until(nodes, ledger.stream) > last_index, pause=0.5)
    nodes.insist("stream", "change", ledger.stream, "--keep-local", "all")


def test_incomplete_tiered_objects_hide_no_records_of_the_objects_that_they_overlap():
    """The wrong leader's first object ends before the right leader's, and its second one after all others."""
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=False)
        nodes.insist("tiering", "create", "file:///tiers")
        nodes.lead(ledger.stream, 1)
        nodes.stop(3)
        with closing(Steady(nodes, ledger)) as steady:
            _, *kept = steady.write(3)
            assert_leaders_match(nodes, ledger)
            trim_before(nodes, ledger, kept[0])
            start_from_snapshot(nodes, ledger, 3)
            nodes.lead(ledger.stream, 1)
            shown = write(nodes, ledger, Library, 1)
            # Node 3 rejects the last batch, and therefore ignores the cut that ends with it.
            tiered = [*kept, *shown, *steady.write(1)]
            tier_everything(nodes, ledger)
            tiered += steady.write(2)
            tier_everything(nodes, ledger)
            local = steady.write(1)
        nodes.lead(ledger.stream, 3)
        later = write(nodes, ledger, Library, 2)
        assert values(tail(nodes, ledger.stream)) == values([*shown, *later])
        tier_everything(nodes, ledger)
        nodes.lead(ledger.stream, 1)
        upgrade(nodes, nodes.ids)

        for node in (1, 2):
            nodes.lead(ledger.stream, node)
            assert values(tail(nodes, ledger.stream)) == values([*tiered, *local, *later])
        with running(1) as other:
            other.run("tiering", "restore", str(nodes.delivered / "tiers"), "--stream", ledger.stream)
            assert values(tail(other, ledger.stream)) == values([*tiered, *later])


def test_until_the_upgrade_is_final_readers_avoid_a_wrong_leader_and_backups_warn_of_its_absence():
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=False)
        kept = restart_one_from_snapshot(nodes, ledger, Library)
        # Node 1 stays on the old version, so the upgrade does not become final.
        for node in (2, 3):
            nodes.stop(node, signal.SIGTERM)
            nodes.programs[node] = BINARY
            nodes.start_again(node)
        wait_until("`status` reports the replica", lambda: any("hides" in each for each in problems(nodes)), pause=1)
        nodes.stop(2)
        later = write(nodes, ledger, Library, 1)
        nodes.stop(1)
        # Node 2 lacks the last record, so only node 3 can win the election.
        with ThreadPoolExecutor(1) as pool:
            reading = pool.submit(tail, nodes, ledger.stream)
            nodes.start_again(2)
            assert values(reading.result()) == values([*kept, *later])

        nodes.start_again(1)
        nodes.stop(3)
        [backup] = nodes.insist("backup", "create", str(nodes.folder / "backups"))
        assert {warning["cause"] for warning in backup["replica_warnings"]} == {"unchecked"}
