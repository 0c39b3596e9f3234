"""No file reveals the records of an encrypted stream, whichever API has written them.

Each encrypted stream has an unencrypted twin in the same cluster. The search must find the markers of the twin, which
shows that it looks in the right places and understands what is stored there.
"""

import base64
import json
import secrets
from dataclasses import dataclass, field
from functools import partial

import pytest
import thalweg
import zstandard

from cluster import PATIENCE_SECONDS, eventually
from compacted import NODE_SETTINGS
from keyed import key_line
from marked_streams import KEY_NAME, KINDS, Firehose, KafkaCompacted, Native, NativeCompressed, fields_of
from search import Snapshot

STORES = ["data directory", "tiered objects", "backup", "backup of tiered records", "standby"]
PLACES = [*STORES, "data directory after shutdown", "logs"]


@dataclass
class Evidence:
    """What the readers have returned and what the files contained, during the life of all streams."""

    streams: list
    key: str
    snapshots: dict = field(default_factory=dict)
    reads: list = field(default_factory=list)

    def of(self, kind):
        """The unencrypted and the encrypted stream of a kind."""
        return [stream for stream in self.streams if type(stream) is kind]

    def read_all(self, reader, cluster):
        self.reads += [(reader, stream, stream.read(cluster)) for stream in self.streams]


def consume(cluster, stream, name, *, queue):
    """Handles the first record as a worker. In a queue, the record becomes a dead letter."""
    cluster.run("queue" if queue else "group", "create", name, "--stream", stream, "--from", "oldest")
    worker = thalweg.Worker(stream, name, queue=queue, cluster=thalweg.Cluster(cluster.servers), stop_on_sigterm=False)
    handled = []

    def handle(record):
        handled.append(fields_of(record))
        if queue:
            record.give_up("rejected by the test")
        worker.stop()

    worker.run(handle)
    return handled


def write_and_consume(evidence, cluster):
    for stream in evidence.streams:
        stream.create(cluster)
        stream.write(cluster)
    for stream in evidence.of(NativeCompressed):
        queue = f"queue-{stream.name}"
        evidence.reads.append(("group", stream, consume(cluster, stream.name, "group", queue=False)))
        evidence.reads.append(("queue", stream, consume(cluster, stream.name, queue, queue=True)))
        evidence.reads.append(("dead letters", stream, cluster.run("queue", "dead-letters", queue)))
    delivered = [file.read_bytes() for file in (cluster.delivered / "lake").rglob("*") if file.is_file()]
    evidence.reads += [("delivery", stream, delivered) for stream in evidence.of(Firehose)]
    eventually(lambda: all(stream.is_compacted(cluster) for stream in evidence.of(KafkaCompacted)))
    evidence.read_all("local", cluster)
    evidence.snapshots["data directory"] = Snapshot(*cluster.data_dirs)


def tier(evidence, cluster):
    def is_tiered(name):
        [described] = cluster.run("stream", "describe", name)
        return described["tiered_bytes"] and not described["bytes"]

    cluster.run("tiering", "create", "file:///cold")
    names = [stream.stream for stream in evidence.streams if stream.can_tier]
    for name in names:
        cluster.run("stream", "change", name, "--keep-local", "1s")
    for name in names:
        eventually(partial(is_tiered, name))
    evidence.read_all("tiered", cluster)
    evidence.snapshots["tiered objects"] = Snapshot(cluster.delivered / "cold")


def back_up(cluster, folder):
    cluster.run("backup", "create", str(folder))
    return Snapshot(folder)


def fail_over(evidence, standby):
    standby.run("stream", "delete", "ready", "--yes")
    standby.run("standby", "follow", "file:///backups")
    eventually(lambda: json.loads(standby.attempt("standby", "status").stdout)["loaded_backup"])
    standby.run("standby", "open")
    evidence.read_all("standby", standby)
    # The opened standby must continue to encrypt, although encryption was enabled only in its source.
    for stream in evidence.of(Native) + evidence.of(KafkaCompacted):
        stream.write(standby)
    eventually(lambda: all(stream.is_compacted(standby) for stream in evidence.of(KafkaCompacted)))


def shut_down(cluster):
    """Stops the node in order, so that it writes what it has in memory, and returns its data directory."""
    [node] = cluster.nodes
    node.terminate()
    node.wait(PATIENCE_SECONDS)
    return Snapshot(*cluster.data_dirs)


@pytest.fixture(scope="module")
def evidence(start_shared_cluster, tmp_path_factory):
    line = key_line(KEY_NAME)
    streams = [kind(is_encrypted) for kind in KINDS for is_encrypted in (False, True)]
    evidence = Evidence(streams, key=line.split()[1])
    snapshots = evidence.snapshots
    settings = NODE_SETTINGS | {"buckets_as_folders": "true", "log": "info,thalweg=debug"}
    source = start_shared_cluster(keys=[line], **settings)
    standby = start_shared_cluster(keys=[line], **settings)
    source.run("admin", "encryption", "enable")
    write_and_consume(evidence, source)
    snapshots["backup"] = back_up(source, tmp_path_factory.mktemp("backup"))
    tier(evidence, source)
    snapshots["backup of tiered records"] = back_up(source, standby.delivered / "backups")
    snapshots["data directory after shutdown"] = shut_down(source)
    fail_over(evidence, standby)
    snapshots["standby"] = shut_down(standby)
    snapshots["logs"] = Snapshot(source.folder / "log", standby.folder / "log")
    return evidence


@pytest.mark.parametrize("place", PLACES)
def test_no_marker_of_an_encrypted_stream_is_found(evidence, place):
    leaks = [
        (stream.name, part, found)
        for stream in evidence.streams
        for part, marker in stream.markers.items()
        if stream.is_encrypted and (found := evidence.snapshots[place].find(marker))
    ]
    assert leaks == []


@pytest.mark.parametrize("place", STORES)
def test_every_marker_of_an_unencrypted_stream_is_found(evidence, place):
    snapshot = evidence.snapshots[place]
    for stream in evidence.streams:
        if not stream.is_encrypted and (stream.can_tier or place != "tiered objects"):
            for part, marker in stream.markers.items():
                assert snapshot.find(marker).keys() & {"stored text", "compressed text"}, (stream.name, part)
    uncompressed, _ = evidence.of(Native)
    compressed, _ = evidence.of(NativeCompressed)
    assert snapshot.find(uncompressed.markers["key"]).keys() == {"stored text", "stored md5"}
    assert "compressed text" in snapshot.find(compressed.markers["key"])


def test_every_reader_receives_the_markers(evidence):
    for reader, stream, records in evidence.reads:
        assert stream.missing_in(records) == [], (reader, stream.name, records)


def test_the_encryption_key_is_found_nowhere(evidence):
    for snapshot in evidence.snapshots.values():
        assert snapshot.find(base64.b64decode(evidence.key)) == {}


@pytest.mark.parametrize("prefix", [b"", b"a", b"ab"])
def test_the_search_finds_base64_in_a_frame_between_other_bytes(tmp_path, prefix):
    marker = secrets.token_hex(10)
    frame = zstandard.compress(base64.b64encode(prefix + marker.encode() + bytes(1_000)))
    (tmp_path / "file").write_bytes(zstandard.FRAME_HEADER + bytes(20_470) + frame + b"rest")
    assert "compressed base64" in Snapshot(tmp_path).find(marker)
