"""The pods of the chart through the life of a cluster, while records are written."""

import json
import re
import shlex
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import trustme
from botocore.exceptions import ClientError

from chart import ADDRESSES, manifests, render
from records import Writer, connect, read_all
from statefulset import Pod, StatefulSet, tls_secret, wait_until

STREAM = "orders"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[StatefulSet]:
    """The chart as it is installed without values, ready."""
    started = StatefulSet(manifests(), tmp_path)
    try:
        started.wait_ready()
        yield started
    finally:
        started.close()


def nodes(pod: Pod) -> list[dict[str, Any]]:
    """The nodes of the cluster, as `thalweg admin nodes` lists them."""
    return [json.loads(line) for line in pod.run("admin", "nodes", "-o", "json").splitlines()]


def run_notes(cluster: StatefulSet) -> None:
    """Runs each `kubectl exec` of the notes that follow an installation."""
    commands = re.findall(r"^  kubectl -n default exec (\S+) -- thalweg (.*)$", render()["NOTES.txt"], re.MULTILINE)
    outputs = []
    for name, command in commands:
        (pod,) = [pod for pod in cluster.pods if pod.name == name]
        outputs.append(pod.run(*shlex.split(command)))
    _created, _written, read, login = outputs
    assert "hello" in read
    assert "https://localhost:4567/console/" in login


def whole(cluster: StatefulSet) -> bool:
    """Whether all nodes say that no shard lacks a replica."""
    pages = [pod.metrics() for pod in cluster.pods]
    return all(re.search(r"^thalweg_shards_under_replicated 0$", page, re.MULTILINE) for page in pages)


def may_upgrade(cluster: StatefulSet) -> str:
    """Why the job before an upgrade would end it, while the last pod may be away; empty if it would not."""
    try:
        cluster.pods[0].run("stream", "check", *[pod.address for pod in cluster.pods[:-1]])
    except AssertionError as refused:
        return str(refused)
    return ""


def test_no_acknowledged_record_is_lost_while_pods_come_and_go(cluster: StatefulSet) -> None:
    """Roll, loss of all pods, loss of a volume, scaling up, and down after a drain."""
    began = time.monotonic()

    def done(step: str) -> None:
        writer.wait_for_more(seconds=60)
        print(f"{time.monotonic() - began:5.1f} s: {step}; {len(writer.acknowledged)} records acknowledged")

    run_notes(cluster)
    key = cluster.access_key()
    with pytest.raises(ClientError, match="security token"):
        connect(cluster.pods[0].address).list_streams()
    writer = Writer(STREAM, lambda: [pod.address for pod in cluster.pods if pod.probe("readinessProbe")], key)
    done("the commands of the notes work")

    values: dict[str, Any] = {"config": {"node_dead_after": "5s"}}
    assert len(cluster.upgrade(manifests(values, cluster.manifests))) == 3
    assert cluster.access_key() == key
    done("a changed setting has restarted all pods, one after the other")

    for pod in cluster.pods:
        pod.kill()
    for pod in cluster.pods:
        cluster.restart(pod)
    cluster.wait_ready()
    done("all pods were killed at once and are ready")

    lost = cluster.pods[1]
    known = {node["node"] for node in nodes(cluster.pods[0])}
    wait_until("an upgrade may begin", lambda: not may_upgrade(cluster))
    lost.kill()
    wait_until("an upgrade would be refused", lambda: f"node {lost.address} is not running" in may_upgrade(cluster))
    lost.lose_volume()
    cluster.restart(lost)
    lost.wait_ready()
    wait_until("the node with a new volume has all replicas", lambda: whole(cluster))
    (new,) = {node["node"] for node in nodes(lost)} - known
    done(f"a pod has lost its volume and is back as node {new}")

    four = manifests({**values, "replicas": 4}, cluster.manifests)
    assert cluster.upgrade(four) == []
    done("a fourth pod has joined")

    for replicas, state in ((3, "drained"), (4, "in service")):
        changed = manifests({**values, "replicas": replicas}, cluster.manifests)
        assert json.loads(cluster.run_hook(changed))["state"] == state
        assert cluster.upgrade(changed) == []
        done(f"{replicas} pods run after the fourth node was {state}")

    def takes_part() -> bool:
        (last,) = [node for node in nodes(cluster.pods[0]) if cluster.pods[3].address in node["peer_address"]]
        return bool(last["state"] == "active" and last["replicas"])

    wait_until("the fourth node has replicas again", takes_part)
    with pytest.raises(AssertionError, match="1 nodes would be left"):
        cluster.run_hook(manifests({**values, "replicas": 1}, cluster.manifests))

    written = writer.stop()
    read = read_all(cluster.pods[2].address, STREAM, key)
    print(f"the longest time without an acknowledged write: {writer.longest_pause_seconds:.1f} s")
    missing = [place for place, data in written.items() if read.get(place) != data]
    assert written
    assert not missing, f"{len(missing)} of {len(written)} acknowledged records are missing, such as {missing[0]}"


