"""What a long-running service needs from its library: services.py THALWEG [AGENT OUT]...

All languages play each scenario at the same time, each with its own stream. SCENARIOS=a,b selects by parts of names.
"""

import hashlib
import json
import os
import random
import re
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from enum import Enum
from functools import partial
from itertools import pairwise
from pathlib import Path

from stage import ADDRESSES, AGENTS, Agent, Cluster, eventually

HOUR_MS = 3_600_000
# A library leaves a silent node after 3 s. The rest is for the interval between two records and for a new connection.
# The bound is too short for a library that waits twice.
PAUSE_SECONDS_MAX = 4.5
# A node that is cut off from its peers keeps sending heartbeats, and first has to notice its isolation.
CUT_OFF_PAUSE_SECONDS_MAX = 5.5
QUEUE = {"visibility_ms": 30_000, "max_receives": 0, "time_limit_ms": 0}
CREDENTIALS = Path(__file__).resolve().parent / "credentials"


class Feature(Enum):
    """What some client or agent lacks. `README.md` explains each entry."""

    KEY_BATCHES = "batches by key"
    QUEUE_CREATION = "automatic creation of a queue"
    GZIP_FOR_WORKERS = "compression of a worker's records"
    ONE_NODE_FOR_ALL_SHARDS = "producers and readers that use one node for all shards"
    REPEATED_FAILURES = "a failure that `close` repeats after another thread's `flush`"


LACKING = {
    "go": {Feature.REPEATED_FAILURES},
    "rust": {
        Feature.KEY_BATCHES,
        Feature.QUEUE_CREATION,
        Feature.GZIP_FOR_WORKERS,
        Feature.ONE_NODE_FOR_ALL_SHARDS,
        Feature.REPEATED_FAILURES,
    },
    "typescript": {Feature.REPEATED_FAILURES},
}
# The features whose checks the current scenario has left out, by language.
left_out = defaultdict(set)


def has(agent, feature):
    """The only way to exempt a language from a check, so that the summary never counts that check as passed."""
    if feature in LACKING.get(agent.name, ()):
        left_out[agent.name].add(feature)
        return False
    return True


def story(agent, worker, shard):
    """The events and the sizes of the batches of one shard."""
    return [one.get("kind") or one["records"] for one in agent.seen(worker, "shard", "batch") if one["shard"] == shard]


def deliver(agent, producer, worker, records):
    """Writes records, and waits until the worker has received them."""
    before = agent.stats(worker)["records"]
    agent.do("produce", producer, records=records)
    agent.wait_for(worker, "records", lambda count: count >= before + records)


def a_batch_waits_for_its_size_or_its_time(agent, _cluster, _together):
    agent.create(1)
    agent.send("work", "size", events=True, batch_records=50, batch_wait_ms=HOUR_MS)
    agent.wait("size", "shard")
    agent.do("produce", "steady", records=120, pause_ms=10)
    agent.wait("size", "handled", 100)
    agent.wait_for("size", "records", lambda count: count == 120)
    agent.do("stop", "size")
    assert story(agent, "size", 0) == ["assigned", 50, 50, 20, "revoked"], story(agent, "size", 0)

    agent.send("work", "time", events=True, batch_records=50, batch_wait_ms=2000)
    agent.wait("time", "shard")
    began = time.monotonic()
    agent.do("produce", "single", records=1)
    (batch,) = agent.wait("time", "batch")
    assert (batch["records"], batch["at"] >= began + 2) == (1, True), batch
    agent.do("stop", "time")


def a_batch_of_one_key_waits_for_its_own_size(agent, _cluster, _together):
    if not has(agent, Feature.KEY_BATCHES):
        return
    agent.create(1)
    agent.send("work", "worker", events=True, form="key_batches", batch_records=10, batch_wait_ms=HOUR_MS)
    agent.wait("worker", "shard")
    agent.do("produce", "full", records=37, keys=4, pause_ms=10)
    agent.wait("worker", "handled", 37)
    deliver(agent, "filling", "worker", 32)
    agent.do("stop", "worker")
    assert sorted(story(agent, "worker", 0)[1:-1]) == [2] * 16 + [9, 9, 9, 10], story(agent, "worker", 0)


