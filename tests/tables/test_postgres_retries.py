"""Refused records reach the table once, also after seeks and restores."""

import shutil

import pytest

MISSING = ("seek", "--to", "oldest", "--only-missing", "--yes")


@pytest.fixture(autouse=True)
def refusing_odd_ids(shop):
    shop.sql("CREATE TABLE orders (id int CONSTRAINT even CHECK (id % 2 = 0))")
    shop.put_ids([1, 2])
    shop.create()
    shop.flush()


def allow_all(shop):
    shop.sql("ALTER TABLE orders DROP CONSTRAINT even")


def retried_ids(shop):
    shop.flush()
    shop.deliver("retry")
    assert shop.refused() == {}
    return shop.ids()


def test_records_that_were_refused_in_the_lost_time_are_retried_once(shop):
    dump = shop.dump()
    shop.put_ids([3, 4])
    shop.flush()
    shop.restore(dump)
    shop.deliver(*MISSING)
    shop.flush()
    allow_all(shop)
    assert retried_ids(shop) == [1, 2, 3, 4]


def test_a_retry_right_after_a_restore_leaves_the_lost_time_alone(shop):
    dump = shop.dump()
    shop.put_ids([3])
    shop.flush()
    shop.restore(dump)
    allow_all(shop)
    assert "postponed: 1" in shop.deliver("retry")
    shop.deliver(*MISSING)
    assert retried_ids(shop) == [1, 2, 3]


def test_a_retry_waits_for_the_records_of_a_seek(shop):
    shop.deliver("pause")
    shop.sql("TRUNCATE orders")
    allow_all(shop)
    shop.deliver("seek", "--to", "oldest", "--yes")
    assert "postponed: 1" in shop.deliver("retry")
    shop.deliver("resume")
    assert retried_ids(shop) == [1, 2]


def test_a_seek_supersedes_no_record_before_its_position(shop):
    shop.deliver("seek", "--to", "latest", "--yes")
    shop.put_ids([4])
    allow_all(shop)
    assert retried_ids(shop) == [1, 2, 4]


def test_a_delivery_that_is_made_anew_supersedes_the_errors_of_the_former(shop):
    shop.close()
    shop.sql("TRUNCATE orders")
    allow_all(shop)
    shop.create()
    assert retried_ids(shop) == [1, 2]


def test_the_loss_of_retried_rows_is_noticed_and_mended(shop):
    allow_all(shop)
    dump = shop.dump()
    assert retried_ids(shop) == [1, 2]
    shop.restore(dump)
    shop.problem("rows that `retry` wrote")
    shop.deliver(*MISSING)
    assert shop.refused_ids() == [1]
    assert retried_ids(shop) == [1, 2]


def test_retried_rows_without_a_copy_are_not_given_up_in_silence(shop):
    allow_all(shop)
    dump = shop.dump()
    shop.deliver("retry")
    shop.restore(dump)
    shutil.rmtree(shop.cluster.delivered / "_thalweg/retried")
    assert "no copy is left" in shop.cluster.attempt("deliver", *MISSING, shop.name).stderr
    shop.deliver(*MISSING)
    assert retried_ids(shop) == [2]


def test_a_change_of_the_error_output_names_what_it_leaves_behind(shop):
    assert f"no longer reads `file:///{shop.name}/`" in shop.deliver("change", "--errors", "file:///elsewhere/")


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_record_that_an_earlier_table_refused_twice_is_retried_once(shop, is_recreated):
    shop.put_ids([1, 3])
    shop.flush()
    shop.deliver("seek", "--to", "oldest", "--yes")
    shop.flush()
    shop.sql("CREATE TABLE other (id int CONSTRAINT small CHECK (id < 3))")
    if is_recreated:
        shop.close()
        shop.create("--from", "latest", table=f"{shop.name}.other")
    else:
        shop.deliver("change", "--to", f"{shop.url}/postgres/{shop.name}.other")
    shop.flush()
    shop.cluster.attempt("deliver", "retry", shop.name)
    # Two records of the stream have the id 1.
    assert (shop.ids("other"), shop.refused_ids()) == ([1, 1], [3])
    shop.sql("ALTER TABLE other DROP CONSTRAINT small")
    shop.deliver("retry")
    assert (shop.ids("other"), shop.refused()) == ([1, 1, 3], {})


def test_a_successor_notices_and_recovers_the_lost_rows_of_an_earlier_retry(shop):
    allow_all(shop)
    dump = shop.dump()
    assert retried_ids(shop) == [1, 2]
    shop.close()
    shop.create("--continue-from", shop.name)
    shop.flush()
    shop.restore(dump)
    shop.problem("rows that `retry` wrote")
    shop.deliver(*MISSING)
    assert retried_ids(shop) == [1, 2]
