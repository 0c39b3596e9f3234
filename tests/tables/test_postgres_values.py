"""A value arrives in PostgreSQL as it was written, or its record is refused."""

import json
import random
import struct
from datetime import datetime

from database import DELETING

NOON = "2026-01-02 12:00:00"
REFUSED = object()
# By type: JSON, and the text of the stored value.
VALUES = {
    "smallint": {"-32768": "-32768", '"7"': "7", "1e3": "1000", "2.0": "2", "32768": REFUSED, "1.5": REFUSED},
    "bigint": {str(2**63 - 1): str(2**63 - 1), str(2**63): REFUSED, "true": REFUSED, "null": None},
    "numeric": {"9" * 60 + ".10": "9" * 60 + ".10", '"NaN"': "NaN", "1e999999": REFUSED},
    "numeric(5,2)": {"1.5": "1.50", "1.230": "1.23", "1.235": REFUSED, '" 1.235"': REFUSED, "1000": REFUSED},
    "price": {"1.25": "1.25", "1.255": REFUSED, "-1": REFUSED},
    "price[]": {"[1.25]": "{1.25}", "[1.255]": REFUSED},
    "real": {"0.1": "0.1", "0.10000000149011612": "0.1", "16777217": REFUSED, "0.123456789": REFUSED},
    "float8": {"5e-324": "5e-324", "-0.0": "-0", str(2**53 + 1): REFUSED, "1e400": REFUSED, "1e-400": REFUSED},
    "boolean": {"true": "true", '"false"': "false", "2": REFUSED},
    "text": {
        r'''"'); --\\\n😀"''': "'); --\\\n😀",
        '""': "",
        "1.10": "1.10",
        r'"\u0000"': REFUSED,
        r'"\ud800"': REFUSED,
    },
    "varchar(3)": {'"äöü"': "äöü", '"abcd"': REFUSED, '"abc "': REFUSED},
    "name": {json.dumps("n" * 64): REFUSED},
    "bytea": {r'"\\x\u0000"': r"\x5c7800"},
    "json": {'{"b": 1.0,"a":2}': '{"b": 1.0,"a":2}'},
    "jsonb": {f"[{2**70}]": f"[{2**70}]", '"1"': '"1"', r'["\u0000"]': REFUSED},
    "timestamptz": {
        '"2026-01-02T13:00:00.123456+01:00"': f"{NOON}.123456+00",
        f'"{NOON}"': f"{NOON}+00",
        "1767355200": f"{NOON}+00",
        "253402214400000": REFUSED,
        "86400000000": REFUSED,
        "1767355200001": f"{NOON}.001+00",
        '"9999-12-31T23:59:59Z"': "9999-12-31 23:59:59+00",
        '"infinity"': "infinity",
        f'"{NOON}.1234567"': REFUSED,
        "1767355200000000001": REFUSED,
        '"01/02/2026"': REFUSED,
        '"now"': REFUSED,
    },
    "timestamp(0)": {f'"{NOON}"': NOON, '"2026-01-02T13:00:00+01:00"': REFUSED, f'"{NOON}.5"': REFUSED},
    "date": {'"2026-01-02"': "2026-01-02", f'"{NOON}"': REFUSED, '"2026-02-30"': REFUSED},
    "time(1)": {'"12:00:00.5"': "12:00:00.5", '"12:00:00.55"': REFUSED, '"12:00+01"': REFUSED},
    "time": {'"23:59:60"': REFUSED},
    "daterange": {'"[2026-01-02,infinity)"': "[2026-01-02,infinity)", '"empty"': "empty", '"[01/02/2026,)"': REFUSED},
    "tstzrange": {r'"(,\"2026-01-02 13:00:00+01\"]"': f'(,"{NOON}+00"]', f'"[{NOON}.1234567,)"': REFUSED},
    "money": {"1.5": "$1.50", "1.505": REFUSED},
    "money[]": {"[1e3]": '{"$1,000.00"}'},
    "bit(2)": {'"10"': "10", '"101"': REFUSED, '"1"': REFUSED},
    "interval": {'"PT1.5S"': "00:00:01.5", '"PT0.0000001S"': REFUSED, "3600000000": REFUSED},
    "interval day": {'"PT36H"': REFUSED},
    "uuid": {json.dumps("A" * 32): "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", '"a"': REFUSED},
    "mood": {'"glad"': "glad", '"sad"': REFUSED},
    "tsvector": {'"a"': "'a'", '"\'"': REFUSED},
    "text[]": {r'["a,\"\\", null, "NULL"]': r'{"a,\"\\",NULL,"NULL"}', "[]": "{}", '"a"': REFUSED},
    "int[]": {"[[1],[2]]": "{{1},{2}}", "[[1],[2,3]]": REFUSED, "[[1],[[2]]]": REFUSED, "[[]]": REFUSED},
}