def a_batch_is_flushed_at_a_split_and_a_revocation(agent, cluster, _together):
    agent.create(1)
    agent.send("work", "first", events=True, batch_records=500, batch_wait_ms=HOUR_MS)
    agent.wait("first", "shard")
    deliver(agent, "parent", "first", 7)
    cluster.command(f"stream split {agent.stream} 0")
    deliver(agent, "children", "first", 32)
    assert story(agent, "first", 0) == ["assigned", 7, "ended"], story(agent, "first", 0)

    agent.send("work", "second", events=True)
    moved = agent.wait("second", "shard")[0]["shard"]
    eventually("the revocation follows a batch", lambda: story(agent, "first", moved)[2:] == ["revoked"])
    agent.do("stop", "first")
    agent.do("stop", "second")
    assert (len(agent.seen("first", "handled")), agent.seen("second", "handled")) == (39, [])


def a_batch_that_exceeds_the_credit_does_not_wait(agent, _cluster, _together):
    agent.create(1)
    agent.send("work", "worker", batch_records=500, batch_wait_ms=HOUR_MS)
    agent.do("produce", "large", records=160, bytes=60_000)
    agent.wait("worker", "handled", 50)
    agent.do("stop", "worker")


def collecting_by_hand_continues_after_a_split(agent, cluster, _together):
    agent.create(1)
    agent.send("work", "first", events=True, form="collect")
    agent.do("produce", "parent", records=5)
    cluster.command(f"stream split {agent.stream} 0")
    agent.do("produce", "children", records=5)
    agent.wait("first", "handled", 10)
    agent.do("stop", "first")
    assert [story(agent, "first", shard)[-1] for shard in range(3)] == ["ended", "revoked", "revoked"]
    shards = json.loads(cluster.command(f"group describe g --stream {agent.stream} -o json"))["shards"]
    assert not any(shard["records_behind"] for shard in shards), shards


def a_paused_worker_keeps_its_shards_and_shows_its_lag(agent, _cluster, _together):
    agent.create(2)
    agent.send("work", "worker", events=True)
    agent.wait("worker", "shard", 2)
    agent.stats("worker", "pause")
    deliver(agent, "producer", "worker", 32)
    agent.wait_for("worker", "lag_ms", lambda lag: lag >= 1000)
    stats = agent.stats("worker")
    assert all([stats["buffered_bytes"], stats["node"], not stats.get("problem")]), stats
    assert not agent.seen("worker", "handled")

    agent.stats("worker", "resume", only=[1])
    written = [one for one in agent.seen("producer", "written") if one["shard"] == 1]
    assert {one["shard"] for one in agent.wait("worker", "handled", len(written))} == {1}
    agent.stats("worker", "resume")
    agent.wait("worker", "handled", 32)
    agent.wait_for("worker", "buffered_bytes", lambda count: count == 0)
    assert len(agent.seen("worker", "shard")) == 2
    stats = agent.stats("producer")
    assert (stats["records"], stats["failures"], stats["buffered_bytes"]) == (32, 0, 0), stats
    agent.do("stop", "worker")


def states(agent, cluster, group):
    """The conditions of a group, each with its reason."""
    health = json.loads(cluster.command(f"group describe {group} --stream {agent.stream} -o json"))["health"]
    return {condition["state"]: condition["reason"] for condition in health["conditions"]}


def only_a_stuck_worker_makes_its_group_late(agent, cluster, _together):
    agent.do("create_stream", "stream", shards=1)
    workers = {
        "batching": {"form": "batches", "batch_records": 500, "batch_wait_ms": HOUR_MS},
        "paused": {},
        "stuck": {"handle_ms": 25_000},
        "stuck-batch": {"form": "batches", "batch_records": 2, "batch_wait_ms": HOUR_MS, "handle_ms": 25_000},
    }
    if agent.name == "rust":
        # Only this library has a loop over batches. The loop receives a full batch, and acknowledges it later.
        workers["collecting"] = {"form": "collect", "batch_records": 2, "batch_wait_ms": HOUR_MS}
    for name, fields in workers.items():
        agent.do("create_group", f"group-{name}", group=name)
        agent.send("work", name, group=name, events=True, **fields)
        agent.wait(name, "shard")
    agent.stats("paused", "pause")
    agent.do("produce", "producer", records=2)
    eventually("the stuck worker is late", lambda: "late" in states(agent, cluster, "stuck"))
    eventually("the stuck batch handler is late", lambda: "late" in states(agent, cluster, "stuck-batch"))
    eventually("the paused worker is only paused", lambda: list(states(agent, cluster, "paused")) == ["paused"])
    for name in workers.keys() & {"batching", "collecting"}:
        assert states(agent, cluster, name) == {}, name
    agent.stats("paused", "resume")
    eventually("the resumed worker is well", lambda: not states(agent, cluster, "paused"))
    for name in workers:
        agent.do("stop", name)


