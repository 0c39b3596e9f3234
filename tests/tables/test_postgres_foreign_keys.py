"""A record that violates a foreign key waits for the other table, but not forever."""

from contextlib import closing

import pytest

from cluster import eventually
from database import DELETING, Shop

PATIENT = ["--foreign-key-wait", "1h"]


@pytest.fixture
def parents(shop, cluster, server):
    """Another team, whose table the shop's table references."""
    with closing(Shop(cluster, server)) as other:
        other.sql(
            f"""ALTER DEFAULT PRIVILEGES GRANT SELECT, REFERENCES ON TABLES TO {shop.name};
            GRANT USAGE ON SCHEMA {other.name} TO {shop.name}; CREATE TABLE orders (id int PRIMARY KEY)"""
        )
        shop.sql(f"CREATE TABLE orders (id int PRIMARY KEY, parent int REFERENCES {other.name}.orders)")
        yield other


def test_children_wait_in_order_for_their_parents(shop, parents):
    shop.put([{"id": 0}, {"id": -1.5}, *({"id": n, "parent": n} for n in range(1, 300)), {"id": 1.5}])
    shop.create(*PATIENT)
    assert eventually(shop.ids) == [0]
    assert shop.refused_ids() == [-1.5]
    parents.put_ids(range(300))
    parents.create()
    shop.flush()
    assert (shop.ids(), shop.refused_ids()) == (list(range(300)), [-1.5, 1.5])


def test_two_deliveries_that_wait_for_each_other_both_finish(shop, parents):
    parents.sql("INSERT INTO orders VALUES (1)")
    shop.sql("INSERT INTO orders VALUES (1, 1)")
    parents.put([{"id": 2}, {"id": 1, "op": "delete"}], key="k")
    shop.put([{"id": 1, "parent": 2}])
    for delivery in (parents, shop):
        delivery.create(*DELETING, *PATIENT)
    parents.flush()
    assert (parents.ids(), shop.sql("TABLE orders"), parents.refused(), shop.refused()) == ([2], [(1, 2)], {}, {})


def test_a_backlog_of_orphans_waits_once(shop, parents):
    """One wait for each orphan would outlast the test's patience."""
    shop.put({"id": n, "parent": n % 2 or None} for n in range(400))
    shop.create("--foreign-key-wait", "2s")
    eventually(lambda: len(shop.ids()) == 200)
    assert shop.refused_ids() == list(range(1, 400, 2))


def wait_for_a_backlog(shop, parents):
    parents.put_ids([0])
    parents.create()
    parents.flush()
    # As if it kept committing old records.
    parents.sql("UPDATE thalweg_positions_orders SET written = written + '1 hour'")
    shop.put([{"id": 1, "parent": 1}])
    shop.create("--foreign-key-wait", "1s")
    eventually(lambda: shop.refused() or "related table" in shop.deliver("describe"))


def test_the_wait_lasts_while_the_other_delivery_has_a_backlog(shop, parents):
    wait_for_a_backlog(shop, parents)
    parents.put_ids([1])
    shop.flush()
    assert (shop.ids(), shop.refused()) == ([1], {})


def test_a_parent_that_arrives_between_the_violation_and_the_backlog_check_is_found(shop, parents):
    wait_for_a_backlog(shop, parents)
    parents.deliver("pause")
    parents.sql(
        """DO $$ BEGIN
        LOCK thalweg_positions_orders;
        FOR attempt IN 1..6000 LOOP
            EXIT WHEN 'thalweg_positions_orders'::regclass IN (SELECT relation FROM pg_locks WHERE NOT granted);
            PERFORM pg_sleep(0.01);
        END LOOP;
        INSERT INTO orders VALUES (1);
        UPDATE thalweg_positions_orders SET written = written - interval '2 hours';
        END $$"""
    )
    shop.flush()
    assert (shop.ids(), shop.refused()) == ([1], {})


def test_the_parts_of_a_record_wait_together(shop, parents):
    shop.put([{"id": 1}, '{"id": 2} {"id": 3, "parent": 1}'], key="k")
    shop.create("--split", "json", *PATIENT)
    assert eventually(shop.ids) == [1]
    parents.sql("INSERT INTO orders VALUES (1)")
    shop.flush()
    assert (shop.ids(), shop.refused()) == ([1, 2, 3], {})


def test_a_tree_may_be_spread_over_shards(cluster, server):
    with closing(Shop(cluster, server, shards=4)) as shop:
        shop.sql("CREATE TABLE orders (id int PRIMARY KEY, parent int REFERENCES orders)")
        shop.put({"id": n, "parent": n // 2} for n in range(100))
        shop.create(*PATIENT)
        shop.flush()
        assert (shop.ids(), shop.refused()) == (list(range(100)), {})
