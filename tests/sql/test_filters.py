"""A filter passes the records that a query with the same condition returns: in `tail`, in a group and in a trigger."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from cluster import eventually
from test_answers import filled

CONDITIONS = [
    "status = 'failed' AND total > 250",
    "status <> 'paid' AND NOT isGift",
    "status = 'Größe ≠ ''M'''",
    "coupon <> 'A10'",
    "NOT (coupon = 'A10' OR quantity < 8)",
    "coupon IS NULL AND 3 >= quantity",
    "coupon LIKE 'B\\_%' OR address.land IN ('jp', 'br')",
    "quantity NOT IN (1, 2, 3) AND total NOT BETWEEN -2.5 AND 400",
    "quantity > '6'",
    "address.zip < '00010' AND _key LIKE 'customer-_'",
    "_time > '{early}' AND _time <= TIMESTAMP '{late}'",
    "_shard = '{shard}' OR _data LIKE '%bulk%sale%'",
]


def queried(cluster, condition):
    found = sorted(row["id"] for row in cluster.run("sql", f"SELECT id FROM orders WHERE {condition}"))
    assert 0 < len(found) < 2_000
    return found


def ids(datas):
    return sorted(json.loads(data)["id"] for data in datas)


@pytest.mark.parametrize("condition", CONDITIONS)
def test_tail_prints_what_a_query_returns(cluster, orders, condition):
    condition = filled(condition, orders)
    assert ids(record["data"] for record in cluster.records("orders", "--where", condition)) == queried(
        cluster, condition
    )


def test_a_group_gets_what_a_query_returns_and_is_not_behind_by_the_rest(cluster, orders):
    cluster.run("group", "create", "orders", "failed", "--where", CONDITIONS[0])
    handled = cluster.folder / "handled"
    worker = cluster.start(
        "work", "orders", "--group", "failed", "--", "sh", "-c", f"tee {handled} | while read -r _; do echo; done"
    )

    def is_done():
        (described,) = cluster.run("group", "describe", "orders", "failed")
        return all(shard["records_behind"] == 0 for shard in described["shards"])

    eventually(is_done)
    worker.terminate()
    assert ids(json.loads(line)["data"] for line in handled.read_text().splitlines()) == queried(cluster, CONDITIONS[0])
    refused = cluster.attempt("group", "create", "orders", "failed", "--where", CONDITIONS[1])
    assert (refused.returncode, "a different filter" in refused.stderr) == (4, True)


def test_a_trigger_calls_with_what_a_query_returns(cluster, orders):
    called = set()

    class Function(BaseHTTPRequestHandler):
        def do_POST(self):
            event = json.loads(self.rfile.read(int(self.headers["content-length"])))
            called.update(base64.b64decode(record["kinesis"]["data"]) for record in event["Records"])
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Function) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address, expected = f"http://127.0.0.1:{server.server_port}", queried(cluster, CONDITIONS[1])
        cluster.run(
            "trigger",
            "create",
            "some",
            "--stream",
            "orders",
            "--function",
            address,
            "--from",
            "trim-horizon",
            "--where",
            CONDITIONS[1],
        )
        eventually(lambda: len(called) >= len(expected))
        cluster.run("trigger", "delete", "some", "--yes")
        server.shutdown()
    assert ids(called) == expected
