"""Sources that are not Thalweg: kinesalite, and a proxy with the documented oddities of AWS."""

import json
import re
import time
from collections import Counter
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

import pytest

from cluster import eventually
from sites import Copies, Endpoint, numbered

KINESALITE = """node -e 'const server = require("kinesalite")({createStreamMs: 0, updateStreamMs: 0, shardLimit: 99});
    server.listen(0, "127.0.0.1", () => console.log(server.address().port))'"""
HOUR = 3_600


def test_kinesalite_is_copied_through_reshards_and_kills(shell, target, stream, draw):
    shell.start(KINESALITE, "kinesalite")
    source = Endpoint(f"http://127.0.0.1:{eventually(lambda: shell.read('kinesalite.out').strip())}")
    shell.connect(source.url, target)
    source.create(stream, 3)
    source.put(stream, numbered(range(2_000)))
    copies = Copies(shell, f"thalweg import copy {stream}", draw)
    for nth, merges in enumerate((False, True, True, False), 2):
        source.reshard(stream, draw, merges=merges)
        # kinesalite hides records that arrive within a second of their shard's creation.
        time.sleep(1.1)
        source.put(stream, numbered(range(nth * 1_000, nth * 1_000 + 1_000)))
        copies.kill_some(3)
    shards = shell.run(f"thalweg import finish {stream}")
    assert sum(shard["compared_records"] for shard in shards) == 6_000
    assert target.contents(stream) == source.contents(stream)

    originals = {}
    for shard in source.shards(stream):
        for record in source.records(stream, shard["ShardId"]):
            arrived = round(record["ApproximateArrivalTimestamp"].timestamp() * 1_000)
            originals[record["Data"].decode()] = (record["SequenceNumber"], arrived)
    copied = target.run(f"tail {stream} --from oldest --no-follow -o json")
    assert {it["data"]: (it["headers"][0]["value"], it["producer_time_ms"]) for it in copied} == originals


