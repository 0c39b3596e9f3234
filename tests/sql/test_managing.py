"""What an operator does to schedules: pausing them, restoring them, and deleting their records."""

from contextlib import closing

import pytest

from cluster import KEY, Cluster, eventually


@pytest.fixture
def node(tmp_path):
    with closing(Cluster(tmp_path, 1)) as started:
        for stream in ("orders", "counts"):
            started.run("stream", "create", stream, "--shards", "1")
        started.put("orders", [("k", {"n": 1})])
        for name in ("one", "other"):
            options = ["--every", "1s", "--from", "-3s", "--into", "counts"]
            started.run("sql", "schedule", "create", name, *options, "SELECT count(*) AS n FROM orders")
        yield started


def describe(node, name):
    return node.run("sql", "schedule", "describe", name)[0]


def test_a_restore_with_jobs_pauses_schedules_until_each_is_resumed(node, tmp_path_factory):
    place = str(tmp_path_factory.mktemp("backups"))
    node.run("stream", "delete", "ready", "--yes")
    node.run("backup", "create", place)
    with closing(Cluster(tmp_path_factory.mktemp("restored"), 1)) as restored:
        assert "thalweg sql schedule resume one" in restored.attempt("backup", "restore", place, "--with-jobs").stderr
        restored.start("sql", "worker")
        restored.run("sql", "schedule", "resume", "other")
        eventually(lambda: describe(restored, "other")["windows"] >= 3)
        paused = describe(restored, "one")
        assert (paused["health"]["state"], paused["windows"]) == ("paused", 0)
        assert restored.run("sql", "schedule", "pause", "other")[0]["state"] == "paused"
        assert "no schedule `third`" in restored.attempt("sql", "schedule", "pause", "third").stderr


def test_a_trim_and_a_deletion_name_the_schedules_that_lose_windows(node):
    assert "schedule" not in node.attempt("stream", "trim", "orders", "--before", "-1h", "--yes").stderr
    assert "schedule `one`" in node.attempt("stream", "trim", "orders", "--before", "now", "--yes").stderr
    assert "schedule `one`" in node.attempt("stream", "delete", "counts", "--yes").stderr


def test_windows_of_a_stream_that_was_made_again_are_lost_and_not_empty(node):
    node.run("stream", "delete", "orders", "--yes")
    node.run("stream", "create", "orders", "--shards", "1")
    node.start("sql", "worker")
    eventually(lambda: describe(node, "one")["windows"])
    assert describe(node, "one")["health"]["state"] == "lost-records"


def test_only_an_administrator_sees_schedules(tmp_path):
    with closing(Cluster(tmp_path, 1, KEY)) as node:
        node.run("stream", "create", "counts", "--shards", "1")
        node.put("ready", [("k", {"n": 1})])
        node.run("sql", "schedule", "create", "private", "--every", "1s", "--into", "counts", "SELECT n FROM ready")
        node.run("sql", "schedule", "pause", "private")
        assert "private" in node.attempt("status").stdout
        key = node.run("admin", "access-key", "create")[0]
        (tmp_path / "team").write_text(f"aws_access_key_id = {key['id']}\naws_secret_access_key = {key['secret']}\n")
        seen = node.attempt("status", "--credentials", str(tmp_path / "team"))
        assert (seen.returncode, "private" in seen.stdout) == (0, False)


def test_exported_schedules_work_in_an_empty_cluster_and_take_another_query(node, tmp_path_factory):
    node.run("stream", "create", "lines")
    node.run("put", "lines", "7;2026-12-20T06:36:38Z")
    options = ["--every", "1m", "--by", "c2", "--delay", "5s", "--into", "counts", "--csv", "lines"]
    node.run("sql", "schedule", "create", "of-csv", *options, "SELECT sum(c1) AS n\nFROM lines")
    node.run("sql", "schedule", "pause", "other")
    file = node.attempt("export").stdout
    with closing(Cluster(tmp_path_factory.mktemp("copy"), 1, KEY)) as copy:
        copy.run("apply", "-", given=file)
        assert copy.attempt("export").stdout == file
        assert copy.run("apply", "-", given=file) == []
        refused = copy.attempt("apply", "-", given=file.replace("count(*)", "sum(nothing)"))
        assert refused.returncode == 2
        assert f"line {file.splitlines().index('  one:') + 1}: schedule `one`" in refused.stderr
        assert len(copy.run("apply", "-", given=file.replace("count(*)", "sum(n)"))) == 2
        copy.put("orders", [("k", {"n": 42})])
        copy.start("sql", "worker")
        eventually(lambda: any('"n":42' in row["data"] for row in copy.records("counts")))


def test_a_worker_exits_when_its_secret_is_retired(tmp_path):
    """Its supervisor then restarts it with the rotated secret."""
    with closing(Cluster(tmp_path, 1, KEY)) as node:
        node.run("stream", "create", "counts", "--shards", "1")
        node.put("ready", [("k", {"n": 1})])
        query = "SELECT count(*) AS n FROM ready"
        node.run("sql", "schedule", "create", "totals", "--every", "1s", "--into", "counts", query)
        worker = node.start("sql", "worker")
        eventually(lambda: node.run("sql", "schedule", "describe", "totals")[0]["windows"])
        (tmp_path / "key").write_text(f"aws_access_key_id = {KEY[0]}\naws_secret_access_key = {'1' * 40}\n")
        assert worker.wait(timeout=120) != 0