def the_pause_of_a_shard_outlasts_its_splits(agent, cluster, _together):
    agent.create(1)
    agent.send("work", "worker", events=True)
    agent.wait("worker", "shard")
    agent.stats("worker", "pause", only=[0])
    for shard in (0, 1):
        cluster.command(f"stream split {agent.stream} {shard}")
    deliver(agent, "producer", "worker", 32)
    agent.wait_for("worker", "lag_ms", lambda lag: lag >= 500)
    assert not agent.seen("worker", "handled")
    agent.stats("worker", "resume", only=[0])
    agent.wait("worker", "handled", 32)
    agent.do("stop", "worker")


def a_queue_worker_reports_a_new_queue_and_can_be_paused(agent, _cluster, _together):
    agent.create(1)
    agent.send("work", "worker", form="shards", queue=QUEUE)
    agent.wait_for("worker", "node", bool)
    if has(agent, Feature.QUEUE_CREATION):
        eventually("the log has a warning", lambda: "created the queue" in agent.log.read_text())
    agent.stats("worker", "pause")
    agent.do("produce", "producer", records=3)
    time.sleep(1)
    assert not agent.seen("worker", "handled")
    agent.stats("worker", "resume")
    assert [one["receive_count"] for one in agent.wait("worker", "handled", 3)] == [1, 1, 1]
    agent.do("stop", "worker")


def records_behind(agent, cluster, group):
    shards = json.loads(cluster.command(f"group describe {group} --stream {agent.stream} -o json"))["shards"]
    return sum(shard["records_behind"] for shard in shards)


def a_busy_worker_acknowledges_and_lets_its_program_run(agent, cluster, _together):
    # A worker needs 20 s for these, which is longer than a node waits for a heartbeat.
    records = 400
    agent.do("create_stream", "stream", shards=1)
    agent.do("produce", "producer", records=records)
    for form in ("shards", "loop"):
        agent.do("create_group", f"group-{form}", group=form)
        agent.send("work", form, group=form, form=form, compute_ms=50, asynchronous=True)
        agent.wait(form, "handled", 20)
        agent.stats(form)
        eventually(
            "the cluster has an acknowledgement", lambda form=form: records_behind(agent, cluster, form) < records
        )
        assert len(agent.seen(form, "handled")) < records / 2, form
        agent.wait(form, "handled", records)
        assert not agent.stats(form)["retries"], form
        agent.do("stop", form)
        assert (len(agent.seen(form, "handled")), records_behind(agent, cluster, form)) == (records, 0), form


def a_busy_queue_worker_keeps_the_jobs_that_it_has_received(agent, _cluster, _together):
    agent.do("create_stream", "stream", shards=1)
    # The worker receives 16 jobs at once, which together take longer than their visibility.
    agent.do("produce", "producer", records=16)
    queue = {**QUEUE, "visibility_ms": 6000}
    agent.send("work", "busy", form="shards", queue=queue, compute_ms=500, asynchronous=True)
    agent.wait("busy", "handled")
    idle = agent.with_variables()
    idle.send("work", "idle", form="shards", queue=queue)
    eventually("all jobs have begun", lambda: len(agent.seen("busy", "handled") + idle.seen("idle", "handled")) >= 16)
    agent.do("stop", "busy")
    idle.end()
    handled = agent.seen("busy", "handled") + idle.events.get(f"{agent.stream}/idle", [])
    assert [one["receive_count"] for one in handled if one["event"] == "handled"] == [1] * 16, handled


def a_busy_reader_lets_its_program_run(agent, _cluster, _together):
    agent.do("create_stream", "stream", shards=1)
    agent.do("produce", "producer", records=100)
    agent.send("follow", "reader", records=100, compute_ms=50, asynchronous=True)
    agent.wait("reader", "read")
    answered = agent.stats("reader")["at"]
    assert answered < agent.wait("reader", "read", 100)[50]["at"]
    agent.wait("reader", "done")


