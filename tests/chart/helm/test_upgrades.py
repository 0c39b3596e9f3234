"""What an upgrade keeps, checks and refuses, in a cluster where the chart is installed already."""

import base64
from pathlib import Path
from typing import Any

import pytest
import yaml
from helm_python.errors import HelmRenderError

from chart import CHART, VALUES, manifests, of_kind, render

# The values of each released chart, with their defaults.
RELEASES = sorted(VALUES.parent.glob("values-*.yaml"))
NAME = "streams-thalweg"


def with_status(installed: list[dict[str, Any]], ready: int) -> list[dict[str, Any]]:
    """The installed objects, with so many pods ready."""
    of_kind("StatefulSet", installed)["status"] = {"readyReplicas": ready}
    return installed


def reused(default: Any, released: Any) -> Any:
    """The values of an upgrade with `--reuse-values`: null for each that the released chart did not have."""
    if not isinstance(default, dict) or not isinstance(released, dict):
        return released
    return {key: reused(value, released[key]) if key in released else None for key, value in default.items()}


@pytest.mark.parametrize("release", RELEASES, ids=lambda file: file.stem)
def test_an_upgrade_may_reuse_the_values_of_the_released_chart(release: Path) -> None:
    """It knows none of the values that were added since, and means the same as their defaults."""
    defaults, released = (yaml.safe_load(file.read_text()) for file in (CHART / "values.yaml", release))
    values = reused(defaults, released)
    del values["tls"]["hosts"]
    installed = with_status(manifests(), 3)
    assert manifests(values, installed) == manifests({}, installed)
    everything: dict[str, dict[str, Any]] = {
        "external": {"domain": "streams.example"},
        "serviceMonitor": {"enabled": True},
        "apply": {"definitions": {"streams": {"orders": {}}}},
    }
    for key, value in everything.items():
        values[key] = {**(values[key] or {}), **value}
    # The domain makes a new certificate each time.
    both = [[found for found in manifests(given, installed) if not _is_tls(found)] for given in (values, everything)]
    assert both[0] == both[1]


def among(default: Any, released: Any) -> Any:
    """The part of a default that a released chart had too. An empty mapping is a value, and not a group of values."""
    if not isinstance(default, dict) or not isinstance(released, dict) or not released:
        return default
    return {key: default[key] for key in released}


@pytest.mark.parametrize("release", RELEASES, ids=lambda file: file.stem)
def test_each_released_value_still_has_its_default(release: Path) -> None:
    """An upgrade without values changes nothing but what the new chart itself does."""
    defaults, released = (yaml.safe_load(file.read_text()) for file in (CHART / "values.yaml", release))
    for key, value in released.items():
        assert among(defaults[key], value) == value


def jobs(values: dict[str, Any], installed: list[dict[str, Any]]) -> dict[str, list[str]]:
    """The arguments of each job before an upgrade, by the end of its name."""
    found = [each for each in manifests(values, installed) if each["kind"] == "Job"]
    assert all("pre-upgrade" in job["metadata"]["annotations"]["helm.sh/hook"] for job in found)
    containers = {job["metadata"]["name"]: job["spec"]["template"]["spec"]["containers"][0] for job in found}
    return {name.removeprefix(f"{NAME}-"): container["args"] for name, container in containers.items()}


def test_an_upgrade_waits_for_all_replicas_first() -> None:
    """Kubernetes restarts a pod although others are away. The last one may be, because an upgrade begins there."""
    hint = "to upgrade anyway, for example to repair a failed node, set upgradeCheck.enabled=false"
    command = ["stream", "check", "--wait", "1m", "--hint", hint]
    hosts = [f"{NAME}-{number}.{NAME}-nodes.default.svc" for number in range(2)]
    assert jobs({}, with_status(manifests(), 2)) == {"replicas": [*command, *hosts]}
    without = {"upgradeCheck": {"enabled": False}}
    assert jobs(without, with_status(manifests(), 2)) == {}
    assert "upgradeCheck.enabled=true" in render(without)["NOTES.txt"]
    assert jobs({}, with_status(manifests({"replicas": 1}), 1)) == {
        "scaling": jobs({}, manifests({"replicas": 1}))["scaling"]
    }


