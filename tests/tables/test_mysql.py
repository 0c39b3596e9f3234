"""A MySQL table is mirrored with the settings in the manual, and keeps its extreme values."""

import getpass
import os
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from cluster import Cluster, eventually
from database import Shop
from debezium import Debezium
from ports import free_port

ROOT = Path(__file__).parents[2]
MANUAL = ROOT / "docs/clients/debezium.md"
# The type in MySQL, the type in the mirror, and a value as both print it.
COLUMNS = [
    ("bigint unsigned", "numeric(20)", "18446744073709551615"),
    ("int unsigned", "bigint", "4294967295"),
    ("decimal(30,10)", "numeric(30,10)", "-12345678901234567890.0123456789"),
    ("date", "date", "0001-01-01"),
    ("datetime(6)", "timestamp", "0001-01-01 00:00:00.000001"),
    ("datetime(6)", "timestamp", "9999-12-31 23:59:59.999999"),
    ("time", "interval", "838:59:59"),
    ("varchar(9) CHARACTER SET utf8mb4", "text", "Köln 🙂"),
]


@pytest.fixture
def mysql(tmp_path):
    """The port of a server, and a function that runs statements."""
    tools = Path(os.environ["THALWEG_CACHE"]) / "conda"
    subprocess.run([sys.executable, ROOT / ".ci/runner/conda.py", tools, "mysql"], check=True)
    port = free_port()
    server = [tools / "mysql/bin/mysqld", "--no-defaults", f"--user={getpass.getuser()}", f"--datadir={tmp_path}/data"]
    subprocess.run([*server, "--initialize-insecure"], check=True, capture_output=True)
    options = ["--bind-address=127.0.0.1", f"--port={port}", "--socket=", "--mysqlx=OFF", "--default-time-zone=+00:00"]
    client = [
        tools / "mysql/bin/mysql",
        "--no-defaults",
        "-uroot",
        "-h127.0.0.1",
        f"-P{port}",
        "--default-character-set=utf8mb4",
        "-e",
    ]
    with subprocess.Popen([*server, *options]) as process:
        try:
            eventually(lambda: subprocess.run([*client, "SELECT 1"], capture_output=True).returncode == 0)
            yield port, lambda statements: subprocess.run([*client, statements], check=True)
        finally:
            process.kill()


def test_the_snapshot_and_the_binlog_keep_exact_values(mysql, server, tmp_path):
    port, execute = mysql
    source, mirror = (", ".join(f"c{nth} {column[side]}" for nth, column in enumerate(COLUMNS)) for side in (0, 1))
    values = tuple(value for *_, value in COLUMNS)
    execute(f"CREATE DATABASE shop; CREATE TABLE shop.orders (id int PRIMARY KEY, {source})")
    execute(f"INSERT INTO shop.orders VALUES {(1, *values)}, {(2, *values)}")
    recipe = MANUAL.read_text().split("### MySQL")[1].split("\n## ")[0]
    execute(re.search(r"```sql\n(.*?)```", recipe, re.DOTALL)[1])
    connector = dict(re.findall(r"^([a-z.]+)=(.*)$", recipe, re.MULTILINE))
    connector |= {"database.hostname": "127.0.0.1", "database.port": port}
    connector["schema.history.internal.file.filename"] = tmp_path / "history"
    with closing(Cluster(tmp_path, 1)) as cluster, closing(Shop(cluster, server)) as shop:
        for command in re.findall(r"^thalweg (.*)$", recipe, re.MULTILINE):
            cluster.run(*command.split())
        shop.sql(f"CREATE TABLE orders (id int PRIMARY KEY, {mirror})")
        mirroring = ["--stream", "mysql.shop.orders", "--change-events", "debezium", "--key", "id"]
        shop.deliver("create", *shop.options()[2:], *mirroring)
        (tmp_path / "connect").mkdir()
        with closing(Debezium(tmp_path / "connect", cluster, [connector])) as debezium:
            eventually(lambda: debezium.check() or shop.ids() == [1, 2])
            execute(f"INSERT INTO shop.orders VALUES {(3, *values)}; DELETE FROM shop.orders WHERE id = 2")
            eventually(lambda: debezium.check() or shop.ids() == [1, 3])
        assert (
            shop.sql(f"SELECT {', '.join(f'c{nth}::text' for nth in range(len(values)))} FROM orders") == [values] * 2
        )
