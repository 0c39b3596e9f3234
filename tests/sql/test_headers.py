"""Headers and the producer's time, from `put` to `tail`, queries, filters and the history."""

import json

HEADERS = [{"name": "tenant", "value": "a"}, {"name": "id", "value_base64": "/wA="}, {"name": "none"}]
OBJECTS = [
    {"partition_key": "k", "data": '{"id": 1}', "headers": HEADERS, "producer_time_ms": 1500},
    {"partition_key": "k", "data": '{"id": 2}'},
]


def put(cluster, stream, objects):
    cluster.run("put", stream, "--input", "json", given="".join(json.dumps(it) + "\n" for it in objects))


def test_what_tail_prints_is_put_again_with_its_headers(cluster):
    for stream in ("tagged", "tagged_copy"):
        cluster.run("stream", "create", stream, "--shards", "1")
    put(cluster, "tagged", OBJECTS)
    given = ["--header", "tenant=b=c", "--header", "n=", "--producer-time", "1970-01-01T00:00:02Z"]
    cluster.run("put", "tagged", "x", "--key", "k", *given)
    put(cluster, "tagged_copy", cluster.records("tagged"))
    position = ("shard", "sequence_number", "arrived")
    copied = [{name: it[name] for name in it if name not in position} for it in cluster.records("tagged_copy")]
    headers = [{"name": "tenant", "value": "b=c"}, {"name": "n", "value": ""}]
    assert copied == [*OBJECTS, {"partition_key": "k", "data": "x", "headers": headers, "producer_time_ms": 2000}]
    line = ["--where", "header('tenant') LIKE 'b%'", "--format", "{header.tenant} {producer_time}"]
    printed = cluster.attempt("tail", "tagged", "--from", "oldest", "--no-follow", *line)
    assert printed.stdout == "b=c 1970-01-01T00:00:02.000Z\n"


def test_only_a_query_that_names_them_has_their_columns(cluster):
    def ask(query):
        return cluster.run("sql", "--archive-dir", str(cluster.delivered), query)

    cluster.run("stream", "create", "marked", "--shards", "1")
    cluster.run("deliver", "create", "marked", "--stream", "marked", "--to", "file:///marked/", "--format", "parquet")
    for objects in (OBJECTS[1:], OBJECTS):
        put(cluster, "marked", objects)
        cluster.run("deliver", "flush", "marked")
    for table in ("marked", "history.marked"):
        columns = "id, header('tenant') AS t, header('id', m._headers) AS i, _headers AS h, _producer_time AS at"
        tagged, *plain = ask(f"SELECT {columns} FROM {table} m ORDER BY id")
        assert (tagged["t"], tagged["i"], json.loads(tagged["h"])) == ("a", "\\xff00", HEADERS)
        assert tagged["at"].startswith("1970-01-01T00:00:01.5")
        assert [[name for name in row if row[name] is not None] for row in plain] == [["id"], ["id"]]
        assert ask(f"SELECT id FROM {table} WHERE header('tenant') = 'a'") == [{"id": 1}]
        assert not {"_headers", "_producer_time"} & set(ask(f"SELECT * FROM {table} WHERE id = 1")[0])


def test_a_member_with_the_name_of_the_column_does_not_forge_headers(cluster):
    cluster.run("stream", "create", "forged", "--shards", "1")
    forged = json.dumps([{"name": "tenant", "value": "b"}])
    put(cluster, "forged", [OBJECTS[0], {"partition_key": "k", "data": json.dumps({"id": 2, "_headers": forged})}])
    assert cluster.run("sql", "SELECT id, header('tenant') AS t FROM forged WHERE header('tenant') > ''") == [
        {"id": 1, "t": "a"}
    ]
    assert cluster.run("sql", "SELECT _headers FROM forged WHERE id = 2") == [{"_headers": forged}]


def test_producer_times_of_any_year_are_compared_and_truncated(cluster):
    def ask(expression):
        return [row["it"] for row in cluster.run("sql", f"SELECT {expression} AS it FROM ages ORDER BY _seq")]

    cluster.run("stream", "create", "ages", "--shards", "1")
    times = (-62_135_596_800_000, 1_600_000_000_000, 253_402_300_799_999)
    put(cluster, "ages", [{"partition_key": "k", "data": '{"n": 1}', "producer_time_ms": at} for at in times])
    for bound in ("now()", "_time", "current_date", "'2021-01-01'", "'3000-01-01'", "timestamp '2021-01-01 00:00:00'"):
        assert ask(f"_producer_time < {bound}") == [True, True, False], bound
    assert ask("_producer_time BETWEEN '2020-01-01' AND now()") == [False, True, False]
    assert ask("date_part('day', now() - _producer_time) > 0") == [True, True, False]
    for unit, start in (("hour", "12-31T23"), ("week", "12-27T00"), ("quarter", "10-01T00"), ("year", "01-01T00")):
        first, _, last = ask(f"date_trunc('{unit}', _producer_time)")
        assert (first[:19], last[:19]) == ("0001-01-01T00:00:00", f"9999-{start}:00:00")
