"""Runs the guide as printed, with the real KPL and KCL, a source with the limits of AWS, and copies that are killed."""

import os
import re
from collections import defaultdict
from contextlib import closing
from hashlib import md5
from io import BytesIO
from itertools import groupby
from pathlib import Path

from aws_clients import REGION
from cluster import KEY, eventually
from sites import ACCOUNT, Copies, Shell, Site, hash_range

GUIDE = Path(__file__).parents[2] / "docs/coming-from/kinesis.md"
KEYS = 200
AGGREGATE = bytes.fromhex("f3899ac2")


def java(arguments):
    classes = Path(os.environ["IMPORT_JAVA"])
    options = "-Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return f"java {options} -Djava.io.tmpdir=$TMPDIR -cp {classes}:$(cat {classes}/libraries) {arguments}"


def fields(message):
    """The fields of a Protobuf message that has only numbers and strings."""
    rest = BytesIO(message)

    def number():
        [byte] = rest.read(1)
        return byte if byte < 128 else byte - 128 + (number() << 7)

    while rest.tell() < len(message):
        tag = number()
        yield tag >> 3, rest.read(number()) if tag & 7 == 2 else number()


def user_records(site):
    """The rounds of each key, as the KCL finds them. It drops an aggregate with any key outside its shard."""
    rounds = defaultdict(list)
    for shard in site.shards("orders"):
        first, last = hash_range(shard)
        for record in site.records("orders", shard["ShardId"]):
            packed = [(record["PartitionKey"].encode(), record["Data"])]
            if record["Data"].startswith(AGGREGATE):
                parts = list(fields(record["Data"][4:-16]))
                keys = [value for field, value in parts if field == 1]
                packed = [(keys[it[1]], it[3]) for it in (dict(fields(value)) for field, value in parts if field == 3)]
            if all(first <= int.from_bytes(md5(key).digest()) <= last for key, _ in packed):
                for key, data in packed:
                    rounds[key.decode()].append(int(data))
    return rounds


class Story:
    def __init__(self, shell):
        self.shell = shell
        self.processed_file = shell.folder / "processed"
        self.processed_file.touch()

    def start_producer(self, site):
        port = site.endpoint.split(":")[1]
        self.producer = self.shell.start(java(f"Producer {port} orders {KEYS} {self.rounds()}"), "producer")

    def rounds(self):
        printed = self.shell.folder / "producer.out"
        return len(re.findall(r"^\d+$", printed.read_text(), re.M)) if printed.exists() else 0

    def await_rounds(self, more):
        wanted = self.rounds() + more
        eventually(lambda: self.rounds() >= wanted or self.producer.poll() is not None)
        assert self.producer.poll() is None, self.shell.read("producer")

    def start_worker(self, url):
        key = {"AWS_ACCESS_KEY_ID": KEY[0], "AWS_SECRET_ACCESS_KEY": KEY[1], "AWS_REGION": REGION}
        line = java(f"Worker billing worker {self.processed_file} polling")
        return self.shell.start(line, "worker", STREAM="orders", AWS_ENDPOINT_URL=url, **key)

    def stop(self, process):
        process.communicate("\n", timeout=120)
        assert process.returncode == 0

    def processed(self):
        """The rounds of each key, in the order of processing."""
        rounds = defaultdict(list)
        for key, data in re.findall(r"^worker (\S+) (\d+) .* \.$", self.processed_file.read_text(), re.M):
            rounds[key].append(int(data))
        return rounds

    def has_processed(self, rounds):
        return sum(max(seen) >= rounds - 1 for seen in self.processed().values()) == KEYS


def test_an_application_with_a_backlog_processes_every_user_record_once_and_in_order(tmp_path, draw):
    blocks = re.findall(r"```sh\n(.*?)```", GUIDE.read_text(), re.S)
    retention, copy, compare, move, endpoints, finish = (block.strip() for block in blocks)
    with closing(Shell(tmp_path)) as shell:
        source, target = Site(shell, "source", "--nodes 1 --tls"), Site(shell, "target", "--nodes 3 --tls")
        shell.connect(source.url, target)
        story = Story(shell)
        source.create("orders", 2)
        source.run("stream change orders --limits kinesis")
        source.reshard("orders", draw, merges=False)
        # The target can reach the source's first ranges only through empty ancestors.
        target.create("orders", 3)
        story.start_producer(source)
        worker = story.start_worker(source.url)
        story.await_rounds(5)
        source.reshard("orders", draw, merges=True)

        shell.run(retention)
        copies = Copies(shell, copy, draw)
        for merges in (False, True):
            copies.kill_some(5)
            story.await_rounds(3)
            source.reshard("orders", draw, merges=merges)
        story.await_rounds(3)
        rounds = story.rounds()
        eventually(lambda: story.has_processed(rounds))
        assert sum(shard["compared_records"] for shard in shell.run(compare)) > 0
        shell.refused(move, 4, "is running")

        story.stop(worker)
        leases = source.run("table save billing")
        for merges in (False, False, True):
            copies.kill_some(3)
            story.await_rounds(3)
            source.reshard("orders", draw, merges=merges)
        assert not story.has_processed(story.rounds() - 5), "the application has a backlog"
        moved = shell.run(move)
        assert {lease["checkpoint"] for lease in moved if lease["source_shard"] is None} == {"SHARD_END"}
        variables = dict(re.findall(r"export (\w+)=(\S+)", endpoints.replace("127.0.0.1:4567", target.endpoint)))
        [url] = {variables[f"AWS_ENDPOINT_URL_{service}"] for service in ("KINESIS", "DYNAMODB", "CLOUDWATCH")}
        worker = story.start_worker(url)
        copies.kill_some(5)
        shell.refused(finish, 4, "still receiving records")

        story.stop(story.producer)
        shards = shell.run(finish)
        assert [copy.wait(60) for copy in copies.running] == [0, 0], shell.read("copies")
        assert all(shard["compared_records"] == shard["copied_records"] for shard in shards)
        assert target.contents("orders") == source.contents("orders")
        assert sum(shard["copied_records"] for shard in shards) < story.rounds() * KEYS / 5, "records are aggregated"
        arn = f"arn:aws:kinesis:{REGION}:{ACCOUNT}:stream/orders"
        assert target.kinesis.describe_stream_summary(StreamARN=arn)["StreamDescriptionSummary"]["StreamARN"] == arn

        written, rounds = user_records(source), story.rounds()
        # After a merge, the KPL itself stores some records twice in the source.
        assert [[number for number, _ in groupby(it)] for it in written.values()] == [list(range(rounds))] * KEYS
        story.start_producer(target)
        story.await_rounds(3)
        story.stop(story.producer)
        eventually(lambda: story.has_processed(story.rounds()))
        story.stop(worker)
        assert story.processed() == {key: [*it, *range(rounds, story.rounds())] for key, it in written.items()}
        assert source.run("table save billing") == leases
        assert shell.run(compare) == shards
