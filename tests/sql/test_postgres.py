"""The clients of Postgres ask with their own access keys."""

import os
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import psycopg
import pytest

from cluster import eventually, free_address
from conftest import KEY

ENDLESS = "SELECT count(*) FROM range(1000000000000000) WHERE value % 7 = 9"


@pytest.fixture(scope="module")
def listener(cluster, orders):
    """The settings of a connection, without a key."""
    host, port = free_address().split(":")
    tls = [str(cluster.folder / "listener.crt"), str(cluster.folder / "listener.key")]
    request = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=listener -addext subjectAltName=IP:{host}"
    request += " -addext basicConstraints=critical,CA:FALSE"
    subprocess.run([*request.split(), "-out", tls[0], "-keyout", tls[1]], check=True, capture_output=True)
    process = cluster.start("sql", "--listen", f"{host}:{port}", "--certificate", tls[0], "--key", tls[1])

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    eventually(listens)
    yield f"host={host} port={port} dbname=thalweg sslmode=verify-full sslrootcert={tls[0]}"
    process.terminate()


def connect(listener, key=KEY, **settings):
    return psycopg.connect(listener, user=key[0], password=key[1], **({"autocommit": True} | settings))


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
    with pytest.raises(psycopg.OperationalError, match="refuses this access key"):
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