def a_new_process_connects_with_a_small_share_of_a_core(agent, cluster, _together):
    # The agents' own timeouts are longer than the libraries' default.
    default = {"timeout_ms": 10_000}
    agent.create(1)
    cluster.command(f"put {agent.stream} --key k first")
    for name, action, event, fields in [
        ("creation", "create_group", "done", {"group": "other", **default}),
        ("producer", "produce", "written", {"records": 1}),
        ("reader", "follow", "read", {"records": 1, **default}),
        ("worker", "work", "handled", default),
        ("queue", "work", "handled", {"form": "shards", "queue": QUEUE, **default}),
    ]:
        slow = agent.with_variables()
        # Once the agent answers, its script has nothing left to build.
        slow.stats("nothing")
        # A running agent has a head start, so this is about as hard as a tenth of a core is for a new program.
        with slow.throttled(0.05):
            slow.send(action, name, **fields)
            slow.wait(name, event)
        assert not slow.stats(name).get("retries"), name
        slow.end()


def a_worker_that_has_died_of_its_handler_reports_a_problem(agent, cluster, _together):
    agent.create(1)
    agent.send("work", "stopped")
    deliver(agent, "producer", "stopped", 1)
    agent.do("stop", "stopped")
    assert not agent.stats("stopped").get("problem")

    cluster.command(f"put {agent.stream} --key k fail")
    for form in ("shards", "keys", "batches", "loop"):
        agent.send("work", form, form=form)
        agent.wait(form, "died")
        problem = agent.stats(form).get("problem") or ""
        assert problem.startswith("the worker has stopped"), (form, problem)
        # A library does not see the error in a program's own loop. Rust has a handler only for the form `keys`.
        is_own_loop = form == "loop" or (agent.name == "rust" and form != "keys")
        assert is_own_loop or "as told" in problem, (form, problem)


def close_repeats_a_failure_unless_flush_is_not_strict(agent, _cluster, _together):
    if not has(agent, Feature.REPEATED_FAILURES):
        return
    for name, fields, expected in [("default", {}, ["flush", "close"]), ("older", {"strict_flush": False}, ["flush"])]:
        agent.do("flush_elsewhere", name, **fields)
        assert [one["call"] for one in agent.seen(name, "raised")] == expected, name


def every_library_reads_the_same_credentials_files(agent, cluster, together):
    """Comes last, because the node then requires the key."""
    rows = [line.split("\t") for line in (CREDENTIALS / "expected.tsv").read_text().splitlines()]
    key = rows[0][1:]
    given = cluster.folder / "key.json"
    together(lambda: given.write_text(json.dumps({"id": key[0], "secret": key[1]})))
    together(lambda: cluster.kill(1))
    together(lambda: cluster.start(1, changed={"auth": "required", "access-key-file": given}))
    for name in [name for name, *its_key in rows if its_key == key]:
        other = agent.with_variables(THALWEG_CREDENTIALS=str(CREDENTIALS / name))
        other.do("create_stream", name, stream=f"{agent.stream}-{name}", shards=1)
        other.end()


def nothing_is_read_before_a_future_start(agent, _cluster, _together):
    agent.do("create_stream", "stream", shards=1)
    start = int(time.time()) + 10
    agent.send("follow", "reader", records=1, start_ms=start * 1000)
    agent.do("produce", "early", records=20, pause_ms=100)
    time.sleep(start + 0.1 - time.time())
    agent.do("produce", "late", records=1)
    assert "/late" in agent.wait("reader", "read")[0]["data"]


def a_producer_names_the_quota_that_delays_it(agent, cluster, _together):
    agent.create(1)
    cluster.command(f"quota set {agent.name} --prefix {agent.stream} --write-rate 10KiB")
    agent.send("produce", "producer", records=12, bytes=60_000, timeout_ms=HOUR_MS, pause_ms=200, close_ms=8000)
    agent.wait_for("producer", "problem", lambda problem: f"quota `{agent.name}`" in (problem or ""))
    agent.wait("producer", "done")
    last = agent.seen("producer", "failed")[-1]
    assert "quota" in last["message"], last


