""".NET ticks are pointed out, and a conversion reads them."""

from datetime import UTC, datetime

from database import succeed

ADVICE = "--map at=at::ticks"


def test_the_advice_for_ticks_gives_the_exact_time(shop):
    shop.sql("CREATE TABLE orders (at timestamptz)")
    shop.put([{"at": 639028224000000010}], key="k")
    assert ADVICE in shop.preview()
    assert ADVICE not in shop.create(*ADVICE.split())
    shop.flush()
    assert shop.sql("TABLE orders") == [(datetime(2026, 1, 1, microsecond=1, tzinfo=UTC),)]


def test_a_parquet_delivery_warns_of_ticks_unless_it_has_a_unit(cluster, shop):
    shop.put([{"at": 639028224000000010}], key="k")
    options = ("--stream", shop.name, "--to", "file:///ticks/", "--format", "parquet", "--columns", "at timestamp")
    assert ADVICE not in succeed(cluster, "deliver", "preview", *options, "--time-unit", "ns")
    assert ADVICE in shop.deliver("create", *options)


def test_a_strict_flush_warns_of_ticks_that_arrived_after_the_creation(shop):
    shop.sql("CREATE TABLE orders (at timestamptz)")
    shop.create()
    shop.put([{"at": 639028224000000000}], key="k")
    assert ADVICE in shop.deliver("flush", "--strict")
