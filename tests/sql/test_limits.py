"""No statement and no connection ends a listener or a worker, or keeps other users out."""

import hashlib
import hmac
import http.client
import json
import resource
import socket
import struct
from contextlib import ExitStack, closing
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest

from cluster import KEY, eventually
from ports import free_address

MEMORY = ["--memory", "32MiB"]


def chain(part, separator, count):
    return separator.join(part.format(nth=nth, next=nth + 1) for nth in range(count))


def doubled(expression):
    """A query that applies the expression to `m` thirty times."""
    steps = chain(f"t{{next}} AS (SELECT {expression} AS m FROM t{{nth}})", ", ", 30)
    return f"WITH t0 AS (SELECT m FROM small), {steps} SELECT md5(m) FROM t30"


REFUSED = {
    "or": "SELECT m FROM small WHERE " + chain("n = {nth}", " OR ", 2_000),
    "plus": "SELECT " + chain("1", "+", 100_000),
    "casts": "SELECT 1" + "::int" * 2_000,
    "nested casts": "SELECT " + "CAST(" * 100 + "1" + " AS int)" * 100,
    "a mistake within casts": "SELECT " + "CAST(" * 40 + "1 +" + " AS int)" * 40,
    "calls": "SELECT " + "abs(" * 21 + "1" + ")" * 21,
    "types": "SELECT NULL::" + "ARRAY<" * 500 + "int",
    "intervals": "SELECT " + "INTERVAL " * 500 + "+",
    "union": chain("SELECT 1, 2", " UNION ", 1_200),
    "joins": "SELECT 1 FROM " + chain("small t{nth}", ", ", 100),
    "subqueries": "SELECT * FROM (" * 100 + "SELECT 1" + ")" * 100,
    "doubling": "WITH t0 AS (SELECT 1), "
    + chain("t{next} AS (SELECT * FROM t{nth} UNION ALL SELECT * FROM t{nth})", ", ", 40)
    + " SELECT * FROM t40",
    "long": f"SELECT '{'x' * 3_000_000}'",
    "repeat": "SELECT repeat(m, 300000000) FROM small",
    "repeat in many rows": "SELECT repeat('x', 1000000 + value) FROM range(1000)",
    "lpad": "SELECT lpad(m, 1000000000) FROM small",
    "rpad": "SELECT rpad('x', 1000000000, 'y')",
    "replace": "SELECT replace(repeat(m, 20000), 'a', repeat(m, 20000)) FROM small",
    "range": "SELECT range(200000000)",
    "series": "SELECT generate_series(200000000, n, -1) FROM small",
    "array_repeat": "SELECT list_repeat(m, 200000000) FROM small",
    "array_resize": "SELECT array_resize(ARRAY[1], 200000000, 0)",
}
GROWING = {
    "operator": doubled("m || m"),
    "concat": doubled("concat(m, m)"),
    "regexp": "SELECT md5(regexp_replace(repeat(m, 4000), '.', repeat(m, 50000), 'g')) FROM small",
    "string_agg": "SELECT md5(string_agg(value::text, repeat('x', 200000))) FROM range(8000)",
    "rows": "SELECT max(md5(big || value)) FROM (SELECT repeat(m, 80000) AS big FROM small), range(8000)",
}


def start_capped(cluster, *arguments):
    """The cap protects the machine if a limit fails."""
    process = cluster.start(*arguments, *MEMORY)
    resource.prlimit(process.pid, resource.RLIMIT_DATA, (6 << 30, 6 << 30))
    return process


def children(process):
    states = (path / "stat" for path in Path("/proc").glob("[0-9]*"))
    return [path.parent for path in states if state(path)[1:2] == [str(process.pid)]]


def state(path):
    try:
        return path.read_text().rpartition(")")[2].split()
    except OSError:
        return []


@pytest.fixture(scope="module", autouse=True)
def small(cluster):
    cluster.run("stream", "create", "small", "--shards", "1")
    cluster.put("small", [("k", {"m": "abc", "n": 1})])


def listen(cluster):
    host, port = free_address().split(":")
    process = start_capped(cluster, "sql", "--listen", f"{host}:{port}")

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    eventually(listens)
    return process, (host, int(port))


