"""Queries and schedules on three nodes, while shards change and processes are killed."""

import json
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from cluster import Cluster, eventually

KEYS = 10
PER_KEY = "SELECT _key AS key, count(*) AS n, count(DISTINCT nth) AS different, max(nth) AS last FROM {} GROUP BY 1"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    started = Cluster(tmp_path_factory.mktemp("nodes"), 3)
    try:
        yield started
    finally:
        started.close()


class Writer:
    """Writes a record for each key, round after round, while it is entered. `nth` counts the rounds from 1."""

    def __init__(self, nodes, stream):
        self.nodes, self.stream, self.rounds, self.stop = nodes, stream, 0, threading.Event()
        nodes.run("stream", "create", stream, "--shards", "2")
        self.write()

    def write(self):
        self.nodes.put(self.stream, [(f"key-{key}", {"nth": self.rounds + 1}) for key in range(KEYS)])
        self.rounds += 1

    def __enter__(self):
        def run():
            while not self.stop.wait(0.1):
                self.write()

        self.running = ThreadPoolExecutor().submit(run)
        return self

    def __exit__(self, *_):
        self.stop.set()
        self.running.result()


def scale(nodes, stream, shards):
    eventually(lambda: nodes.attempt("stream", "scale", stream, "--shards", str(shards)).returncode == 0)


def describe(nodes, name):
    return nodes.run("sql", "schedule", "describe", name)[0]


def wait_for_window_after(nodes, name, moment):
    every = timedelta(milliseconds=describe(nodes, name)["every_ms"])
    eventually(lambda: datetime.fromisoformat(describe(nodes, name)["next_window_end"]) - every > moment)


def rows(nodes, stream):
    return [json.loads(record["data"]) for record in nodes.records(stream)]


def test_a_query_has_each_record_once_while_shards_split_and_merge(nodes):
    with Writer(nodes, "changing") as writer, ThreadPoolExecutor() as threads:
        changing = threads.submit(lambda: [scale(nodes, "changing", shards) for shards in (4, 3, 6, 3)])
        queries = 0
        while not changing.done() or queries < 3:
            acknowledged, found = writer.rounds, nodes.run("sql", PER_KEY.format("changing"))
            assert len(found) == KEYS
            assert all(key["n"] == key["different"] == key["last"] >= acknowledged for key in found), found
            queries += 1
        changing.result()


def test_a_filtered_tail_goes_on_at_another_node(nodes):
    with Writer(nodes, "followed") as writer, ThreadPoolExecutor() as threads:
        following = threads.submit(
            nodes.run, "tail", "followed", "--from", "trim-horizon", "--where", "_key = 'key-3'", "-n", "24"
        )
        for nth in range(3):
            eventually(lambda nth=nth: writer.rounds >= 5 + 6 * nth)
            nodes.restart(nth)
        assert [json.loads(record["data"])["nth"] for record in following.result()] == list(range(1, 25))


