"""A script can tell from `deliver flush --strict` whether the table is complete."""

import psycopg


def test_a_strict_flush_fails_until_the_error_output_is_empty_even_after_the_counts_are_reset(cluster, shop):
    def exit_code(*options):
        return cluster.attempt("deliver", "flush", shop.name, *options).returncode

    shop.sql("CREATE TABLE orders (id int CONSTRAINT small CHECK (id < 2))")
    shop.create()
    shop.put_ids([1])
    assert exit_code("--strict") == 0
    shop.put_ids([2])
    assert (exit_code("--strict"), exit_code()) == (1, 0)
    shop.deliver("seek", "--to", "latest", "--yes")
    assert exit_code("--strict") == 1
    shop.deliver("retry")
    assert cluster.attempt("deliver", "retry", shop.name, "--strict").returncode == 1
    shop.sql("ALTER TABLE orders DROP CONSTRAINT small")
    shop.deliver("retry", "--strict")
    assert exit_code("--strict") == 0
    assert "has delivered everything" in shop.deliver("flush")
    shop.put_ids(["not a number"])
    assert "refused at least 1 record" in shop.deliver("flush")


def test_a_strict_flush_notices_a_recreated_table_at_once(cluster, shop):
    shop.sql("CREATE TABLE orders (id int)")
    shop.create()
    shop.put_ids([1])
    shop.flush()
    shop.sql("DROP TABLE orders; CREATE TABLE orders (id int)")
    assert cluster.attempt("deliver", "flush", shop.name, "--strict").returncode == 1
    shop.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    shop.deliver("flush", "--strict")


def test_a_strict_flush_fails_if_the_table_cannot_be_read(cluster, shop):
    shop.sql("CREATE TABLE orders (id int)")
    shop.create()
    shop.put_ids([1])
    shop.flush()
    with psycopg.connect(shop.server.connection) as other:
        other.execute(f"DROP TABLE {shop.name}.orders")
        assert cluster.attempt("deliver", "flush", shop.name, "--strict").returncode == 1


def test_a_strict_flush_fails_until_refused_records_follow_a_moved_error_output(cluster, shop):
    shop.sql("CREATE TABLE orders (id int CONSTRAINT small CHECK (id < 2))")
    shop.create()
    shop.put_ids([2])
    shop.flush()
    shop.deliver("change", "--errors", f"file:///{shop.name}-moved/")
    assert cluster.attempt("deliver", "flush", shop.name, "--strict").returncode == 1
    (cluster.delivered / shop.name).rename(cluster.delivered / f"{shop.name}-moved")
    shop.sql("ALTER TABLE orders DROP CONSTRAINT small")
    shop.deliver("retry")
    shop.deliver("flush", "--strict")


def test_removing_an_obsolete_entry_does_not_end_the_refusing_state(shop):
    shop.sql("CREATE TABLE orders (id int CHECK (id < 2))")
    shop.create()
    shop.put_ids([2])
    shop.flush()
    shop.deliver("seek", "--to", "oldest", "--yes")
    shop.flush()
    assert "obsolete entries removed: 1" in shop.deliver("retry")
    assert shop.describe()["health"]["state"] == "refusing"