def put_a_large_file(cluster):
    lines = cluster.folder / "lines"
    lines.write_text("".join(f"{random.randbytes(1000).hex()}\n" for _ in range(5000)))
    cluster.command("stream create file --shards 16")
    cluster.command(f"put file --file {lines}")
    # Unlike the Rust agent's records, this one is still large when it is compressed.
    line = random.randbytes(500_000).hex()
    lines.write_text(line)
    cluster.slow_down(125_000)
    cluster.command("stream create record --shards 1")
    cluster.command(f"put record --file {lines}")
    assert line in cluster.command("tail record --from oldest --limit 1")


def records_are_compressed_in_both_directions(agent, cluster, together):
    def work():
        agent.send("work", "worker")
        assert [one["data"] for one in agent.wait("worker", "handled", 201)[1:]] == written
        agent.do("stop", "worker")

    agent.create(1)
    before = cluster.agent_bytes()
    together(lambda: None)
    agent.do("produce", "small", records=1)
    agent.do("produce", "producer", records=200, bytes=50_000)
    agent.do("follow", "reader", records=201)
    written = [f"{agent.stream}/producer {number}" for number in range(200)]
    assert [one["data"] for one in agent.seen("reader", "read")[1:]] == written
    worker_compresses = has(agent, Feature.GZIP_FOR_WORKERS)
    if worker_compresses:
        work()
    # That is a third of one uncompressed transfer, for three transfers in all languages.
    together(lambda: print(f"  bytes on the network: {cluster.agent_bytes() - before}"))
    assert cluster.agent_bytes() - before < 3_300_000
    together(lambda: None)
    if not worker_compresses:
        work()


def a_slow_line_fails_no_record_and_loses_no_connection(agent, cluster, together):
    # The agent's records would be compressed to nothing.
    agent = agent.with_variables(THALWEG_COMPRESSION="none")
    agent.create(1)
    together(lambda: cluster.slow_down(250_000))
    agent.do("produce", "producer", records=2500, bytes=2000, timeout_ms=12_000)
    stats = agent.stats("producer")
    assert (stats["records"], stats["failures"], stats["retries"]) == (2500, 0, 0), stats
    # This record takes longer to arrive than a node may be silent.
    agent.stream += "-large"
    agent.create(1)
    agent.do("produce", "large", records=1, bytes=1_000_000)
    agent.send("work", "worker")
    agent.do("follow", "reader", records=1)
    agent.wait("worker", "handled")
    assert [agent.stats(name)["retries"] for name in ("large", "reader", "worker")] == [0, 0, 0], agent.stats("large")
    agent.do("stop", "worker")
    together(partial(put_a_large_file, cluster))
    together(lambda: cluster.slow_down(None))


def a_producer_outlasts_a_long_outage_or_closes_in_time(agent, cluster, together):
    agent.create(1)
    together(lambda: cluster.kill(1))
    began = time.monotonic()
    agent.send("produce", "patient", records=10, timeout_ms=HOUR_MS)
    agent.do("produce", "hasty", records=10, timeout_ms=HOUR_MS, close_ms=500)
    assert (len(agent.seen("hasty", "failed")), time.monotonic() < began + PAUSE_SECONDS_MAX) == (10, True)
    time.sleep(began + 62 - time.monotonic())
    stats = agent.stats("patient")
    assert all([stats["buffered_bytes"], not stats["failures"]]), stats
    assert all([stats["problem"], stats["retries"]]), stats
    together(lambda: cluster.start(1))
    agent.wait("patient", "written", 10)


def survive(agent, cluster, together, seconds, *, agents_too):
    """Cuts each node off in turn, so that every client is hit. Returns the longest pause of each client."""
    agent.create(1)
    records = 3 * len(ADDRESSES) * (seconds + 5)
    clients = {"producer": "written", "worker": "handled", "queue": "handled", "reader": "read"}
    agent.send("work", "worker")
    agent.send("work", "queue", form="shards", queue=QUEUE)
    agent.send("follow", "reader", records=records + 1)
    agent.do("produce", "first", records=1)
    for name in ("worker", "queue", "reader"):
        agent.wait(name, clients[name])
    # A stream that was created just after a restart may still lack a replica, and would then lose its quorum.
    together(lambda: len(cluster.numbers) == 1 or cluster.command("stream check --wait 50s"))
    agent.send("produce", "producer", records=records, pause_ms=333, timeout_ms=30_000)
    agent.wait("producer", "written", 5)
    for node in ADDRESSES:
        for is_up, lasts in ((False, seconds), (True, 5)):
            together(partial(cluster.connect, node, is_up, agents_too=agents_too))
            time.sleep(lasts)
            if not is_up and not agents_too:
                # Acknowledgements have a connection of their own, which has to leave the node too.
                agent.wait_for("queue", "buffered_bytes", lambda count: count == 0)
    agent.wait("producer", "done")
    assert not agent.seen("producer", "failed"), agent.seen("producer", "failed")[0]
    assert len({one["data"] for one in agent.wait("reader", "read", records + 1)}) == records + 1
    agent.do("stop", "worker")
    agent.do("stop", "queue")
    times = {name: [one["at"] for one in agent.seen(name, kind)[1:]] for name, kind in clients.items()}
    gaps = {name: round(max(b - a for a, b in pairwise([*at, times["producer"][-1]])), 1) for name, at in times.items()}
    print(f"  {agent.name}, longest pauses in seconds: {gaps}\n", end="", flush=True)
    return gaps


