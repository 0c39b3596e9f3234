"""Each record is in the table once, whatever happens around its commit."""

import signal
import threading
from contextlib import closing

import pytest
from pyiceberg.types import StringType

from cluster import PATIENCE_SECONDS, eventually
from database import succeed
from lakehouse import Lake


def test_lost_commits_lost_answers_other_writers_splits_and_new_columns(lake):
    def after(action):
        return lambda send: (action(), send())[1]

    late = []
    faults = [
        late.append,
        lambda send: send() and None,
        lambda send: send() and (504, b"timeout"),
        lambda send: send() and (403, b"the second of two requests"),
        lambda send: send() and send(),
        after(lambda: lake.append(-1)),
        after(lambda: lake.table().update_schema().add_column("note", StringType()).commit()),
        after(lambda: succeed(lake.cluster, "stream", "split", lake.name, "0")),
        after(lambda: lake.table().update_spec().add_identity("note").commit()),
        lambda send: send() and None,
    ]
    lake.create("--columns", "id bigint")
    for nth, fault in enumerate(faults):
        ended = lake.gateway.at_commit(fault)
        lake.commit(*range(nth * 20, nth * 20 + 20), f"bad{nth}")
        assert ended.is_set()
    assert late[0]()[0] == 409
    assert lake.ids() == list(range(-1, 200))
    assert lake.refused_ids() == [f"bad{nth}" for nth in range(10)]
    assert lake.stored() >= lake.named()


def test_a_late_commit_that_only_moves_positions_is_refused(lake):
    lake.create("--columns", "id bigint")
    late = []
    lake.gateway.at_commit(late.append)
    lake.commit("bad")
    assert lake.ids() == []
    lake.commit(1)
    assert late[0]()[0] == 409
    lake.commit(2)
    assert lake.ids() == [1, 2]
    assert lake.stored() == lake.named()


