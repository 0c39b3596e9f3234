"""A retry never brings back a row that a later record has deleted."""

import pytest

from database import CASELESS, DELETING
from test_postgres_order import UNCHANGED, event

LOG = "thalweg_positions_orders WHERE writer = '/deletes'"


def refuse_version_2(shop, records, *options, key="int", column="x"):
    shop.sql(f"CREATE TABLE orders (id {key} PRIMARY KEY, v int CONSTRAINT odd CHECK (v <> 2), {column} text)")
    shop.create(*options)
    deliver(shop, records)


def deliver(shop, records):
    shop.put(records, key="k")
    shop.flush()


def retry(shop):
    shop.sql("ALTER TABLE orders DROP CONSTRAINT IF EXISTS odd")
    shop.cluster.attempt("deliver", "retry", shop.name)
    return dict(shop.sql("SELECT id::text, v FROM orders"))


@pytest.mark.parametrize(("column", "options"), [("x", []), ("_seq", []), ("x", ["--newer", "v"])])
def test_only_a_later_delete_discards_a_record(shop, column, options):
    earlier = [{"id": 1, "v": 1}, {"id": 3, "v": 1, "op": "delete"}]
    refuse_version_2(shop, earlier + [{"id": key, "v": 2} for key in (-1, 1, 2, 3)], *DELETING, *options, column=column)
    deliver(shop, [{"id": 1, "v": 3, "op": "delete"}, {"id": 2, "v": 3, "op": "delete"}, {"id": 2, "v": 1}])
    shop.sql("ALTER TABLE orders ALTER id TYPE text")
    assert (retry(shop), shop.refused()) == ({"-1": 2, "2": 1, "3": 2}, {})


def test_an_outdated_record_is_counted_although_the_retry_deletes_another_row(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, v int CONSTRAINT odd CHECK (v <> 2))")
    shop.sql("INSERT INTO orders VALUES (1, 3), (2, 1); CREATE TABLE items AS SELECT 2 AS id")
    shop.sql("ALTER TABLE items ADD FOREIGN KEY (id) REFERENCES orders")
    shop.put([{"id": 2, "v": 3, "op": "delete"}, {"id": 1, "v": 2}], key="k")
    shop.create(*DELETING, "--newer", "v", "--foreign-key-wait", "0s")
    shop.flush()
    shop.sql("DROP TABLE items; ALTER TABLE orders DROP CONSTRAINT odd")
    [counts] = shop.cluster.run("deliver", "retry", shop.name)
    assert (counts["records"], counts["superseded"], shop.sql("TABLE orders")) == (1, 1, [(1, 3)])


@pytest.mark.parametrize(("column", "options"), [("_seq", []), ("x", ["--newer", "v"])])
def test_a_retry_counts_outdated_and_skipped_records_separately(shop, column, options):
    refuse_version_2(shop, [{"id": key, "v": 2} for key in (1, 2, 3, 4)], *DELETING, *options, column=column)
    deliver(shop, [{"id": 1, "v": 3}, {"id": 2, "v": 3, "op": "delete"}])
    shop.sql("ALTER TABLE orders DROP CONSTRAINT odd")
    shop.deliver("change", "--where", "id < 4")
    [counts] = shop.cluster.run("deliver", "retry", shop.name)
    assert (counts["records"], counts["skipped_records"], counts["superseded"]) == (2, 1, 2)
    assert dict(shop.sql("SELECT id, v FROM orders")) == {1: 3, 3: 2}


def test_a_delete_of_a_lower_version_discards_nothing(shop):
    refuse_version_2(shop, [{"id": 1, "v": 1}, {"id": 1, "v": 2}, {"id": 2**40, "v": 1}], *DELETING, "--newer", "v")
    deliver(shop, [{"id": 1, "v": 0, "op": "delete"}])
    assert (retry(shop), shop.refused_ids()) == ({"1": 2}, [2**40])


def test_all_spellings_of_a_key_are_one_key(shop):
    shop.admin(
        "CREATE SCHEMA off_path; GRANT USAGE ON SCHEMA off_path TO PUBLIC; CREATE EXTENSION citext SCHEMA off_path"
    )
    spellings = {
        "numeric": (1, "1.00"),
        "off_path.citext": ("a", "A"),
        "varchar COLLATE caseless": ("a", "A"),
        "char(3)": ("a", "a "),
        "uuid": ("a" * 32, "A" * 32),
        "interval": ("1 day", "24 hours"),
        "timestamptz": ("2026-01-02T12:00:00Z", "2026-01-02T13:00:00+01:00"),
        "jsonb": ([1], [1.0]),
        "int[]": ([1], ["1"]),
        "money": (1, "1.0"),
        "bit(4)": ("1111", "xF"),
        "mood": ("glad", "glad"),
    }
    names = [f"c{nth}" for nth in range(len(spellings))]
    columns = ", ".join(f"{name} {kind}" for name, kind in zip(names, spellings, strict=True))
    shop.sql(
        f"""{CASELESS} CREATE TYPE mood AS ENUM ('glad');
        CREATE TABLE orders (id int, v int CONSTRAINT odd CHECK (v <> 2), {columns}, UNIQUE ({",".join(names)}))"""
    )
    one, other = (dict(zip(names, values, strict=True)) for values in zip(*spellings.values(), strict=True))
    shop.create("--key", ",".join(names), "--delete-where", "op = 'delete'")
    deliver(shop, [one | {"id": 1, "v": 1}, one | {"id": 2, "v": 2}])
    assert (shop.ids(), shop.refused_ids()) == ([1], [2])
    deliver(shop, [other | {"op": "delete"}])
    assert (retry(shop), shop.refused()) == ({}, {})


def test_the_log_is_bounded_and_a_record_before_its_start_stays_refused(shop):
    refuse_version_2(shop, [{"id": 1, "v": 2}], *DELETING)
    deliver(shop, ({"id": key, "op": "delete"} for key in range(300)))
    # As if each row of the log had a million keys.
    shop.sql("UPDATE thalweg_positions_orders SET receipt = 1e6, part = part || '-full' WHERE writer = '/deletes'")
    deliver(shop, [{"id": 2, "v": 2}, {"id": 3, "op": "delete"}])
    assert shop.sql(f"SELECT count(*), sum(cardinality(refused)) FROM {LOG}") == [(2, 1)]
    assert (retry(shop), shop.refused_ids()) == ({"2": 2}, [1])


def test_a_record_stays_refused_if_an_earlier_release_may_have_deleted_its_row(shop):
    refuse_version_2(shop, [{"id": 1, "v": 2}], *DELETING)
    shop.sql("UPDATE thalweg_positions_orders SET written = written + '0.4s'")
    assert retry(shop) == {}
    deliver(shop, [{"id": 2, "v": 1}])
    assert retry(shop) == {"2": 1}
    [reason] = shop.refused().values()
    assert "may have deleted" in reason


def test_a_record_is_not_discarded_if_a_later_event_omitted_its_values(shop):
    def change(key, version, note):
        return event({"op": "u", "id": key, "v": version, "x": note})

    first = [change(key, version, str(version)) for version in (1, 2) for key in (1, 2)]
    refuse_version_2(shop, first, "--key", "id", "--change-events", "debezium", column="_seq text, x")
    deliver(shop, [change(1, 3, "3"), change(2, 3, UNCHANGED)])
    assert retry(shop) == {"1": 3, "2": 3}
    [reason] = shop.refused().values()
    assert "omitted values" in reason
