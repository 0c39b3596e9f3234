"""No property of a table and no setting of a server lets a record count as written when it was not."""

import json
from contextlib import closing

import pytest

import database
from database import DELETING, Shop


def secure(shop, policies):
    shop.admin(
        f"""CREATE TABLE orders (id int PRIMARY KEY, v int); INSERT INTO orders VALUES (1, 0), (2, 0);
        ALTER TABLE orders ENABLE ROW LEVEL SECURITY; GRANT ALL ON orders TO {shop.name};
        ALTER ROLE {shop.name} SET row_security = off;"""
        + "".join(f"CREATE POLICY p{nth} ON orders {policy};" for nth, policy in enumerate(policies))
    )


def before(events, body):
    return f"""CREATE FUNCTION intercept() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} END $$;
        CREATE TRIGGER intercept BEFORE {events} ON orders FOR EACH ROW EXECUTE FUNCTION intercept();"""


def deliver(shop, records, *options):
    shop.put(records, key="k")
    said = shop.create(*options)
    shop.flush()
    return said


def delete(key, **fields):
    return {"id": key, "op": "delete", **fields}


def test_row_security_refuses_single_records(shop):
    secure(shop, ["FOR SELECT USING (true)", "FOR INSERT WITH CHECK (id <> 4)", "FOR UPDATE USING (id <> 2)"])
    said = deliver(shop, [delete(1), *({"id": key, "v": 1} for key in (2, 3, 4, 5)), delete(6)], *DELETING)
    assert "policy for DELETE" in said
    assert (shop.admin("TABLE orders ORDER BY id"), shop.refused_ids()) == ([(1, 0), (2, 0), (3, 1), (5, 1)], [1, 2, 4])
    assert all("row-level security" in reason for reason in shop.refused().values())


def test_the_delete_of_a_hidden_row_is_refused(shop):
    secure(shop, ["USING (id > 1)"])
    assert "may hide rows" in deliver(shop, [delete(1), delete(2)], *DELETING)
    assert (shop.admin("TABLE orders"), shop.refused_ids()) == ([(1, 0)], [1])


def test_row_security_without_a_policy_holds_the_delivery(shop):
    secure(shop, [])
    shop.put_ids([3])
    shop.create()
    shop.problem("policy for INSERT")
    assert shop.refused() == {}


@pytest.mark.parametrize("options", [[], DELETING])
def test_an_insert_that_a_trigger_skips_is_refused(shop, options):
    shop.sql(
        "CREATE TABLE orders (id int PRIMARY KEY);" + before("INSERT", "RETURN CASE WHEN NEW.id <> 2 THEN NEW END;")
    )
    deliver(shop, [{"id": key} for key in (1, 2, 3)], *options)
    assert shop.ids() == [1, 3]
    assert shop.refused() == {'{"id": 2}': "PostgreSQL did not write the row: a BEFORE trigger returned NULL"}


def test_a_trigger_may_skip_only_what_would_change_nothing(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, v numeric(3,1), doc json)")
    shop.sql("INSERT INTO orders SELECT generate_series(1, 6), 5, '[]';" + before("UPDATE OR DELETE", "RETURN NULL;"))
    changing = [{"id": 1, "v": 6, "doc": []}, {"id": 2, "v": 5}, delete(3, v=5)]
    harmless = [{"id": 4, "v": 5, "doc": []}, {"id": 5, "v": 4}, delete(6, v=4), delete(7, v=9)]
    deliver(shop, changing + harmless, *DELETING, "--newer", "v")
    assert shop.refused_ids() == [1, 2, 3]


MARK = "UPDATE orders SET gone = true WHERE id = OLD.id AND id = 1;"


@pytest.mark.parametrize(
    "soft_delete",
    [before("DELETE", MARK + "RETURN NULL;"), f"CREATE RULE soft AS ON DELETE TO orders DO INSTEAD {MARK}"],
    ids=["trigger", "rule"],
)
def test_a_soft_delete_counts_if_it_marks_the_row(shop, soft_delete):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, gone bool);" + soft_delete)
    deliver(shop, [{"id": 1}, {"id": 2}, delete(1), delete(2)], *DELETING)
    assert (shop.sql("TABLE orders ORDER BY id"), shop.refused_ids()) == ([(1, True), (2, None)], [2])


def test_a_trigger_may_route_rows_to_child_tables(shop):
    shop.sql("CREATE TABLE orders (id int); CREATE TABLE child () INHERITS (orders)")
    shop.sql(before("INSERT", "INSERT INTO child VALUES (NEW.id); RETURN NULL;"))
    deliver(shop, [{"id": 1}, {"id": 2}])
    assert (shop.ids("child"), shop.refused()) == ([1, 2], {})