@pytest.mark.parametrize("stop", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_the_commit_of_a_stopped_node_arrives_during_or_after_the_takeover(three_nodes, catalog, stop):
    with closing(Lake(three_nodes, catalog, 4)) as lake:
        lake.create("--every", "1s")
        lake.commit(*range(100))
        addresses = three_nodes.environment["THALWEG_ENDPOINT"].split(",")
        [owner] = eventually(
            lambda: (
                len(nodes := [addresses.index(n["address"]) for n in lake.describe()["nodes"] if n["shards"]]) == 1
                and nodes
            )
        )
        three_nodes.environment["THALWEG_ENDPOINT"] = addresses[owner - 1]
        node = three_nodes.nodes[owner]
        late = []
        written = threading.Event()

        def hold(send):
            written.wait(PATIENCE_SECONDS)
            node.send_signal(stop)
            late.append(send)

        lake.gateway.at_commit(hold)
        # The commit of the killed node overtakes that of its successor.
        taken_over = lake.gateway.at_commit(lambda send: (stop == signal.SIGSTOP or late[0]()) and send())
        lake.put_ids(range(100, 200))
        written.set()
        assert taken_over.wait(PATIENCE_SECONDS)
        assert late[0]()[0] == 409
        if stop == signal.SIGSTOP:
            node.send_signal(signal.SIGCONT)
        else:
            three_nodes.restart(owner)
        lake.commit(*range(200, 300))
        assert lake.ids() == list(range(300))
        assert lake.stored() >= lake.named()


def test_the_writes_of_a_node_share_commits_and_never_conflict(cluster, catalog):
    with closing(Lake(cluster, catalog, 8)) as lake:
        # Each record fills a batch.
        lake.put({"id": n, "note": "n" * 1_024} for n in range(48))
        # A node claims shards one by one, and writes only to those that it had at the start of a round. The held commit
        # needs three more batches in its round, so the table appears only when the node has all shards.
        lake.create("--size", "1KiB", "--evolve", "--must-exist")
        eventually(lambda: [len(node["shards"]) for node in lake.describe()["nodes"]] == [8])
        lake.gateway.at_commit(
            lambda send: eventually(lambda: len(list(lake.folder.rglob("*.parquet"))) >= 4) and send()
        )
        lake.make()
        lake.flush()
        assert lake.ids() == list(range(48))
        assert set(lake.gateway.commits) == {200}
        assert len(lake.gateway.commits) < len(lake.java("plan", "true"))


@pytest.mark.parametrize("loss", ["rolled back", "recreated", "dropped"])
def test_a_table_that_has_lost_rows_is_noticed_and_mended(lake, loss):
    lake.create()
    lake.commit(1)
    first = lake.table().current_snapshot().snapshot_id
    lake.commit(2)
    if loss == "rolled back":
        lake.java("roll-back", first)
    else:
        lake.catalog.client.drop_table(lake.identifier)
    if loss == "recreated":
        lake.make()
    lake.put_ids([3])
    lake.deliver("change", "--every", "1s")
    assert lake.problem("--only-missing")
    lake.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    lake.flush()
    assert lake.ids() == [1, 2, 3]


def roll_back_the_second_commit(lake):
    """Leaves the delivery paused."""
    lake.make()
    lake.create()
    lake.commit(1)
    first = lake.table().current_snapshot().snapshot_id
    lake.commit(2)
    lake.pause()
    lake.java("roll-back", first)


def expire_the_history(lake):
    for number in (-2, -1):
        lake.append(number)
        lake.java("expire")


@pytest.mark.parametrize("evidence", ["seen by the delivery", "previous metadata files"])
def test_a_rollback_is_repaired_after_its_snapshots_have_expired(lake, evidence):
    roll_back_the_second_commit(lake)
    if evidence == "seen by the delivery":
        lake.deliver("resume")
        assert lake.problem("--only-missing")
        lake.pause()
    expire_the_history(lake)
    if evidence == "previous metadata files":
        lake.java("save-metadata")
    lake.deliver("resume")
    assert lake.problem("--to oldest --only-missing")
    lake.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    lake.commit(3)
    assert lake.ids() == [-2, -1, 1, 2, 3]


def test_a_rollback_whose_positions_are_lost_needs_a_full_seek(lake):
    roll_back_the_second_commit(lake)
    lake.append(0)
    lake.java("expire")
    lake.deliver("resume")
    assert lake.problem("positions have expired")
    lake.deliver("seek", "--to", "oldest", "--yes")
    lake.flush()
    assert lake.ids() == [0, 1, 1, 2]


def test_deleted_rows_and_expiry_are_not_taken_for_a_rollback(lake):
    lake.make()
    lake.create()
    lake.commit(1)
    lake.commit(2)
    lake.pause()
    lake.table().delete("id = 2")
    expire_the_history(lake)
    lake.java("save-metadata")
    lake.deliver("resume")
    lake.commit(3)
    assert lake.ids() == [-2, -1, 1, 3]


def test_a_refused_commit_holds_the_position_and_leaves_no_files(lake):
    lake.create()
    ended = lake.gateway.at_commit(lambda _: (403, {"error": {"message": "read only"}}))
    lake.commit(1)
    assert (ended.is_set(), lake.ids(), lake.stored()) == (True, [1], lake.named())


def test_retried_rows_are_in_the_table_once_after_a_rollback(lake):
    def refuse(number):
        lake.put([{"id": number, "at": "2026-01-02T12:00:00.123456789Z"}])
        lake.flush()

    lake.create("--columns", "id bigint, at timestamp")
    refuse(1)
    first = lake.table().current_snapshot().snapshot_id
    refuse(2)
    lake.deliver("change", "--cut-times")
    lake.deliver("retry")
    lake.java("roll-back", first)
    lake.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    lake.flush()
    lake.deliver("retry")
    assert (lake.ids(), lake.refused()) == ([1, 2], {})
