"""The clients of Postgres ask with their own access keys."""

import os
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import psycopg
import pytest

from cluster import KEY, eventually
from conftest import connect

ENDLESS = "SELECT count(*) FROM range(1000000000000000) WHERE value % 7 = 9"


def test_a_driver_gets_typed_rows_for_parameters(listener, orders):
    query = "SELECT id, total, isGift, tags, _time FROM orders WHERE _key = %s AND id >= %s AND _time < %s ORDER BY id"
    with connect(listener, autocommit=False) as connection:
        text = connection.execute(query, ["customer-7", 0, datetime.now(UTC)]).fetchall()
        assert connection.execute(query, ["customer-7", 0, datetime.now(UTC)], binary=True).fetchall() == text
        assert connection.execute(query, ["' OR ''='", 0, datetime.now(UTC)]).fetchall() == []
    assert len(text) == sum(record["partition_key"] == "customer-7" for record in orders)
    assert [type(value) for value in text[0]] == [int, float, bool, list, datetime]


def test_a_prepared_statement_sees_new_records(cluster, listener):
    cluster.run("stream", "create", "growing")
    with connect(listener) as connection:
        for count in range(3):
            assert connection.execute("SELECT count(*) FROM growing", prepare=True).fetchone() == (count,)
            cluster.put("growing", [("k", "text")])


def test_a_user_reads_only_what_the_key_may_read(cluster, listener):
    (made,) = cluster.run("admin", "access-key", "create", "--allow", "read", "--streams", "customers")
    with connect(listener, (made["id"], made["secret"])) as connection:
        assert connection.execute("SELECT count(*) FROM customers").fetchone() == (40,)
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            connection.execute("SELECT count(*) FROM orders")
        shown = connection.execute(
            "SELECT DISTINCT table_name FROM information_schema.columns WHERE table_schema = 'public'"
        )
        assert shown.fetchall() == [("customers",)]
    # The listener itself runs with the operator's key in its environment.
    with pytest.raises(psycopg.OperationalError, match="rejected this access key"):
        connect(listener, (KEY[0], "another"))


@pytest.mark.parametrize("prepare", [False, True])
@pytest.mark.parametrize(
    "statement",
    [
        "COPY (SELECT 1) TO 'copied.csv'",
        "CREATE EXTERNAL TABLE files STORED AS CSV LOCATION 'queries.sql'",
        "SET datafusion.runtime.memory_limit = '1K'",
        "DECLARE kept CURSOR FOR SELECT 1 AS n INTO kept",
        "INSERT INTO orders (id) VALUES (1)",
    ],
)
def test_no_statement_changes_the_listener_or_reaches_its_files(listener, statement, prepare):
    with connect(listener) as connection:
        with pytest.raises(psycopg.ProgrammingError):
            connection.execute(statement, prepare=prepare)
        assert connection.execute("SELECT 1").fetchone() == (1,)


@pytest.mark.parametrize("prepare", [False, True])
def test_a_query_that_is_cancelled_ends_and_leaves_its_connection(listener, prepare):
    with connect(listener) as connection, ThreadPoolExecutor() as threads:
        running = threads.submit(connection.execute, ENDLESS, prepare=prepare)
        # The query has begun by then.
        with pytest.raises(TimeoutError):
            running.result(2)
        eventually(lambda: connection.cancel_safe() or running.done())
        assert isinstance(running.exception(), psycopg.errors.QueryCanceled)
        assert connection.execute("SELECT 1").fetchall() == [(1,)]


def test_a_query_ends_with_its_connection(listener):
    with connect(listener) as connection, socket.socket(fileno=os.dup(connection.fileno())) as same:
        connection.pgconn.send_query(ENDLESS.encode())
        same.shutdown(socket.SHUT_WR)
        same.settimeout(60)
        while same.recv(4096):
            pass
        connection.pgconn.finish()


@pytest.mark.skipif(not shutil.which("psql") and not os.environ.get("CI"), reason="needs psql")
def test_psql_lists_describes_and_asks(listener):
    def psql(command):
        settings = f"{listener} user={KEY[0]} password={KEY[1]}"
        return subprocess.run(
            ["psql", "-XAt", settings, "-c", command], check=True, stdout=subprocess.PIPE, text=True
        ).stdout

    assert "public|orders|table" in psql(r"\dt")
    assert "isgift|boolean" in psql(r"\d orders")
    assert psql("SELECT count(*) FROM orders WHERE _data ->> 'customer' = _key") == "2000\n"


