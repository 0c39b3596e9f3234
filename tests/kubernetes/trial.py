"""The installed chart under test: upgrades, nodes, and the records that are written to it."""

import base64
import json
import sys
from pathlib import Path
from typing import Any

import cluster
from helm import HelmError, Release

# Before any import that starts threads: they stay in the network in which they were started.
cluster.enter_network()

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests" / "chart" / "helm"))

from records import Writer, connect, read_all  # noqa: E402

# Other modules import these from here, after this one has entered the network.
__all__ = ["Writer", "connect", "read_all"]

RELEASE = "streams"
NAME = "streams-thalweg"
STREAM = "orders"
IMAGE = {"image": {"repository": "local/thalweg", "tag": "1", "pullPolicy": "Never"}}

Pods = dict[str, dict[str, Any]]


class Trial:
    """The installed chart, and the records that are written to it."""

    def __init__(self) -> None:
        self.helm = Release(RELEASE)
        self.values: dict[str, Any] = dict(IMAGE)
        self.writer: Writer | None = None
        self.key: dict[str, str] = {}

    def upgrade(self, **values: Any) -> None:
        """`helm upgrade` with some values changed."""
        wanted = {**self.values, **values}
        self.helm.upgrade(wanted)
        self.values = wanted

    def refused(self, job: str, **values: Any) -> str:
        """The last words of the job that makes an upgrade fail."""
        try:
            self.helm.upgrade({**self.values, **values})
        except HelmError:
            pods = cluster.pods(f"app.kubernetes.io/component={job}").values()
            failed = [pod for pod in pods if pod["status"]["phase"] != "Succeeded"]
            (said,) = [pod["status"]["containerStatuses"][0]["state"]["terminated"]["message"] for pod in failed]
            return str(said)
        raise AssertionError("the upgrade was not refused")

    def addresses(self) -> list[str]:
        """The pods to which the service would send a client."""
        return [pod["status"]["podIP"] for pod in cluster.pods().values() if cluster.is_ready(pod)]

    def nodes(self) -> list[dict[str, Any]]:
        """The nodes of the cluster as `thalweg admin nodes` lists them."""
        ready = [name for name, pod in cluster.pods().items() if cluster.is_ready(pod)]
        return [
            json.loads(line)
            for line in cluster.run_in(ready[0], "thalweg", "admin", "nodes", "-o", "json").splitlines()
        ]

    def is_whole(self) -> bool:
        """Whether all pods are ready and no shard lacks a replica."""
        pods = cluster.pods()
        if len(pods) != self.values.get("replicas", 3) or not all(map(cluster.is_ready, pods.values())):
            return False
        try:
            described = json.loads(
                cluster.run_in(next(iter(pods)), "thalweg", "stream", "describe", STREAM, "-o", "json")
            )
        except AssertionError:
            return False
        return bool(described["under_replicated_shards"] == 0)

    def wait_whole(self, seconds: float = 240) -> None:
        """Waits until all pods are ready and no shard lacks a replica."""
        cluster.wait_until("all pods are ready, and no shard lacks a replica", self.is_whole, seconds)

    def roll(self, before: Pods) -> None:
        """Waits until each pod was replaced. Never may two be away at the same time."""

        def is_done() -> bool:
            now = cluster.pods()
            away = [name for name in before if name not in now or not cluster.is_ready(now[name])]
            assert len(away) <= 1, f"{away} are away at the same time: {[_why_away(now.get(it)) for it in away]}"
            return not away and all(now[name]["metadata"]["uid"] != before[name]["metadata"]["uid"] for name in before)

        cluster.wait_until("all pods are restarted, one after the other", is_done, 400)

    def install(self) -> None:
        """The chart with its defaults; then the commands of its notes."""
        self.helm.install(self.values, "--wait")
        _, secret = cluster.call("GET", f"/api/v1/namespaces/{cluster.NAMESPACE}/secrets/{NAME}-access-key")
        self.key = {name: _decoded(text) for name, text in secret["data"].items()}


def _why_away(pod: dict[str, Any] | None) -> str:
    if pod is None or "deletionTimestamp" in pod["metadata"]:
        return "deleted"
    selector = f"involvedObject.uid={pod['metadata']['uid']},type=Warning"
    # The event of a failed probe has the status code, but not the node's reason.
    reason = cluster.readiness(pod["metadata"]["name"]).strip() or "no response"
    events = cluster.kubectl("get", "events", "--field-selector", selector)
    return f"/readyz: {reason}; {pod['status'].get('containerStatuses')} {events}"


def _decoded(text: str) -> str:
    return base64.b64decode(text).decode()


def uids(pods: Pods) -> dict[str, str]:
    """The identity of each pod, which another pod of the same name does not have."""
    return {name: pod["metadata"]["uid"] for name, pod in pods.items()}


def delete(pod: str) -> None:
    """Deletes a pod, and waits until it is replaced by another, which may not be able to start."""
    uid = cluster.pods()[pod]["metadata"]["uid"]
    cluster.delete_pod(pod)
    cluster.wait_until("the pod is replaced", lambda: uids(cluster.pods()).get(pod, uid) != uid)


def replace(pod: str, at_once: bool = False) -> None:
    """Replaces a pod with its volume, as the page says for a lost one."""
    uid = cluster.pods()[pod]["metadata"]["uid"]
    cluster.call("DELETE", f"/api/v1/namespaces/{cluster.NAMESPACE}/persistentvolumeclaims/data-{pod}")
    cluster.delete_pod(pod, at_once)

    def is_new() -> bool:
        now = cluster.pods().get(pod)
        return now is not None and now["metadata"]["uid"] != uid

    cluster.wait_until("the pod is replaced", is_new)


def wait_for_new_node(trial: Trial, known: set[int]) -> None:
    """Waits until one of the known nodes is removed, and a new one has its place."""

    def is_clean() -> bool:
        living = {node["node"] for node in trial.nodes() if node["state"] != "removed"}
        return len(living) == len(known) and len(living - known) == 1

    cluster.wait_until("the old id is removed", is_clean)