def test_each_value_arrives_unchanged_or_is_refused(shop):
    shop.sql("CREATE DOMAIN price numeric(5,2) CHECK (VALUE > 0); CREATE TYPE mood AS ENUM ('glad')")
    shop.sql("CREATE TABLE orders (id int, {})".format(", ".join(f'"{kind}" {kind}' for kind in VALUES)))
    wanted = {(kind, given): stored for kind, cases in VALUES.items() for given, stored in cases.items()}
    shop.put([f'{{"id": {n}, "{kind}": {given}}}' for n, (kind, given) in enumerate(wanted)], key="k")
    shop.create()
    shop.flush()
    stored = shop.sql("SELECT id, coalesce({}) FROM orders".format(", ".join(f'"{kind}"::text' for kind in VALUES)))
    outcomes = sorted(stored + [(n, REFUSED) for n in shop.refused_ids()])
    assert dict(zip(wanted, (outcome for _, outcome in outcomes), strict=True)) == wanted


def test_random_values_and_the_columns_of_the_stream_arrive(shop):
    draw = random.Random(1)
    rows = [
        (n, draw.getrandbits(64) - 2**63, struct.unpack("d", struct.pack("Q", draw.randrange(0x7FF << 52)))[0], text)
        for n in range(2_500)
        for text in ["".join(chr(draw.randrange(1, draw.choice([128, 0xD000]))) for _ in range(9))]
    ]
    shop.sql(
        "CREATE TABLE orders (id int, i int8, f float8, t text, _time timestamptz, _key text, _shard text, _seq text)"
    )
    shop.put(dict(zip(["id", "i", "f", "t"], row, strict=True)) for row in rows)
    shop.create()
    shop.flush()
    assert shop.sql("SELECT id, i, f, t FROM orders ORDER BY id") == rows
    assert shop.sql("SELECT _time, _key, _shard, _seq FROM orders ORDER BY _seq") == [
        (datetime.fromisoformat(r["arrived"]), r["partition_key"], r["shard"], r["sequence_number"])
        for r in shop.cluster.records(shop.name)
    ]


def test_a_missing_member_gets_the_default_and_others_go_to_rest(shop):
    shop.sql(
        """CREATE TABLE orders (id int, state text DEFAULT 'new', twice int GENERATED ALWAYS AS (id * 2) STORED,
           n int GENERATED ALWAYS AS IDENTITY, _rest jsonb)"""
    )
    shop.put([{"ID": 1, "twice": 0, "n": 9}, {"id": 2, "state": None, "more": [1]}], key="k")
    assert 'generates column "twice"' in shop.create()
    shop.flush()
    assert shop.sql("TABLE orders ORDER BY id") == [(1, "new", 2, 1, None), (2, None, 4, 2, {"more": [1]})]


def test_a_record_gives_all_its_rows_or_none(shop):
    shop.sql("CREATE TABLE orders (id int CHECK (id > 0))")
    bad = ['{"id":3}' * 1_500 + '{"id":0}', '{"id":4} {', "text", "[1]", "{}", '{"other":1}']
    shop.put(['{"id":1} {"id":2}', *bad, '{"id":5}'], key="k")
    shop.create()
    shop.flush()
    assert (shop.ids(), set(shop.refused())) == ([1, 2, 5], set(bad))


def test_deferred_constraints_triggers_indexes_and_partitions_refuse_single_records(shop):
    shop.sql(
        """CREATE TABLE customers (id int PRIMARY KEY);
        CREATE TABLE orders (id int PRIMARY KEY, customer int REFERENCES customers INITIALLY DEFERRED, note text)
            PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF orders FOR VALUES FROM (0) TO (10);
        CREATE INDEX ON orders (note);
        CREATE FUNCTION judge() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF NEW.id = 3 THEN RAISE 'not three'; END IF;
            IF NEW.id = 4 THEN RAISE 'not four' USING ERRCODE = 'U0004'; END IF;
            RETURN NEW; END $$;
        CREATE CONSTRAINT TRIGGER judge AFTER INSERT ON orders INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION judge()"""
    )
    shop.put([{"id": 2, "customer": 9}, {"id": 5, "note": random.Random(1).randbytes(9_000).hex()}])
    shop.put_ids([1, 3, 4, 10, 6])
    shop.create("--key", "id", "--foreign-key-wait", "0s")
    shop.flush()
    assert (shop.ids(), shop.refused_ids()) == ([1, 6], [2, 3, 4, 5, 10])
    assert "not three" in shop.refused()['{"id": 3}']