def test_the_jobs_reach_the_cluster_as_it_is_before_the_upgrade() -> None:
    """The nodes do not know a new key or another authority yet."""
    installed = with_status(manifests({"tls": {"nodes": "optional"}}), 3)
    change = {"tls": {"nodes": "optional", "secretName": "new"}, "accessKey": {"secretName": "new"}}
    (job,) = [found for found in manifests(change, installed) if found["kind"] == "Job"]
    volumes = {each["name"]: each["secret"]["secretName"] for each in job["spec"]["template"]["spec"]["volumes"]}
    assert volumes == {"access-key": f"{NAME}-access-key", "tls": f"{NAME}-tls"}


def test_an_upgrade_may_mend_an_installation_that_never_worked() -> None:
    """No job could reach a node, and there is nothing to lose."""
    assert jobs({}, manifests()) == {}


def test_another_storage_class_is_refused_with_the_command_that_changes_it() -> None:
    """Kubernetes would keep the old class, and the upgrade would report success."""
    installed = manifests({"persistence": {"storageClass": "wrogn"}})
    with pytest.raises(HelmRenderError, match=rf"class wrogn.*kubectl -n default delete statefulset {NAME} --cascade"):
        manifests({"persistence": {"storageClass": "fast"}}, installed)
    with pytest.raises(HelmRenderError, match="the default class"):
        manifests({"persistence": {"storageClass": "fast"}}, manifests())
    assert manifests({}, installed)


def sized(size: str) -> dict[str, Any]:
    """Values with this size of volumes."""
    return {"persistence": {"size": size}}


def test_a_larger_size_is_refused_with_the_command_that_makes_it_possible() -> None:
    """A replaced volume would get the old size. The command must not make an old release look like a new one."""
    installed = [found for found in manifests() if not found["metadata"]["name"].endswith("-sealing-key")]
    with pytest.raises(HelmRenderError, match=rf"still request 20Gi.*delete statefulset {NAME} --cascade=orphan"):
        manifests(sized("50Gi"), installed)
    upgraded = manifests(sized("50Gi"), [found for found in installed if found["kind"] != "StatefulSet"])
    (claim,) = of_kind("StatefulSet", upgraded)["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"] == {"storage": "50Gi"}
    assert "sealing" not in str(upgraded)


@pytest.mark.parametrize(
    ("has", "wants", "warns"), [("1536Mi", "1.5Gi", False), ("1Ti", "1024Gi", False), ("1Ti", "20Gi", True)]
)
def test_an_equal_or_smaller_size_keeps_the_claim_template(has: str, wants: str, warns: bool) -> None:
    """Kubernetes would refuse a changed template. The notes report a size that does not take effect."""
    installed = manifests(sized(has))
    assert of_kind("StatefulSet", manifests(sized(wants), installed)) == of_kind("StatefulSet", installed)
    assert (f"still request {has}" in render(sized(wants), installed)["NOTES.txt"]) == warns


def secret(name: str, *authorities: str) -> dict[str, Any]:
    """A secret with a certificate, and these authorities."""
    blocks = "".join(f"-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n" for text in authorities)
    data = {"ca.crt": base64.b64encode(blocks.encode()).decode()}
    return {"kind": "Secret", "metadata": {"name": name}, "data": data}