def clients_leave_a_silent_address_within_seconds(agent, cluster, together):
    """With a single node, the pauses include no election."""
    gaps = survive(agent, cluster, together, 10, agents_too=True)
    assert max(gaps.values()) < PAUSE_SECONDS_MAX, gaps


def clients_leave_a_silent_node(agent, cluster, together):
    gaps = survive(agent, cluster, together, 10, agents_too=True)
    assert max(gaps.values()) < PAUSE_SECONDS_MAX, gaps


def clients_of_one_name_leave_a_node_that_is_cut_off(agent, cluster, together):
    # The fault also outlasts the 10 s after which the node reports that it is not ready.
    gaps = survive(agent, cluster, together, 18, agents_too=False)
    assert max(gaps.values()) < CUT_OFF_PAUSE_SECONDS_MAX, gaps


def a_queue_worker_that_knows_only_the_name_leaves_a_silent_node(agent, cluster, together):
    """Comes first, because other calls would teach the Rust client the addresses of the nodes."""
    cluster.command(f"stream create {agent.stream} --shards 1")
    agent.send("work", "queue", form="shards", queue=QUEUE)
    cluster.command(f"put {agent.stream} --key k first")
    agent.wait("queue", "handled")
    together(lambda: cluster.connect(1, False, agents_too=True))
    try:
        cluster.command(f"put {agent.stream} --key k second", host="node-2.test")
        eventually("the second job runs", lambda: agent.seen("queue", "handled")[-1]["data"] == "second", seconds=20)
    finally:
        together(lambda: cluster.connect(1, True, agents_too=True))
    agent.do("stop", "queue")


def clients_use_the_node_in_their_zone_while_they_can_reach_it(agent, cluster, together):
    agent = agent.with_variables(THALWEG_ZONE="zone-2", THALWEG_ENDPOINT=f"node-1.test:{cluster.port}")
    agent.create(1)
    agent.send("work", "worker")
    agent.send("follow", "reader", records=40)
    agent.send("produce", "producer", records=40, pause_ms=250)
    uses_one_node = has(agent, Feature.ONE_NODE_FOR_ALL_SHARDS)
    for name in ("producer", "reader", "worker") if uses_one_node else ("worker",):
        agent.wait_for(name, "node", lambda node: (node or "").startswith(("node-2.", f"127.0.{AGENTS}.2:")))
        assert not agent.stats(name)["retries"], name
    together(cluster.links[AGENTS, 2].is_up.clear)
    try:
        cluster.command(f"put {agent.stream} --key k elsewhere", caller=1)
        eventually("the worker continues", lambda: any(one["key"] == "k" for one in agent.seen("worker", "handled")))
        if uses_one_node:
            agent.wait("producer", "written", 40)
        together(lambda: None)
    finally:
        cluster.links[AGENTS, 2].is_up.set()
    agent.wait("producer", "written", 40)
    agent.wait("reader", "done")
    agent.do("stop", "worker")


