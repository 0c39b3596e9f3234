"""A delivery warns about a table that has rows, and can continue from the positions that the table stores."""

import json

import psycopg
import pytest

from database import succeed
from destinations import create, delivered

WARNING = "the table already has rows"
MISSING = ("--to", "oldest", "--only-missing")


def start(table):
    table.put_ids([1, 2])
    assert WARNING not in create(table, "id int")
    table.flush()


def failure(table, verb, name, *options):
    ended = table.cluster.attempt("deliver", verb, name, *options)
    assert ended.returncode != 0
    return ended.stderr


@pytest.mark.parametrize("table", ["postgres", "iceberg"], indirect=True)
def test_successors_write_each_record_once(table):
    start(table)
    assert "still uses" in failure(table, "create", "next", *table.options(), "--continue-from", table.name)
    # A seek begins a new epoch, which the successor has to take over.
    table.deliver("seek", "--to", "latest", "--yes")
    table.put_ids([3])
    table.flush()
    for number in (4, 5):
        table.deliver("delete", "--yes")
        table.put_ids([number])
        assert f"--continue-from {table.name}" in table.preview()
        assert "no positions" in failure(table, "create", "next", *table.options(), "--continue-from", "typo")
        assert WARNING not in table.create("--continue-from", table.name)
        table.deliver("change", "--every", "2s")
        table.flush()
    assert table.ids() == [1, 2, 3, 4, 5]


def test_create_and_apply_warn_and_a_definitions_file_can_continue(cluster, shop):
    def apply(**more):
        settings = {"stream": shop.name, "to": shop.options()[3], "connection": shop.name, **more}
        return succeed(cluster, "apply", "-", given=json.dumps({"deliveries": {shop.name: settings}}))

    start(shop)
    shop.close()
    assert WARNING in apply(paused=True)
    shop.close()
    shop.put_ids([3])
    assert WARNING not in apply(continue_from=shop.name) + apply(continue_from=shop.name)
    assert delivered(shop, "id") == [(1,), (2,), (3,)]
    shop.close()
    assert WARNING in shop.create()


def test_a_dry_run_refuses_a_predecessor_that_still_exists_or_is_misspelt(cluster, shop):
    def dry_run(predecessor, exit_code):
        settings = {"stream": shop.name, "to": shop.options()[3], "connection": shop.name, "continue_from": predecessor}
        ended = cluster.attempt("apply", "--dry-run", "-", given=json.dumps({"deliveries": {"next": settings}}))
        assert ended.returncode == exit_code, ended.stderr
        return ended.stderr

    start(shop)
    assert "still uses" in dry_run(shop.name, 2)
    shop.deliver("delete", "--yes")
    assert f"named `typo`: use `continue_from` {shop.name}" in dry_run("typo", 2)
    succeed(cluster, "deliver", "create", "newer", *shop.options())
    succeed(cluster, "deliver", "delete", "newer", "--yes")
    assert "the newer delivery `newer`" in dry_run(shop.name, 0), "an older one is valid, but suspicious"
    shop.connect(shop.server.port, user="unknown")
    assert "cannot be read" in dry_run(shop.name, 2)


def test_a_successor_retries_the_records_of_all_predecessors_but_not_those_of_a_namesake(cluster, shop):
    shop.sql("CREATE TABLE orders (id int CONSTRAINT small CHECK (id < 2)); CREATE TABLE other (id int CHECK (id < 2))")
    shop.put_ids([1, 2])
    shop.create()
    shop.deliver("delete", "--yes")
    options = (*shop.options(), "--errors", f"file:///{shop.name}/", "--continue-from", shop.name)
    assert "on its successor writes them" in succeed(cluster, "deliver", "create", "second", *options)
    shop.put_ids([3])
    succeed(cluster, "deliver", "delete", "second", "--yes")
    succeed(cluster, "deliver", "create", "third", *options)
    assert cluster.attempt("deliver", "flush", "third", "--strict").returncode == 1
    assert "has refused ones" in succeed(cluster, "deliver", "flush", "third")
    assert "deliver retry third" in cluster.attempt("status").stdout
    shop.create(table=f"{shop.name}.other")
    shop.deliver("delete", "--yes")
    shop.sql("ALTER TABLE orders DROP CONSTRAINT small")
    succeed(cluster, "deliver", "retry", "third", "--strict")
    succeed(cluster, "deliver", "flush", "third", "--strict")
    assert "deliver retry third" not in cluster.attempt("status").stdout
    assert (shop.ids(), shop.refused_ids()) == ([1, 2, 3], [2, 3])
    succeed(cluster, "deliver", "delete", "third", "--yes")


def test_pruning_replaces_a_delivery_only_if_its_successor_can_continue(cluster, shop):
    def rename(predecessor, *options):
        entries = deliveries.replace(f"  {shop.name}:\n", f"  renamed:\n    continue_from: {predecessor}\n", 1)
        return cluster.attempt("apply", "--prune", "--yes", *options, "-", given=f"{others}\ndeliveries:{entries}")

    start(shop)
    others, deliveries = cluster.attempt("export").stdout.split("\ndeliveries:")
    assert "no positions" in rename("typo").stderr
    assert "needs a unique index" in rename(f"{shop.name}\n    key: [idd]", "--dry-run").stderr
    shop.flush()
    renamed = rename(shop.name)
    assert renamed.returncode == 0, renamed.stderr
    shop.put_ids([3])
    succeed(cluster, "deliver", "delete", "renamed", "--yes")
    assert shop.sql("SELECT id FROM orders ORDER BY id") == [(1,), (2,), (3,)]


def test_a_copy_of_the_table_can_keep_its_positions(shop):
    start(shop)
    shop.sql("CREATE TABLE copy AS TABLE orders; DROP TABLE orders; ALTER TABLE copy RENAME TO orders")
    shop.put_ids([3])
    shop.problem("--keep-positions")
    assert WARNING in failure(shop, "seek", shop.name, *MISSING), "before it asks for confirmation"
    shop.deliver("seek", *MISSING, "--keep-positions", "--yes")
    assert delivered(shop, "id") == [(1,), (2,), (3,)]


def test_an_empty_replacement_cannot_keep_the_positions(shop):
    start(shop)
    shop.sql("DROP TABLE orders; CREATE TABLE orders (id int)")
    assert "is empty" in failure(shop, "seek", shop.name, *MISSING, "--keep-positions", "--yes")
    assert WARNING not in shop.deliver("seek", *MISSING, "--yes")
    assert delivered(shop, "id") == [(1,), (2,)]


def test_a_table_that_cannot_be_checked_in_time_still_gets_a_warning(shop):
    shop.sql("CREATE TABLE orders AS SELECT 1 AS id")
    with psycopg.connect(shop.server.connection) as other:
        other.execute(f"LOCK TABLE {shop.name}.orders")
        assert "could not check whether the table has rows" in shop.create()
