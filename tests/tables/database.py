"""A PostgreSQL with TLS and passwords, a PgBouncer before it, and a team that delivers into it."""

import base64
import itertools
import json
import re
import shutil
import socket
import subprocess
import tempfile
from contextlib import contextmanager

import psycopg

from cluster import eventually
from ports import free_port
from postgresql import PROGRAMS, USER, Server

PASSWORD = "only for tests: ä@/%"
LOGINS = """
local all all trust
host all in_clear 127.0.0.1/32 password
host all all 127.0.0.1/32 scram-sha-256
"""
NUMBERS = itertools.count()
DELETING = ["--key", "id", "--delete-where", "op = 'delete'"]
CASELESS = "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);"


def certify(server, host):
    """Gives the server a certificate of the authority in its folder."""
    new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    authority = f"{new} -subj /CN=authority -out authority.crt -keyout authority.key"
    own = f"{new} -subj /CN=server -out data/server.crt -keyout data/server.key -CA authority.crt -CAkey authority.key"
    own += f" -addext subjectAltName={host} -addext basicConstraints=critical,CA:FALSE"
    for command in [own] if (server.folder / "authority.crt").exists() else [authority, own]:
        subprocess.run(command.split(), cwd=server.folder, user=USER, check=True, capture_output=True)


@contextmanager
def running(*settings):
    """Its zone, its order of dates and its commits are not those that a delivery needs."""
    odd = ["--timezone=Asia/Kolkata", "--datestyle=ISO,DMY", "--synchronous_commit=off"]
    with tempfile.TemporaryDirectory() as folder:
        server = Server(folder, "--listen_addresses=127.0.0.1", "--ssl=on", *odd, *settings, port=free_port())
        (server.folder / "data/pg_hba.conf").write_text(LOGINS)
        certify(server, "IP:127.0.0.1")
        try:
            server.start()
            yield server
        finally:
            server.stop()


@contextmanager
def pgbouncer(server, user):
    """The port of a pooler without TLS, which gives each transaction the next of two connections."""
    assert shutil.which("pgbouncer"), "PgBouncer is missing: .ci/setup --with pgbouncer"
    port = free_port()
    (server.folder / "users").write_text(f'"{user}" "{PASSWORD}"\n')
    lines = ["[databases]", f"postgres = host=127.0.0.1 port={server.port}", "[pgbouncer]", "unix_socket_dir ="]
    lines += ["listen_addr = 127.0.0.1", f"listen_port = {port}", "auth_type = scram-sha-256", "auth_file = users"]
    lines += ["pool_mode = transaction", "default_pool_size = 2", "min_pool_size = 2", "server_round_robin = 1"]
    (server.folder / "pgbouncer.ini").write_text("\n".join(lines))
    process = subprocess.Popen(["pgbouncer", "-q", "pgbouncer.ini"], cwd=server.folder, user=USER)

    def listens():
        assert process.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        eventually(listens)
        yield port
    finally:
        process.kill()
        process.wait()


def succeed(cluster, *arguments, given=""):
    """All that a command prints."""
    ended = cluster.attempt(*arguments, given=given)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout + ended.stderr


class Delivery:
    """A stream and its delivery into a table. A subclass has `cluster`, their `name`, and `options`."""

    def put(self, records, key=None):
        """The partition key is the member `id`, unless it is given."""
        self.cluster.put(self.name, ((key or str(record["id"]), record) for record in records))

    def put_ids(self, ids):
        self.put({"id": number} for number in ids)

    def create(self, *options, table=None):
        return self.deliver("create", *self.options(table), "--errors", f"file:///{self.name}/", *options)

    def preview(self, *options):
        return succeed(self.cluster, "deliver", "preview", *self.options(), *options)

    def deliver(self, verb, *options):
        return succeed(self.cluster, "deliver", verb, self.name, *options)

    def describe(self):
        return self.cluster.run("deliver", "describe", self.name)[0]

    def pause(self):
        """Waits until the nodes have stopped, because a pause does not interrupt the attempt in flight."""
        self.deliver("pause")
        eventually(lambda: not any(node["shards"] for node in self.describe()["nodes"]))

    def flush(self):
        """Waits until nothing waits, also through failures."""
        try:
            eventually(lambda: self.cluster.attempt("deliver", "flush", self.name).returncode == 0)
        except AssertionError as error:
            raise AssertionError(self.describe()["nodes"]) from error

    def problem(self, about=""):
        """Waits for a problem with this text."""
        return eventually(lambda: "".join(n["problem"] for n in self.describe()["nodes"] if about in n["problem"]))

    def error_objects(self):
        return {path: path.read_bytes() for path in (self.cluster.delivered / self.name).rglob("*") if path.is_file()}

    def refused(self):
        """The reason for each record in the error output, by its text."""
        lines = [json.loads(line) for content in self.error_objects().values() for line in content.splitlines()]
        return {base64.b64decode(line["rawData"]).decode(): line["errorMessage"] for line in lines}

    def refused_ids(self):
        return sorted(json.loads(record)["id"] for record in self.refused())

    def close(self):
        self.cluster.attempt("deliver", "delete", self.name, "--now", "--yes")


class Shop(Delivery):
    """A role, its schema, a stream, a connection and a delivery, all of one name."""

    database = "postgres"

    def __init__(self, cluster, server, shards=1):
        self.cluster = cluster
        self.server = server
        self.name = f"shop{next(NUMBERS)}"
        self.admin(f"CREATE USER {self.name} PASSWORD '{PASSWORD}'; CREATE SCHEMA AUTHORIZATION {self.name}")
        cluster.run("stream", "create", self.name, "--shards", str(shards))
        self.connect(server.port)

    def connect(self, port, sslmode="prefer", user=None, password=PASSWORD):
        self.url = f"postgres://127.0.0.1:{port}"
        login = ["--url", f"{self.url}?sslmode={sslmode}", "--key-id", user or self.name]
        succeed(self.cluster, "connection", "put", self.name, *login, given=password)

    def sql(self, statement, user=None):
        """The rows of a statement, as the shop's role."""
        login = {"user": user or self.name, "dbname": self.database}
        with psycopg.connect(self.server.connection, **login, autocommit=True) as connection:
            connection.execute(f"SET search_path = {self.name}; SET timezone = UTC; SET synchronous_commit = on")
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def admin(self, statement):
        return self.sql(statement, "analyst")

    def dump(self):
        return subprocess.check_output([PROGRAMS / "pg_dump", "--clean", "-n", self.name, self.server.connection])

    def restore(self, dump):
        subprocess.run([PROGRAMS / "psql", "-X1q", "-vON_ERROR_STOP=1", self.server.connection], input=dump, check=True)

    def ids(self, table="orders"):
        return [row[0] for row in self.sql(f"SELECT id FROM {table} ORDER BY id")]

    def options(self, table=None):
        to = f"{self.url}/{self.database}/{table or self.name + '.orders'}"
        return ["--stream", self.name, "--to", to, "--connection", self.name]

    def mend(self, said):
        """Runs the statements that a command has printed."""
        statements = re.findall(r"^[^{].*?: ((?:CREATE|ALTER|GRANT) .*;)$", said, re.MULTILINE)
        assert statements, said
        self.admin("".join(statements))