def a_frozen_node_delays_its_zone_once_and_no_other_zone(agent, cluster, together):
    endpoints = ",".join(f"node-{node}.test:{cluster.port}" for node in (1, 2))
    healthy, hit = (agent.with_variables(THALWEG_ZONE=f"zone-{node}", THALWEG_ENDPOINT=endpoints) for node in (1, 2))
    agent.create(2)
    for name, member in (("healthy", healthy), ("hit", hit)):
        member.send("work", name, events=True)
        member.wait(name, "shard")
    together(lambda: cluster.nodes[2].send_signal(signal.SIGSTOP))
    try:
        # The node misses the reports of all members for longer than it reserves their shards.
        time.sleep(12)
        stats = hit.stats("hit")
        assert (stats["retries"], bool(stats["node"])) == (1, True), stats
    finally:
        cluster.nodes[2].send_signal(signal.SIGCONT)
    hit.wait_for("hit", "node", lambda node: (node or "").startswith(("node-2.", f"127.0.{AGENTS}.2:")))
    assert hit.stats("hit")["retries"] == 1, "the planned return counts as a failure"
    agent.do("produce", "producer", records=32)
    healthy.wait("healthy", "handled")
    assert "lost" not in [one["kind"] for one in healthy.seen("healthy", "shard")]
    healthy.do("stop", "healthy")
    hit.do("stop", "hit")


def no_client_looks_healthy_during_an_outage(agent, cluster, together):
    agent.create(1)
    agent.send("work", "worker")
    agent.send("follow", "reader", records=2)
    deliver(agent, "first", "worker", 1)
    agent.wait("reader", "read")
    together(lambda: [cluster.kill(node) for node in (2, 3)])
    agent.send("produce", "producer", records=1, timeout_ms=HOUR_MS)
    time.sleep(16)
    # The remaining node sends its clients away twice in this time.
    samples = []
    for _ in range(24):
        samples += [name for name in ("producer", "worker", "reader") if not agent.stats(name).get("problem")]
        time.sleep(0.25)
    together(lambda: cluster.start(2, 3))
    assert not samples, samples
    agent.wait("reader", "done")
    agent.wait_for("worker", "problem", lambda problem: not problem)
    agent.do("stop", "worker")


def clients_name_a_shard_without_a_quorum(agent, cluster, together):
    cluster.command(f"stream create {agent.stream} --shards 3 --replication 1")
    agent.do("create_group", "group")
    agent.do("create_group", "other", group="other")
    agent.send("work", "worker", events=True)
    agent.send("follow", "reader", records=32)
    agent.send("work", "queue", form="shards", queue=QUEUE)
    agent.wait("worker", "shard", 3)
    agent.wait_for("queue", "node", bool)
    together(lambda: cluster.kill(3))
    agent.send("work", "late", group="other")
    agent.send("produce", "producer", records=32, keys=32, timeout_ms=HOUR_MS)
    for name in ("worker", "late", "queue", "reader"):
        agent.wait_for(name, "problem", lambda problem: "shardId-" in (problem or ""))
    agent.wait_for("producer", "problem", bool)
    assert "is waiting" in agent.log.read_text()
    together(lambda: cluster.start(3))
    agent.wait("reader", "done")
    for name in ("worker", "late", "queue"):
        agent.wait(name, "handled", 32)
        agent.wait_for(name, "problem", lambda problem: not problem)
        agent.do("stop", name)


def a_shard_without_a_quorum_delays_only_its_own_records(agent, cluster, together):
    def shard_of(name, number):
        key = f"{agent.stream}/{name}-{number % 50}".encode()
        return int(hashlib.md5(key, usedforsecurity=False).hexdigest(), 16) * 3 >> 128

    def written():
        return {one["n"] for one in agent.seen("patient", "written")}

    cluster.command(f"stream create {agent.stream} --shards 3 --replication 1")
    # On a busy machine, a JVM needs longer for its first connection than the short timeout.
    agent.do("produce", "first", records=1)
    together(lambda: cluster.kill(3))
    # This producer outlasts its timeout.
    agent.do("produce", "hasty", records=300, keys=50, pause_ms=40, timeout_ms=8000)
    lost = {shard_of("hasty", one["n"]): one for one in agent.seen("hasty", "failed")}
    assert len(lost) == 1, lost
    together(lambda: None)
    # The waiting records of this one exceed what a new producer admits.
    agent.send("produce", "patient", records=1000, keys=50, bytes=8000, pause_ms=2, timeout_ms=120_000)
    healthy = {number for number in range(1000) if shard_of("patient", number) not in lost}
    eventually("the other shards confirm", lambda: written() == healthy)
    assert agent.stats("patient")["problem"]
    # A new call repeats the stalled requests, long after the other shards have forgotten them.
    together(lambda: [cluster.links[AGENTS, node].is_up.clear() for node in ADDRESSES])
    time.sleep(4)
    together(lambda: [cluster.links[AGENTS, node].is_up.set() for node in ADDRESSES])
    together(lambda: cluster.start(3))
    agent.wait("patient", "written", 1000)
    stored = re.findall(r"/patient (\d+)", cluster.command(f"tail {agent.stream} --from oldest --until now"))
    assert sorted(map(int, stored), key=lambda n: n % 50) == sorted(range(1000), key=lambda n: n % 50)


