"""Any batching of a sequence of records has the same effect as one plain statement for each row.

THALWEG_SEEDS=N tries N sequences for each kind of table.
"""

import json
import os
import random
import subprocess
from contextlib import closing

import psycopg
import pytest

from database import Shop
from postgresql import PROGRAMS

TABLE = """CREATE TABLE orders (id numeric PRIMARY KEY, v int, n int CHECK (n > 0), other numeric, note text NOT NULL)
    {partitions}; CREATE TABLE side (id serial, target numeric, second numeric, event text);"""
ROWS = "INSERT INTO orders SELECT n, 0, 1, n, 'old' FROM generate_series(0, 11) n;"
CHILDREN = ROWS + "INSERT INTO side (target, second) SELECT n, n + 1 FROM generate_series(0, 10) n;"
AUDIT = """CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO side (event) SELECT concat(TG_OP, OLD, NEW, count(*)) FROM orders; RETURN NULL; END $$;
    CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON {} FOR EACH {} EXECUTE FUNCTION audit();"""
KINDS = {
    "plain": "",
    "tree": ROWS + "ALTER TABLE orders ADD FOREIGN KEY (other) REFERENCES orders ON DELETE CASCADE",
    "referenced": CHILDREN
    + """ALTER TABLE side ADD FOREIGN KEY (target) REFERENCES orders ON DELETE CASCADE,
        ADD FOREIGN KEY (second) REFERENCES orders""",
    "referenced_column": CHILDREN
    + """ALTER TABLE orders ADD UNIQUE (other);
        ALTER TABLE side ADD FOREIGN KEY (target) REFERENCES orders (other) ON UPDATE SET NULL ON DELETE CASCADE""",
    "unique": "CREATE UNIQUE INDEX ON orders ((other % 5))",
    "deferred": "ALTER TABLE orders ADD UNIQUE (other) INITIALLY DEFERRED",
    "exclusion": "ALTER TABLE orders ADD EXCLUDE (other WITH =)",
    "statement_trigger": AUDIT.format("orders", "STATEMENT"),
    "partition_trigger": "CREATE TABLE part PARTITION OF orders DEFAULT;" + AUDIT.format("part", "ROW"),
    "partition_index": "CREATE TABLE part PARTITION OF orders DEFAULT; CREATE UNIQUE INDEX ON part (other)",
    "function": """CREATE FUNCTION total() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM orders';
        ALTER TABLE orders ADD CHECK (total() < 7)""",
}
UNCHANGED = "__debezium_unavailable_value"
CONTENTS = "SELECT ARRAY(SELECT o::text FROM orders o ORDER BY id), "
CONTENTS += "ARRAY(SELECT (target, second, event)::text FROM side ORDER BY id)"


def draw_row(draw, is_event):
    key = draw.randrange(12)
    return {
        "op": draw.choice("uuud"),
        "id": draw.choice([key, key, float(key)]),
        "v": draw.randrange(5),
        "n": draw.randrange(15),
        "other": draw.choice([None, draw.randrange(12)]),
        "note": UNCHANGED if is_event and draw.random() < 0.3 else str(draw.random()),
    }


def event(row):
    values = {name: value for name, value in row.items() if name != "op"}
    before, after = (values, None) if row["op"] == "d" else (None, values)
    return {"op": row["op"], "before": before, "after": after, "source": {"connector": "postgresql", "table": "t"}}


def apply(model, rows, has_versions):
    """Applies all rows of a record or none, and returns whether it has."""
    is_current = "t.v <= %(v)s" if has_versions else "true"
    assign = "v = %(v)s, n = %(n)s, other = %(other)s"
    try:
        with model.transaction():
            model.execute("SET CONSTRAINTS ALL IMMEDIATE")
            for row in rows:
                values = row | {"id": str(row["id"])}
                if row["op"] == "d":
                    model.execute(f"DELETE FROM orders t WHERE id = %(id)s AND {is_current}", values)
                elif row["note"] == UNCHANGED:
                    if not model.execute("SELECT FROM orders WHERE id = %(id)s", values).rowcount:
                        return False
                    model.execute(f"UPDATE orders t SET {assign} WHERE id = %(id)s AND {is_current}", values)
                else:
                    upsert = f"""INSERT INTO orders AS t VALUES (%(id)s, %(v)s, %(n)s, %(other)s, %(note)s)
                        ON CONFLICT (id) DO UPDATE SET {assign}, note = %(note)s WHERE {is_current}"""
                    model.execute(upsert, values)
    except psycopg.IntegrityError:
        return False
    return True