@pytest.mark.parametrize("prepare", [False, True])
def test_a_statement_ends_at_its_timeout(listener, prepare):
    with connect(listener) as connection:
        connection.execute("SET statement_timeout = '0.5s'")
        with pytest.raises(psycopg.errors.QueryCanceled, match="statement timeout"):
            connection.execute(ENDLESS, prepare=prepare)
        connection.execute("RESET statement_timeout")
        assert connection.execute("SHOW statement_timeout").fetchone() == ("0",)


def test_a_setting_holds_from_the_login_and_follows_transactions(listener):
    with connect(listener, options="-c TimeZone=Asia/Kolkata") as connection:
        for statements, expected in [
            ("SELECT 1", "05:30"),
            ("BEGIN; SET LOCAL timezone = 'Asia/Tokyo'", "09:00"),
            ("SAVEPOINT s; SET TIME ZONE -7", "17:00"),
            ("ROLLBACK TO s", "09:00"),
            ("COMMIT", "05:30"),
            ("BEGIN; SET TIME ZONE 'UTC'; ROLLBACK", "05:30"),
            ("SET SESSION TIMEZONE TO 'utc'", "00:00"),
            ("DISCARD ALL", "05:30"),
        ]:
            connection.execute(statements)
            found = connection.execute("SELECT to_char(to_timestamp(0), 'HH24:MI'), to_timestamp(0)").fetchone()
            assert found == (expected, datetime.fromtimestamp(0, UTC)), statements


def test_a_setting_that_would_not_be_honoured_is_refused(listener):
    with connect(listener) as connection:
        for rest in [
            "TIME ZONE 'Mars'",
            "statement_timeout = 'soon'",
            "search_path = history",
            "ROLE other",
            "made_up = 1",
        ]:
            with pytest.raises(psycopg.DatabaseError, match=r"cannot be|SHOW ALL"):
                connection.execute(f"SET {rest}")
        assert ("TimeZone", "UTC") in connection.execute("SHOW ALL").fetchall()
    with pytest.raises(psycopg.OperationalError, match="cannot be `Mars`"):
        connect(listener, options="-c timezone=Mars")


@pytest.mark.parametrize("mark", ["%t", "%b"])
def test_a_parameter_arrives_unchanged(listener, mark):
    values = [2**63 - 1, 94.95886283158103, Decimal("-0.005"), "it's $1", b"\0\xff", True, None, [1, None]]
    values += [date(2026, 1, 2), datetime(9999, 1, 2, 3, 4, 5, 6, UTC), timedelta(days=2, microseconds=5)]
    with connect(listener) as connection:
        found = connection.execute(f"SELECT {', '.join([mark] * len(values))}", values, binary=mark == "%b")
        assert list(found.fetchone()) == values
        query = f"SELECT count(*) FROM orders WHERE id < {mark} AND status <> ALL({mark}) LIMIT %t"
        assert connection.execute(query, [Decimal("2.5"), ["a,b"], "1"]).fetchone() == (3,)


def test_all_shapes_of_values_arrive(cluster, listener):
    record = {
        "counts": {"a": 1},
        "grid": [[1, 2], [3]],
        "deep": {"grid": [[4]]},
        "ids": [5],
        "small": -3,
        "wide": 10**37 + 1,
    }
    cluster.run("stream", "create", "shapes")
    cluster.put("shapes", [("k", record), ("k", {})])
    with connect(listener) as connection:
        for binary in (False, True):
            rows = connection.execute("SELECT * FROM shapes ORDER BY _seq", binary=binary).fetchall()
            assert [list(row[:6]) for row in rows] == [list(record.values()), [None] * 6]
        query = "SELECT udt_name FROM information_schema.columns WHERE table_name = 'shapes' ORDER BY ordinal_position"
        assert [name for (name,) in connection.execute(query)][:6] == [
            "json",
            "json",
            "json",
            "_int8",
            "int2",
            "numeric",
        ]


def test_a_record_that_does_not_fit_is_a_notice(cluster, listener):
    cluster.run("stream", "create", "torn")
    cluster.put("torn", [("k", {"n": 1}), ("k", {"n": 2}), ("k", '{"n": ')])
    query = "SELECT sum(n) FROM torn"
    notices = []
    with connect(listener, autocommit=False) as connection, connection.cursor("named") as cursor:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        for rows in (connection.execute(query), connection.execute(query, prepare=True), cursor.execute(query)):
            assert rows.fetchone() == (3,)
    assert len(notices) == 3
    assert all("do not fit" in notice for notice in notices)


def test_a_cursor_that_has_failed_gives_no_more_rows(listener):
    with connect(listener) as connection:
        connection.execute("DECLARE failing CURSOR WITH HOLD FOR SELECT 1 / value FROM range(3)")
        for reason in ("by zero", "has failed"):
            with pytest.raises(psycopg.DatabaseError, match=reason):
                connection.execute("FETCH ALL FROM failing")
