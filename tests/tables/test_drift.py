"""Fields that fit no column are counted and named, and need attention unless they are left out on purpose."""

import pytest

from cluster import eventually
from database import Shop
from destinations import create, delivered


def unmapped(table):
    return {field["field"]: field["records"] for field in table.describe()["health"]["unmapped_fields"]}


def needs_attention(table):
    return any(condition["state"] == "unmapped-fields" for condition in table.describe()["health"]["conditions"])


def test_a_renamed_field_needs_attention_until_it_is_mapped(table):
    table.put([{"id": 0, "total": 1, "debug": True}])
    create(table, "id int, total int")
    table.flush()
    eventually(lambda: unmapped(table) == {"debug": 1})
    assert not needs_attention(table)
    assert f"{table.name}: debug (1)" in table.cluster.attempt("status", "-o", "table").stdout

    table.put({"id": number, "amount": 2} for number in range(1, 101))
    table.flush()
    eventually(lambda: unmapped(table) == {"debug": 1, "amount": 100})
    status = table.cluster.attempt("status")
    assert status.returncode == 1
    assert "`amount` (100 records)" in status.stdout

    table.deliver("change", "--map", "total=amount", "--unmapped", "refuse")
    # A paused delivery has no batch in flight with the previous settings.
    table.pause()
    eventually(lambda: not table.describe()["nodes"])
    table.put([{"id": 101, "amount": 3}])
    table.deliver("resume")
    assert delivered(table, "id", "total")[-1] == (101, 3)
    assert not needs_attention(table)


def test_every_node_reports_a_renamed_column_until_it_is_accepted(three_nodes, server):
    shop = Shop(three_nodes, server)
    create(shop, "id int, total int")
    shop.put([{"id": 1, "total": 1}])
    shop.flush()
    shop.sql("ALTER TABLE orders RENAME total TO amount")
    shop.put([{"id": 2, "total": 2}])
    eventually(lambda: needs_attention(shop))
    for nth, endpoint in enumerate(three_nodes.environment["THALWEG_ENDPOINT"].split(",")):
        three_nodes.restart(nth)
        eventually(lambda at=endpoint: "`total` (1 record)" in three_nodes.attempt("status", "--endpoint", at).stdout)
    shop.deliver("change", "--ignore-fields", "total")
    shop.put([{"id": 3, "total": 3}])
    shop.flush()
    eventually(lambda: three_nodes.attempt("status").returncode == 0)
    assert unmapped(shop) == {}


def test_fixing_one_column_keeps_the_rules_for_the_others(archive):
    archive.create("--map", "city=address.city", "--map", "total=sum")
    archive.deliver("change", "--map", "total=amount")
    assert archive.describe()["mapping"]["map"] == ["city=address.city", "total=amount"]
    archive.deliver("change", "--map", "", "--map", "total=sum")
    assert archive.describe()["mapping"]["map"] == ["total=sum"]


def test_a_filter_that_matches_nothing_is_pointed_out(table):
    table.put([{"id": 1, "state": "paid"}])
    assert "no sampled record matches" in create(table, "id int", "--where", "stat = 'paid'")


def test_a_rule_needs_attention_until_its_source_appears(table):
    table.put({"id": number} for number in range(3))
    options = ["--map", "city=town", "--map", "zip=code?", "--where", "id > 1"]
    assert "source of --map `city=town`:" in create(table, "id int, city string, zip string", *options)
    table.flush()
    eventually(lambda: "source of --map `city=town`:" in table.cluster.attempt("status").stdout)
    eventually(lambda: table.describe()["health"]["records_skipped"] == 2)
    table.put([{"id": 3, "town": "Bern"}])
    table.flush()
    eventually(lambda: not needs_attention(table))


@pytest.mark.parametrize("options", [[], ["--map", "gone="]])
def test_a_delete_flag_of_another_type_is_refused(shop, options):
    shop.put([{"id": 1, "v": 1}, {"id": 2, "v": 2}, {"id": 1, "gone": True}, {"id": 2, "v": 2, "gone": 1}])
    create(shop, "id int PRIMARY KEY, v int", "--key", "id", "--delete-where", "gone = true", *options)
    assert (delivered(shop, "id", "v"), shop.refused_ids()) == ([(2, 2)], [2])


def deletion(source_table):
    source = {"connector": "postgresql", "schema": "public", "table": source_table, "ts_ms": 1_767_225_600_000}
    return {"op": "d", "before": {"id": 1}, "after": None, "source": source}


def test_a_change_log_with_declared_columns_keeps_its_operation(archive):
    archive.put([deletion("orders")], key="k")
    create(archive, "id int", "--change-events", "debezium")
    assert delivered(archive, "id", "_op") == [(1, "delete")]


def test_a_table_without_the_operation_refuses_deletes(shop):
    shop.put([deletion("orders")], key="k")
    create(shop, "id int", "--change-events", "debezium")
    assert delivered(shop, "id") == []
    [reason] = shop.refused().values()
    assert "no column `_op`" in reason
    shop.sql("ALTER TABLE orders ADD _op text")
    shop.deliver("retry")
    assert delivered(shop, "id", "_op") == [(1, "delete")]


def test_an_iceberg_change_log_that_begins_with_a_heartbeat_keeps_its_operation(lake):
    lake.put([{"ts_ms": 1}], key="k")
    create(lake, "id int", "--change-events", "debezium")
    lake.flush()
    lake.put([deletion("orders")], key="k")
    assert delivered(lake, "id", "_op") == [(1, "delete")]


def test_changes_of_two_source_tables_are_pointed_out(shop):
    shop.put([deletion("orders"), deletion("customers")], key="k")
    warnings = create(shop, "id int PRIMARY KEY", "--change-events", "debezium", "--key", "id")
    assert "both `orders` and `customers`" in warnings
