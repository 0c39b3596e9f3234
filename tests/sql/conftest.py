"""The cluster that most tests share. It demands access keys, and has the streams of a shop."""

import socket
import subprocess

import psycopg
import pytest

import shop
from cluster import KEY, Cluster, eventually
from ports import free_address

ORDERS = 2_000
SHAPES = (
    "counts map<string,bigint>, grid array<array<bigint>>, deep struct<grid:array<array<bigint>>>, ids array<bigint>,"
    " small tinyint, wide decimal(38,0)"
)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    started = Cluster(tmp_path_factory.mktemp("cluster"), 1, KEY)
    try:
        yield started
    finally:
        started.close()


@pytest.fixture(scope="session")
def orders(cluster):
    """The records of `orders` in the order of their arrival. They lie in shards that were split and merged."""
    cluster.run("stream", "create", "customers")
    cluster.put("customers", map(shop.customer, range(shop.CUSTOMERS)))
    cluster.run("stream", "create", "orders", "--shards", "3")
    for part in range(8):
        cluster.put("orders", map(shop.order, range(part * ORDERS // 8, (part + 1) * ORDERS // 8)))
        if part in (2, 5):
            cluster.run("stream", "scale", "orders", "--shards", "5" if part == 2 else "3")
    return sorted(cluster.records("orders"), key=lambda record: record["arrived"])


@pytest.fixture(scope="session")
def sales(cluster):
    records = [shop.sale(number) for number in range(240)]
    cluster.run("stream", "create", "sales")
    cluster.put("sales", records)
    return [members for _, members in records]


@pytest.fixture(scope="session")
def listener(cluster, orders):
    """The settings of a connection, without a key."""
    host, port = free_address().split(":")
    tls = [str(cluster.folder / "listener.crt"), str(cluster.folder / "listener.key")]
    request = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=listener -addext subjectAltName=IP:{host}"
    request += " -addext basicConstraints=critical,CA:FALSE"
    subprocess.run([*request.split(), "-out", tls[0], "-keyout", tls[1]], check=True, capture_output=True)
    columns = ["--columns", f"sales={shop.SALE_COLUMNS}", "--columns", f"shapes={SHAPES}"]
    process = cluster.start("sql", *columns, "--listen", f"{host}:{port}", "--certificate", tls[0], "--key", tls[1])

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    eventually(listens)
    yield f"host={host} port={port} dbname=thalweg sslmode=verify-full sslrootcert={tls[0]}"
    process.terminate()


def connect(listener, key=KEY, **settings):
    return psycopg.connect(listener, user=key[0], password=key[1], **({"autocommit": True} | settings))
