"""PostgreSQL, Iceberg and Parquet behind one interface, for what all three must do alike."""

from itertools import count

import pyarrow.parquet as pq

from database import Delivery, Shop

NUMBERS = count()


class Archive(Delivery):
    """A stream and its delivery into Parquet files."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.name = f"archive{next(NUMBERS)}"
        cluster.run("stream", "create", self.name, "--shards", "1")

    def options(self, table=None):
        return ["--stream", self.name, "--to", f"file:///parquet/{self.name}/", "--format", "parquet"]

    def rows(self):
        files = (self.cluster.delivered / "parquet" / self.name).rglob("*.parquet")
        return sorted((row for file in files for row in pq.read_table(file).to_pylist()), key=lambda row: row["id"])


def create(table, columns, *options):
    """Creates the delivery, and a table with these Hive columns."""
    if isinstance(table, Shop):
        table.sql(f"CREATE TABLE orders ({columns.replace('string', 'text').replace('binary', 'bytea')})")
        return table.create(*options)
    return table.create("--columns", columns, *options)


def delivered(table, *columns):
    """Flushes the delivery, and returns these columns in the order of `id`."""
    table.flush()
    if isinstance(table, Shop):
        return table.admin(f"SELECT {', '.join(columns)} FROM orders ORDER BY id")
    return [tuple(row[column] for column in columns) for row in table.rows()]
