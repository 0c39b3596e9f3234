"""Runs a rendered StatefulSet as processes of this machine, by the rules of Kubernetes.

```text
  manifests ──► StatefulSet ──► Pod: one `thalweg server` on an address of its own, 127.A.B.1, 127.A.B.2, …
                                 │ environment, arguments, probes and grace period come from the manifests
                                 └ files: its claim (stays when the pod goes) and the ConfigMap
```
Obeyed are parallel pod management, a roll from the last pod to the first that waits for readiness, claims that stay,
the probes' paths and the grace period. There is no scheduling, no resource limit and no network policy.
Names of pods are replaced by their addresses in the environment, in place of a DNS server, except in `with-ipv6`.

Holds: a process ends with this one (`setpriv --pdeathsig`), and only processes that were started here are signalled.
"""

import base64
import http.client
import re
import shutil
import signal
import subprocess
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

import trustme

import waiting
from chart import ADDRESSES, NAMESPACE, NETWORK_WITH_NAMES, binary, environment, files, hooks, of_kind

# Generous, because test machines are busy; it takes 2 to 10 seconds on an idle one.
READY_SECONDS_MAX = 120
LOG_LINES_SHOWN = 40

wait_until = partial(waiting.wait_until, seconds=READY_SECONDS_MAX, pause=0.1)


def tls_secret(authority: trustme.CA, *names: str) -> dict[str, str]:
    """A secret with the certificate of a node for these names, as cert-manager writes it."""
    issued = authority.issue_cert("thalweg-node", *names)
    chain = b"".join(part.bytes() for part in issued.cert_chain_pems)
    parts = {"tls.crt": chain, "tls.key": issued.private_key_pem.bytes(), "ca.crt": authority.cert_pem.bytes()}
    return {name: pem.decode() for name, pem in parts.items()}