def connect(address, key=KEY):
    return psycopg.connect(host=address[0], port=address[1], user=key[0], password=key[1], autocommit=True)


@pytest.fixture(scope="module")
def address(cluster):
    process, address = listen(cluster)
    yield address
    process.terminate()


@pytest.fixture(scope="module")
def user(address):
    """A connection that outlives all that the tests do."""
    with connect(address) as connection:
        yield connection


@pytest.mark.parametrize("prepare", [False, True])
@pytest.mark.parametrize("name", REFUSED)
def test_a_statement_beyond_a_limit_is_refused_and_its_connection_goes_on(user, name, prepare):
    with pytest.raises(psycopg.errors.ProgramLimitExceeded, match="the limit"):
        user.execute(REFUSED[name], prepare=prepare)
    assert user.execute("SELECT 1").fetchall() == [(1,)]


def test_statements_within_the_limits_are_answered(user):
    for condition in (
        chain("n = {nth}", " OR ", 1_490),
        "abs(" * 14 + "n" + ")" * 14 + " = 1",
        f"n IN ({chain('{nth}', ', ', 3_000)})",
        "length(replace(lpad(repeat(m, 100000), 300001), 'a', 'aa')) = 400001",
        "array_resize(range(3), 4, 3) = generate_series(0, 3) AND cardinality(array_repeat(m, 2)) = 2",
    ):
        assert user.execute(f"SELECT m FROM small WHERE {condition}").fetchall() == [("abc",)]


@pytest.mark.parametrize("name", GROWING)
def test_a_statement_that_outgrows_the_memory_ends_only_its_own_connection(address, user, name):
    with connect(address) as connection, pytest.raises(psycopg.OperationalError, match="raise --memory"):
        connection.execute(GROWING[name])
    assert user.execute("SELECT m FROM small").fetchall() == [("abc",)]


def test_a_full_stack_ends_only_its_own_connection(address, user):
    with connect(address) as connection, pytest.raises(psycopg.OperationalError, match="process exited"):
        connection.execute(f"SELECT arrow_cast(NULL, '{'List(' * 400_000}')")
    assert user.execute("SELECT 1").fetchall() == [(1,)]


def test_planning_has_an_end(cluster, address):
    query = "SELECT " + "abs(" * 20 + f"1 IN ({chain('{nth}', ', ', 5_000)})" + ")" * 20
    command = start_capped(cluster, "sql", query)
    with connect(address) as connection, pytest.raises(psycopg.OperationalError, match="too long to plan"):
        connection.execute(query)
    assert command.wait(60) == 2


@pytest.mark.parametrize("name", ["or", "doubling", "repeat", "string_agg"])
def test_the_command_has_the_same_limits(cluster, name):
    ended = cluster.attempt("sql", *MEMORY, given=(REFUSED | GROWING)[name])
    assert (ended.returncode, "the limit" in ended.stderr) == (2, True), ended.stderr


def test_a_window_that_outgrows_the_memory_fails_and_its_worker_goes_on(cluster):
    cluster.run("stream", "create", "windows")
    cluster.run("stream", "create", "fresh")
    cluster.put("fresh", [("k", {"m": "abc"})])
    queries = {"greedy": GROWING["regexp"].replace("small", "fresh"), "modest": "SELECT count(*) FROM fresh"}
    since = cluster.records("fresh")[0]["arrived"]
    for name, query in queries.items():
        cluster.run("sql", "schedule", "create", name, "--every", "2s", "--from", since, "--into", "windows", query)

    def describe(name):
        return cluster.run("sql", "schedule", "describe", name)[0]

    worker = start_capped(cluster, "sql", "worker")
    assert "too much memory" in eventually(lambda: describe("greedy")["problem"])
    done = describe("modest")["windows"]
    eventually(lambda: describe("modest")["windows"] > done)
    worker.terminate()
    assert worker.wait() == 0
    for name in queries:
        cluster.run("sql", "schedule", "delete", name, "--yes")


def until_closed(connection):
    connection.settimeout(30)
    return b"".join(iter(lambda: connection.recv(4096), b""))


