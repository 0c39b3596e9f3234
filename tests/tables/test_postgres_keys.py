"""With --key each row is the last accepted record of its key, also after a retry."""

import random

import pytest

from database import DELETING


@pytest.mark.parametrize("bad_share", [0, 0.05])
def test_a_batch_ends_as_its_records_would_one_by_one(shop, bad_share):
    shop.sql("CREATE TABLE orders (id numeric PRIMARY KEY, n int CHECK (n > 0), note text DEFAULT 'none')")
    draw = random.Random(2)
    records, rows = [], {}
    for n in range(1, 2_500):
        key = draw.randrange(150)
        record = {"id": draw.choice([key, float(key), f"0{key}"]), "n": n} | draw.choice([{}, {"note": str(n)}])
        if draw.random() < bad_share:
            record["n"] = -n
        elif draw.random() < 0.3:
            record |= {"op": "delete", "n": "a delete needs only its key"}
            rows.pop(key, None)
        else:
            rows[key] = (key, n, record.get("note", "none"))
        records.append(record)
    shop.put(records, key="k")
    shop.create(*DELETING)
    shop.flush()
    assert shop.sql("TABLE orders ORDER BY id") == sorted(rows.values())
    assert all('"n": -' in record for record in shop.refused())


def test_a_refused_last_record_leaves_the_one_before(shop):
    shop.sql("CREATE TABLE orders (id int, region varchar(2), n int CHECK (n > 0), UNIQUE (region, id) INCLUDE (n))")
    shop.put([*({"id": 1, "region": "eu", "n": n} for n in (1, 2, -3)), {"id": 2, "n": 1}])
    shop.create("--key", "ID,region")
    shop.flush()
    assert (shop.sql("TABLE orders"), shop.refused_ids()) == ([(1, "eu", 2)], [1, 2])


@pytest.mark.parametrize(("options", "note"), [([], None), (["--fill", "n"], "by hand")])
def test_a_row_keeps_its_identity_and_unfilled_columns_until_it_is_deleted(shop, options, note):
    shop.sql("CREATE TABLE orders (id int UNIQUE, n int, note text, own serial)")
    shop.sql("INSERT INTO orders VALUES (1, 0, 'by hand'), (2, 0, 'by hand')")
    shop.put([{"id": 1, "n": 1}, {"id": 2, "op": "delete"}, {"id": 2, "n": 2}])
    shop.create(*DELETING, *options)
    shop.flush()
    assert shop.sql("SELECT n, note, own = id FROM orders ORDER BY id") == [(1, note, True), (2, None, False)]


def test_newer_orders_the_records_of_a_key_in_many_shards(shop):
    shop.cluster.run("stream", "scale", shop.name, "--shards", "4")
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, v int)")
    records = [{"id": key, "v": v, "pad": "x" * 200} for key in range(500) for v in range(13)]
    random.Random(3).shuffle(records)
    shop.cluster.put(shop.name, enumerate(records))
    assert "add --newer" in shop.preview("--key", "id")
    shop.create(*DELETING, "--newer", "v", "--size", "100KiB")
    shop.flush()
    shop.put([{"id": 0, "v": 12, "op": "delete"}, {"id": 1, "v": 9, "op": "delete"}, {"id": 2}])
    shop.flush()
    assert (shop.sql("TABLE orders ORDER BY id"), shop.refused_ids()) == ([(key, 12) for key in range(1, 500)], [2])


@pytest.mark.parametrize(
    ("column", "options"), [("_seq", []), ("x", ["--newer", "v"]), ("_seq", ["--newer", "v"]), ("x", [])]
)
def test_a_retry_neither_overwrites_nor_deletes_a_newer_row(shop, column, options):
    shop.sql(f"CREATE TABLE orders (id int PRIMARY KEY, v int CONSTRAINT odd CHECK (v <> 2), {column} text)")
    shop.sql("CREATE TABLE items (id int REFERENCES orders)")
    shop.put({"id": key, "v": 1} for key in (1, 2, 3, 4))
    shop.create(*DELETING, "--foreign-key-wait", "0s", *options)
    shop.flush()
    shop.sql("INSERT INTO items VALUES (3), (4)")
    shop.put({"id": key, "v": 2, "op": "delete" if key in (3, 4) else "put"} for key in (1, 2, 3, 4, 5))
    shop.flush()
    shop.put({"id": key, "v": 3} for key in (1, 3))
    shop.flush()
    assert shop.refused_ids() == [1, 2, 3, 4, 5]
    shop.sql("DROP TABLE items; ALTER TABLE orders DROP CONSTRAINT odd")
    shop.cluster.attempt("deliver", "retry", shop.name)
    rows = dict(shop.sql("SELECT id, v FROM orders"))
    if column == "_seq" or options:
        assert (rows, shop.refused()) == ({1: 3, 2: 2, 3: 3, 5: 2}, {})
    else:
        assert (rows, shop.refused_ids()) == ({1: 3, 2: 1, 3: 3, 4: 1, 5: 2}, [1, 2, 3, 4])
        assert all("may be newer" in reason for reason in shop.refused().values())


def test_a_retry_that_is_repeated_writes_nothing_again(shop):
    shop.sql("CREATE TABLE orders (id int CONSTRAINT one CHECK (id <> 1) CONSTRAINT two CHECK (id <> 2))")
    shop.put_ids([1, 2])
    shop.create()
    shop.flush()
    before = shop.error_objects()
    shop.cluster.attempt("deliver", "retry", shop.name)
    for constraint in ("one", "two"):
        shop.sql(f"ALTER TABLE orders DROP CONSTRAINT {constraint}")
        # As if the node had died between the commit and the change of the error output.
        for path, content in before.items():
            path.write_bytes(content)
        shop.cluster.attempt("deliver", "retry", shop.name)
        assert (shop.ids(), shop.refused_ids()) == ([1], [2])
    shop.deliver("retry")
    assert (shop.ids(), shop.refused_ids()) == ([1, 2], [])


@pytest.mark.parametrize("options, last", [([], 2), (["--newer", "v"], 3)])
def test_spellings_of_one_key_make_one_row(shop, options, last):
    shop.sql("CREATE TABLE orders (id numeric PRIMARY KEY, v int)")
    shop.put([{"id": "1", "v": 1}, {"id": "1.0", "v": 3}, {"id": "1.00", "v": 2}], key="1")
    shop.create("--key", "id", *options)
    shop.flush()
    assert (shop.sql("TABLE orders"), shop.refused()) == ([(1, last)], {})
