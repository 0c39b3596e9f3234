"""Recoveries that are interrupted, that exclude nodes which still live, or that meet backups."""

import json
import signal
import subprocess

import pytest

from aftermath import assert_all_streams_work
from cluster import BINARY
from disaster import disaster
from waiting import PATIENCE_SECONDS, wait_until

pytestmark = pytest.mark.recovery


def assert_exits_as_excluded(day, node):
    assert day.nodes.nodes[node - 1].wait(PATIENCE_SECONDS) != 0
    assert day.nodes.logged(f"recovered without node {node}")


def test_a_majority_that_was_only_frozen_exits_when_it_thaws():
    with disaster(3, 3) as day:
        day.create("orders")
        day.write("orders")
        with day.nodes.paused(2), day.nodes.paused(3):
            day.recover(1)
        assert_exits_as_excluded(day, 2)
        assert_exits_as_excluded(day, 3)
        status = day.at(1, "status").stdout
        assert "thalweg admin remove 2" in status
        assert "Restart" not in status


def test_a_founder_that_crashed_does_not_form_a_second_cluster():
    with disaster(4, 3) as day:
        day.create("orders", replicas=4)
        day.write("orders")
        founder, *lost = day.voters()
        (other,) = set(day.nodes.ids) - {founder, *lost}
        day.lose(lost)
        day.await_advice(founder)
        identity = day.data_dir(founder) / "identity.json"
        before = identity.read_text()
        command = [BINARY, "admin", "recover", "--yes", "--endpoint", day.nodes.address(founder)]
        first = subprocess.Popen(command, env=day.nodes.environment, stdout=subprocess.DEVNULL)
        day.nodes.processes.append(first)
        wait_until("the founder has decided", lambda: identity.read_text() != before, pause=0.001)
        day.nodes.stop(founder)
        first.kill()

        second = day.at(other, "admin", "recover", "--yes")
        day.nodes.nodes[founder - 1] = day.nodes.start(*day.nodes.commands[founder - 1])
        if second.returncode == 0:
            assert founder in json.loads(second.stdout)["lost_nodes"]
            assert_exits_as_excluded(day, founder)
        else:
            # The kill came so late that the other node had followed the founder.
            day.nodes.stopped.remove(founder)
            assert_all_streams_work(day)


def test_status_advises_a_recovery_if_a_running_node_has_lost_the_only_replica():
    with disaster(3, 3) as day:
        day.create("orders", replicas=1, shards=3)
        day.write("orders")
        day.nodes.stop(3, signal.SIGTERM)
        for manifest in day.data_dir(3).rglob("MANIFEST-*"):
            manifest.write_bytes(b"damaged")
        day.nodes.settings["THALWEG_REBUILD_DAMAGED_STORE"] = "true"
        day.start(3)
        assert day.recover(1)["lost_nodes"] == []
        assert_all_streams_work(day)


@pytest.mark.parametrize("lost", [[3], [2, 3]])
def test_pruning_keeps_the_last_backup_that_has_the_lost_records(lost):
    with disaster(3, 3) as day:
        location = str(day.nodes.folder / "backups")
        day.create("orders", replicas=1, shards=3)
        day.write("orders", 200)
        day.nodes.run("backup", "create", location, "--keep-last", "1")
        day.lose(lost)
        assert day.recover(1)["lost_shards"]
        for _ in range(2):
            day.nodes.insist("backup", "create", location, "--keep-last", "1")
        assert [backup["last_before_loss"] for backup in day.nodes.run("backup", "ls", location)] == [True, False]


def test_a_running_schedule_notices_at_once_that_records_were_lost():
    with disaster(3, 3) as day:
        day.create("orders", replicas=1, shards=3)
        day.write("orders", 200)
        day.nodes.run("backup", "schedule", "create", "file:///backups", "--every", "2s")
        location = day.nodes.delivered / "backups"
        wait_until("a backup exists", lambda: day.nodes.attempt("backup", "ls", str(location)).stdout)
        leader = next(node["node"] for node in day.nodes.insist("admin", "nodes") if node["controller"] == "leader")
        day.lose([leader % 3 + 1])
        assert day.recover(leader)["lost_shards"]
        wait_until("standbys are told to stop", lambda: list(location.glob("set-backs/*/*")))


