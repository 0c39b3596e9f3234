"""Which pods and services the chart's selectors find, and where the pods run."""

from typing import Any

import pytest

from chart import of_kind, render, templated

EVERY_POD = {
    "sql": {"workers": 1},
    "backup": {"schedule": "0 3 * * *", "to": "s3://backups/a"},
    "apply": {"definitions": {"streams": {"orders": {}}}},
    "networkPolicy": {"clients": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]},
    "serviceMonitor": {"enabled": True},
}


def selections(labels: dict[str, str]) -> list[tuple[dict[str, str], list[bool]]]:
    """Each selector, and whether it matches each pod template, or for the ServiceMonitor each service."""
    made = templated({**EVERY_POD, "labels": labels, "podLabels": labels})
    specs: list[dict[str, Any]] = [found.get("spec", {}) for found in made]
    specs.append(of_kind("CronJob", made)["spec"]["jobTemplate"]["spec"])
    pods = [spec["template"]["metadata"]["labels"] for spec in specs if "template" in spec]
    services = [found["metadata"]["labels"] for found in made if found["kind"] == "Service"]
    found = []
    for spec in (spec for spec in specs if "selector" in spec):
        selector = spec["selector"].get("matchLabels", spec["selector"])
        candidates = services if "endpoints" in spec else pods
        found.append((selector, [selector.items() <= each.items() for each in candidates]))
    peers = of_kind("NetworkPolicy", made)["spec"]["ingress"][1]["from"]
    admitted = [peer["podSelector"]["matchLabels"] for peer in peers if "podSelector" in peer]
    assert all(any(selector.items() <= pod.items() for selector in admitted) for pod in pods), "a pod is shut out"
    return found


@pytest.mark.parametrize(
    "labels",
    [
        {"part-of": "shop"},
        {"component": "queue"},
        {"name": "shop", "instance": "production"},
        {"name": "thalweg", "instance": "streams"},
        {"part-of": "streams-thalweg", "component": "sql"},
    ],
    ids=str,
)
def test_user_labels_change_neither_a_selector_nor_what_it_finds(labels: dict[str, str]) -> None:
    """Otherwise workers fail to install, backups are shut out, or a job's pod is taken for a node."""
    assert selections({f"app.kubernetes.io/{key}": value for key, value in labels.items()}) == selections({})


@pytest.mark.parametrize(("version", "warns"), [("v1.27.0", True), ("v1.34.2-eks-1", True), ("v1.35.0-gke.1", False)])
def test_the_notes_warn_where_nodes_have_no_zone(version: str, warns: bool) -> None:
    """Only newer versions of Kubernetes label a pod with the zone of its machine."""
    assert ("does not tell pods their zone" in render(kubernetes=version)["NOTES.txt"]) == warns