class Proxy(ThreadingHTTPServer):
    """`before` may answer a call itself, with a status and a body. `after` may change the source's response."""

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream, self.url = upstream, f"http://127.0.0.1:{self.server_port}"
        self.calls = Counter()
        self.before = self.after = lambda operation, body: None


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        operation = self.headers["x-amz-target"].split(".")[1]
        request = self.rfile.read(int(self.headers["content-length"]))
        self.server.calls[operation] += 1
        if not (answer := self.server.before(operation, json.loads(request))):
            connection = HTTPConnection(self.server.upstream)
            connection.request("POST", "/", request, dict(self.headers))
            response = connection.getresponse()
            answer = response.status, json.load(response)
            connection.close()
            if response.status == 200:
                self.server.after(operation, answer[1])
        self.send_response(answer[0])
        self.end_headers()
        self.wfile.write(json.dumps(answer[1]).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def proxy(shell, source, target):
    with Proxy(source.endpoint) as proxy:
        Thread(target=proxy.serve_forever, daemon=True).start()
        shell.connect(proxy.url, target)
        yield proxy
        proxy.shutdown()


def test_empty_pages_throttles_expired_iterators_and_a_lag_above_zero_lose_nothing(
    shell, source, target, proxy, stream, draw
):
    def before(operation, request):
        empty = {"Records": [], "NextShardIterator": request.get("ShardIterator"), "MillisBehindLatest": 9_000_000}
        faults = [
            (200, empty),
            (400, {"__type": "ExpiredIteratorException"}),
            (200, empty),
            (400, {"__type": "ProvisionedThroughputExceededException"}),
            (500, {"__type": "InternalFailure"}),
        ]
        nth = proxy.calls[operation]
        return faults[nth // 2 % len(faults)] if operation == "GetRecords" and nth % 2 else None

    def after(operation, response):
        if operation == "GetRecords":
            response["MillisBehindLatest"] = max(response["MillisBehindLatest"], 2_000)

    proxy.before, proxy.after = before, after
    source.create(stream, 1)
    source.put(stream, numbered(range(700)))
    source.reshard(stream, draw, merges=False)
    shell.run(f"thalweg import copy {stream} --no-follow")
    source.put(stream, numbered(range(700, 900)))
    assert sum(shard["compared_records"] for shard in shell.run(f"thalweg import finish {stream}")) == 900
    assert target.contents(stream) == source.contents(stream)
    assert set(proxy.calls) == {"DescribeStreamSummary", "ListShards", "GetShardIterator", "GetRecords"}


def test_records_that_expire_in_front_of_a_running_copy_are_reported(shell, source, proxy, stream):
    def after(operation, response):
        records = response.get("Records", [])
        for record in records:
            record["ApproximateArrivalTimestamp"] -= 24 * HOUR - 30
        if proxy.calls[operation] > 1:
            del records[:5]

    proxy.after = after
    source.create(stream, 1)
    source.put(stream, numbered(range(100)))
    shell.refused(f"thalweg import copy {stream}", 1, "may have expired before they were copied", "retention")


def test_the_time_left_is_shown_for_an_old_backlog(shell, source, proxy, stream):
    def after(_, response):
        for record in response.get("Records", []):
            record["ApproximateArrivalTimestamp"] -= (1_000 - int(record["PartitionKey"])) * 60
            response["MillisBehindLatest"] = (999 - int(record["PartitionKey"])) * 60_000

    proxy.after = after
    source.create(stream, 1)
    source.put(stream, [(str(number), bytes(20_000)) for number in range(1_000)])
    shell.start(f"thalweg import copy {stream}")
    [left, *_] = eventually(lambda: re.findall(r"behind, about (\d+)s left", shell.read("log")))
    assert 5 <= int(left) <= 60, "20 MB take 19 s on an idle machine"


def test_the_comparison_finds_a_record_that_differs(shell, source, proxy, stream):
    def after(_, response):
        for record in response.get("Records", [])[5:6]:
            record["Data"] = "AAAA"

    source.create(stream, 1)
    source.put(stream, numbered(range(100)))
    shell.run(f"thalweg import copy {stream} --no-follow")
    proxy.after = after
    shell.refused(f"thalweg import finish {stream}", 1, "shardId-000000000000", "differs")


def test_a_merge_whose_one_parent_has_expired_gets_an_empty_placeholder(shell, source, target, proxy, stream, draw):
    def after(_, response):
        del response.get("Shards", [None])[0]

    proxy.after = after
    source.create(stream, 2)
    source.put(stream, numbered(range(100)))
    source.reshard(stream, draw, merges=True)
    source.put(stream, numbered(range(100, 200)))
    assert shell.run(f"thalweg import copy {stream} --no-follow")[0]["copied_records"] == 0
    assert list(target.contents(stream).items()) == list(source.contents(stream).items())[1:]


def test_a_stream_is_not_imported_from_itself_under_another_address(shell, target, proxy, stream):
    proxy.upstream = target.endpoint
    target.create(stream, 1)
    shell.refused(f"thalweg import copy {stream} --no-follow", 2, f"{proxy.url} is the target itself")


def test_a_closed_shard_without_a_null_iterator_ends_at_its_ending_number(shell, source, target, proxy, stream, draw):
    """moto behaves like this."""

    def before(operation, request):
        if request.get("ShardIterator") == "endless":
            return 200, {"Records": [], "NextShardIterator": "endless", "MillisBehindLatest": 0}
        return None

    def after(operation, response):
        if operation == "GetRecords":
            response["NextShardIterator"] = response.get("NextShardIterator") or "endless"
        if operation == "ListShards":
            response["Shards"][0]["SequenceNumberRange"]["EndingSequenceNumber"] = ending

    proxy.before, proxy.after, ending = before, after, "9" * 60
    source.create(stream, 1)
    source.put(stream, numbered(range(100)))
    source.reshard(stream, draw, merges=False)
    source.put(stream, numbered(range(100, 200)))
    running = shell.start(f"thalweg import copy {stream} --no-follow")
    eventually(lambda: "lists shardId-000000000000 as closed" in shell.read("log"))
    ending = source.records(stream, "shardId-000000000000")[-1]["SequenceNumber"]
    assert running.wait(60) == 0
    assert target.contents(stream) == source.contents(stream)


def test_a_frozen_source_is_not_shown_as_caught_up(shell, source, proxy, stream):
    source.create(stream, 1)
    shell.start(f"thalweg import copy {stream}")
    eventually(lambda: "caught up" in shell.read("log"))
    thawed = Event()
    proxy.before = lambda *_: None if thawed.wait(60) else (500, {})
    eventually(lambda: f"the source at {proxy.url} is not responding" in shell.read("log"))
    thawed.set()
