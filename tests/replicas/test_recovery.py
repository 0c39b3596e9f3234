"""The worst days, one by one. `test_recovery_random.py` draws their combinations."""

import json
import os

import pytest

from aftermath import assert_all_streams_work, consume, read_all
from aws_clients import aws_client
from cluster import BINARY
from disaster import RECOVER, disaster
from waiting import PATIENCE_SECONDS, wait_until

pytestmark = pytest.mark.recovery


def data(records):
    return {record.data for record in records}


def no_voter(day):
    return next(node for node in day.nodes.ids if node not in day.voters())


@pytest.mark.parametrize(("size", "founders"), [(2, 1), (4, 3)])
def test_a_node_that_is_no_voter_continues_alone_with_all_its_records(size, founders):
    with disaster(size, founders) as day:
        day.create("orders", replicas=size, shards=2)
        day.write("orders", 200)
        # The survivor may be the slowest replica.
        day.write("orders", 200)
        survivor = no_voter(day)
        day.lose(set(day.nodes.ids) - {survivor}, restarted=[survivor])
        on_disk = day.on_disk(survivor)
        plan = day.recover(survivor)
        assert "orders" not in {shard["stream"] for shard in plan["lost_shards"]}
        assert plan["set_aside"] == []
        assert plan["doubts"]
        assert len(on_disk) >= 100
        assert on_disk <= assert_all_streams_work(day)


def miss_a_split_and_a_new_stream(day):
    """Returns the voters. The last one is down, and knows nothing of either change."""
    voters = day.voters()
    assert len(voters) == 3
    day.create("orders", replicas=5)
    day.write("orders", 100)
    day.nodes.stop(voters[2])
    day.split("orders")
    day.create("later", replicas=5)
    day.write("orders", 100)
    day.write("later", 100)
    return voters


def test_a_recovery_starts_from_the_newest_catalog_although_the_surviving_voter_has_an_old_one():
    with disaster(5, 3) as day:
        voters = miss_a_split_and_a_new_stream(day)
        day.lose(voters[:2], restarted=day.nodes.ids)
        plan = day.recover(voters[2])
        assert plan["founder"] not in voters
        assert plan["survivors"] == day.survivors()
        assert data(day.written) <= assert_all_streams_work(day)


def assert_unknown_replicas_are_set_aside(day, voter):
    plan = day.recover(voter)
    assert len({replica["group"] for replica in plan["set_aside"]}) == 3
    before = data(day.written)
    readable = assert_all_streams_work(day)
    assert before - readable == day.set_aside() != set()

    node, group = plan["set_aside"][-1]["node"], plan["set_aside"][-1]["group"]
    day.nodes.stop(node)
    assert [it["state"] for it in day.extract(day.data_dir(node)) if it["group"] == group] == ["set aside"]
    records = day.extract(day.data_dir(node), "--group", str(group))
    day.start(node)
    day.nodes.insist("stream", "create", "again")
    day.nodes.run("put", "again", "--input", "json", given="".join(f"{json.dumps(it)}\n" for it in records))
    assert [record["data"] for record in day.read("again")] == [record["data"] for record in records] != []

    assert "discard-set-aside" in day.at(voter, "status").stdout
    day.nodes.insist("admin", "discard-set-aside", "--yes")
    wait_until("the replica is deleted", lambda: day.nodes.logged(rf"deleting a released replica.*group\W+{group}\b"))
    assert "discard-set-aside" not in day.at(voter, "status").stdout


def test_replicas_that_no_surviving_catalog_knows_are_set_aside_and_their_records_can_be_written_again():
    with disaster(5, 3) as day:
        voters = miss_a_split_and_a_new_stream(day)
        day.lose(voters[:2], without_catalog=set(day.nodes.ids) - set(voters))
        assert_unknown_replicas_are_set_aside(day, voters[2])


@pytest.mark.old_release
def test_the_data_of_a_release_that_saved_no_catalog_is_set_aside_too():
    with disaster(5, 3, os.environ["THALWEG_OLD_BIN"]) as day:
        voters = miss_a_split_and_a_new_stream(day)
        day.nodes.programs = dict.fromkeys(day.nodes.ids, BINARY)
        day.lose(voters[:2], restarted=day.nodes.ids)
        assert_unknown_replicas_are_set_aside(day, voters[2])