def message(kind, body):
    return kind + struct.pack("!I", len(body) + 4) + body


STARTUP = message(b"", b"\0\3\0\0user\0" + KEY[0].encode() + b"\0\0")


@pytest.mark.parametrize(
    ("login", "said"), [(b"", b"expects a password"), (message(b"p", KEY[1].encode() + b"\0"), b"too large")]
)
def test_a_huge_message_is_refused_by_its_head(address, login, said):
    with socket.create_connection(address) as connection:
        connection.sendall(STARTUP + login + b"Q" + struct.pack("!I", 1_000_000_000))
        assert said in until_closed(connection)


def test_connections_without_a_login_keep_no_user_out_and_are_closed(address):
    with ExitStack() as stack:
        silent = [stack.enter_context(socket.create_connection(address)) for _ in range(200)]
        silent[-1].sendall(STARTUP)
        silent[-2].sendall(STARTUP + message(b"p", b"wrong\0"))
        psycopg.connect(host=address[0], port=address[1], user=KEY[0], password=KEY[1], connect_timeout=30).close()
        said = [until_closed(connection) for connection in silent]
        assert b"timed out" in said[-1]
        assert b"rejected this access key" in said[-2]


def test_the_connection_of_a_deleted_key_ends(cluster, address):
    (made,) = cluster.run("admin", "access-key", "create", "--allow", "read")
    with connect(address, (made["id"], made["secret"])) as connection:
        cluster.attempt("admin", "access-key", "rm", made["id"]).check_returncode()
        with pytest.raises(psycopg.OperationalError):
            eventually(lambda: connection.execute("SELECT 1") is None)
        assert connection.closed


def test_no_process_outlives_its_connection_or_its_listener(cluster):
    process, address = listen(cluster)
    endless = b"SELECT count(*) FROM range(1000000000) a, range(1000000) b WHERE a.value + b.value < 0"
    with closing(connect(address)) as first, closing(connect(address)) as second:
        for connection in (first, second):
            connection.pgconn.send_query(endless)
        first.close()
        eventually(lambda: len(children(process)) == 1)
        (child,) = children(process)
        process.kill()
        eventually(lambda: state(child / "stat")[:1] in ([], ["Z"]))


def call_dynamodb(cluster, key, operation, request):
    """The body of the answer to a signed request."""
    host, body = cluster.environment["THALWEG_ENDPOINT"], json.dumps(request)
    now = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    headers = {"host": host, "x-amz-date": now, "x-amz-target": f"DynamoDB_20120810.{operation}"}
    scope, names = f"{now[:8]}/us-east-1/dynamodb/aws4_request", ";".join(headers)
    lines = ["POST", "/", "", *map(":".join, headers.items()), "", names, hashlib.sha256(body.encode()).hexdigest()]
    digest = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    signature = f"AWS4{key[1]}".encode()
    for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest}"):
        signature = hmac.digest(signature, part.encode(), "sha256")
    signed = f"AWS4-HMAC-SHA256 Credential={key[0]}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
    with closing(http.client.HTTPConnection(host)) as connection:
        connection.request("POST", "/", body, headers | {"authorization": signed})
        return connection.getresponse().read().decode()


@pytest.mark.parametrize("rights", [["--allow", "*", "--streams", "t*,small,ready"], ["--allow", "leases"]])
def test_only_an_administrator_gives_the_workers_a_query(cluster, tmp_path, rights):
    (made,) = cluster.run("admin", "access-key", "create", *rights)
    (tmp_path / "key").write_text(f"aws_access_key_id = {made['id']}\naws_secret_access_key = {made['secret']}\n")
    create = ["sql", "schedule", "create", "copy", "--every", "1m", "--into", "ready", "SELECT m FROM small"]
    assert f"access key `{made['id']}`" in cluster.attempt(*create, "--credentials", str(tmp_path / "key")).stderr
    table = {"TableName": "thalweg-sql-schedules"}
    item = table | {"Item": {"name": {"S": "copy"}}}
    assert "AccessDenied" in call_dynamodb(cluster, (made["id"], made["secret"]), "PutItem", item)
    assert "AccessDenied" not in call_dynamodb(cluster, KEY, "Scan", table)
