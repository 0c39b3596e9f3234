"""Backups and standbys that have copied a wrong replica of 0.3.0, during and after the upgrade that repairs it."""

import json
import os
import signal
import subprocess
import time
from contextlib import closing

import pytest

from alarms import problems
from cluster import BINARY
from nodes import running
from reading import assert_leaders_match, each_replica, tail
from snapshots import create, restart_one_from_snapshot, start_from_snapshot, trim_before
from test_upgrade import allow_to_move, await_repair, old_cluster, upgrade, values, write
from waiting import PATIENCE_SECONDS, wait_until
from writers import Kafka, Library, Steady

pytestmark = pytest.mark.old_release


def run_old(nodes, *arguments):
    """Runs a command of the old release, and returns its first line of JSON."""
    command = [os.environ["THALWEG_OLD_BIN"], *arguments]
    ended = subprocess.run(command, env=nodes.environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout.splitlines()[0])


def back_up(nodes, location, *options):
    return nodes.run("backup", "create", str(location), *options)[0]


def restore_arguments(ledger, location, backup, name):
    return "backup", "restore", str(location), backup["id"], "--stream", ledger.stream, "--as", name


def assert_has_all(nodes, ledger, stream):
    assert not ledger.report({stream: tail(nodes, stream)}, ledger.required())


def lead_with_hole(nodes, ledger, producer, *, forks=False):
    """Makes node 3 a leader that hides records between others.

    A hole at the start of the shard would be outside every object, so any later backup would fill it.
    """
    nodes.stop(3)
    with closing(Steady(nodes, ledger)) as steady:
        steady.write(1)
        [oldest] = write(nodes, ledger, producer, 1)
        steady.write(2)
        assert_leaders_match(nodes, ledger)
        trim_before(nodes, ledger, oldest)
        start_from_snapshot(nodes, ledger, 3)
        each_replica(nodes, ledger.stream)
        if forks:
            steady.write(4)
    nodes.lead(ledger.stream, 3)
    later = write(nodes, ledger, producer, 2)
    assert values(tail(nodes, ledger.stream)) == values((oldest, *later))
    if forks:
        # The repair moves them, so the last batch of a backup disappears from the shard.
        allow_to_move(later)


@pytest.mark.parametrize("damaged", ["stream", "topic", "forked-topic"])
def test_the_first_backup_after_the_repair_replaces_the_objects_with_the_hole(damaged, tmp_path):
    producer = Library if damaged == "stream" else Kafka
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=producer is Kafka)
        lead_with_hole(nodes, ledger, producer, forks=damaged == "forked-topic")
        with_hole = values(tail(nodes, ledger.stream))
        before = run_old(nodes, "backup", "create", str(tmp_path))
        same = back_up(nodes, tmp_path)
        assert (same["new_bytes"], same["replica_warnings"]) == (0, [])

        upgrade(nodes, nodes.ids)
        await_repair(nodes, ledger)
        wait_until("the repair is complete", lambda: not back_up(nodes, tmp_path)["replica_warnings"], pause=1)
        after = back_up(nodes, tmp_path)
        assert after["new_bytes"] == 0
        assert not (tmp_path / "set-backs").exists()
        nodes.run(*restore_arguments(ledger, tmp_path, after, "after"))
        assert_has_all(nodes, ledger, "after")

        run_old(nodes, *restore_arguments(ledger, tmp_path, before, "before"))
        assert values(tail(nodes, "before")) == with_hole
        by_old = run_old(nodes, "backup", "create", str(tmp_path))
        run_old(nodes, *restore_arguments(ledger, tmp_path, by_old, "by-old"))
        assert_has_all(nodes, ledger, "by-old")


def test_a_backup_warns_of_hidden_records_and_does_not_replace_an_earlier_one(tmp_path):
    with old_cluster(3) as nodes:
        ledger = create(nodes, is_topic=False)
        restart_one_from_snapshot(nodes, ledger, Library)
        good = back_up(nodes, tmp_path)
        nodes.stop(3, signal.SIGTERM)
        nodes.programs[3] = BINARY
        nodes.start_again(3)
        wait_until(
            "node 3 reports its records", lambda: back_up(nodes, tmp_path / "other")["replica_warnings"], pause=1
        )

        created = nodes.attempt("backup", "create", str(tmp_path), "--keep-last", "1")
        warned = json.loads(created.stdout)
        [warning] = warned["replica_warnings"]
        assert (warning["stream"], warning["shards"]) == (ledger.stream, ["shardId-000000000000"])
        assert (warning["cause"], warned["partial"], warned["deleted"]) == ("hidden_records", False, [])
        listed = nodes.run("backup", "ls", str(tmp_path))
        assert [(it["id"], it["replica_warnings"]) for it in listed] == [(good["id"], []), (warned["id"], [warning])]
        verified = nodes.attempt("backup", "verify", str(tmp_path))
        restored = nodes.attempt(*restore_arguments(ledger, tmp_path, warned, "copy"))
        for ended in (created, verified, restored):
            assert ended.returncode == 0 and f"may lack records of stream {ledger.stream}" in ended.stderr, ended
        assert run_old(nodes, "backup", "verify", str(tmp_path))["damage"] == []


def await_standby(standby):
    """Returns its status when it has loaded a backup that began after this call."""
    begun = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() + 1))
    wait_until("a new backup is loaded", lambda: (standby.run("standby", "status")[0]["loaded_backup"] or "") > begun)
    return standby.run("standby", "status")[0]


def test_a_standby_with_the_hole_reports_it_and_is_complete_after_starting_over():
    with old_cluster(3) as source, running(1) as standby:
        standby.stop(1)
        standby.commands[0][standby.commands[0].index("--outgoing-dir") + 1] = str(source.delivered)
        standby.start_again(1)
        standby.run("stream", "delete", "ready", "--yes")
        ledger = create(source, is_topic=False)
        lead_with_hole(source, ledger, Library)
        location = (source.delivered / "backups").as_uri()
        source.run("backup", "schedule", "create", location, "--every", "1s")
        standby.insist("standby", "follow", location)
        assert await_standby(standby)["complete"]

        upgrade(source, source.ids)
        await_repair(source, ledger)
        source.put("ready", [("key", "after the repair")])
        status = await_standby(standby)
        [stale] = status["stale_streams"]
        assert (status["complete"], status["failure"], stale["stream"]) == (False, None, ledger.stream)
        assert "standby stop" in stale["why"]
        wait_until("`status` gives the remedy", lambda: any("standby stop" in it for it in problems(standby)))
        refused = standby.attempt("standby", "open")
        assert refused.returncode == 4 and ledger.stream in refused.stderr, refused

        standby.run("standby", "stop", "--yes")
        standby.insist("standby", "follow", location)
        assert await_standby(standby)["stale_streams"] == []
        assert standby.run("standby", "open")[0]["complete"]
        assert_has_all(standby, ledger, ledger.stream)
        assert values(tail(standby, "ready")) == ["after the repair"]