def test_another_authority_needs_a_time_without_demands() -> None:
    """Pods with certificates of two authorities refuse each other, and the roll would stall at its first pod."""
    before = {"tls": {"secretName": "old"}}
    installed = [*manifests(before), secret("old", "one"), secret("new", "two"), secret("both", "two", "one")]
    refused = r"tls.nodes=optional alone, then .* new certificate.*tls.nodes=required"
    for change in ({"secretName": "new"}, {"secretName": "new", "nodes": "optional"}, {"issuerRef": {"name": "x"}}):
        with pytest.raises(HelmRenderError, match=refused):
            manifests({"tls": change}, installed)
    assert manifests({"tls": {"secretName": "old", "nodes": "optional"}}, installed)
    optional = [*manifests({"tls": {"secretName": "old", "nodes": "optional"}}), *installed[-3:]]
    assert manifests({"tls": {"secretName": "new", "nodes": "optional"}}, optional)
    with pytest.raises(HelmRenderError, match=refused):
        manifests({"tls": {"secretName": "new"}}, optional)
    trusting = [*manifests({"tls": {"secretName": "both"}}), secret("both", "two", "one"), secret("new", "one", "two")]
    assert manifests({"tls": {"secretName": "new"}}, trusting)


def test_nodes_begin_and_end_tls_over_a_time_without_demands() -> None:
    """A node that demands TLS and one that has none refuse each other."""
    states: list[dict[str, Any]] = [{"enabled": False}, {"nodes": "optional"}, {"nodes": "required"}]
    for first, second in ((0, 2), (2, 0)):
        with pytest.raises(HelmRenderError, match="Upgrade twice: first with tls"):
            manifests({"tls": states[second]}, manifests({"tls": states[first]}))
        alone = {"tls": states[first], "replicas": 1}
        assert manifests({**alone, "tls": states[second]}, manifests(alone))
        assert manifests({"tls": states[1]}, manifests({"tls": states[first]}))
        assert manifests({"tls": states[second]}, manifests({"tls": states[1]}))


def test_the_next_step_of_tls_waits_until_the_last_one_is_complete() -> None:
    """Pods that still run with the settings before it would refuse the others."""
    one, other = {"secretName": "old"}, {"secretName": "new"}
    optional = {"nodes": "optional"}
    steps: list[tuple[dict[str, Any], dict[str, Any]]] = [
        (optional, {}),
        ({**one, **optional}, {**other, **optional}),
        (optional, {"enabled": False}),
    ]
    for now, then in steps:
        installed = [*manifests({"tls": now}), secret("old", "one"), secret("new", "two")]
        cluster = of_kind("StatefulSet", installed)
        cluster["metadata"]["generation"] = 2
        for observed, revision in ((1, "a"), (2, "b")):
            cluster["status"] = {"observedGeneration": observed, "currentRevision": "a", "updateRevision": revision}
            with pytest.raises(HelmRenderError, match="rollout status statefulset/streams-thalweg"):
                manifests({"tls": then}, installed)
            assert manifests({"tls": now, "logLevel": "debug"}, installed), "other changes need not wait"
        cluster["status"] = {"observedGeneration": 2, "currentRevision": "b", "updateRevision": "b"}
        assert manifests({"tls": then}, installed)


def test_an_upgrade_changes_the_certificate_only_when_it_has_to() -> None:
    """Another program than Helm that applies the chart meets no change that nobody wanted."""
    installed = manifests()
    assert manifests({}, installed) == installed
    (certificate,) = [found for found in manifests({"tls": {"hosts": ["a.example"]}}, installed) if _is_tls(found)]
    assert certificate not in installed


def _is_tls(manifest: dict[str, Any]) -> bool:
    return bool(manifest["metadata"]["name"] == f"{NAME}-tls")


def test_another_name_does_not_leave_the_volumes_behind() -> None:
    """The pods would start with empty volumes."""
    with pytest.raises(HelmRenderError, match=f"set fullnameOverride={NAME}"):
        manifests({"fullnameOverride": "other"}, manifests())
    with pytest.raises(HelmRenderError, match="set fullnameOverride=other"):
        manifests({}, manifests({"fullnameOverride": "other"}))