def test_clients_connect_with_tls(tmp_path: Path) -> None:
    """The certificate of the secret serves clients that trust its authority."""
    authority = trustme.CA()
    authority.cert_pem.write_to_path(str(tmp_path / "authority.pem"))
    values = {"replicas": 1, "config": {"auth": "off"}, "tls": {"secretName": "streams-tls"}}
    cluster = StatefulSet(manifests(values), tmp_path, {"streams-tls": tls_secret(authority, ADDRESSES[0])})
    try:
        cluster.wait_ready()
        (pod,) = cluster.pods
        assert connect(pod.address, authority=str(tmp_path / "authority.pem")).list_streams()["StreamNames"] == []
        assert connect(pod.address).list_streams()["StreamNames"] == []
    finally:
        cluster.close()


def test_nodes_use_tls_with_each_other(tmp_path: Path) -> None:
    """With `tls.nodes` the cluster forms by certificates, and its pods' own command line uses them too."""
    names = ["127.0.0.1", *ADDRESSES]
    values = {"tls": {"secretName": "streams-tls", "nodes": "required", "clients": "certificate"}}
    cluster = StatefulSet(manifests(values), tmp_path, {"streams-tls": tls_secret(trustme.CA(), *names)})
    try:
        cluster.wait_ready()
        assert len(nodes(cluster.pods[0])) == 3
        with pytest.raises(ClientError, match="accepts only TLS connections"):
            connect(cluster.pods[0].address).list_streams()
    finally:
        cluster.close()


def test_the_job_applies_definitions_given_as_values_or_as_a_file(cluster: StatefulSet) -> None:
    """The arguments and the file of the job, with the variable of its secret."""
    as_values = {"streams": {"a": {"max_size": 5_000_000_000}}, "functions": {"f": {"secret": {"env": "KEY"}}}}
    as_file = "\ufeffstreams:\r\n  a: {max_size: 5GB}\r\n"
    cluster.secrets["set-up"] = {"KEY": "k" * 32}
    for values, step in [
        ({"definitions": as_values, "secretName": "set-up"}, "+ create stream a\n    max_size: 5GB\n"),
        ({"definitions": as_file, "prune": True, "allowLoss": True}, "- delete function f\n    LOST: its settings\n"),
    ]:
        assert step in cluster.run_jobs("post-upgrade", manifests({"apply": values}, cluster.manifests))


def status(pod: Pod) -> str:
    """The output of `thalweg status`, also if something needs attention."""
    try:
        return pod.run("status", "-o", "table")
    except AssertionError as failed:
        return str(failed)


def test_a_drained_node_is_no_problem_even_after_it_is_marked_dead(tmp_path: Path) -> None:
    """Neither `status` nor the alert for missing nodes expects it back."""
    values = {"config": {"node_dead_after": "5s"}}
    with closing(StatefulSet(manifests({**values, "replicas": 4}), tmp_path)) as cluster:
        cluster.wait_ready()
        first = cluster.pods[0]
        first.run("stream", "create", STREAM, "--shards", "2")
        three = manifests(values, cluster.manifests)
        cluster.run_hook(three)
        cluster.upgrade(three)
        wait_until("the node is gone", lambda: not all(node["connected"] for node in nodes(first)))
        assert "all is well" in status(first)
        wait_until("the node is marked dead", lambda: "dead" in first.run("admin", "events").lower())
        assert re.search(r"all is well.*3 of 3 connected", status(first), re.DOTALL)
        wait_until("two peers are expected", lambda: "\nthalweg_peers_expected 2\n" in first.metrics())


def test_status_does_not_advise_restarting_a_node_that_was_replaced(cluster: StatefulSet) -> None:
    """Its volume is lost, and another node has its address."""
    first, _, lost = cluster.pods
    first.run("stream", "create", STREAM)
    lost.kill()
    lost.lose_volume()
    cluster.restart(lost)

    def is_replaced() -> bool:
        return sorted(node["connected"] for node in nodes(first)) == [False, True, True, True]

    wait_until("a new node has taken the address", is_replaced)
    said = status(first)
    assert "has been replaced by node" in said and "out of contact" not in said, said
