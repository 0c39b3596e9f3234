"""Runs the `helm` command with the chart of this repository."""

import json
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cluster

CHART = str(Path(__file__).resolve().parents[2] / "helm" / "thalweg")


class HelmError(Exception):
    """Helm has failed. The message is its error output."""


@dataclass(frozen=True)
class Release:
    """One release of the chart."""

    name: str
    namespace: str = cluster.NAMESPACE
    kubeconfig: Path = cluster.WORK / "run" / "kubeconfig"
    chart: str = CHART

    def install(self, values: Mapping[str, Any], *options: str) -> None:
        """Installs the chart."""
        self._with_values("install", values, *options)

    def upgrade(self, values: Mapping[str, Any], *options: str) -> None:
        """Replaces all values of the release."""
        self._with_values("upgrade", values, *options)

    def template(self, values: Mapping[str, Any], *options: str) -> str:
        """Renders the manifests without access to the cluster."""
        return self._with_values("template", values, *options)

    def get(self, part: str) -> str:
        """The `manifest` or the `notes` of the installed release."""
        return self._run("get", part, self.name)

    def rollback(self) -> None:
        """Returns to the previous revision."""
        self._run("rollback", self.name)

    def uninstall(self) -> None:
        """Removes the release."""
        self._run("uninstall", self.name)

    def _with_values(self, command: str, values: Mapping[str, Any], *options: str) -> str:
        return self._run(command, self.name, self.chart, "--values", "-", *options, given=json.dumps(values))

    def _run(self, *arguments: str, given: str = "") -> str:
        command = ["helm", "--kubeconfig", str(self.kubeconfig), "--namespace", self.namespace, *arguments]
        done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise HelmError(done.stderr.strip())
        return done.stdout
