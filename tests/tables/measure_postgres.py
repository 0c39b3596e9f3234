"""Figures of deliveries into PostgreSQL: tests/tables/run BINARY measure_postgres.py [--help]

The plain client is libpq with the same statements, whose parameters are ready before its clock starts. It runs with one
connection and with four, as many as a delivery has, and the better rate counts.
"""

import argparse
import json
import os
import re
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import psycopg

import database
from cluster import Cluster

COLUMNS = "id bigint PRIMARY KEY, customer text, total numeric(10,2), at timestamptz, paid boolean, note text"
STATEMENT_ROWS = 1_000
# About a plan of 8 MiB.
TRANSACTION_STATEMENTS = 50


def order(n):
    at = f"2026-01-02T12:00:{n % 60:02}Z"
    return {"id": n, "customer": f"c{n % 9_973}", "total": n % 99_999 / 100, "at": at, "paid": True, "note": "n" * 40}


def fill(shop, record, count):
    for start in range(0, count, 10_000):
        shop.put(map(record, range(start, min(start + 10_000, count))))


def plain_seconds(shop, rows, upserts, connections):
    names = list(order(0))
    places = (",".join(f"${row * len(names) + at + 1}" for at in range(len(names))) for row in range(STATEMENT_ROWS))
    statement = f"INSERT INTO orders VALUES ({'),('.join(places)})"
    if upserts:
        statement += " ON CONFLICT (id) DO UPDATE SET " + ", ".join(f"{name} = excluded.{name}" for name in names[1:])
    # As in shards, each connection has ids from the whole range.
    ids = [n for first in range(connections) for n in range(first, rows, connections)]
    parameters = [
        [str(value).encode() for n in ids[start : start + STATEMENT_ROWS] for value in order(n).values()]
        for start in range(0, rows, STATEMENT_ROWS)
    ]

    def write(nth):
        own = parameters[nth * len(parameters) // connections : (nth + 1) * len(parameters) // connections]
        with psycopg.connect(f"{shop.url}/postgres", user=shop.name, password=database.PASSWORD) as connection:
            for start in range(0, len(own), TRANSACTION_STATEMENTS):
                with connection.transaction():
                    for values in own[start : start + TRANSACTION_STATEMENTS]:
                        assert (
                            connection.pgconn.exec_params(statement.encode(), values).command_tuples == STATEMENT_ROWS
                        )

    shop.admin("TRUNCATE orders; CHECKPOINT")
    began = time.monotonic()
    with ThreadPoolExecutor(connections) as pool:
        list(pool.map(write, range(connections)))
    return time.monotonic() - began


def delivered_seconds(shop, rows, *options):
    """From the command that creates the delivery to the end of its flush."""
    shop.admin("TRUNCATE orders; CHECKPOINT")
    began = time.monotonic()
    shop.create(*options)
    while shop.cluster.attempt("deliver", "flush", shop.name).returncode:
        assert time.monotonic() - began < 3_600, shop.describe()["nodes"]
        time.sleep(1)
    seconds = time.monotonic() - began
    assert (shop.sql("SELECT count(*) FROM orders"), shop.refused()) == ([(rows,)], {})
    shop.close()
    return seconds


def cpu_seconds(cluster):
    fields = Path(f"/proc/{cluster.nodes[0].pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def rates(cluster, server, options):
    rows = options.rows // STATEMENT_ROWS * STATEMENT_ROWS
    shop = database.Shop(cluster, server, 4)
    shop.sql(f"CREATE TABLE orders ({COLUMNS})")
    fill(shop, order, rows)
    for name, key in [("inserts", []), ("upserts", ["--key", "id"])]:
        plain = rows / min(plain_seconds(shop, rows, bool(key), connections) for connections in (1, 4))
        cpu_before = cpu_seconds(cluster)
        own = rows / delivered_seconds(shop, rows, *key)
        print(f"{name}: {own:,.0f} rows/s, a plain client {plain:,.0f}: {own / plain:.2f}")
        print(f"{name}: {(cpu_seconds(cluster) - cpu_before) / rows * 1e6:.1f} µs of the node's CPU time per row")


def latency(cluster, server, options):
    with closing(database.Shop(cluster, server, 4)) as shop:
        shop.sql(f"CREATE TABLE orders ({COLUMNS})")
        shop.create()
        waits = []
        for n in range(options.probes):
            time.sleep(n * 0.37 % 1)
            began = time.monotonic()
            shop.put([order(n)])
            while n not in shop.ids():
                assert time.monotonic() - began < 60, shop.describe()["nodes"]
                time.sleep(0.02)
            waits.append(time.monotonic() - began)
    print(f"a row is visible after {statistics.median(waits):.2f} s, at most {max(waits):.2f} s")


def backlog(cluster, server, options):
    values = {f"c{n}": n * 1_000 if n % 2 else f"text {n}" for n in range(1, options.columns)}
    rest = json.dumps(values)[1:]
    rows = options.backlog_mb * 1_000_000 // len(rest)
    shop = database.Shop(cluster, server, options.shards)
    columns = ", ".join(f"{name} {'text' if isinstance(value, str) else 'bigint'}" for name, value in values.items())
    shop.sql(f"CREATE TABLE orders (id bigint PRIMARY KEY, {columns})")
    for start in range(0, rows, 10_000):
        cluster.put(shop.name, ((n, f'{{"id": {n}, {rest}') for n in range(start, min(start + 10_000, rows))))
    process = Path(f"/proc/{cluster.nodes[0].pid}")

    def peak_mib():
        return int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) // 1_024

    # Resets the peak.
    (process / "clear_refs").write_text("5")
    before = peak_mib()
    seconds = delivered_seconds(shop, rows)
    print(f"{options.backlog_mb} MB in {options.shards} shards with {options.columns} columns: {seconds:.0f} s")
    print(f"memory of the node: {before} MiB before, at most {peak_mib()} MiB")


def main():
    parts = {part.__name__: part for part in (rates, latency, backlog)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=parts, nargs="+", default=list(parts))
    for name, default in {
        "rows": 1_000_000,
        "probes": 20,
        "shards": 1_000,
        "columns": 200,
        "backlog-mb": 2_000,
    }.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"default: {default}")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(Cluster(Path(folder), 1)) as cluster,
        database.running("--fsync=on", "--synchronous_commit=on") as server,
    ):
        for name in options.only:
            parts[name](cluster, server, options)


if __name__ == "__main__":
    main()
