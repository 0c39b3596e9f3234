"""What must hold after every recovery."""

import json
import signal
import subprocess
from collections import defaultdict
from collections.abc import Iterable
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer

from cluster import BINARY
from disaster import Disaster, Written
from waiting import PATIENCE_SECONDS, wait_until


def existing_streams(disaster: Disaster) -> list[str]:
    existing = {stream["stream"] for stream in disaster.nodes.insist("stream", "ls")}
    return [stream for stream in disaster.streams if stream in existing]


def doubts_catalog(disaster: Disaster) -> bool:
    return any("newest catalog" in doubt for plan in disaster.plans for doubt in plan["doubts"])


def read_all(disaster: Disaster) -> set[str]:
    """The data of all readable records. Each must be at its position, and the records of a key must be in order."""
    # A trim is a change of the catalog, so it is lost with the newest catalog.
    possible = (disaster.trimmed if doubts_catalog(disaster) else []) + disaster.written
    by_data = {written.data: written for written in possible}
    order = {written.data: nth for nth, written in enumerate(possible)}
    positions = [(written.stream, written.sequence_number) for written in disaster.written]
    assert len(set(positions)) == len(positions), "a sequence number was used twice"
    found: list[str] = []
    for stream in existing_streams(disaster):
        by_key = defaultdict(list)
        for record in disaster.read(stream):
            assert by_data[record["data"]].sequence_number == record["sequence_number"], record
            by_key[record["partition_key"]].append(order[record["data"]])
            found.append(record["data"])
        assert all(numbers == sorted(numbers) for numbers in by_key.values()), by_key
    assert len(set(found)) == len(found), "a record was read twice"
    return set(found)


def assert_plans_name(disaster: Disaster, missing: Iterable[Written]) -> None:
    """The shard of each missing record is in a plan, or is one that the recovered catalog cannot know."""
    listed = (shard for plan in disaster.plans for shard in plan["lost_shards"] + plan["uncertain_shards"])
    named = {(shard["stream"], shard["shard"]) for shard in listed}
    known = {
        (stream, shard["shard"]) for stream in existing_streams(disaster) for shard in disaster.nodes.shards(stream)
    }
    for written in missing:
        shard = (written.stream, written.shard)
        assert shard in named or (doubts_catalog(disaster) and shard not in known), f"no plan has warned of {written}"


def consume(disaster: Disaster, topic: str, expected: set[str]) -> dict[str, tuple[int, int]]:
    """The partition and the offset at which a new Kafka group receives each record."""
    settings: dict[str, Any] = {
        "bootstrap.servers": disaster.nodes.environment["THALWEG_ENDPOINT"],
        "group.id": f"after-{len(disaster.written)}",
        "auto.offset.reset": "earliest",
    }
    received: dict[str, tuple[int, int]] = {}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        while not expected <= received.keys():
            message = consumer.poll(PATIENCE_SECONDS)
            assert message is not None, f"the consumer does not receive {sorted(expected - received.keys())[:5]}"
            if message.error() is None:
                received[(message.value() or b"").decode()] = (message.partition() or 0, message.offset() or 0)
    return received


def work(disaster: Disaster, stream: str, expected: set[str], *reader: str) -> None:
    """Runs a worker of a group or a queue until it has handled these records."""
    handled = disaster.nodes.folder / "handled"
    handled.write_text("")
    command = [BINARY, "work", stream, *reader, "--in-flight", "8", "--", "tee", "--append", str(handled)]
    with (disaster.nodes.folder / "log").open("ab") as log:
        worker = subprocess.Popen(command, env=disaster.nodes.environment, stdout=subprocess.DEVNULL, stderr=log)
    disaster.nodes.processes.append(worker)

    def is_done() -> bool:
        lines = handled.read_text().split("\n")[:-1]
        return expected <= {json.loads(line)["data"] if line.startswith("{") else line for line in lines}

    wait_until(f"the worker with {reader} has handled {len(expected)} records", is_done)
    worker.send_signal(signal.SIGTERM)
    worker.wait(PATIENCE_SECONDS)


def await_delivery(disaster: Disaster, expected: set[str]) -> None:
    def delivered() -> set[str]:
        files = (file for file in (disaster.nodes.delivered / "files").rglob("[!.]*") if file.is_file())
        return {line for file in files if "#" not in file.name for line in file.read_text().splitlines()}

    wait_until(f"{len(expected)} records are delivered", lambda: expected <= delivered())


def await_active(disaster: Disaster, stream: str) -> None:
    def is_active() -> bool:
        [described] = disaster.nodes.insist("stream", "describe", stream)
        return bool(described["status"] == "active")

    wait_until(f"the stream {stream} is active", is_active)


def assert_all_streams_work(disaster: Disaster) -> set[str]:
    """Writes to each stream before and after a split, and returns the data of all readable records."""
    fresh: list[Written] = []
    for stream in existing_streams(disaster):
        fresh += disaster.write(stream)
        # A scaling that the disaster interrupted resumes, and may close any shard that is listed as open until then.
        await_active(disaster, stream)
        if len(disaster.open_shards(stream)) < 4:
            widths = [int(it["ending_hash_key"]) - int(it["starting_hash_key"]) for it in disaster.open_shards(stream)]
            disaster.split(stream, widths.index(max(widths)))
        fresh += disaster.write(stream)
    readable = read_all(disaster)
    assert {written.data for written in fresh} <= readable
    return readable
