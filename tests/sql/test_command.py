"""What `thalweg sql` reads, writes and refuses."""

import base64
import hashlib
import json
import os
import pty
import select
import subprocess

import duckdb
import pytest

from cluster import BINARY, PATIENCE_SECONDS


def test_a_record_that_does_not_fit_ends_nothing_and_is_mentioned(cluster):
    cluster.run("stream", "create", "Mixed")
    cluster.put("Mixed", [("k", {"n": 1}), ("k", "no JSON"), ("k", {"n": "many"})])
    ended = cluster.attempt(
        "sql", "--columns", "Mixed=n int", "SELECT n, _error IS NULL AS fits FROM mixed", "-o", "csv"
    )
    assert (ended.returncode, ended.stdout) == (0, "n,fits\n1,true\n,false\n,false\n")
    assert "were read as null: 2" in ended.stderr


def test_columns_have_short_names_and_only_streams_are_listed(cluster, orders):
    (row,) = cluster.run("sql", "SELECT address.land, max(total), min(id) AS first FROM orders GROUP BY 1 LIMIT 1")
    assert list(row) == ["land", "max(total)", "first"]
    listed = [row["table_name"] for row in cluster.run("sql", "SHOW TABLES")]
    assert listed == sorted(stream["stream"] for stream in cluster.run("stream", "ls"))


def test_packed_records_are_rows_with_their_own_keys(cluster):
    def field(number, content):
        return bytes([number << 3 | 2, len(content)]) + content

    inner = [field(3, bytes([1 << 3, nth]) + field(3, b'{"n": %d}' % nth)) for nth in (0, 1)]
    message = field(1, b"first") + field(1, b"second") + b"".join(inner)
    packed = base64.b64encode(b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()).decode()
    cluster.run("stream", "create", "packed")
    cluster.run("put", "packed", "--input", "json", given=json.dumps({"partition_key": "a", "data_base64": packed}))
    assert cluster.run("sql", "SELECT n FROM packed WHERE _key = 'second'") == [{"n": 1}]
    assert [record["partition_key"] for record in cluster.records("packed", "--where", "n = 0")] == ["first"]


def test_schemas_come_from_files_and_from_the_cluster(cluster, tmp_path):
    (tmp_path / "a.avsc").write_text(
        '{"type": "record", "name": "A", "fields": [{"name": "word", "type": "string"}]}', "utf-16"
    )
    (tmp_path / "p.proto").write_text('syntax = "proto3"; message O {} message P { string word = 4; }')
    cluster.run("admin", "schema", "put", "shop/words", "-", given="n int, word string")
    for stream, data, options in [
        ("avro", "\x04hi", ["--schema", f"avro={tmp_path}/a.avsc"]),
        ("proto", '"\x02hi', ["--schema", f"proto={tmp_path}/p.proto#P"]),
        ("lines", "1;hi", ["--csv", "lines", "--schema", "lines=shop/words"]),
    ]:
        cluster.run("stream", "create", stream)
        cluster.run("put", stream, data, "--key", "k")
        assert cluster.run("sql", f"SELECT word FROM {stream}", *options) == [{"word": "hi"}]


def test_a_file_has_the_whole_result_or_stays_as_it_was(cluster, orders, tmp_path):
    file = tmp_path / "orders.parquet"
    cluster.run("sql", "SELECT * FROM orders", "--to", str(file))
    assert cluster.attempt("sql", "SELECT 1 / (id - 1500) FROM orders", "--to", str(file)).returncode == 1
    assert duckdb.execute(
        "SELECT count(DISTINCT id), count(address.zip) FROM read_parquet(?)", [str(file)]
    ).fetchall() == [(2_000, 2_000)]
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.parametrize(
    ("query", "code", "said"),
    [
        ("SELECT * FROM order_s", 3, "stream `order_s` does not exist"),
        ("SELECT * FROM history.orders", 3, "thalweg deliver create"),
        ("SELECT state FROM orders", 2, "_data ->> 'name'"),
        ("SELECT * FROM sign-ups", 2, "double quotes"),
        ("COPY (SELECT 1) TO 'copied.csv'", 2, "only SELECT"),
        ("EXPLAIN ANALYZE COPY (SELECT 1) TO 'copied.csv'", 2, "only SELECT"),
        ("CREATE EXTERNAL TABLE files STORED AS CSV LOCATION 'queries.sql'", 2, "only SELECT"),
        ("SELECT 1 AS n INTO kept", 2, "only SELECT"),
    ],
)
def test_a_refusal_names_the_remedy(cluster, orders, query, code, said):
    ended = cluster.attempt("sql", query)
    assert (ended.returncode, said in ended.stderr) == (code, True), ended.stderr


