"""Planned outages: whether a node may stop, and repairs that wait for its return."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection

import pytest

from nodes import running
from waiting import PATIENCE_SECONDS, wait_until

pytestmark = pytest.mark.recovery

DEAD_AFTER_SECONDS = 3


def get(nodes, node, path):
    with closing(HTTPConnection(nodes.admins[node - 1], timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_a_stop_is_held_until_the_quorum_no_longer_needs_the_node():
    with running(3) as nodes, ThreadPoolExecutor() as pool:
        nodes.insist("stream", "create", "orders", "--shards", "2")
        nodes.await_all_replicas()
        wait_until("node 1 is stoppable", lambda: get(nodes, 1, "/stoppable")[0] == 200)
        nodes.stop(3)
        wait_until("node 1 is needed", lambda: get(nodes, 1, "/stoppable")[0] == 503)
        assert "node 3" in get(nodes, 1, "/stoppable")[1]

        held = pool.submit(get, nodes, 1, "/prestop")
        wait_until("status warns", lambda: "delaying the stop" in nodes.attempt("status").stdout)
        assert get(nodes, 1, "/readyz")[0] == 200
        with pytest.raises(TimeoutError):
            held.result(timeout=5)
        nodes.start_again(3)
        assert held.result()[0] == 200


def test_nodes_that_are_all_told_to_stop_do_not_wait_for_each_other():
    with running(3) as nodes, ThreadPoolExecutor() as pool:
        nodes.stop(3)
        wait_until("both are needed", lambda: all(get(nodes, node, "/stoppable")[0] == 503 for node in (1, 2)))
        assert [status for status, _ in pool.map(lambda node: get(nodes, node, "/prestop"), (1, 2))] == [200, 200]


def test_paused_repairs_leave_the_replicas_of_a_dead_node_until_they_resume():
    with running(4, founders=3, node_dead_after=f"{DEAD_AFTER_SECONDS}s") as nodes:
        nodes.insist("admin", "balancing", "pause")
        nodes.insist("stream", "create", "orders", "--shards", "1")
        nodes.await_all_replicas()
        nodes.insist("admin", "repairs", "pause", "--for", "1h")
        placed = sorted(nodes.shards("orders")[0]["replicas"])
        nodes.stop(placed[-1])
        wait_until("status warns", lambda: "repairs are paused" in nodes.attempt("status").stdout)
        time.sleep(4 * DEAD_AFTER_SECONDS)
        assert sorted(nodes.shards("orders")[0]["replicas"]) == placed

        nodes.insist("admin", "repairs", "resume")
        rest = sorted(set(nodes.ids) - {placed[-1]})
        wait_until("the replica is rebuilt", lambda: sorted(nodes.shards("orders")[0]["replicas"]) == rest)