def test_without_any_catalog_the_recovery_is_refused_and_the_records_can_be_extracted():
    with disaster(2, 1) as day:
        day.create("orders", replicas=2)
        day.write("orders")
        survivor = no_voter(day)
        day.lose(day.voters(), without_catalog=[survivor])
        refused = day.at(survivor, "admin", "recover", "--yes")
        assert refused.returncode == 4
        assert "thalweg admin extract" in refused.stderr
        assert day.on_disk(survivor) == data(day.written)


def test_shards_are_recovered_while_the_controller_lives_and_an_excluded_node_keeps_its_records():
    with disaster(5, 3) as day:
        day.create("orders", shards=20)
        day.write("orders", 400)
        day.nodes.await_all_replicas()
        voters = day.voters()
        lost = [voters[0], no_voter(day)]
        broken = [it["shard"] for it in day.open_shards("orders") if set(lost) <= set(it["replicas"])]
        assert broken
        day.lose(lost)
        assert "rebuilds its replicas" not in day.await_advice(voters[1])
        removal = day.nodes.attempt("admin", "remove", str(lost[0]), "--yes", seconds=8)
        assert removal.returncode != 0
        assert RECOVER in removal.stderr
        assert RECOVER in day.nodes.attempt("admin", "drain", str(lost[1]), "--no-wait").stdout

        plan = day.recover(voters[1])
        assert plan["controller_survives"]
        assert [shard["shard"] for shard in plan["uncertain_shards"] if shard["stream"] == "orders"] == broken
        assert data(day.written) <= assert_all_streams_work(day)

        on_disk = day.on_disk(lost[0])
        returned = day.nodes.start(*day.nodes.commands[lost[0] - 1])
        assert returned.wait(PATIENCE_SECONDS) != 0
        assert day.nodes.logged(f"recovered without node {lost[0]}")
        assert day.on_disk(lost[0]) == on_disk != set()
        for node in lost:
            day.nodes.insist("admin", "remove", str(node), "--yes")
        day.nodes.insist("status")


def test_a_stream_with_two_replicas_loses_nothing_with_one_disk_and_keeps_its_shards():
    with disaster(3, 3) as day:
        day.create("orders", replicas=2, shards=3)
        day.write("orders")
        shards = [shard["shard"] for shard in day.open_shards("orders")]
        day.lose([3])
        plan = day.recover(1)
        assert plan["complete_shards"]
        assert plan["lost_shards"] + plan["uncertain_shards"] + plan["doubts"] == []
        assert [shard["shard"] for shard in day.open_shards("orders")] == shards
        day.write("orders")
        assert read_all(day) == data(day.written)


def test_a_kafka_consumer_passes_generations_of_shards_that_are_lost():
    with disaster(3, 3) as day:
        day.create("orders", replicas=1, is_topic=True)
        for _ in range(6):
            day.write("orders")
            day.split("orders")
            day.write("orders")
            day.nodes.insist("stream", "merge", "orders", *(shard["shard"] for shard in day.open_shards("orders")))
        survivor = day.nodes.shards("orders")[0]["replicas"][0]
        day.lose(set(day.nodes.ids) - {survivor})
        day.recover(survivor)
        readable = assert_all_streams_work(day)
        assert consume(day, "orders", readable).keys() == readable


def test_lease_tables_work_after_the_loss_of_their_majority():
    with disaster(3, 3) as day:
        tables = aws_client("dynamodb", f"http://{day.nodes.address(3)}", retries=True)
        tables.create_table(
            TableName="app",
            KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        tables.put_item(TableName="app", Item={"leaseKey": {"S": "before"}})
        day.nodes.await_all_replicas()
        day.lose([1, 2], restarted=[3])
        day.recover(3)
        tables.put_item(TableName="app", Item={"leaseKey": {"S": "after"}})
        assert {item["leaseKey"]["S"] for item in tables.scan(TableName="app")["Items"]} == {"before", "after"}
