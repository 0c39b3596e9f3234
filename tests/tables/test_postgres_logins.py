"""TLS, passwords, poolers and rights."""

from contextlib import closing

import psycopg

import database
from cluster import Cluster, eventually
from database import PASSWORD, Shop
from postgres_proxy import Proxy


def test_verify_full_needs_the_authority_and_the_name(shop, server, tmp_path, monkeypatch):
    shop.connect(server.port, "verify-full")
    assert "SSL_CERT_FILE" in shop.preview()
    monkeypatch.setenv("SSL_CERT_FILE", str(server.folder / "authority.crt"))
    with closing(Cluster(tmp_path, 1)) as trusting:
        shop = Shop(trusting, server)
        shop.connect(server.port, "verify-full")
        shop.sql("CREATE TABLE orders (id int)")
        shop.put_ids([1])
        shop.create()
        shop.flush()
        assert shop.ids() == [1]
        sessions = f"pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{shop.name}' AND client_port > 0"
        assert shop.admin(f"SELECT bool_and(ssl) FROM {sessions}") == [(True,)]
        for host, is_refused in [("DNS:other.example", True), ("IP:127.0.0.1", False)]:
            database.certify(server, host)
            shop.admin("SELECT pg_reload_conf()")
            eventually(lambda is_refused=is_refused: ("not valid for name" in shop.preview()) == is_refused)


def test_a_password_goes_in_clear_only_if_the_connection_demands_tls(shop, server):
    shop.admin(f"CREATE USER in_clear PASSWORD '{PASSWORD}'")
    with closing(Proxy(server)) as proxy:
        for mode, said in [("disable", "password in clear"), ("prefer", "password in clear"), ("require", "GRANT")]:
            shop.connect(proxy.port, mode, "in_clear")
            assert said in shop.preview()
        assert b"in_clear" in proxy.sent and PASSWORD.encode() not in proxy.sent


def test_a_wrong_password_holds_the_delivery_until_the_connection_is_changed(shop, server):
    shop.sql("CREATE TABLE orders (id int)")
    shop.put_ids([1])
    shop.connect(server.port, password="mistaken")
    said = shop.create() + shop.problem("password authentication failed")
    assert "mistaken" not in said + (shop.cluster.folder / "log").read_text()
    shop.connect(server.port)
    shop.flush()
    assert shop.ids() == [1]


def test_the_author_of_a_delivery_chooses_neither_tls_nor_where_the_password_goes(shop, server):
    with closing(Proxy(server)) as other:
        for to, said in [
            (f"{shop.url}/postgres/t?sslmode=disable", "--url of its connection"),
            (f"postgres://127.0.0.1:{other.port}/postgres/t", "for another address"),
            (f"postgres://localhost:{other.port}/postgres/t", "outgoing_hosts"),
            (f"postgres://u:hunter2@127.0.0.1:{other.port}/postgres/t", "password"),
        ]:
            ended = shop.cluster.attempt(
                "deliver", "create", "d", "--stream", shop.name, "--to", to, "--connection", shop.name
            )
            assert ended.returncode and said in ended.stderr and "hunter2" not in ended.stderr
        assert not other.sent
    assert "needs a connection" in shop.cluster.attempt("deliver", "create", "d", *shop.options()[:-2]).stderr


def test_a_key_needs_the_right_to_use_the_connection(shop, tmp_path):
    for connection in ("other", shop.name):
        rights = f"read,CreateDelivery,DescribeDelivery,UsePlace:{connection}"
        (key,) = shop.cluster.run("admin", "access-key", "create", "--allow", rights)
        (tmp_path / "key").write_text(f"aws_access_key_id = {key['id']}\naws_secret_access_key = {key['secret']}\n")
        for command in (["preview"], ["create", shop.name]):
            ended = shop.cluster.attempt("deliver", *command, *shop.options(), "--credentials", str(tmp_path / "key"))
            assert "UsePlace" in ended.stderr if connection == "other" else ended.returncode == 0, ended.stderr


def test_a_server_that_calls_itself_redshift_is_refused(shop):
    shop.sql("CREATE FUNCTION version() RETURNS text RETURN 'PostgreSQL 8.0.2 on i686-pc-linux-gnu, Redshift 1.0.1'")
    shop.sql(f"ALTER ROLE {shop.name} SET search_path = {shop.name}, pg_catalog")
    assert "Redshift is not supported" in shop.preview()


def test_pgbouncer_in_transaction_mode_passes_rows_and_keeps_no_state(shop, server):
    shop.sql("CREATE TYPE mood AS ENUM ('glad'); CREATE TABLE orders (id int PRIMARY KEY CHECK (id <> 7), mood mood)")
    with database.pgbouncer(server, shop.name) as port:
        shop.connect(port, "require")
        assert "the server has no TLS" in shop.preview()
        shop.connect(port)
        shop.create("--key", "id")
        for end in (10, 20, 30):
            shop.put({"id": n, "mood": "glad"} for n in range(end))
            shop.flush()
        assert (shop.ids(), shop.refused_ids()) == ([n for n in range(30) if n != 7], [7])
        with psycopg.connect(
            host="127.0.0.1", port=port, user=shop.name, password=PASSWORD, dbname="postgres"
        ) as other:
            state = other.execute("SELECT current_setting('lock_timeout'), count(*) FROM pg_prepared_statements")
            assert state.fetchall() == [("0", 0)]
