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