class Pod:
    """One pod and its claim. The process is replaced when the pod restarts."""

    def __init__(self, name: str, address: str, folder: Path) -> None:
        self.name, self.address, self.folder = name, address, folder
        # As it stands before a port.
        self.host = f"[{address}]" if ":" in address else address
        self.process: subprocess.Popen[bytes] | None = None
        self.container: dict[str, Any] = {}
        self.variables: dict[str, str] = {}
        self.grace_seconds = 0

    def start(self, template: dict[str, Any], sources: dict[str, dict[str, str]], names: dict[str, str]) -> None:
        """Starts the container of a pod template, with the files of each ConfigMap and secret by its name."""
        spec = template["spec"]
        (self.container,) = spec["containers"]
        self.grace_seconds = spec["terminationGracePeriodSeconds"]
        mounts = {mount["mountPath"]: self.folder / mount["name"] for mount in self.container["volumeMounts"]}
        for folder in mounts.values():
            folder.mkdir(parents=True, exist_ok=True)
        for volume in spec["volumes"]:
            source = volume["configMap"]["name"] if "configMap" in volume else volume["secret"]["secretName"]
            for name, text in sources[source].items():
                (self.folder / volume["name"] / name).write_text(text)
                (self.folder / volume["name"] / name).chmod(0o600)

        def here(text: str) -> str:
            for path, folder in mounts.items():
                text = re.sub(f"^{path}(?=/|$)", str(folder), text)
            for name, address in names.items():
                text = text.replace(name, address)
            return text.replace("[::]", self.host)

        self.variables = {name: here(value) for name, value in self._variables().items()}
        arguments = [here(argument) for argument in self.container["args"]]
        assert self.container["command"] == ["thalweg"]
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", binary(), *arguments],
                env=environment(self.variables),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def _variables(self) -> dict[str, str]:
        """The environment as the kubelet makes it: values, fields of the pod, and `$(NAME)` of earlier variables."""
        fields = {"metadata.name": self.name, "metadata.labels['topology.kubernetes.io/zone']": ""}
        known: dict[str, str] = {}
        for variable in self.container["env"]:
            if "valueFrom" in variable:
                value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda match: known[match[1]], variable["value"])
            known[variable["name"]] = value
        return known

    def metrics(self) -> str:
        """The metrics, read with the token of the pod if it has one."""
        file = self.variables.get("THALWEG_METRICS_TOKEN_FILE")
        status, text = self.get("/metrics", token=Path(file).read_text() if file else None)
        assert status in (0, 200), text
        return text

    def get(self, path: str, port: str = "admin", timeout: float = 2, token: str | None = None) -> tuple[int, str]:
        """Status and body of a GET request; status 0 without an answer."""
        number = next(known["containerPort"] for known in self.container["ports"] if known["name"] == port)
        connection = http.client.HTTPConnection(self.address, number, timeout=timeout)
        try:
            connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError as error:
            return 0, str(error)
        finally:
            connection.close()

    def probe(self, which: str) -> bool:
        """Whether a probe of the manifest succeeds."""
        probe = self.container[which]
        status, _ = self.get(probe["httpGet"]["path"], probe["httpGet"]["port"], probe.get("timeoutSeconds", 1))
        return 200 <= status < 400

    def ready(self) -> bool:
        """Whether the pod is ready. A pod that has ended by itself fails the test."""
        assert self.process is not None
        code = self.process.poll()
        assert code is None, f"{self.name} has ended by itself with code {code}:\n{self.log()}"
        return self.probe("readinessProbe")

    def wait_ready(self) -> None:
        """Waits until the pod is ready."""
        try:
            wait_until(f"{self.name} is ready", self.ready)
        except AssertionError as late:
            raise AssertionError(f"{late}\n/readyz: {self.get('/readyz')}\n{self.log()}") from late

    def stop(self) -> None:
        """Stops the pod as the kubelet does. It must end in order, and within its grace period."""
        assert self.process is not None
        self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(self.grace_seconds)
        except subprocess.TimeoutExpired as late:
            self.kill()
            raise AssertionError(f"{self.name} outlasts its grace period:\n{self.log()}") from late
        assert code == 0, f"{self.name} ended with code {code}:\n{self.log()}"

    def kill(self) -> None:
        """Ends the process at once, as a lost machine does."""
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def lose_volume(self) -> None:
        """Deletes the files of the claim. The pod has to be stopped."""
        assert self.process is not None
        assert self.process.poll() is not None
        shutil.rmtree(self.folder / "data")

    def run(self, *command: str, variables: Mapping[str, str] | None = None) -> str:
        """Runs `thalweg` as `kubectl exec POD -- thalweg` does, and returns its output."""
        given = {**self.variables, "THALWEG_ENDPOINT": f"{self.host}:4567", **(variables or {})}
        done = subprocess.run(
            [binary(), *command], env=environment(given), capture_output=True, text=True, timeout=120, check=False
        )
        assert done.returncode == 0, f"thalweg {' '.join(command)}: {done.stderr}{done.stdout}"
        return done.stdout

    def log(self) -> str:
        """The last lines of the log."""
        return "\n".join((self.folder / "log").read_text().splitlines()[-LOG_LINES_SHOWN:])


