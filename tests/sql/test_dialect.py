"""Queries have the answers that a real PostgreSQL has, but for the differences that the manual lists."""

import json
import os
import re
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest

import postgresql
import shop
from conftest import connect

HERE = Path(__file__).parent
MANUAL = HERE.parent.parent / "docs/reference/sql-dialect.md"
# `iso` is a text in Thalweg, as all times are whose columns are not given.
TABLES = {
    "sales": "id bigint, customer text, status text, total float8, quantity bigint, tags text[], coupon text, day date,"
    " ms bigint, price numeric(10, 2), at timestamptz, iso timestamptz, big bigint",
    "customers": "name text, land text, since bigint",
}
PATH = "string_to_array(current_setting('search_path'), ',')"
PARTS = {
    "{t}": "WITH t (i, n) AS (VALUES (1, 5), (2, NULL), (3, -7), (4, 5)), b (i, m) AS (VALUES (4, 'x'), (9, 'y'))",
    "{columns}": "('id', 'status', 'total', 'tags', 'price')",
    "{on_path}": "quote_ident(table_schema) IN (SELECT trim(path[nth])"
    f" FROM generate_series(array_lower({PATH}, 1), array_upper({PATH}, 1)) AS nth, {PATH} path)",
}
REFUSED = "an error"


@pytest.fixture(scope="module")
def real(sales):
    if not postgresql.PROGRAMS and not os.environ.get("CI"):
        pytest.skip("needs PostgreSQL")
    records = {"sales": sales, "customers": [shop.customer(nth)[1] for nth in range(shop.CUSTOMERS)]}
    with postgresql.running() as settings, psycopg.connect(settings, autocommit=True) as connection:
        for name, columns in TABLES.items():
            rows = json.dumps([record | {"_data": json.dumps(record)} for record in records[name]])
            connection.execute(f"CREATE TABLE {name} ({columns}, _data text)")
            connection.execute(f"INSERT INTO {name} SELECT * FROM json_populate_recordset(NULL::{name}, %s)", [rows])
        yield connection


def plain(value):
    """Whole numbers exactly, whatever their type, and others to six places."""
    if isinstance(value, list | tuple):
        return [plain(element) for element in value]
    if isinstance(value, float | Decimal):
        return str(int(value) if value == int(value) else round(float(value), 6))
    return str(value)


def answer(connection, query):
    try:
        rows = plain(connection.execute(query).fetchall())
    except psycopg.DatabaseError as error:
        return str(error)
    return rows if re.search(r"ORDER BY [^)]*$", query) else sorted(rows, key=str)


@pytest.mark.parametrize(
    ("file", "zone"),
    [("daily.sql", "UTC"), ("daily.sql", "America/St_Johns"), ("corners.sql", "UTC"), ("tools.sql", "Europe/Berlin")],
)
def test_queries_have_the_answers_of_postgresql(listener, real, file, zone):
    text = (HERE / file).read_text()
    for name, part in PARTS.items():
        text = text.replace(name, part)
    differences = []
    with connect(listener) as own:
        for connection in (own, real):
            connection.execute(f"SET TIME ZONE '{zone}'")
        for query in (line for line in text.splitlines() if not line.startswith("--")):
            found, expected = answer(own, query), answer(real, query)
            is_refused = isinstance(expected, str)
            assert is_refused == query.endswith("-- refused"), (query, expected)
            if not (isinstance(found, str) if is_refused else found == expected):
                differences.append(f"{query}\n  {found!s:.300}\n  {expected!s:.300}")
    assert not differences, "\n".join(differences)


def test_the_differences_are_as_the_manual_shows_them(listener, real):
    def shown(connection, expression):
        try:
            value = connection.execute(f"SELECT {expression}").pgresult.get_value(0, 0)
        except psycopg.DatabaseError:
            return REFUSED
        return "null" if value is None else f"`{value.decode()}`"

    listed = re.findall(r"^\|[^|]+\| `([^|]+)` \| ([^|]+) \| ([^|]+) \|$", MANUAL.read_text(), re.MULTILINE)
    assert len(listed) > 10
    real.execute("SET TIME ZONE 'UTC'")
    with connect(listener) as own:
        assert [(example, shown(own, example), shown(real, example)) for example, *_ in listed] == listed


@pytest.mark.parametrize(
    "total",
    [
        "sum(big)",
        "sum(DISTINCT big)",
        "sum(big) OVER (ORDER BY id ROWS 3 PRECEDING)",
        "sum(big::numeric(38) * 1000000000000000000)",
    ],
)
def test_a_sum_that_does_not_fit_is_an_error_with_a_remedy(listener, sales, total):
    with connect(listener) as connection, pytest.raises(psycopg.errors.NumericValueOutOfRange, match="::numeric"):
        connection.execute(f"SELECT {total} FROM sales")


def test_the_command_has_the_dialect_and_its_columns_keep_their_names_and_types(cluster, sales):
    query = """SELECT sum(id), arrow_typeof(sum(id)) AS type, max(iso), to_char(min(iso), 'DD Mon') AS postgres,
        to_char(min(iso::timestamptz), '%Y-%m-%dT%H') AS strftime FROM sales WHERE id < 3"""
    assert cluster.run("sql", query) == [
        {"sum(id)": 3, "type": "Int64", "max(iso)": sales[2]["iso"], "postgres": "27 Dec", "strftime": "2025-12-27T00"}
    ]
    rounded = cluster.run("sql", "SELECT id, round(sum(price), 1) FROM sales WHERE id < 3 GROUP BY 1 ORDER BY 2 DESC")
    assert [list(row.values()) for row in rounded] == [[2, 0.7], [1, 0.4], [0, 0]]


@pytest.mark.parametrize(
    ("query", "remedy"),
    [
        ("* FROM t NATURAL LEFT JOIN b", "join with ON"),
        ("i FROM (t FULL JOIN b USING (i))", "join with ON"),
        ("i FROM t WHERE EXISTS (SELECT 1 FROM t u WHERE u.n = t.n OFFSET 1)", "use a join"),
        ("i FROM t WHERE i IN (SELECT rank() OVER (ORDER BY i) FROM t u WHERE u.n = t.n)", "use a join"),
        ("lag(n, 1, 0.5) OVER (ORDER BY i) FROM t", "x::float8"),
        ("coalesce(big, 0.0) FROM sales", "::numeric"),
        ("CASE WHEN id = 1 THEN big ELSE 0.5 END FROM sales", "::numeric"),
        ("big FROM sales UNION SELECT 0.5", "::numeric"),
    ],
)
def test_a_query_that_would_have_a_wrong_answer_is_refused_with_a_remedy(listener, sales, query, remedy):
    with connect(listener) as connection, pytest.raises(psycopg.DatabaseError, match=remedy):
        connection.execute(f"{PARTS['{t}']} SELECT {query}")


def test_records_and_arrays_are_written_as_by_postgresql(listener, real):
    texts = r"""NULL::text, '', 'NULL', 'q"x\y,(z)', '(', '{', ' ä'"""
    record = f"row({texts}, ARRAY[{texts}], row(1, true, 'a b'), {10**30}::numeric(38))"
    with connect(listener) as own:
        for value in (record, f"ARRAY[{texts}]", f"ARRAY[{record}, NULL]", "ARRAY['a'::bytea]", "'{}'::int[]"):
            found, expected = (each.execute(f"SELECT {value}").pgresult.get_value(0, 0) for each in (own, real))
            assert found == expected
