"""A node with the least memory, and the teams that share it."""

import re
from dataclasses import dataclass
from pathlib import Path
from threading import Event, Thread
from unittest.mock import patch

from account import Account, Stream, client
from cluster import KEY
from put_media import Upload

MEMORY_MIB = 256


@dataclass(frozen=True)
class Team:
    """Its access key has its name, and so do its streams at their beginning."""

    name: str
    address: str
    stream_id: int = 0

    @property
    def key(self):
        return self.name, f"the-secret-of-{self.name}-in-these-tests-0000000"

    @property
    def stream(self):
        return f"{self.name}-records"

    @property
    def kafka(self):
        settings = {"bootstrap.servers": self.address, "security.protocol": "SASL_PLAINTEXT", "log_level": 0}
        return settings | {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": self.name, "sasl.password": self.key[1]}

    def aws(self, service):
        return client(service, self.address, self.key)

    def iterator(self):
        start = {"ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
        return self.aws("kinesis").get_shard_iterator(StreamName=self.stream, **start)["ShardIterator"]

    def upload(self):
        headers = {"x-amzn-stream-name": f"{self.name}-camera", "x-amzn-fragment-timecode-type": "ABSOLUTE"}
        return Upload(self.address, headers, self.key)


class Node(Account):
    """`most_mib` is its highest anonymous memory. The code of a debug build is large, and the kernel can drop it."""

    def __init__(self, folder, memory_mib=MEMORY_MIB, **settings):
        self.most_mib = 0
        self.closed = Event()
        super().__init__(folder, 1, memory_bytes=f"{memory_mib}MiB", buckets_as_folders="true", **settings)
        Thread(target=self._sample, daemon=True).start()

    def _sample(self):
        while not self.closed.wait(0.05):
            try:
                status = Path(f"/proc/{self.nodes[0].pid}/status").read_text()
            except OSError:
                continue
            for kib in re.findall(r"RssAnon:\s*(\d+)", status):
                self.most_mib = max(self.most_mib, int(kib) >> 10)

    def add_team(self, name):
        team = Team(name, self.addresses[0])
        streams = f"{name}-*,firehose.{name}-*"
        self.run("admin", "access-key", "create", "--id", name, "--streams", streams, given=team.key[1])
        self.run("stream", "create", team.stream, "--partitions", "1")
        Stream(self, f"{name}-camera").create()
        self.add_delivery_stream(f"{name}-hose")
        return Team(name, team.address, self.run("stream", "describe", team.stream)[0]["id"])

    def add_delivery_stream(self, name):
        bucket = {"RoleARN": "arn:aws:iam::000000000000:role/any", "BucketARN": f"arn:aws:s3:::{name}"}
        firehose = client("firehose", self.addresses[0], KEY)
        firehose.create_delivery_stream(DeliveryStreamName=name, S3DestinationConfiguration=bucket)

    def attempt_as(self, team, *arguments):
        with patch.dict(self.environment, AWS_ACCESS_KEY_ID=team.key[0], AWS_SECRET_ACCESS_KEY=team.key[1]):
            del self.environment["THALWEG_CREDENTIALS"]
            return self.attempt(*arguments)

    def status(self):
        return self.attempt("status", "--output", "table").stdout

    def close(self):
        self.closed.set()
        super().close()