class StatefulSet:
    """The pods of the chart's StatefulSet, in the order of their numbers."""

    def __init__(
        self, manifests: list[dict[str, Any]], folder: Path, secrets: dict[str, dict[str, str]] | None = None
    ) -> None:
        self.folder, self.secrets = folder, secrets or {}
        self.pods: list[Pod] = []
        self.manifests: list[dict[str, Any]] = []
        self.spec: dict[str, Any] = {}
        self._read(manifests)
        assert self.spec["podManagementPolicy"] == "Parallel"
        self._scale()

    def _read(self, manifests: list[dict[str, Any]]) -> None:
        self.manifests = manifests
        self.spec = of_kind("StatefulSet", manifests)["spec"]

    def _names(self) -> dict[str, str]:
        """The address of each pod by its name, also of those that do not exist yet; none where the names resolve."""
        if NETWORK_WITH_NAMES:
            return {}
        name = of_kind("StatefulSet", self.manifests)["metadata"]["name"]
        domain = f"{self.spec['serviceName']}.{NAMESPACE}.svc"
        return {f"{name}-{number}.{domain}": address for number, address in enumerate(ADDRESSES)}

    def _here(self, text: str) -> str:
        for name, address in self._names().items():
            text = text.replace(name, address)
        return text

    def _start(self, pod: Pod) -> None:
        pod.start(self.spec["template"], files(self.manifests) | self.secrets, self._names())

    def _scale(self) -> None:
        wanted = self.spec["replicas"]
        for pod in self.pods[wanted:]:
            pod.stop()
        del self.pods[wanted:]
        for number in range(len(self.pods), wanted):
            name = f"{of_kind('StatefulSet', self.manifests)['metadata']['name']}-{number}"
            pod = Pod(name, ADDRESSES[number], self.folder / name)
            self.pods.append(pod)
            self._start(pod)

    def access_key(self) -> dict[str, str]:
        """The cluster's first access key, from its secret."""
        return files(self.manifests)[f"{of_kind('StatefulSet', self.manifests)['metadata']['name']}-access-key"]

    def wait_ready(self) -> None:
        """Waits until all pods are ready."""
        for pod in self.pods:
            pod.wait_ready()

    def upgrade(self, manifests: list[dict[str, Any]]) -> list[str]:
        """Applies new manifests as `helm upgrade` does, and returns the names of the pods that were restarted."""
        before = self.spec["template"]
        self._read(manifests)
        self._scale()
        self.wait_ready()
        return [] if self.spec["template"] == before else self.roll()

    def roll(self) -> list[str]:
        """Restarts the pods one after the other, from the last to the first, each when the one before is ready."""
        for pod in reversed(self.pods):
            pod.stop()
            self._start(pod)
            pod.wait_ready()
        return [pod.name for pod in reversed(self.pods)]

    def restart(self, pod: Pod) -> None:
        """Starts a pod whose process has ended."""
        self._start(pod)

    def run_hook(self, manifests: list[dict[str, Any]]) -> str:
        """Runs the job that comes before an upgrade to these manifests, and returns its output."""
        (job,) = [found for found in manifests if found["metadata"]["name"].endswith("-scaling")]
        assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
        (container,) = job["spec"]["template"]["spec"]["containers"]
        return self.pods[0].run(*(self._here(argument) for argument in container["args"]))

    def start_container(self, container: dict[str, Any], manifests: list[dict[str, Any]]) -> subprocess.Popen[str]:
        """Starts a container of a job, with its variables and definitions, and the credentials of the first pod."""
        folder = self.folder / "definitions"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for found in manifests:
            for name, data in found.get("binaryData", {}).items():
                (folder / name).write_bytes(base64.b64decode(data))
        paths = {"definitions": folder} | {name: self.pods[0].folder / name for name in ("access-key", "tls")}

        def here(text: str) -> str:
            for mount in container["volumeMounts"]:
                if mount["name"] in paths:
                    text = text.replace(mount["mountPath"], str(paths[mount["name"]]))
            return self._here(text)

        variables: dict[str, str] = {}
        for source in container.get("envFrom", []):
            variables |= self.secrets[source["secretRef"]["name"]]
        for variable in container["env"]:
            entry = variable.get("valueFrom", {}).get("secretKeyRef")
            value = self.secrets[entry["name"]][entry["key"]] if entry else here(variable["value"])
            variables[variable["name"]] = value
        variables["THALWEG_ENDPOINT"] = f"{self.pods[0].host}:4567"
        return subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", binary(), *map(here, container["args"])],
            env=environment(variables),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run_container(self, container: dict[str, Any], manifests: list[dict[str, Any]]) -> str:
        """The log of a container, which must succeed."""
        process = self.start_container(container, manifests)
        try:
            log, _ = process.communicate(timeout=READY_SECONDS_MAX)
        finally:
            process.kill()
        assert process.returncode == 0, log
        return log

    def run_jobs(self, event: str, manifests: list[dict[str, Any]]) -> str:
        """Runs the hooks of an event, and returns their logs."""
        pods = [job["spec"]["template"]["spec"] for job in hooks(event, manifests)]
        containers = [each for pod in pods for each in pod.get("initContainers", []) + pod["containers"]]
        return "".join(self.run_container(container, manifests) for container in containers)

    def close(self) -> None:
        """Ends all processes."""
        for pod in self.pods:
            pod.kill()