def test_a_key_in_a_child_table_is_neither_duplicated_nor_deleted(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE child () INHERITS (orders)")
    shop.sql("INSERT INTO child VALUES (1), (2)")
    assert "inherit" in deliver(shop, [{"id": 1}, delete(2), {"id": 3}], *DELETING)
    assert (shop.ids(), shop.refused_ids()) == ([1, 2, 3], [1, 2])


def test_an_insert_that_a_rule_drops_is_refused(shop):
    shop.sql(
        "CREATE TABLE orders (id int UNIQUE); CREATE RULE r AS ON INSERT TO orders WHERE NEW.id = 2 DO INSTEAD NOTHING"
    )
    assert "replace the rules" in shop.preview("--key", "id")
    assert "DO INSTEAD" in deliver(shop, [{"id": 1}, {"id": 2}])
    assert (shop.ids(), shop.refused_ids()) == ([1], [2])


def test_a_preview_names_each_hazard(shop):
    name = shop.name
    shop.admin(f"CREATE FOREIGN DATA WRAPPER {name}; CREATE SERVER {name} FOREIGN DATA WRAPPER {name}")
    shop.admin(
        f"GRANT USAGE ON FOREIGN SERVER {name} TO {name}; ALTER ROLE {name} SET session_replication_role = replica"
    )
    partitioned = "CREATE TABLE orders (id int) PARTITION BY LIST (id);"
    for schema, finding in {
        "CREATE VIEW orders AS SELECT 1 id": "is a view",
        f"CREATE FOREIGN TABLE orders (id int) SERVER {name}": "regular or partitioned table",
        f"{partitioned} CREATE UNLOGGED TABLE part PARTITION OF orders DEFAULT": "part SET LOGGED",
        f"{partitioned} CREATE FOREIGN TABLE part PARTITION OF orders DEFAULT SERVER {name}": "commits separately",
        "CREATE TABLE orders (id int); CREATE UNLOGGED TABLE thalweg_positions_orders ()": "table is unlogged",
        "CREATE TABLE orders (id int PRIMARY KEY REFERENCES orders)": "session_replication_role",
        "CREATE TYPE pair AS (at date); CREATE TABLE orders (id pair)": "composite type",
        f"{database.CASELESS} CREATE TABLE orders (id text); CREATE UNIQUE INDEX ON orders (id COLLATE caseless)": (
            "same collation"
        ),
    }.items():
        shop.admin(f"DROP SCHEMA {name} CASCADE; CREATE SCHEMA AUTHORIZATION {name}")
        shop.sql(schema)
        assert finding in shop.preview("--key", "id")


def test_rows_are_not_committed_without_their_position(shop):
    shop.sql("CREATE TABLE orders (id int)")
    deliver(shop, [{"id": 1}])
    shop.sql(before("UPDATE", "RETURN NULL;").replace("orders", "thalweg_positions_orders"))
    shop.put_ids([2])
    shop.problem("had no effect")
    assert shop.ids() == [1]


def test_the_settings_of_a_role_change_no_value(shop):
    values = {
        "text[]": ([None, "NULL"], '{NULL,"NULL"}'),
        "interval": ("-1 2:03:04", "-1 days +02:03:04"),
        "xml": ("a<b/>", "a<b/>"),
        "timetz": ("10:00", "10:00:00+00"),
        "tstzrange": ("[2026-01-02 10:00:00,)", '["2026-01-02 10:00:00+00",)'),
        "date": ("2026-01-02", "2026-01-02"),
        "text": ("ä\\", "ä\\"),
    }
    columns = ", ".join(f'"{kind}" {kind}' for kind in values)
    shop.sql(f"CREATE TABLE orders (id int PRIMARY KEY CHECK (id > 0), own serial, {columns})")
    shop.sql("INSERT INTO orders VALUES (1)")
    settings = """array_nulls=off IntervalStyle=sql_standard xmloption=document TimeZone=Japan DateStyle=German
        client_encoding=LATIN1 standard_conforming_strings=off search_path='' quote_all_identifiers=on exit_on_error=on
        default_transaction_isolation=serializable default_transaction_read_only=on transform_null_equals=on"""
    shop.admin("".join(f"ALTER ROLE {shop.name} SET {setting};" for setting in settings.split()))
    deliver(shop, [{"id": 0}, {"id": 1} | {kind: given for kind, (given, _) in values.items()}], "--key", "id")
    stored = shop.admin("SELECT own, {} FROM orders".format(", ".join(f'"{kind}"::text' for kind in values)))
    assert (stored, shop.refused_ids()) == ([(1, *(text for _, text in values.values()))], [0])


def test_a_character_that_the_database_cannot_encode_is_refused(shop):
    shop.admin(f"CREATE DATABASE {shop.name} OWNER {shop.name} TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'")
    shop.database = shop.name
    shop.sql(f"CREATE SCHEMA {shop.name} CREATE TABLE orders (id text PRIMARY KEY)")
    deliver(shop, [{"id": "ä"}, {"id": "€"}, delete("→")], *DELETING)
    assert (shop.ids(), shop.refused_ids()) == (["ä"], ["€", "→"])


def test_a_standby_is_named_as_the_cause(cluster):
    with database.running() as server, closing(Shop(cluster, server)) as shop:
        server.stop()
        (server.folder / "data/standby.signal").touch()
        server.start()
        assert "deliver to the primary" in shop.preview()


@pytest.mark.parametrize(("kind", "stored"), [("bytea", b"\0\xff"), ("text", "\\x00ff")])
def test_kafka_keys_and_tombstones(shop, kind, stored):
    shop.sql(f"CREATE TABLE orders (_key {kind} UNIQUE, id int)")
    records = [
        {"partition_key": "a", "binary_key_base64": "AP8=", "data": '{"id": 1}'},
        {"partition_key": "p0", "null_key": True, "data": '{"id": 2}'},
        {"partition_key": "p0", "null_key": True, "data": '{"id": 3}'},
        {"partition_key": "a", "binary_key_base64": "AP8=", "data": "", "tombstone": True},
    ]
    lines = [json.dumps(record) + "\n" for record in records]
    shop.cluster.run("put", shop.name, "--input", "json", given="".join(lines))
    shop.create()
    shop.flush()
    assert shop.sql("TABLE orders ORDER BY id") == [(stored, 1), (None, 2), (None, 3)]
    assert "--tombstones delete" in shop.refused()[""]
    shop.deliver("change", "--key", "_key", "--newer", "id", "--tombstones", "delete")
    shop.cluster.run("put", shop.name, "--input", "json", given="".join(lines[2:]))
    shop.flush()
    assert shop.ids() == [2, 3]
    assert "`_key`" in shop.refused()['{"id": 3}']
