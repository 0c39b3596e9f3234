"""Renders the chart as `helm install` does, without a Kubernetes cluster."""

import atexit
import base64
import functools
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml
from helm_python.chart import Chart, values_from_yaml

ROOT = Path(__file__).resolve().parents[3]
CHART = ROOT / "helm" / "thalweg"
GOLDEN = Path(__file__).resolve().parents[1] / "golden"
VALUES = Path(__file__).resolve().parents[1] / "values"
RELEASE = "streams"
NAMESPACE = "default"
# The network of `with-ipv6`, where the pods' names lead to their addresses.
NETWORK_WITH_NAMES = os.environ.get("PODS_NETWORK")
# How the pods' addresses begin: a network of its own for each process that runs pods.
NETWORK = NETWORK_WITH_NAMES or f"127.{1 + os.getpid() // 250 % 250}.{os.getpid() % 250}."
ADDRESSES = [f"{NETWORK}{number}" for number in range(1, 6)]


def binary() -> str:
    """The `thalweg` program under test."""
    found = os.environ.get("THALWEG_BIN") or shutil.which("thalweg")
    assert found, "set THALWEG_BIN to the program `thalweg`"
    return found


def environment(variables: Mapping[str, str]) -> dict[str, str]:
    """The environment of a container: nothing but its own variables and a path."""
    return {"PATH": os.environ["PATH"], **variables}


def read_values(text: str) -> dict[str, Any]:
    """Values as Helm reads them from a file, which differs from other readers of YAML."""
    return values_from_yaml(text)


@functools.cache
def chart_with_cluster() -> Path:
    """A copy of the chart whose `lookup` finds the objects of `global.cluster`, by kind and name."""
    copy = Path(tempfile.mkdtemp(prefix="thalweg-chart-"))
    atexit.register(shutil.rmtree, copy, ignore_errors=True)
    shutil.copytree(CHART, copy, dirs_exist_ok=True)
    looked_up = re.compile(r'lookup "[^"]+" "(\w+)" \S+ (\([^)]*\)|\S+?)(?=[) ])')
    # A helper with several arguments gets the scope of the chart as `root`.
    found = r'get (($.root | default $).Values.global.cluster | default dict) (printf "\1/%s" \2) | default dict'
    version = ".Capabilities.KubeVersion.Version"
    for file in copy.glob("templates/*.*"):
        text = looked_up.sub(found, file.read_text())
        file.write_text(text.replace(version, f"(.Values.global.kubernetes | default {version})"))
    return copy


def render(
    values: Mapping[str, Any] | None = None,
    existing: list[dict[str, Any]] | None = None,
    kubernetes: str | None = None,
) -> dict[str, str]:
    """The text of each template that renders to something, by its file name, in a cluster with existing objects.

    Where pods run without a DNS server, addresses take the place of their names, so they are in the certificate too.
    """
    cluster = {f"{found['kind']}/{found['metadata']['name']}": found for found in existing or []}
    cluster["ConfigMap/kube-root-ca.crt"] = {"kind": "ConfigMap"}
    cluster["StatefulSet/"] = {"items": [found for found in existing or [] if found["kind"] == "StatefulSet"]}
    with Chart.load(chart_with_cluster()) as loaded:
        tls = {"hosts": ADDRESSES, **(values or {}).get("tls", {})}
        given = {**(values or {}), "tls": tls, "global": {"cluster": cluster, "kubernetes": kubernetes}}
        rendered = loaded.render(given, name=RELEASE, namespace=NAMESPACE, is_upgrade=bool(existing))
    return {Path(path).name: text for path, text in rendered.items() if text.strip()}


def manifests(
    values: Mapping[str, Any] | None = None,
    existing: list[dict[str, Any]] | None = None,
    kubernetes: str | None = None,
) -> list[dict[str, Any]]:
    """All objects that an installation creates, or an upgrade of existing ones."""
    texts = [text for name, text in render(values, existing, kubernetes).items() if name != "NOTES.txt"]
    return [found for text in texts for found in yaml.safe_load_all(text) if found]


def render_without_cluster(values: Mapping[str, Any]) -> dict[str, str]:
    """What `helm template` and Argo CD render."""
    with Chart.load(CHART) as chart:
        return chart.render(dict(values), name=RELEASE, namespace=NAMESPACE)


def templated(values: Mapping[str, Any]) -> list[dict[str, Any]]:
    """The objects of `helm template`, for a user who has created the secrets."""
    secrets = {name: {"secretName": "own"} for name in ("accessKey", "tls", "sealing", "metricsToken")}
    texts = [text for name, text in render_without_cluster({**secrets, **values}).items() if name.endswith(".yaml")]
    return [found for text in texts for found in yaml.safe_load_all(text) if found]


def hooks(event: str, among: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The jobs that Helm runs at an event, in its order."""
    jobs = [job for job in among if job["kind"] == "Job" and event in job["metadata"]["annotations"]["helm.sh/hook"]]
    return sorted(jobs, key=lambda job: int(job["metadata"]["annotations"].get("helm.sh/hook-weight", 0)))


def of_kind(kind: str, among: list[dict[str, Any]]) -> dict[str, Any]:
    """The only object of this kind."""
    (found,) = [manifest for manifest in among if manifest["kind"] == kind]
    return found


def files(among: list[dict[str, Any]]) -> dict[str, dict[str, str]]:
    """The files of each ConfigMap and secret by its name."""
    found = {found["metadata"]["name"]: found.get("data", {}) for found in among if found["kind"] == "ConfigMap"}
    for secret in (found for found in among if found["kind"] == "Secret"):
        data = {name: base64.b64decode(text).decode() for name, text in secret["data"].items()}
        found[secret["metadata"]["name"]] = data
    return found


def settings(values: Mapping[str, Any]) -> str:
    """The file of settings that the pods get."""
    return files(manifests(values))[f"{RELEASE}-thalweg"]["thalweg.toml"]


def check_configuration(toml: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """What `thalweg server --check` says about a file of settings."""
    file = folder / "thalweg.toml"
    file.write_text(toml)
    node = {"THALWEG_NODE_ID": "auto", "THALWEG_DATA_DIR": str(folder / "node")}
    command = [binary(), "server", "--config", str(file), "--check"]
    return subprocess.run(command, env=environment(node), capture_output=True, text=True, timeout=60, check=False)
