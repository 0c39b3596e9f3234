"""The Kubernetes cluster of `machines/cluster`, as the behaviours see it: objects, pods, machines and volumes.

Holds: this process and its children talk to nothing outside of the cluster's network namespace.
"""

import ctypes
import json
import os
import signal
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from waiting import wait_until as wait_until

WORK = Path(os.environ["WORK"])
MACHINES = Path(__file__).resolve().parent / "machines"
API = "https://10.77.0.1:27443"
NAMESPACE = "default"
DISKS_PER_MACHINE = 10
CLONE_NEWNET = 0x40000000


def enter_network(machine: str = "") -> None:
    """Moves this thread into the network of the cluster, or of one machine. Threads that it starts are there too."""
    libc = ctypes.CDLL(None, use_errno=True)
    name = f"thalweg-k8s-{machine}" if machine else "thalweg-k8s"
    with Path("/run/netns", name).open("rb") as space:
        if libc.setns(space.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot enter the network of the cluster")


def call(method: str, path: str, body: object = None) -> tuple[int, Any]:
    """A request to the API server: the status and the answer."""
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer admin", "Content-Type": kind}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(API + path, data, headers, method=method)
    try:
        with urllib.request.urlopen(request, context=ssl._create_unverified_context(), timeout=30) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def pods(selector: str = "app.kubernetes.io/name=thalweg") -> dict[str, dict[str, Any]]:
    """The pods of the chart by their names."""
    _, found = call("GET", f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector={selector}")
    return {pod["metadata"]["name"]: pod for pod in found["items"]}


def is_ready(pod: dict[str, Any]) -> bool:
    """Whether Kubernetes counts the pod as ready, and does not end it."""
    conditions = pod["status"].get("conditions", [])
    ready = any(found["type"] == "Ready" and found["status"] == "True" for found in conditions)
    return ready and "deletionTimestamp" not in pod["metadata"]


def delete_pod(name: str, at_once: bool = False) -> None:
    """Deletes a pod; at once also if its machine does not answer."""
    grace = "?gracePeriodSeconds=0" if at_once else ""
    call("DELETE", f"/api/v1/namespaces/{NAMESPACE}/pods/{name}{grace}")


def evict(name: str) -> int:
    """Asks for the eviction of a pod, as the drain of a machine does; returns the status: 201, or 429 if refused."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": NAMESPACE}}
    return call("POST", f"/api/v1/namespaces/{NAMESPACE}/pods/{name}/eviction", eviction)[0]


def scale(name: str, replicas: int, dry_run: bool = False) -> str:
    """Changes the number of a StatefulSet's pods as `kubectl scale` does; returns the reason if that is refused."""
    path = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{name}/scale{'?dryRun=All' if dry_run else ''}"
    status, answer = call("PATCH", path, {"spec": {"replicas": replicas}})
    return "" if status == 200 else str(answer["message"])


def cordon(machine_name: str, closed: bool) -> None:
    """Whether Kubernetes may start pods on a machine."""
    status, answer = call("PATCH", f"/api/v1/nodes/{machine_name}", {"spec": {"unschedulable": closed}})
    assert status == 200, answer


def kubectl(*command: str, given: str | None = None) -> str:
    """What `kubectl` prints. The test fails if the command does."""
    program = ["kubectl", "--kubeconfig", str(WORK / "run" / "kubeconfig"), "-n", NAMESPACE, *command]
    done = subprocess.run(program, input=given, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"kubectl {' '.join(command)}: {done.stderr}{done.stdout}")
    return done.stdout


def run_in(pod: str, *command: str) -> str:
    """What a command prints in a pod. The test fails if the command does."""
    return kubectl("exec", pod, "--", *command)


def put_secret(name: str, entries: dict[str, str], namespace: str = NAMESPACE) -> None:
    """Creates or changes a secret."""
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": entries}
    kubectl("-n", namespace, "apply", "-f", "-", given=json.dumps(secret))


def _servers() -> list[Path]:
    """The folders in `/proc` of all nodes of Thalweg in the cluster."""
    servers = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            command = (process / "cmdline").read_bytes().split(b"\0")
            is_ours = "/thalweg-k8s/" in (process / "cgroup").read_text()
        except OSError:
            continue
        if is_ours and command[:2] == [b"thalweg", b"server"]:
            servers.append(process)
    return servers


def kill_servers() -> int:
    """Ends all nodes of Thalweg in the cluster at once, as a power cut does; returns their number."""
    servers = _servers()
    for process in servers:
        os.kill(int(process.name), 9)
    return len(servers)


@contextmanager
def stalled_disk(pod: str) -> Iterator[None]:
    """Holds up the syncs of the node in a pod."""
    (process,) = (it for it in _servers() if f"POD={pod}".encode() in (it / "environ").read_bytes().split(b"\0"))
    delay = ["-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=1000s"]
    with subprocess.Popen(["strace", "-f", "-qq", "-o", os.devnull, "-p", process.name, *delay]) as strace:
        try:
            yield
        finally:
            strace.kill()


def readiness(pod: str) -> str:
    """What the node in a pod says at `/readyz`; empty while it does not answer."""
    address = pods()[pod]["status"].get("podIP", "")
    try:
        with urllib.request.urlopen(f"http://{address}:4569/readyz", timeout=5) as answer:
            return str(answer.read().decode())
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError:
        return ""


def let_names_change(are_current: bool) -> None:
    """Whether the DNS server follows the API server, or answers as before."""
    process = int((WORK / "run" / "control" / "dns.pid").read_text())
    os.kill(process, signal.SIGUSR2 if are_current else signal.SIGUSR1)


def machine(*command: str) -> None:
    """Runs `machines/cluster`, for example to switch a machine off."""
    subprocess.run([MACHINES / "cluster", *command], check=True, stdout=subprocess.DEVNULL)


def add_volume(name: str, node: str) -> None:
    """Offers a folder as a local volume of one machine."""
    folder = WORK / "run" / "disks" / name
    folder.mkdir(parents=True, exist_ok=True)
    folder.chmod(0o777)
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {
            "capacity": {"storage": "50Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "persistentVolumeReclaimPolicy": "Retain",
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    }
    status, answer = call("POST", "/api/v1/persistentvolumes", volume)
    assert status == 201, answer


def prepare() -> None:
    """Waits for the machines, and gives each some volumes."""

    def all_ready() -> bool:
        _, found = call("GET", "/api/v1/nodes")
        return len(found["items"]) >= 4 and all(is_ready(node) for node in found["items"])

    wait_until("all machines are ready", all_ready, 300)
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)
    for number in range(1, 5):
        for disk in range(DISKS_PER_MACHINE):
            add_volume(f"n{number}-{disk}", f"n{number}")