def test_many_bad_rows_cost_linear_work_and_few_subtransactions(shop):
    shop.sql("CREATE TABLE orders (id int CHECK (id % 3 > 0), tried serial, written timestamptz DEFAULT now())")
    shop.put_ids(range(1_500))
    shop.create()
    shop.flush()
    assert (shop.ids(), shop.refused_ids()) == ([n for n in range(1_500) if n % 3], list(range(0, 1_500, 3)))
    assert shop.sql("SELECT max(tried) FROM orders")[0][0] < 6 * 1_500
    assert max(shop.sql("SELECT count(DISTINCT xmin::text) FROM orders GROUP BY written")) < (64,)


def test_a_wide_table_takes_more_values_than_one_statement_has(shop):
    names = ["id", *(f"c{n}" for n in range(199))]
    shop.sql(f"CREATE TABLE orders ({' int, '.join(names)} int)")
    rows = [tuple(range(n, n + 200)) for n in range(400)]
    shop.put(dict(zip(names, row, strict=True)) for row in rows)
    shop.create()
    shop.flush()
    assert shop.sql("TABLE orders ORDER BY id") == rows


def test_times_lose_digits_only_on_request(shop):
    shop.sql("CREATE TABLE orders (id int, at timestamptz, many timestamp(3)[])")
    shop.put([{"id": 1, "at": "2026-01-02T12:00:00.123456789Z", "many": ["2026-12-31T23:59:59.9999"]}])
    assert "--cut-times" in shop.create()
    shop.flush()
    assert shop.refused_ids() == [1]
    shop.deliver("change", "--cut-times")
    shop.deliver("retry")
    kept = ("2026-01-02 12:00:00.123456+00", "2026-12-31 23:59:59.999")
    assert shop.sql("SELECT at::text, many[1]::text FROM orders") == [kept]


def test_a_leap_second_does_not_become_the_one_before_it(shop):
    shop.sql("CREATE TABLE orders (id int, at timestamptz)")
    shop.put([{"id": 1, "at": "2016-12-31T23:59:60Z"}])
    shop.create()
    shop.flush()
    assert shop.refused_ids() == [1]


def test_a_time_unit_applies_to_all_columns_and_to_deletes(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, at timestamptz, days date[]); INSERT INTO orders VALUES (2)")
    shop.put([{"id": 1, "at": 253402214400000, "days": [86400000]}, {"id": 2, "at": 1000}])
    shop.create("--time-unit", "ms", "--key", "id", "--delete-where", "at < timestamp '1970-01-01 00:00:02'")
    shop.flush()
    assert shop.sql("SELECT at::text, days::text FROM orders") == [("9999-12-31 00:00:00+00", "{1970-01-02}")]


def test_a_delete_that_depends_on_an_ambiguous_time_is_refused(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders SELECT generate_series(1, 5)")
    times = {1: 86400000, 2: 900000000000, 3: 1798416000000, 4: ""}
    shop.put([*({"id": key, "at": at} for key, at in times.items()), {"id": 5, "at": 86400000, "gone": True}])
    shop.create("--key", "id", "--delete-where", "gone = true OR at < timestamp '2000-01-01 00:00:00'")
    shop.flush()
    assert (shop.ids(), shop.refused_ids()) == ([1, 3, 4], [1])
    [reason] = shop.refused().values()
    assert "--time-unit" in reason


def test_a_dropped_column_can_refuse_records_but_not_deletes(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, total int)")
    shop.put([{"id": 1, "total": 5, "op": "put"}])
    shop.create(*DELETING, "--unmapped", "refuse")
    shop.flush()
    shop.sql("ALTER TABLE orders DROP total")
    shop.put([{"id": 1, "total": 5, "op": "delete"}, {"id": 2, "total": 5}, {"id": 3, "total": None}])
    shop.flush()
    assert (shop.ids(), shop.refused_ids()) == ([3], [2])
