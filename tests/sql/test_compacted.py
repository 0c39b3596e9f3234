"""SQL reads only the uncompacted tail of a compacted topic, and refuses queries that need more."""

import psycopg
import pytest

from conftest import connect

RECENT = "SELECT count(*) AS n FROM prices WHERE _time >= now() - interval '15 minutes'"


@pytest.fixture(scope="module", autouse=True)
def prices(cluster):
    cluster.run("stream", "create", "prices", "--partitions", "2", "--kafka-setting", "cleanup.policy=compact")
    cluster.put("prices", [("a", {"price": 1}), ("a", {"price": 2})])
    yield
    cluster.run("stream", "delete", "prices", "--yes")


@pytest.mark.parametrize("options", [[], ["--no-pushdown"]])
def test_a_query_must_stay_within_the_compaction_window(cluster, options):
    assert cluster.run("sql", RECENT, *options) == [{"n": 2}]
    for query in ("SELECT * FROM prices", RECENT.replace("15", "16"), f"{RECENT} OR price = 1"):
        ended = cluster.attempt("sql", query, *options)
        assert (ended.returncode, ended.stdout) == (2, "")
        assert "add the condition _time >=" in ended.stderr


def test_the_listener_refuses_the_same_queries(listener):
    with connect(listener) as connection:
        with pytest.raises(psycopg.Error, match="is compacted"):
            connection.execute("SELECT * FROM prices")
        assert connection.execute(RECENT).fetchall() == [(2,)]


@pytest.mark.parametrize(
    ("source", "options", "remedy"),
    [
        ("prices", "--into ready --every 1h", "use shorter windows"),
        ("prices", "--into ready --every 1m --from oldest", "start the schedule later"),
        ("ready", "--into prices --every 1m", "a stream that is not compacted"),
    ],
)
def test_a_schedule_neither_reads_compacted_records_nor_writes_them(cluster, source, options, remedy):
    query = f"SELECT count(*) AS n FROM {source}"
    assert remedy in cluster.attempt("sql", "schedule", "create", "refused", query, *options.split()).stderr
