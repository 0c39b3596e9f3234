"""Queues and triggers, each test with the cluster that the plugin gives it."""

import pytest
from conftest import BINARY, eventually
from fake_queue import FakeQueue

import thalweg


@pytest.fixture(autouse=True)
def program(clean_environment: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("THALWEG_BIN", BINARY)


@pytest.fixture
def orders(thalweg_cluster: thalweg.Cluster) -> None:
    assert not thalweg.Streams(thalweg_cluster).list()
    thalweg.Streams().create("orders", shards=1)
    with thalweg.Producer("orders") as producer:
        for data in "ab":
            producer.send("k", data)


def test_a_queue_is_created_described_purged_and_deleted(orders: None) -> None:
    queues = thalweg.Queues()
    made = queues.create("orders", "mail", delay=600, time_limit=5)
    assert (made.delay, made.time_limit, made.max_receives) == (600, 5, 6)
    eventually(lambda: queues.describe("mail").delayed == 2)
    queues.purge("mail")
    eventually(lambda: queues.describe("mail").delayed == 0)
    queues.delete("mail")
    with pytest.raises(thalweg.QueueNotFoundError):
        queues.describe("mail")


def test_one_dead_letter_is_restored_or_dropped(orders: None) -> None:
    with thalweg.Worker("orders", "mail", queue=True) as worker:
        for _ in range(2):
            next(worker).give_up("no address")
    queues = thalweg.Queues()
    first, second = queues.dead_letters("mail")
    assert first.reason == "no address"
    queues.restore_dead_letter("mail", first.sequence_number)
    assert queues.dead_letters("mail") == (second,)
    queues.drop_dead_letter("mail", second.sequence_number)
    described = queues.describe("mail")
    assert (described.visible, described.dead_letters) == (1, 0)
    with pytest.raises(thalweg.InvalidRequestError):
        queues.restore_dead_letter("mail", second.sequence_number)


def test_a_trigger_is_created_described_purged_and_deleted(orders: None) -> None:
    triggers = thalweg.Triggers()
    secret = "whsec_" + "A" * 32
    made = triggers.create(
        "orders",
        "hook",
        url="http://127.0.0.1:1/",
        secret=secret,
        headers={"X-Key": "k"},
        batch_bytes=2048,
        paused=True,
    )
    assert made.header_names == ("x-key",)
    assert triggers.describe("hook").shards[0].records_behind == 2
    triggers.purge("hook")
    eventually(lambda: triggers.describe("hook").shards[0].records_behind == 0)
    triggers.delete("hook")
    with pytest.raises(thalweg.TriggerNotFoundError):
        triggers.describe("hook")


def test_a_setting_that_an_older_node_ignores_is_an_error() -> None:
    with FakeQueue() as node, pytest.raises(thalweg.InvalidRequestError, match="without `delay`"):
        thalweg.Queues(thalweg.Cluster(node.address)).create("orders", "mail", delay=1)