# By the number of nodes.
SCENARIOS = {
    1: [
        a_batch_waits_for_its_size_or_its_time,
        a_batch_of_one_key_waits_for_its_own_size,
        a_batch_is_flushed_at_a_split_and_a_revocation,
        a_batch_that_exceeds_the_credit_does_not_wait,
        collecting_by_hand_continues_after_a_split,
        a_paused_worker_keeps_its_shards_and_shows_its_lag,
        only_a_stuck_worker_makes_its_group_late,
        the_pause_of_a_shard_outlasts_its_splits,
        a_queue_worker_reports_a_new_queue_and_can_be_paused,
        nothing_is_read_before_a_future_start,
        a_producer_names_the_quota_that_delays_it,
        records_are_compressed_in_both_directions,
        a_slow_line_fails_no_record_and_loses_no_connection,
        clients_leave_a_silent_address_within_seconds,
        a_producer_outlasts_a_long_outage_or_closes_in_time,
        a_busy_worker_acknowledges_and_lets_its_program_run,
        a_busy_queue_worker_keeps_the_jobs_that_it_has_received,
        a_busy_reader_lets_its_program_run,
        a_new_process_connects_with_a_small_share_of_a_core,
        a_worker_that_has_died_of_its_handler_reports_a_problem,
        close_repeats_a_failure_unless_flush_is_not_strict,
        every_library_reads_the_same_credentials_files,
    ],
    3: [
        a_queue_worker_that_knows_only_the_name_leaves_a_silent_node,
        clients_use_the_node_in_their_zone_while_they_can_reach_it,
        a_frozen_node_delays_its_zone_once_and_no_other_zone,
        no_client_looks_healthy_during_an_outage,
        clients_name_a_shard_without_a_quorum,
        a_shard_without_a_quorum_delays_only_its_own_records,
        clients_leave_a_silent_node,
        clients_of_one_name_leave_a_node_that_is_cut_off,
    ],
}


def play(scenario, number, cluster, barrier, agent):
    def together(action):
        """Performs the action once, when all languages have come here."""
        if barrier.wait() == 0:
            action()
        barrier.wait()

    agent.stream = f"{agent.name}-{number:02}"
    try:
        scenario(agent, cluster, together)
    except threading.BrokenBarrierError:
        return False
    except Exception:  # noqa: BLE001 (the other languages must not wait for this one)
        barrier.abort()
        print(
            f"{scenario.__name__}, {agent.name}: {traceback.format_exc()}{agent.log.read_text()[-1500:]}",
            file=sys.stderr,
        )
        return False
    return True


def summary(agents, ended_well):
    """A language passes a scenario only if it has played all of it."""
    failed = [agent.name for agent, is_well in zip(agents, ended_well, strict=True) if not is_well]
    passed = [agent.name for agent in agents if agent.name not in failed and agent.name not in left_out]
    parts = [f"{len(passed)} of {len(agents)} passed"]
    parts += [f"{name} failed" for name in failed]
    for name, features in left_out.items():
        parts += [f"not applicable to {name}: {one.value}" for one in features]
    return "; ".join(parts)


def main():
    words = os.environ.get("SCENARIOS", "").split(",")
    results = []
    for size, scenarios in SCENARIOS.items():
        chosen = [(number, one) for number, one in enumerate(scenarios) if any(word in one.__name__ for word in words)]
        if not chosen:
            continue
        with ThreadPoolExecutor(5) as pool, tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            cluster = Cluster(sys.argv[1], Path(folder), stack, size)
            agents = list(map(partial(Agent, cluster), sys.argv[2::2], sys.argv[3::2]))
            for number, scenario in chosen:
                left_out.clear()
                ended_well = list(
                    pool.map(partial(play, scenario, number, cluster, threading.Barrier(len(agents))), agents)
                )
                print(f"{scenario.__name__}: {summary(agents, ended_well)}", flush=True)
                results += ended_well
    sys.exit(not all(results))


main()
