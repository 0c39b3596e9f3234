"""What Kafka's VerifiableProducer and VerifiableConsumer have printed, as a history for chaos/checker.

To the checker a partition is a shard, and an offset a position. The tools print no time at which a call began, so each
one begins at 0. Times are milliseconds since 1970.
"""

import json
import os
import subprocess
import time

from brokers import grouped


def shard(partition):
    return f"shardId-{partition:012}"


def content(value):
    """Each value is another number, and so its own hash."""
    return f"{int(value):x}"


def writes(events):
    for event in events:
        if event["name"] == "producer_send_success":
            outcome = {"ok": {"shard": shard(event["partition"]), "position": event["offset"]}}
        elif event["name"] == "producer_send_error":
            outcome = "indefinite"
        else:
            continue
        record = {"key": int(event["key"]), "serial": int(event["value"]), "hash": content(event["value"])}
        times = {"call": 0, "done": event["timestamp"]}
        yield {"write": {"client": 0, "producer": "idempotent", "outcome": outcome, **record, **times}}


def reads(reader, events):
    """A member may begin at another offset only after it has been assigned the partition."""
    assigned = set()
    for event in events:
        if event["name"] == "partitions_assigned":
            assigned |= {place["partition"] for place in event["partitions"]}
        elif event["name"] == "record_data":
            partition, offset = event["partition"], event["offset"]
            start = {"at": offset} if partition in assigned else "continue"
            assigned.discard(partition)
            page = {"shard": shard(partition), "start": start, "records": [[offset, content(event["value"])]]}
            yield {"read": {"reader": reader, "call": 0, "done": event["timestamp"], **page}}


def last_reads(reader, log, partitions):
    now, records = int(time.time() * 1_000) + 1, grouped((record.partition, record) for record in log)
    for partition in range(partitions):
        seen = [[record.offset, content(record.value)] for record in records.get(partition, [])]
        page = {"shard": shard(partition), "start": "horizon", "records": seen, "last": True}
        yield {"read": {"reader": reader, "call": now, "done": now, **page}}


def check(file, produced, consumed, log, partitions):
    """The checker's report on a producer, some members, and the records that the topic has at the end."""
    history = [*writes(produced), *last_reads(len(consumed), log, partitions)]
    history += [read for reader, events in enumerate(consumed) for read in reads(reader, events)]
    file.write_text("".join(f"{json.dumps(event)}\n" for event in history))
    ended = subprocess.run([os.environ["THALWEG_CHECK"], "--json", file], capture_output=True, text=True)
    assert ended.returncode in (0, 1), ended.stderr
    return json.loads(ended.stdout)
