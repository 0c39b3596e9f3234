"""Each record is in the table once, whatever happens around its commit."""

import signal
import threading
from contextlib import closing

import psycopg
import pytest

from cluster import PATIENCE_SECONDS, Cluster, eventually
from database import Shop, succeed
from postgres_proxy import COMMIT, Proxy, lose_answer, lose_request


@pytest.fixture
def proxy(server):
    with closing(Proxy(server)) as started:
        yield started


class Load:
    """Delivers a stream twice: each record into `orders`, and the last one of each key into `latest`."""

    def __init__(self, shop, proxy):
        self.shop = shop
        self.count = 0
        shop.connect(proxy.port, "disable")
        shop.sql("CREATE TABLE orders (id int CHECK (id % 50 < 49), k int)")
        shop.sql("CREATE TABLE latest (LIKE orders INCLUDING ALL, PRIMARY KEY (k))")
        shop.create()
        self.keyed = f"{shop.name}-latest"
        keyed = [*shop.options(f"{shop.name}.latest"), "--key", "k", "--errors", f"file:///{self.keyed}/"]
        succeed(shop.cluster, "deliver", "create", self.keyed, *keyed)

    def more(self):
        """Each key is in two calls, so the last call does not hide the faults of the others."""
        self.shop.cluster.put(
            self.shop.name, ((key(n), {"id": n, "k": key(n)}) for n in range(self.count, self.count + 200))
        )
        self.count += 200

    def verify(self):
        self.shop.flush()
        eventually(lambda: self.shop.cluster.attempt("deliver", "flush", self.keyed).returncode == 0)
        good = [n for n in range(self.count) if n % 50 < 49]
        assert (self.shop.ids(), self.shop.refused_ids()) == (good, list(range(49, self.count, 50)))
        assert dict(self.shop.sql("SELECT k, id FROM latest")) == {key(n): n for n in good}

    def close(self):
        self.shop.cluster.attempt("deliver", "delete", self.keyed, "--now", "--yes")


def key(number):
    return number // 200 * 10 + number % 20


def at_commit(proxy, table, action):
    """Acts at the commit of the next transaction with rows for this table. Returns that event."""
    reached = threading.Event()

    def arm(data, server):
        proxy.at(COMMIT, action, server, reached)
        server.sendall(data)

    proxy.at(f'."{table}" AS t'.encode(), arm)
    return reached


def test_lost_commits_lost_answers_crashes_splits_and_new_columns(shop, server, proxy):
    with closing(Load(shop, proxy)) as load:
        for shards, fault in [(2, lose_answer), (4, lose_request), (3, lose_answer)]:
            reached = [at_commit(proxy, table, fault) for table in ("orders", "latest")]
            load.more()
            shop.cluster.run("stream", "scale", shop.name, "--shards", str(shards))
            load.more()
            assert all(event.wait(PATIENCE_SECONDS) for event in reached)
            shop.sql(f"ALTER TABLE orders ADD c{shards} int, ALTER id TYPE bigint")
            load.verify()
        crashed = threading.Event()
        reached = at_commit(proxy, "orders", lambda *_: crashed.wait())
        load.more()
        assert reached.wait(PATIENCE_SECONDS)
        server.stop(signal.SIGQUIT)
        crashed.set()
        server.start()
        load.more()
        load.verify()


def test_nodes_are_killed_and_frozen_before_their_commit(three_nodes, server, proxy):
    shop = Shop(three_nodes, server)
    load = Load(shop, proxy)
    addresses = three_nodes.environment["THALWEG_ENDPOINT"].split(",")
    for fault in (signal.SIGKILL, signal.SIGSTOP):
        released = threading.Event()
        reached = at_commit(proxy, "orders", lambda data, to, released=released: released.wait() and to.sendall(data))
        load.more()
        assert reached.wait(PATIENCE_SECONDS)
        (owner,) = eventually(lambda: [addresses.index(n["address"]) for n in shop.describe()["nodes"] if n["shards"]])
        three_nodes.nodes[owner].send_signal(fault)
        three_nodes.environment["THALWEG_ENDPOINT"] = addresses[owner - 1]
        if fault == signal.SIGKILL:
            # The commit arrives, and its node never learns that.
            released.set()
            three_nodes.restart(owner)
        load.more()
        load.verify()
        released.set()
        three_nodes.nodes[owner].send_signal(signal.SIGCONT)
    load.more()
    load.verify()


def test_a_node_that_falls_silent_within_a_statement_does_not_keep_its_locks(server, proxy, tmp_path):
    def stall(data, to):
        to.sendall(data[:-40])
        proxy.closed.wait()

    with closing(Cluster(tmp_path, 1)) as cluster:
        shop = Shop(cluster, server)
        shop.connect(proxy.port, "disable")
        shop.sql("CREATE TABLE orders (id int)")
        shop.put_ids(range(50))
        reached = proxy.at(b'"orders" AS t', stall)
        shop.create()
        assert reached.wait(PATIENCE_SECONDS)
        cluster.restart(0)
        shop.flush()
        assert shop.ids() == list(range(50))


def test_a_plan_waits_for_alter_table_and_fills_the_new_column(shop, server):
    shop.sql("CREATE TABLE orders (id int, gone int, commits text DEFAULT current_setting('synchronous_commit'))")
    shop.create()
    with psycopg.connect(server.connection, user=shop.name) as migration:
        migration.execute("ALTER TABLE orders DROP gone, ADD note text")
        shop.put([{"id": 1, "gone": 1, "note": "new"}])
        eventually(lambda: shop.sql("SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'orders'::regclass"))
    shop.flush()
    assert shop.sql("TABLE orders") == [(1, "on", "new")]


def test_a_deadlock_with_another_program_refuses_no_record(shop, server):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, note text)")
    shop.admin(f"ALTER ROLE {shop.name} SET deadlock_timeout = '3s'")
    shop.put_ids([1, 2])
    with psycopg.connect(server.connection, options="-c deadlock_timeout=1min") as other:
        other.execute(f"INSERT INTO {shop.name}.orders VALUES (2, 'other')")
        shop.create("--key", "id")
        eventually(lambda: shop.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        other.execute(f"INSERT INTO {shop.name}.orders VALUES (1, 'other')")
    shop.flush()
    assert (shop.sql("TABLE orders ORDER BY id"), shop.refused()) == ([(1, None), (2, None)], {})