def lose_all_hosts_of_a_shard_that_has_left_a_node(day):
    """Returns that node, which is down, the shard as plans name it, and the data of its records."""
    # A move to balance the load could leave another copy of the shard on a survivor.
    day.nodes.insist("admin", "balancing", "pause")
    day.create("orders", shards=30)
    day.write("orders", 200)
    day.nodes.await_all_replicas()
    voters = set(day.voters())
    away = max(set(day.nodes.ids) - voters)
    held = {shard["shard"] for shard in day.open_shards("orders") if away in shard["replicas"]}
    held &= {record.shard for record in day.written}
    day.nodes.stop(away)

    def is_rebuilt():
        return not next(node["replicas"] for node in day.nodes.insist("admin", "nodes") if node["node"] == away)

    wait_until("its replicas are rebuilt", is_rebuilt, pause=1)
    moved = (shard for shard in day.open_shards("orders") if shard["shard"] in held)
    shard = min(moved, key=lambda shard: len(voters & set(shard["replicas"])))
    day.lose([*shard["replicas"], away])
    day.lost.remove(away)
    expected = {record.data for record in day.written if record.shard == shard["shard"]}
    return away, {"stream": "orders", "shard": shard["shard"]}, expected


def test_a_node_that_returns_before_the_recovery_supplies_its_outdated_replica():
    with disaster(7, 3) as day:
        away, shard, expected = lose_all_hosts_of_a_shard_that_has_left_a_node(day)
        day.start(away)
        wait_until("the node has checked its replicas", lambda: day.nodes.logged("keeping a released replica"))
        assert shard in day.recover(away)["uncertain_shards"]
        assert expected <= assert_all_streams_work(day)


def test_a_node_that_returns_after_the_recovery_keeps_its_outdated_replica():
    with disaster(7, 3) as day:
        away, shard, expected = lose_all_hosts_of_a_shard_that_has_left_a_node(day)
        plan = day.recover(min(set(day.survivors()) - {away}))
        assert shard in plan["lost_shards"]
        assert away in plan["lost_nodes"]
        day.nodes.nodes[away - 1] = day.nodes.start(*day.nodes.commands[away - 1])
        assert_exits_as_excluded(day, away)
        assert expected <= day.on_disk(away)


def test_an_excluded_node_that_recovers_by_itself_does_not_stop_the_real_cluster():
    with disaster(3, 3) as day:
        day.create("orders", replicas=1, shards=3)
        day.write("orders")
        day.nodes.run("stream", "create", "probe")
        day.lose([3])
        day.recover(1)
        with day.nodes.paused(1), day.nodes.paused(2):
            day.start(3)
            assert day.recover(3)["survivors"] == [3]
        for node in (1, 2):
            day.nodes.stop(node)
            day.start(node)
        day.nodes.insist("stream", "ls", "--endpoint", day.nodes.address(1))
        day.nodes.assert_none_has_exited()
        # A client tries every address that it has learned while its own nodes have no majority.
        with day.nodes.paused(2):
            day.nodes.attempt("put", "probe", "--key", "key", "--deadline", "15s", given="stray\n", seconds=15)
        assert "stray" not in day.at(3, "tail", "probe", "--from", "oldest", "--no-follow").stdout
        assert [node["node"] for node in day.nodes.insist("admin", "nodes") if node["excluded"]] == [3]
        assert_all_streams_work(day)
        day.nodes.assert_none_has_exited()


@pytest.mark.parametrize("is_topic", [False, True])
def test_extract_skips_exactly_the_records_that_the_recovered_shard_has(is_topic):
    with disaster(3, 3) as day:
        day.create("orders", is_topic=is_topic)
        day.write("orders")
        day.nodes.await_all_replicas()
        day.nodes.stop(1)
        day.write("orders")
        day.lose([2, 3])
        day.recover(1)
        kept = day.read("orders")
        (group,) = (str(it["group"]) for it in day.extract(day.data_dir(3)) if it["stream"] == "orders")
        rest = day.extract(day.data_dir(3), "--group", group, "--after", kept[-1]["sequence_number"])
        assert sorted(it["data"] for it in kept + rest) == sorted(written.data for written in day.written)

        ending = day.nodes.shards("orders")[0]["ending_sequence_number"]
        command = [BINARY, "admin", "extract", str(day.data_dir(3)), "--group", group, "--after", ending]
        refused = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        assert (refused.returncode, refused.stdout) == (2, "")