def test_the_windows_have_each_record_once_while_nodes_and_workers_die(nodes):
    nodes.run("stream", "create", "counts")
    with Writer(nodes, "counted") as writer:
        nodes.run(
            "sql",
            "schedule",
            "create",
            "count",
            "--every",
            "2s",
            "--from",
            "-30s",
            "--into",
            "counts",
            PER_KEY.format("counted"),
        )
        workers = [nodes.start("sql", "worker") for _ in range(2)]
        for nth in range(3):
            wait_for_window_after(nodes, "count", datetime.now(UTC))
            nodes.restart(nth)
            scale(nodes, "counts" if nth == 1 else "counted", 3 + nth // 2)
            workers.pop(0).kill()
            workers.append(nodes.start("sql", "worker"))
    wait_for_window_after(nodes, "count", datetime.now(UTC))
    for worker in workers:
        worker.terminate()
        assert worker.wait() == 0
    written = rows(nodes, "counts")
    order = [(row["window_end"], row["key"]) for row in written]
    assert order == sorted(set(order))
    assert sum(row["n"] for row in written) == KEYS * writer.rounds
    nodes.run("sql", "schedule", "delete", "count", "--yes")


def test_a_worker_that_is_paused_within_a_window_writes_no_row_twice(nodes):
    Writer(nodes, "one")
    nodes.run("stream", "create", "many")
    query = (
        "SELECT n FROM (SELECT DISTINCT nth FROM one) AS once, generate_series(1, 20000) AS numbers (n) ORDER BY n DESC"
    )
    nodes.run("sql", "schedule", "create", "many", "--every", "10s", "--from", "-20s", "--into", "many", query)
    paused = nodes.start("sql", "worker")
    nodes.run("tail", "many", "--from", "trim-horizon", "-n", "1")
    paused.send_signal(signal.SIGSTOP)
    other = nodes.start("sql", "worker")
    eventually(lambda: describe(nodes, "many")["rows"] == 20_000)
    for worker in (paused, other):
        worker.send_signal(signal.SIGCONT)
        worker.terminate()
        worker.wait()
    assert [row["n"] for row in rows(nodes, "many")] == list(range(20_000, 0, -1))
    nodes.run("sql", "schedule", "delete", "many", "--yes")


def test_a_schedule_that_catches_up_starves_no_other(nodes):
    nodes.run("stream", "create", "turns")
    for name, since in (("late", "-20h"), ("punctual", "-1s")):
        create = ["sql", "schedule", "create", name, "--every", "1s", "--from", since, "--into", "turns"]
        nodes.run(*create, "SELECT count(*) FROM ready")
    assert describe(nodes, "late")["health"]["state"] == "no-workers"
    worker = nodes.start("sql", "worker", "--concurrency", "1")
    eventually(lambda: describe(nodes, "punctual")["windows"] >= 2)
    worker.terminate()
    worker.wait()
    late = describe(nodes, "late")
    assert late["health"]["records_done"] == late["windows"] >= 1
    listed = json.loads(nodes.attempt("status").stdout)["readers"]
    (conditions,) = [reader["health"]["conditions"] for reader in listed if reader["name"] == "late"]
    assert "late" in [condition["state"] for condition in conditions]
    for name in ("late", "punctual"):
        nodes.run("sql", "schedule", "delete", name, "--yes")


def test_a_window_whose_records_were_trimmed_is_counted_as_lost_and_gives_no_row(nodes):
    for stream in ("cut", "cut-counts"):
        nodes.run("stream", "create", stream)
    nodes.put("cut", [("k", {"n": 1})])
    create = ["sql", "schedule", "create", "cut", "--every", "1h", "--from", "-3h", "--into", "cut-counts"]
    nodes.run(*create, "SELECT count(*) AS n FROM cut")
    nodes.run("stream", "trim", "cut", "--before", "now", "--yes")
    worker = nodes.start("sql", "worker")
    eventually(lambda: describe(nodes, "cut")["expired_windows"] >= 3)
    worker.terminate()
    worker.wait()
    assert (describe(nodes, "cut")["health"]["state"], rows(nodes, "cut-counts")) == ("lost-records", [])
    nodes.run("sql", "schedule", "delete", "cut", "--yes")


def test_windows_slide_and_wait_for_late_records(nodes):
    for stream in ("events", "slid", "timed"):
        nodes.run("stream", "create", stream)
    now = int(time.time())
    nodes.put("events", [("k", {"at": at}) for at in (now - 3, now - 3, now - 3_600)])
    count = "SELECT count(*) AS n, now() AS ended FROM events HAVING count(*) > 0"
    create = ["sql", "schedule", "create", count, "--every", "4s", "--from", "-20s"]
    nodes.run(*create[:3], "slid", *create[3:], "--into", "slid", "--over", "12s")
    nodes.run(*create[:3], "timed", *create[3:], "--into", "timed", "--by", "at", "--delay", "12s")
    arrived = datetime.fromisoformat(nodes.records("events")[0]["arrived"])
    worker = nodes.start("sql", "worker")
    wait_for_window_after(nodes, "slid", arrived + timedelta(seconds=12))
    wait_for_window_after(nodes, "timed", arrived)
    worker.terminate()
    assert [row["n"] for row in rows(nodes, "slid")] == [3, 3, 3]
    (timed,) = rows(nodes, "timed")
    ends = [datetime.fromisoformat(timed[name]).timestamp() for name in ("window_end", "ended")]
    assert (timed["n"], ends) == (2, [(now - 3) // 4 * 4 + 4] * 2)


def test_windows_go_by_the_time_of_the_producer_if_asked(nodes):
    for stream in ("stamped", "by-stamp"):
        nodes.run("stream", "create", stream)
    now = int(time.time())
    objects = [{"data": '{"n": 1}', "producer_time_ms": at * 1_000} for at in (now - 3, now - 3, now - 3_600)]
    nodes.run("put", "stamped", "--input", "json", given="".join(json.dumps(it) + "\n" for it in objects))
    count = "SELECT sum(n) AS n FROM stamped HAVING count(*) > 0"
    timing = ["--every", "4s", "--from", "-20s", "--by", "_producer_time", "--delay", "12s"]
    nodes.run("sql", "schedule", "create", "by-stamp", count, "--into", "by-stamp", *timing)
    worker = nodes.start("sql", "worker")
    wait_for_window_after(nodes, "by-stamp", datetime.fromisoformat(nodes.records("stamped")[0]["arrived"]))
    worker.terminate()
    (window,) = rows(nodes, "by-stamp")
    assert (window["n"], datetime.fromisoformat(window["window_end"]).timestamp()) == (2, (now - 3) // 4 * 4 + 4)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (["SELECT random() FROM ready"], "must be deterministic"),
        (["SELECT status FROM ready"], "--columns"),
        (["SELECT 1"], "must read a stream"),
        (["SELECT count(*) FROM ready", "--delay", "1s"], "--by"),
        (["SELECT count(*) FROM ready", "--over", "1d"], "would expire"),
        (["SELECT count(*) FROM ready", "--over", "1s"], "not be shorter"),
    ],
)
def test_a_schedule_that_cannot_work_is_refused_at_once(nodes, options, said):
    nodes.attempt("stream", "create", "unused")
    ended = nodes.attempt("sql", "schedule", "create", "wrong", "--every", "1m", "--into", "unused", *options)
    assert (ended.returncode, said in ended.stderr) == (2, True), ended.stderr
