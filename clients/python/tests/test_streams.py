"""Creating, describing, changing and deleting streams."""

import socket
import threading
import time

import pytest
from conftest import WAIT_SECONDS, DevCluster
from fake_node import OLD_NODE, RefusingNode

import thalweg
from thalweg._proto.stream_pb2 import DescribeStreamResponse, StreamSummary


def test_streams_are_created_described_listed_scaled_and_deleted(cluster: DevCluster) -> None:
    streams = cluster.streams()
    made = streams.create("scaled", 2, retention_hours=48)
    assert (made.name, made.shards, made.retention_hours, made.record_bytes_max) == ("scaled", 2, 48, 1024 * 1024)
    with pytest.raises(thalweg.AlreadyExistsError, match="scaled"):
        streams.create("scaled")
    assert streams.create("scaled", exist_ok=True) == made
    assert made in streams.list()
    streams.set_shards("scaled", 3)
    deadline = time.monotonic() + WAIT_SECONDS
    while (stream := streams.describe("scaled")).status != "active" or stream.shards != 3:
        assert time.monotonic() < deadline, stream
        time.sleep(0.05)
    streams.delete("scaled")
    with pytest.raises(thalweg.StreamNotFoundError, match="stream `scaled` does not exist"):
        streams.describe("scaled")


def test_wrong_settings_of_a_stream_are_named(cluster: DevCluster) -> None:
    streams = cluster.streams()
    with pytest.raises(ValueError, match="`shards` is 0, but must be at least 1"):
        streams.create("wrong", 0)
    with pytest.raises(thalweg.InvalidRequestError, match="retention"):
        streams.create("wrong", retention_hours=1)
    with pytest.raises(thalweg.StreamNotFoundError):
        streams.set_shards("nothing", 2)


def test_a_change_whose_answer_was_lost_is_not_reported_as_refused() -> None:
    with RefusingNode("", "STREAM_NOT_FOUND") as node:
        thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).delete("orders")
    with RefusingNode("", "LIMIT_EXCEEDED") as node, pytest.raises(thalweg.ThalwegError) as lost:
        thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).set_shards("orders", 2)
    assert (lost.value.reason, lost.value.perhaps_applied) == ("LIMIT_EXCEEDED", True)
    with RefusingNode("IN_USE") as node, pytest.raises(thalweg.InUseError) as refused:
        thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).set_shards("orders", 2)
    assert not refused.value.perhaps_applied


def test_a_seek_is_not_repeated_after_an_unknown_outcome() -> None:
    with RefusingNode("", "IN_USE") as node:
        with pytest.raises(thalweg.UnavailableError) as lost:
            thalweg.Groups(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).seek("orders", "billing", "latest")
        assert lost.value.perhaps_applied
        assert node.reasons == ["IN_USE"]


def test_a_seek_goes_on_after_a_node_that_was_not_reached() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        away = f"127.0.0.1:{unused.getsockname()[1]}"
        # The first node is drawn.
        for _ in range(5):
            with RefusingNode("IN_USE") as node, pytest.raises(thalweg.InUseError):
                thalweg.Groups(thalweg.Cluster([away, node.address]), timeout=WAIT_SECONDS).seek(
                    "orders", "billing", "latest"
                )


def test_the_pauses_between_attempts_grow_and_are_random(monkeypatch: pytest.MonkeyPatch) -> None:
    pauses: list[float] = []
    caller, sleep = threading.current_thread(), time.sleep
    monkeypatch.setattr(time, "sleep", lambda s: pauses.append(s) if threading.current_thread() is caller else sleep(s))
    for _ in range(2):
        with RefusingNode(*["UNAVAILABLE"] * 4, "IN_USE") as node, pytest.raises(thalweg.InUseError):
            thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).set_shards("orders", 2)
    assert all(0.05 * 2 ** (n % 4) <= pause <= 0.1 * 2 ** (n % 4) for n, pause in enumerate(pauses)), pauses
    assert pauses[:4] != pauses[4:]


def test_a_stream_that_is_older_than_the_call_was_not_created_by_it() -> None:
    def create(created: float) -> thalweg.Stream:
        summary = StreamSummary(name="orders", created_ms=int(created * 1000))
        with RefusingNode("", "ALREADY_EXISTS", DescribeStreamResponse(stream=summary)) as node:
            return thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).create("orders")

    assert create(time.time()).name == "orders"
    with pytest.raises(thalweg.AlreadyExistsError) as exists:
        create(time.time() - 3600)
    assert not exists.value.perhaps_applied


def test_a_creation_stays_perhaps_applied_if_the_stream_cannot_be_described() -> None:
    with RefusingNode("", "ALREADY_EXISTS", "IN_USE") as node, pytest.raises(thalweg.InUseError) as failed:
        thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).create("orders")
    assert failed.value.perhaps_applied


def test_a_call_that_a_node_does_not_know_yet_is_made_at_another_one_and_reported_if_none_knows_it() -> None:
    with RefusingNode(OLD_NODE, "IN_USE") as node, pytest.raises(thalweg.InUseError):
        thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).set_shards("orders", 2)
    with RefusingNode(*[OLD_NODE] * 99) as node, pytest.raises(thalweg.InvalidRequestError, match="upgrade it"):
        thalweg.Streams(thalweg.Cluster(node.address), timeout=WAIT_SECONDS).set_shards("orders", 2)
