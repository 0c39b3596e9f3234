"""Values that the chart refuses before Kubernetes changes anything."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from helm_python.errors import HelmValuesError

from chart import CHART, ROOT, check_configuration, read_values, render

# Values as they are typed, and what the message must say.
REFUSED = [
    ("replica: 3", "'replica' not allowed"),
    ("replicas: 2", "/replicas"),
    ("replicas: 0", "/replicas"),
    ("replicas: three", "/replicas"),
    ("image: {tag: 1.5}", "/image/tag"),
    ("lables: {a: b}", "'lables' not allowed"),
    ("env: [{name: A, vlaue: b}]", "'vlaue' not allowed"),
    ("merge: {statefulset: {}}", "'statefulset' not allowed"),
    ("service: {loadBalancerSourceRanges: [10.0.0.0]}", "/service/loadBalancerSourceRanges/0"),
    ("runAsUser: root", "/runAsUser"),
    ("tls: {issuerRef: {nam: ca}}", "'nam' not allowed"),
    ("image: {digest: latest}", "/image/digest"),
    ("persistence: {size: 20GB}", "/persistence/size"),
    ("persistence: {enabled: false}", "'enabled' not allowed"),
    ("terminationGracePeriodSeconds: 10", "/terminationGracePeriodSeconds"),
    ("service: {type: External}", "/service/type"),
    ("podAnnotations: {scrape: true}", "/podAnnotations/scrape"),
    ("config: {node_dead_afer: 5min}", "'node_dead_afer' not allowed"),
    ("config: {node_id: 7}", "'node_id' not allowed"),
    ("config: {seeds: elsewhere:4568}", "'seeds' not allowed"),
    ("encryption: {secret: keys}", "'secret' not allowed"),
    ("config: {auth: on}", "/config/auth"),
    ("config: {auth: requierd}", "/config/auth"),
    ("config: {node_dead_after: 300}", "/config/node_dead_after"),
    ("config: {cache_bytes: 128Mi}", "/config/cache_bytes"),
    ("config: {account: 123}", "/config/account"),
    ("external: {innerKafkaPort: 4568}", "/external/innerKafkaPort"),
]
# Settings that the chart sets itself, that need a file in the pod, or that are for pages of the node's own machine.
NOT_IN_CONFIG = {
    "node_id", "data_dir", "inner_domain", "public_address", "peer_address", "admin_address", "advertise_public",
    "advertise_peer", "seeds", "zone", "tls.certificate", "tls.key",
    "tls.authority", "tls.nodes", "tls.clients", "tls.node_name", "metrics_token_file", "web_origins",
    "access_key_file", "sealing_key_file", "memory_bytes", "kafka_inner_address", "encryption_key_file",
}  # fmt: skip


@pytest.mark.parametrize(("typed", "named"), REFUSED, ids=[typed for typed, _ in REFUSED])
def test_a_wrong_value_is_refused_by_its_name(typed: str, named: str) -> None:
    """The message names the value that is wrong."""
    with pytest.raises(HelmValuesError) as refused:
        render(read_values(typed))
    assert named in str(refused.value)


def test_config_takes_the_settings_of_the_server() -> None:
    """The schema has each setting of docs/reference/settings.md, with the same choices and range."""
    page = (ROOT / "docs" / "reference" / "settings.md").read_text()
    rows = re.findall(r"^\| `([a-z_.]+)` \| ([^|]*) \| ([^|]*) \|", page, re.MULTILINE)
    schema: dict[str, Any] = yaml.safe_load((CHART / "values.schema.json").read_text())
    settings = schema["properties"]["config"]["properties"]
    assert {key for key, _, _ in rows} == set(settings) | NOT_IN_CONFIG
    for key, default, bound in rows:
        if key in NOT_IN_CONFIG:
            continue
        text = default.strip("` ")
        value = json.loads(text) if settings[key].get("type") in ("integer", "boolean") else text
        render({"config": {key: value}})
        if "maximum" in settings[key]:
            assert bound == f"{settings[key]['minimum']} to {settings[key]['maximum']}", key
        choices = set(re.findall(r"`([a-z][a-z0-9]*)`", bound)) - {"true", "false"}
        assert choices <= set(settings[key].get("enum", choices)), key
        if "enum" in settings[key]:
            assert set(settings[key]["enum"]) - {False} == choices, key


def test_the_server_refuses_what_no_schema_can_know(tmp_path: Path) -> None:
    """The binary checks its configuration before it starts; the message names the setting."""
    checked = check_configuration('on_demand_split_after = "2h"\n', tmp_path)
    assert checked.returncode == 2
    assert "on_demand_merge_after" in checked.stderr
