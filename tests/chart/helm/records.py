"""Writes records through the Kinesis API while pods come and go, and reads them back."""

import itertools
import threading
import time
from collections.abc import Callable
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from waiting import wait_until

BATCH = 20
PAUSE_SECONDS = 0.02


# Each call is tried once, so that its outcome is known.
ONCE = Config(connect_timeout=1, read_timeout=10, retries={"total_max_attempts": 1})


def connect(
    address: str, key: dict[str, str] | None = None, authority: str | None = None, config: Config | None = None
) -> Any:
    """A client of the Kinesis API of one pod.

    It signs with the access key of a secret. With a file of certificate authorities it uses TLS.
    """
    names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    signing = {name.lower(): (key or {}).get(name, "test") for name in names}
    session = boto3.session.Session(region_name="us-east-1", **signing)
    endpoint = f"{'https' if authority else 'http'}://{address}:4567"
    return session.client("kinesis", endpoint_url=endpoint, config=config, verify=authority)


class Writer:
    """Writes to whichever pod is ready, as behind the service, until it is stopped."""

    def __init__(self, stream: str, ready: Callable[[], list[str]], key: dict[str, str]) -> None:
        self.stream, self.ready, self.key = stream, ready, key
        # Data of each acknowledged record by its shard and sequence number.
        self.acknowledged: dict[tuple[str, str], bytes] = {}
        self.longest_pause_seconds = 0.0
        self.failed_calls = 0
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        clients: dict[str, Any] = {}
        last = time.monotonic()
        for batch in itertools.count():
            if self._ended.wait(PAUSE_SECONDS):
                return
            ready = self.ready()
            if not ready:
                continue
            address = ready[batch % len(ready)]
            if address not in clients:
                clients[address] = connect(address, self.key, config=ONCE)
            data = [f"{batch}.{number}".encode() for number in range(BATCH)]
            records = [{"Data": item, "PartitionKey": item.decode()} for item in data]
            try:
                answer = clients[address].put_records(StreamName=self.stream, Records=records)
            except BotoCoreError, ClientError:
                self.failed_calls += 1
                continue
            for item, result in zip(data, answer["Records"], strict=True):
                if "SequenceNumber" in result:
                    self.acknowledged[result["ShardId"], result["SequenceNumber"]] = item
                    self.longest_pause_seconds = max(self.longest_pause_seconds, time.monotonic() - last)
                    last = time.monotonic()

    def wait_for_more(self, seconds: float) -> None:
        """Waits until more records were acknowledged than before this call."""
        known = len(self.acknowledged)
        wait_until("another write is acknowledged", lambda: len(self.acknowledged) > known, seconds, pause=0.05)

    def stop(self) -> dict[tuple[str, str], bytes]:
        """Ends writing, and returns what was acknowledged."""
        self._ended.set()
        self._thread.join()
        return self.acknowledged


def read_all(address: str, stream: str, key: dict[str, str]) -> dict[tuple[str, str], bytes]:
    """All records of a stream by shard and sequence number."""
    client = connect(address, key)
    found: dict[tuple[str, str], bytes] = {}
    for shard in client.list_shards(StreamName=stream)["Shards"]:
        name = shard["ShardId"]
        place = {"StreamName": stream, "ShardId": name, "ShardIteratorType": "TRIM_HORIZON"}
        iterator = client.get_shard_iterator(**place)["ShardIterator"]
        while True:
            page = client.get_records(ShardIterator=iterator)
            found.update({(name, record["SequenceNumber"]): record["Data"] for record in page["Records"]})
            iterator = page["NextShardIterator"]
            if not page["Records"] and page["MillisBehindLatest"] == 0:
                break
    return found
