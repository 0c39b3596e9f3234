"""Where clients, nodes and Prometheus find the pods: by names, behind the service, and by IPv4 and IPv6."""

import json
import socket
import struct
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import yaml

import cluster
from trial import NAME, STREAM, Trial, delete


def outer_names(trial: Trial) -> None:
    """With `external.domain`, the cluster works although nobody knows the outer names yet."""
    for external in ({"domain": "streams.example"}, {}):
        before = cluster.pods()
        trial.upgrade(external=external)
        trial.roll(before)
        read = cluster.run_in(
            f"{NAME}-1", "thalweg", "tail", STREAM, "--from", "trim-horizon", "--no-follow", "-n", "100"
        )
        assert len(read.splitlines()) == 100


def kafka_names(trial: Trial) -> None:
    """With `external.domain`, each port tells Kafka clients the names that they can reach from their side."""
    before = cluster.pods()
    trial.upgrade(external={"domain": "streams.example"})
    trial.roll(before)
    pods = cluster.pods()
    inner = {f"{pod}.{NAME}-nodes.{cluster.NAMESPACE}.svc:9092" for pod in pods}
    outer = {f"{pod}.streams.example:4567" for pod in pods}
    address = pods[f"{NAME}-0"]["status"]["podIP"]
    with ThreadPoolExecutor(1, initializer=cluster.enter_network, initargs=("n4",)) as machine:
        cluster.wait_until("the inner names", lambda: machine.submit(_brokers, address, 9092).result() == inner)
        cluster.wait_until("the outer names", lambda: machine.submit(_brokers, address, 4567).result() == outer)
    trial.upgrade(external={})
    trial.roll(pods)


def _brokers(address: str, port: int) -> set[str]:
    """The brokers in the response to Kafka's Metadata request of version 0."""
    request = struct.pack(">hhihi", 3, 0, 1, -1, 0)
    with socket.create_connection((address, port), timeout=60) as connection, connection.makefile("rb") as response:
        connection.sendall(struct.pack(">i", len(request)) + request)
        _, _, count = struct.unpack(">iii", response.read(12))
        brokers = set()
        for _ in range(count):
            _, length = struct.unpack(">ih", response.read(6))
            host, number = struct.unpack(f">{length}si", response.read(length + 4))
            brokers.add(f"{host.decode()}:{number}")
    return brokers


def late_names(trial: Trial) -> None:
    """A pod that has moved is not ready before its name leads to it, and says so."""
    pod = f"{NAME}-1"
    cluster.let_names_change(False)
    try:
        delete(pod)
        cluster.wait_until("the node waits for its name", lambda: "is not reachable at" in cluster.readiness(pod))
        assert not cluster.is_ready(cluster.pods()[pod])
    finally:
        cluster.let_names_change(True)


class Caller(threading.Thread):
    """Connects to the service from one of the machines, again and again."""

    def __init__(self, machine: str) -> None:
        super().__init__(daemon=True)
        self.machine, self.calls, self.failures = machine, 0, list[str]()
        self.ended = threading.Event()
        _, service = cluster.call("GET", f"/api/v1/namespaces/{cluster.NAMESPACE}/services/{NAME}")
        self.address = service["spec"]["clusterIP"]

    def run(self) -> None:
        """Only this thread moves to the machine."""
        cluster.enter_network(self.machine)
        while not self.ended.wait(0.02):
            self.calls += 1
            try:
                with socket.create_connection((self.address, 4567), timeout=5) as connection:
                    connection.sendall(b"GET /livez HTTP/1.1\r\nHost: thalweg\r\nConnection: close\r\n\r\n")
                    if not connection.recv(100):
                        self.failures.append("no answer")
            except OSError as error:
                self.failures.append(str(error))


def service(trial: Trial) -> None:
    """While pods restart, new connections through the service reach a node that answers."""
    caller = Caller("n4")
    caller.start()
    before = cluster.pods()
    cluster.kubectl("rollout", "restart", f"statefulset/{NAME}")
    trial.roll(before)
    caller.ended.set()
    caller.join()
    assert caller.calls > 100
    assert not caller.failures, f"{len(caller.failures)} of {caller.calls} failed: {set(caller.failures)}"


def prometheus(trial: Trial) -> None:
    """Prometheus finds each pod by IPv4 and IPv6 and reads it once, so the alert for missing nodes can count."""
    secrets = {name: {"secretName": "own"} for name in ("accessKey", "tls", "sealing", "metricsToken")}
    values = {**secrets, "serviceMonitor": {"enabled": True}}
    text = trial.helm.template(values, "--show-only=templates/service-monitor.yaml")
    monitor = yaml.safe_load(text)["spec"]
    (endpoint,) = monitor["endpoints"]
    assert len(_targets(monitor, [])) == 2 * len(cluster.pods()), "the cluster does not have both"
    assert len(_targets(monitor, endpoint["relabelings"])) == len(cluster.pods())


def _targets(monitor: dict[str, Any], relabelings: list[dict[str, Any]]) -> set[str]:
    """The targets that Prometheus makes of the cluster's endpoints with the rules of a service monitor."""
    names = {"sourceLabels": "source_labels", "targetLabel": "target_label"}
    rules: list[dict[str, Any]] = [
        {"source_labels": [f"__meta_kubernetes_{source}"], "target_label": target}
        for source, target in (("namespace", "namespace"), ("service_name", "job"), ("pod_name", "pod"))
    ]
    rules += [{names.get(key, key): value for key, value in rule.items()} for rule in relabelings]
    with tempfile.TemporaryDirectory() as folder:
        found, file = Path(folder) / "found.json", Path(folder) / "prometheus.yml"
        found.write_text(json.dumps(_endpoints(monitor["selector"]["matchLabels"], monitor["endpoints"][0]["port"])))
        job = {"job_name": "nodes", "file_sd_configs": [{"files": [str(found)]}], "relabel_configs": rules}
        file.write_text(yaml.safe_dump({"scrape_configs": [job]}))
        command = ["promtool", "check", "service-discovery", "--timeout=2s", str(file), "nodes"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr + done.stdout
    return {json.dumps(target["labels"], sort_keys=True) for target in json.loads(done.stdout)}


def _endpoints(labels: dict[str, str], port_name: str) -> list[dict[str, Any]]:
    """The endpoints of services with these labels, described as Prometheus describes those that it discovers."""
    selector = ",".join(f"{name}={value}" for name, value in labels.items())
    slices = json.loads(cluster.kubectl("get", "endpointslices", "-l", selector, "-o", "json"))["items"]
    addresses = {name: pod["status"]["podIP"] for name, pod in cluster.pods().items()}
    return [
        {
            "targets": [f"[{address}]:{port['port']}" if ":" in address else f"{address}:{port['port']}"],
            "labels": {
                "__meta_kubernetes_namespace": cluster.NAMESPACE,
                "__meta_kubernetes_service_name": part["metadata"]["labels"]["kubernetes.io/service-name"],
                "__meta_kubernetes_pod_name": endpoint["targetRef"]["name"],
                "__meta_kubernetes_pod_ip": addresses[endpoint["targetRef"]["name"]],
            },
        }
        for part in slices
        for port in part["ports"]
        if port["name"] == port_name
        for endpoint in part["endpoints"]
        for address in endpoint["addresses"]
    ]