def test_a_large_read_is_refused_without_a_terminal_unless_it_is_bounded_or_confirmed(cluster, orders):
    count = ["sql", "--max-read", "100kB", "SELECT count(*) AS n FROM orders"]
    refused = cluster.attempt(*count)
    assert (refused.returncode, refused.stdout, "would read about" in refused.stderr) == (2, "", True)
    assert cluster.run(*count, "--yes") == [{"n": 2_000}]
    assert cluster.run(*count[:-1], f"{count[-1]} WHERE _time > now()") == [{"n": 0}]
    assert len(cluster.run(*count[:-1], "SELECT id FROM orders LIMIT 2")) == 2


def test_the_prompt_asks_before_a_large_read_outlives_an_error_and_keeps_a_history(cluster, orders):
    keyboard, terminal = pty.openpty()
    environment = cluster.environment | {"TERM": "xterm"}
    command = [BINARY, "sql", "--max-read", "100kB"]
    prompt = subprocess.Popen(
        command, env=environment, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True
    )
    os.close(terminal)

    unread = bytearray()

    def answer(question, typed):
        """Returns what was shown before the question."""
        while question not in unread:
            assert select.select([keyboard], [], [], PATIENCE_SECONDS)[0], unread
            unread.extend(os.read(keyboard, 4_096))
        shown, _, unread[:] = unread.partition(question)
        os.write(keyboard, typed)
        return shown

    try:
        answer(b"sql> ", b"SELECT nothing;\r")
        answer(b"error:", b"")
        answer(b"sql> ", b"SELECT count(*) + 1\r")
        answer(b"  -> ", b"FROM orders;\r")
        answer(b"Type yes", b"yes\r")
        assert b"2001" in answer(b"sql> ", b"\x04")
        assert prompt.wait(PATIENCE_SECONDS) == 0
    finally:
        prompt.kill()
    assert "FROM orders;" in (cluster.folder / "thalweg/sql-history").read_text()


def test_the_second_program_typed_directly_is_the_same_command(cluster, orders):
    def directly(*arguments):
        command = [f"{BINARY}-sql", *arguments]
        return subprocess.run(command, env=cluster.environment, capture_output=True, text=True, timeout=900)

    for arguments, code in [(["SELECT count(*) FROM orders"], 0), (["schedule", "describe", "none"], 3)]:
        direct, started = directly(*arguments, "--timeout", "60s"), cluster.attempt("sql", *arguments)
        assert (direct.returncode, started.returncode, direct.stdout) == (code, code, started.stdout)
    version = subprocess.run([BINARY, "--version"], capture_output=True, text=True, check=True).stdout
    assert directly("--version").stdout == version.replace("thalweg", "thalweg-sql")


@pytest.mark.parametrize(
    ("names", "line", "notice"),
    [
        ("id name net tax", "id,name,tax_eur,net_eur", "its field `tax_eur` is mapped to the column `net`"),
        ("name city y", "city,name,2026", "is taken as a row"),
        ("name type note", "name,type,hello", "is taken as a header"),
    ],
)
def test_a_line_that_may_be_a_header_or_a_row_is_mentioned(cluster, names, line, notice):
    stream = names.replace(" ", "_")
    cluster.run("stream", "create", stream)
    cluster.put(stream, [("k", line)])
    columns = ", ".join(f"{name} string" for name in names.split())
    options = ["--csv", stream, "--columns", f"{stream}={columns}"]
    assert notice in cluster.attempt("sql", *options, f"SELECT count(*) FROM {stream}").stderr