@pytest.mark.parametrize("seed", range(int(os.environ.get("THALWEG_SEEDS", "1"))))
@pytest.mark.parametrize(
    ("kind", "feed"),
    [(kind, "json") for kind in KINDS]
    + [("plain", feed) for feed in ("json-newer", "events", "events-newer")]
    + [("tree", "events"), ("referenced", "json-newer"), ("partition_trigger", "events-newer")],
)
def test_any_batching_equals_one_record_at_a_time(shop, server, kind, feed, seed):
    draw = random.Random(f"{kind} {feed} {seed}")
    is_event = "events" in feed
    schema = TABLE.format(partitions="PARTITION BY LIST (id)" if "partition" in kind else "") + KINDS[kind]
    shop.sql(schema)
    options = ["--change-events", "debezium"] if is_event else ["--delete-where", "op = 'd'"]
    options += ["--newer", "v"] if "newer" in feed else []
    shop.create("--key", "id", "--foreign-key-wait", "0s", *options)
    refused = set()
    with psycopg.connect(server.connection, autocommit=True) as model:
        model.execute(f"CREATE SCHEMA {shop.name}_model; SET search_path = {shop.name}_model; {schema}")
        for size_max in (20, 40, 200, 20, 40):
            records = []
            for _ in range(draw.randint(size_max // 2, size_max)):
                rows = [draw_row(draw, is_event) for _ in range(1 if is_event or draw.random() < 0.9 else 3)]
                records.append(" ".join(json.dumps(event(row) if is_event else row) for row in rows))
                # Only the key of a change event's delete counts.
                if not apply(model, rows, "newer" in feed and not (is_event and rows[0]["op"] == "d")):
                    refused.add(records[-1])
            shop.put(records, key="k")
            shop.flush()
            assert shop.sql(CONTENTS) == model.execute(CONTENTS).fetchall()
    # In these tables, the server may never see an invalid record that a later one replaces.
    assert set(shop.refused()) <= refused if kind in ("plain", "referenced") else set(shop.refused()) == refused


def test_a_branch_that_moves_survives_the_delete_of_its_former_parent(shop):
    shop.sql(
        """CREATE TABLE orders (id int PRIMARY KEY, parent int REFERENCES orders ON DELETE CASCADE);
        INSERT INTO orders VALUES (1, NULL), (2, NULL), (3, 1) UNION SELECT generate_series(4, 103), 3"""
    )
    shop.put([{"id": 3, "parent": 2}, {"id": 1, "op": "d"}], key="k")
    shop.create("--key", "id", "--delete-where", "op = 'd'")
    shop.flush()
    assert shop.ids() == list(range(2, 104))


@pytest.mark.parametrize("extra", ["", "own serial UNIQUE,"])
def test_independent_rows_share_their_statements(shop, extra):
    shop.sql(f"CREATE TABLE orders ({extra} id int PRIMARY KEY); CREATE TABLE items (id int REFERENCES orders)")
    shop.put_ids(n // 2 for n in range(1_000))
    shop.create("--key", "id")
    shop.flush()
    assert shop.sql("SELECT count(*), count(DISTINCT cmin::text) FROM orders") == [(500, 1)]


def test_omitted_values_stay_in_their_columns_and_in_rest(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, note text NOT NULL, _rest jsonb)")
    first = {"op": "c", "id": 1, "NOTE": "long", "more": "longer", "gone": 1}
    later = {"op": "u", "NOTE": UNCHANGED, "more": UNCHANGED, "new": 2}
    shop.put(map(event, [first, later | {"id": 1}, later | {"id": 2}]), key="k")
    shop.create("--key", "id", "--change-events", "debezium")
    shop.flush()
    assert shop.sql("TABLE orders") == [(1, "long", {"more": "longer", "new": 2})]
    [reason] = shop.refused().values()
    assert "REPLICA IDENTITY FULL" in reason


def test_unique_values_move_between_the_rows_of_a_mirror_that_has_only_its_primary_key(cluster, server):
    def update(key, email):
        return str(key), {"op": "u", "before": None, "after": {"id": key, "email": email}, "source": {"table": "t"}}

    mirroring = ["--change-events", "debezium", "--key", "id"]
    with closing(Shop(cluster, server, shards=2)) as shop:
        shop.sql("CREATE TABLE orders (id int PRIMARY KEY, email text UNIQUE)")
        cluster.put(shop.name, [update(key, f"{key}@") for key in range(100)])
        assert "ordinary index" in shop.preview(*mirroring)
        copy = [PROGRAMS / "pg_dump", "--section=pre-data", "--table", f"{shop.name}.orders", server.connection]
        shop.restore(f"DROP TABLE {shop.name}.orders;\n".encode() + subprocess.check_output(copy))
        shop.sql("ALTER TABLE orders ADD PRIMARY KEY (id), ADD _seq text")
        moves = [(update(key, None), update(key + 100, f"{key}@")) for key in range(100)]
        cluster.put(shop.name, [change for move in moves for change in move])
        assert "ordinary index" not in shop.create(*mirroring)
        shop.flush()
        moved = shop.sql("SELECT id - 100, email FROM orders WHERE email IS NOT NULL ORDER BY id")
        assert (moved, shop.refused()) == ([(key, f"{key}@") for key in range(100)], {})
