"""SQLAlchemy, pandas and JDBC find the tables, their columns and their rows."""

import os
import shutil
import subprocess
from decimal import Decimal
from pathlib import Path

import pandas
import pytest
import sqlalchemy
from psycopg.conninfo import conninfo_to_dict

import shop
from cluster import KEY

DRIVER = Path("/usr/share/java/postgresql.jar")


@pytest.fixture(scope="module", params=["psycopg", "psycopg2"])
def engine(request, listener, sales):
    url = sqlalchemy.URL.create(f"postgresql+{request.param}", *KEY, query=conninfo_to_dict(listener))
    made = sqlalchemy.create_engine(url)
    yield made
    made.dispose()


@pytest.mark.filterwarnings("error")
def test_sqlalchemy_reflects_a_stream_and_asks_it(engine):
    inspector = sqlalchemy.inspect(engine)
    assert "public" in inspector.get_schema_names()
    assert {"orders", "sales"} <= set(inspector.get_table_names())
    assert not inspector.has_table("missing")
    sales = sqlalchemy.Table("sales", sqlalchemy.MetaData(), autoload_with=engine)
    types = [sales.c[name].type.compile(engine.dialect) for name in ("id", "price", "tags", "at")]
    assert types == ["BIGINT", "NUMERIC(10, 2)", "TEXT[]", "TIMESTAMP WITH TIME ZONE"]
    query = sqlalchemy.select(sales.c.price).where(sales.c.id.in_([1, 2, 3])).order_by(sales.c.id).limit(2)
    with engine.connect().execution_options(stream_results=True) as connection:
        assert connection.scalars(query).all() == [Decimal("0.37"), Decimal("0.74")]


def test_pandas_reads_a_query_and_a_table(engine, sales):
    found = pandas.read_sql("SELECT big, at FROM sales WHERE id >= %(id)s ORDER BY id", engine, params={"id": 0})
    assert list(found["big"]) == [sale["big"] for sale in sales]
    assert list(found["at"]) == [pandas.Timestamp(sale["at"]) for sale in sales]
    assert len(pandas.read_sql_table("customers", engine)) == shop.CUSTOMERS


@pytest.mark.skipif(not (shutil.which("javac") and DRIVER.exists()) and not os.environ.get("CI"), reason="needs JDBC")
def test_jdbc_describes_a_stream_and_asks_in_the_zone_of_its_machine(listener, sales):
    url = "jdbc:postgresql://{host}:{port}/thalweg".format(**conninfo_to_dict(listener))
    program = Path(__file__).parent / "Jdbc.java"
    command = ["java", "-Duser.timezone=Asia/Tokyo", "-cp", DRIVER, program, url, *KEY]
    assert subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=300).stdout.splitlines() == [
        "session: true public 1",
        "schemas: public",
        "tables: sales",
        "columns: total float8 tags _text",
        "decimal: 10 2",
        "keys:",
        "references:",
        "indexes:",
        *["rows: 1 0.37 2025-12-27 20 2 0.74 2025-12-27 07"] * 7,
    ]
