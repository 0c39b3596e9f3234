"""Both sides of an import, and the shell of the person who runs it."""

import json
import os
import random
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from aws_clients import REGION, aws_client
from cluster import BINARY, KEY, eventually
from variables import without_settings

ACCOUNT = "111122223333"


class Shell:
    """Its AWS profile reaches only the source. All processes that it has started end with `close`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.processes: list[subprocess.Popen[str]] = []
        self.environment = without_settings() | {
            "HOME": str(folder),
            "TMPDIR": str(folder),
            "XDG_STATE_HOME": str(folder),
            "AWS_EC2_METADATA_DISABLED": "true",
            "NO_PROXY": "127.0.0.1",
            "TOKIO_WORKER_THREADS": "2",
        }
        (folder / "bin").mkdir()
        (folder / "bin/thalweg").symlink_to(BINARY)
        self.environment["PATH"] = f"{folder / 'bin'}:{os.environ['PATH']}"
        (folder / ".aws").mkdir()
        key = f"[default]\naws_access_key_id = {KEY[0]}\naws_secret_access_key = {KEY[1]}\n"
        (folder / ".aws/credentials").write_text(key)

    def connect(self, source_url: str, target: Site) -> None:
        (self.folder / ".aws/config").write_text(f"[default]\nregion = {REGION}\nendpoint_url = {source_url}\n")
        self.environment["THALWEG_ENDPOINT"] = target.endpoint

    def start(self, line: str, log: str = "log", **variables: str) -> subprocess.Popen[str]:
        """Starts a command. Its errors go to the file `log`, and its output to `log`.out."""
        with (self.folder / log).open("a") as errors, (self.folder / f"{log}.out").open("a") as output:
            process = subprocess.Popen(
                ["sh", "-c", f"exec {line}"],
                env=self.environment | variables,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=errors,
                text=True,
            )
        self.processes.append(process)
        return process

    def read(self, log: str) -> str:
        return (self.folder / log).read_text()

    def attempt(self, line: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = self.environment | variables
        return subprocess.run(
            ["sh", "-c", line], env=environment, input="", capture_output=True, text=True, timeout=600
        )

    def run(self, line: str, **variables: str) -> list[Any]:
        """The lines of JSON of a command that must succeed."""
        ended = self.attempt(line, **variables)
        assert ended.returncode == 0, ended.stderr
        return [json.loads(line) for line in ended.stdout.splitlines()]

    def refused(self, line: str, code: int, *phrases: str) -> None:
        ended = self.attempt(line)
        assert ended.returncode == code and all(phrase in ended.stderr for phrase in phrases), ended

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.communicate()


class Endpoint:
    """A Kinesis API, as boto3 sees it."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.kinesis = aws_client("kinesis", url, retries=True)

    def create(self, stream: str, shards: int) -> None:
        self.kinesis.create_stream(StreamName=stream, ShardCount=shards)
        self.await_active(stream)

    def await_active(self, stream: str) -> None:
        describe = self.kinesis.describe_stream_summary
        eventually(lambda: describe(StreamName=stream)["StreamDescriptionSummary"]["StreamStatus"] == "ACTIVE")

    def shards(self, stream: str) -> list[Any]:
        return list(self.kinesis.list_shards(StreamName=stream)["Shards"])

    def put(self, stream: str, records: Iterable[tuple[str, bytes]]) -> None:
        left = [{"PartitionKey": key, "Data": data} for key, data in records]
        while left:
            call, left = left[:200], left[200:]
            results = self.kinesis.put_records(StreamName=stream, Records=call)["Records"]
            if failed := [record for record, result in zip(call, results, strict=True) if "ErrorCode" in result]:
                left = failed + left
                time.sleep(0.2)

    def reshard(self, stream: str, draw: random.Random, *, merges: bool) -> None:
        """Merges two neighbours, or splits a shard unevenly."""
        shards = [shard for shard in self.shards(stream) if "EndingSequenceNumber" not in shard["SequenceNumberRange"]]
        shards.sort(key=hash_range)
        if merges:
            nth = draw.randrange(len(shards) - 1)
            lower, upper = (shard["ShardId"] for shard in shards[nth : nth + 2])
            self.kinesis.merge_shards(StreamName=stream, ShardToMerge=lower, AdjacentShardToMerge=upper)
        else:
            shard = draw.choice(shards)
            first, last = hash_range(shard)
            at = first + (last - first) * draw.randrange(20, 80) // 100
            self.kinesis.split_shard(StreamName=stream, ShardToSplit=shard["ShardId"], NewStartingHashKey=str(at))
        self.await_active(stream)

    def records(self, stream: str, shard: str) -> list[Any]:
        start = {"StreamName": stream, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
        iterator, records = self.kinesis.get_shard_iterator(**start)["ShardIterator"], []
        while iterator:
            try:
                page = self.kinesis.get_records(ShardIterator=iterator)
            except ClientError as error:
                assert error.response["Error"]["Code"] == "ProvisionedThroughputExceededException"
                continue
            records += page["Records"]
            iterator = (page["Records"] or page["MillisBehindLatest"]) and page.get("NextShardIterator")
        return records

    def contents(self, stream: str) -> dict[tuple[int, int], list[tuple[str, bytes]]]:
        """The records of each hash range, parents before children. Ranges without records are left out."""
        contents = defaultdict(list)
        for shard in self.shards(stream):
            for record in self.records(stream, shard["ShardId"]):
                contents[hash_range(shard)].append((record["PartitionKey"], record["Data"]))
        return contents


class Site(Endpoint):
    """A cluster."""

    def __init__(self, shell: Shell, name: str, options: str = "--nodes 1") -> None:
        ready = shell.folder / f"{name}.ready"
        self.shell = shell
        self.process = shell.start(f"thalweg dev --port 0 --account {ACCOUNT} --ready-file {ready} {options}", name)
        eventually(lambda: "ready after" in shell.read(f"{name}.out") or self.process.poll() is not None)
        assert ready.exists(), shell.read(name)
        self.endpoint = json.loads(ready.read_text())["endpoints"][0].split("//")[-1]
        super().__init__(f"http://{self.endpoint}")

    def run(self, arguments: str) -> list[Any]:
        return self.shell.run(f"thalweg {arguments} --endpoint {self.endpoint} --timeout 120s")


class Copies:
    """Two copies that run at once, and are killed at random."""

    def __init__(self, shell: Shell, line: str, draw: random.Random) -> None:
        self.shell, self.line, self.draw = shell, line, draw
        self.running = [shell.start(line, "copies") for _ in range(2)]

    def kill_some(self, times: int) -> None:
        for _ in range(times):
            time.sleep(self.draw.uniform(0.05, 1.5))
            assert [copy.poll() for copy in self.running] == [None, None], self.shell.read("copies")
            self.running.pop(self.draw.randrange(2)).kill()
            self.running.append(self.shell.start(self.line, "copies"))


def hash_range(shard: Any) -> tuple[int, int]:
    return int(shard["HashKeyRange"]["StartingHashKey"]), int(shard["HashKeyRange"]["EndingHashKey"])


def numbered(numbers: Iterable[int]) -> list[tuple[str, bytes]]:
    return [(f"key-{number % 50}", str(number).encode()) for number in numbers]
