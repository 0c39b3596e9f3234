"""The objects that the chart creates."""

import os
import re
import subprocess
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml
from cryptography import x509
from helm_python.errors import HelmRenderError

from chart import (
    CHART,
    GOLDEN,
    VALUES,
    binary,
    check_configuration,
    environment,
    files,
    manifests,
    of_kind,
    read_values,
    render,
    render_without_cluster,
    settings,
)

# The oldest version that Chart.yaml allows, and the newest that the package of schemas knows.
KUBERNETES = ["1.27", kubernetes_validate.latest_version()]
# Kinds that the oldest version lacks. They are created only on request.
NOT_IN_OLDEST = {"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"}
# Fields of a StatefulSet that an upgrade may change. Kubernetes refuses a change of any other.
CHANGEABLE = {"replicas", "template", "updateStrategy", "minReadySeconds", "persistentVolumeClaimRetentionPolicy"}
SETS = sorted(VALUES.glob("*.yaml"))


def values_of(file: Path) -> dict[str, Any]:
    """The set of values in a file."""
    return read_values(file.read_text())


@pytest.mark.parametrize("file", SETS, ids=lambda file: file.stem)
def test_rendered_as_reviewed(file: Path) -> None:
    """Every change of a manifest shows in a review."""
    parts = render(values_of(file)).items()
    rendered = "".join(f"--- # {name}\n{text.strip()}\n" for name, text in sorted(parts))
    for made in re.findall(r"(?:[0-9A-Za-z+/]{27}=|[0-9A-Za-z+/=]{40,})(?=\"?$)", rendered, re.MULTILINE):
        rendered = rendered.replace(made, "(made at the installation)")
    # It depends on the name and the version of the image, which packaging/names changes.
    rendered = re.sub(r"pods-[0-9a-f]{12}", "(revision)", rendered)
    golden = GOLDEN / file.name
    if "UPDATE_GOLDEN" in os.environ:
        golden.write_text(rendered)
    assert golden.read_text() == rendered, "regenerate it: UPDATE_GOLDEN=1 cargo test -p thalweg-chart-tests"


@pytest.mark.parametrize("version", KUBERNETES)
@pytest.mark.parametrize("file", SETS, ids=lambda file: file.stem)
def test_valid_for_kubernetes(file: Path, version: str) -> None:
    """Kubernetes knows every field of every object, except of the operator's kinds, which it does not have."""
    own = [
        found
        for found in manifests(values_of(file), kubernetes=version)
        if not found["apiVersion"].startswith(("monitoring.coreos.com/", "cert-manager.io/"))
    ]
    if version == KUBERNETES[0]:
        own = [found for found in own if found["kind"] not in NOT_IN_OLDEST]
    assert len(own) >= 4
    for manifest in own:
        kubernetes_validate.validate(manifest, version, strict=True)


@pytest.mark.parametrize("file", SETS, ids=lambda file: file.stem)
def test_the_server_accepts_the_configuration(file: Path, tmp_path: Path) -> None:
    """A pod starts with the settings that the chart writes."""
    toml = settings(values_of(file))
    checked = check_configuration(toml, tmp_path)
    assert checked.returncode == 0, f"{checked.stderr}\n{toml}"


def test_auth_off_without_quotes_is_a_setting(tmp_path: Path) -> None:
    """Helm reads `off` as false, which the server would refuse."""
    values = read_values("config:\n  auth: off\n")
    assert values == {"config": {"auth": False}}
    toml = settings(values)
    assert check_configuration(toml, tmp_path).returncode == 0, toml


def test_nodes_and_backups_get_a_role_and_nodes_a_proxy(tmp_path: Path) -> None:
    """Both run under the annotated service account, and the server takes the settings for its token."""
    role = {"eks.amazonaws.com/role-arn": "arn:aws:iam::123456789012:role/lake"}
    values = {
        "serviceAccount": {"create": True, "name": "lake", "annotations": role},
        "backup": {"schedule": "0 3 * * *", "to": "s3://lake/backups"},
        "config": {"outgoing_token_file": "/token", "outgoing_proxy": "http://proxy:3128", "outgoing_no_proxy": "a, b"},
    }
    made = manifests(values)
    assert of_kind("ServiceAccount", made)["metadata"]["annotations"] == role
    for owner in (of_kind("StatefulSet", made), of_kind("CronJob", made)["spec"]["jobTemplate"]):
        assert owner["spec"]["template"]["spec"]["serviceAccountName"] == "lake"
    toml = settings(values)
    assert 'outgoing_no_proxy = ["a","b"]' in toml
    assert check_configuration(toml, tmp_path).returncode == 0, toml


@pytest.mark.parametrize("clients", [[], [{"podSelector": {}}]])
def test_kafka_clients_inside_have_their_own_port_when_nodes_advertise_outer_names(clients: list[Any]) -> None:
    """The network policy admits them, the certificate covers their addresses, and no load balancer has the port."""
    values = {"external": {"domain": "streams.example"}, "networkPolicy": {"clients": clients}}
    made = manifests(values)
    (container,) = of_kind("StatefulSet", made)["spec"]["template"]["spec"]["containers"]
    assert {"name": "THALWEG_KAFKA_INNER_ADDRESS", "value": "[::]:9092"} in container["env"]
    assert {"name": "kafka", "containerPort": 9092, "protocol": "TCP"} in container["ports"]
    services = {found["metadata"]["name"]: found["spec"]["ports"] for found in made if found["kind"] == "Service"}
    having = [name for name, ports in services.items() if any(port["port"] == 9092 for port in ports)]
    assert having == ["streams-thalweg-nodes"]
    rules = [{port["port"] for port in rule["ports"]} for rule in of_kind("NetworkPolicy", made)["spec"]["ingress"]]
    assert ["kafka" in ports for ports in rules] == ["public" in ports for ports in rules]
    servers = ",".join(f"streams-thalweg-{number}.streams-thalweg-nodes.default.svc:9092" for number in range(3))
    assert f"bootstrap.servers={servers}\n" in render(values)["NOTES.txt"]
    certificate = x509.load_pem_x509_certificate(files(made)["streams-thalweg-tls"]["tls.crt"].encode())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert "*.streams-thalweg-nodes.default.svc" in names.get_values_for_type(x509.DNSName)


@pytest.mark.parametrize(
    "typed",
    [
        "{}",
        "external: {domain: streams.example, innerKafkaPort: 0}",
        "{external: {domain: streams.example}, config: {kafka: false}}",
    ],
)
def test_the_port_for_kafka_clients_inside_exists_only_where_it_is_needed(typed: str) -> None:
    """Other installations keep their pods as they are."""
    assert not re.search(r"KAFKA_INNER|(name|port): kafka", "".join(render(read_values(typed)).values()))


def test_an_upgrade_changes_only_what_kubernetes_lets_change() -> None:
    """An upgrade to any values is accepted; only the claims need the template of the existing StatefulSet."""
    specs = [of_kind("StatefulSet", manifests(values_of(file)))["spec"] for file in SETS]
    variable = CHANGEABLE | {"volumeClaimTemplates"}
    fixed = [{field: value for field, value in spec.items() if field not in variable} for spec in specs]
    assert all(spec == fixed[0] for spec in fixed)


def test_an_upgrade_keeps_the_keys_and_the_authority() -> None:
    """Clients and running nodes trust the certificates and keys of later upgrades, and nodes open their volumes."""
    installed = manifests()
    upgraded = manifests({"tls": {"hosts": ["streams.example.com", "10.0.0.7"]}}, installed)
    before, after = files(installed), files(upgraded)
    for kept in ("access-key", "sealing-key", "metrics-token", "authority"):
        assert before[f"streams-thalweg-{kept}"] == after[f"streams-thalweg-{kept}"]
    certificate = x509.load_pem_x509_certificate(after["streams-thalweg-tls"]["tls.crt"].encode())
    names = str(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    assert all(name in names for name in ("streams.example.com", "10.0.0.7", "*.streams-thalweg-nodes.default.svc"))
    authority = x509.load_pem_x509_certificate(before["streams-thalweg-tls"]["ca.crt"].encode())
    certificate.verify_directly_issued_by(authority)


def test_an_upgrade_does_not_begin_to_seal_by_itself() -> None:
    """The version before the upgrade may have to be installed again, and cannot read what is sealed."""
    earlier = [found for found in manifests() if found["metadata"]["name"] != "streams-thalweg-sealing-key"]
    assert "sealing" not in str(manifests(existing=earlier))
    chosen = manifests({"sealing": {"secretName": "own"}}, earlier)
    assert "own" in str(of_kind("StatefulSet", chosen)["spec"]["template"]["spec"]["volumes"])


def test_an_upgrade_from_a_chart_without_the_metrics_token_leaves_the_metrics_open() -> None:
    """What reads the metrics without a token goes on, also after `--reuse-values`, which knows no new defaults."""
    earlier = [found for found in manifests() if found["metadata"]["name"] != "streams-thalweg-metrics-token"]
    reused = {"metricsToken": None, "sealing": {"enabled": None}, "serviceMonitor": {"enabled": True}}
    for values in ({}, reused):
        assert "metrics-token" not in str(manifests(values, earlier))
        assert "metrics need no token" in render(values, earlier)["NOTES.txt"]
    chosen = manifests({**reused, "metricsToken": {"secretName": "own"}}, earlier)
    (endpoint,) = of_kind("ServiceMonitor", chosen)["spec"]["endpoints"]
    assert endpoint["authorization"]["credentials"]["name"] == "own"
    assert "own" in str(of_kind("StatefulSet", chosen)["spec"]["template"]["spec"]["volumes"])


def test_changes_of_the_encryption_keys_reach_running_pods() -> None:
    """Kubernetes updates the files of a Secret only if the whole volume is mounted, without `subPath`."""
    assert "encryption" not in str(of_kind("StatefulSet", manifests({"encryption": None}))).lower()
    pod = of_kind("StatefulSet", manifests({"encryption": {"secretName": "own"}}))["spec"]["template"]["spec"]
    (node,) = pod["containers"]
    folder = "/etc/thalweg-encryption-keys"
    assert {"name": "encryption-keys", "secret": {"secretName": "own"}} in pod["volumes"]
    assert {"name": "encryption-keys", "mountPath": folder, "readOnly": True} in node["volumeMounts"]
    assert {"name": "THALWEG_ENCRYPTION_KEY_FILE", "value": f"{folder}/keys"} in node["env"]


def test_an_upgrade_does_not_remove_the_encryption_keys_by_accident() -> None:
    """An upgrade without `--reuse-values` forgets the value."""
    installed = manifests({"encryption": {"secretName": "own"}})
    with pytest.raises(HelmRenderError, match="would remove the encryption keys"):
        manifests({}, installed)
    assert "encryption-keys" in str(manifests({"encryption": {"secretName": "renamed"}}, installed))
    assert "encryption-keys" not in str(manifests({"encryption": {"allowRemoval": True}}, installed))


def test_sealed_volumes_cannot_be_left_without_their_key() -> None:
    """The nodes would not start."""
    with pytest.raises(HelmRenderError, match="sealed with the secret streams-thalweg-sealing-key"):
        manifests({"sealing": {"enabled": False}}, manifests())


@pytest.mark.parametrize(
    ("typed", "why"),
    [
        ("external: {domain: streams.example, type: NodePort}", "Use LoadBalancer"),
        ("alerts: {enabled: true}", "needs serviceMonitor.enabled"),
        ("tls: {issuerRef: {name: ca}, secretName: own}", "Remove one of them"),
        ("env: [{name: THALWEG_LOG, value: debug}]", "Instead of THALWEG_LOG, set logLevel"),
        ("{standby: {follow: 's3://b/a'}, apply: {prune: true}}", "would delete the streams"),
        ("{backupSchedule: {to: 's3://b/a'}, apply: {prune: true}}", "as backup_schedule"),
        ("backup: {schedule: '0 3 * * *'}", "needs backup.to"),
        ("backup: {schedule: '0 3 * * *', to: /backups}", "backup.claimName"),
        ("backup: {schedule: '0 3 * * *', to: /elsewhere, claimName: backups}", "under /backups"),
    ],
)
def test_values_that_cannot_work_together_are_refused(typed: str, why: str) -> None:
    """The message says what to set instead."""
    with pytest.raises(HelmRenderError, match=why):
        manifests(read_values(typed))


def test_the_server_checks_its_settings_before_anything_changes() -> None:
    """A job checks them first. Without settings that only the server can check, there is none."""

    def check(config: dict[str, Any]) -> subprocess.CompletedProcess[str]:
        (job,) = [found for found in manifests({"config": config}) if found["metadata"]["name"].endswith("-check")]
        assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-install,pre-upgrade"
        (container,) = job["spec"]["template"]["spec"]["containers"]
        variables = environment({each["name"]: each["value"] for each in container["env"]})
        command = [binary(), *container["args"]]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60, check=False)

    assert check({"node_dead_after": "10min", "cache_bytes": 100000000, "rebuild_damaged_store": True}).returncode == 0
    on_volumes = {"oidc_issuers": "https://issuer.test=/keys/jwks.json", "oidc_authority_file": "/keys/ca.crt"}
    assert check(on_volumes).returncode == 0
    refused = check({"node_dead_after": "5minuts"})
    assert refused.returncode == 2
    assert "minuts" in refused.stderr
    assert not [found for found in manifests() if found["kind"] == "Job"]


def test_without_a_cluster_each_missing_secret_is_named() -> None:
    """`helm template` and Argo CD see no existing secret: none is made anew each time, or left out in silence."""
    own: dict[str, Any] = {}
    for value in ("accessKey", "tls", "sealing", "metricsToken"):
        with pytest.raises(HelmRenderError, match=rf"set {value}\.secretName"):
            render_without_cluster(own)
        own[value] = {"secretName": f"own-{value}"}
    rendered = render_without_cluster(own)
    assert rendered == render_without_cluster(own)
    assert all(given["secretName"] in str(rendered) for given in own.values())
    without = {**own, "sealing": {"enabled": False}, "metricsToken": {"enabled": False}}
    assert "secrets on the volumes are not encrypted" in str(render_without_cluster(without))


def test_more_replicas_leave_the_pods_as_they_are() -> None:
    """Kubernetes restarts pods when their template changes, so scaling must not change it."""
    three, five = (of_kind("StatefulSet", manifests({"replicas": count}))["spec"] for count in (3, 5))
    assert three["template"] == five["template"]


def test_only_a_request_creates_cluster_wide_objects() -> None:
    """The installer needs no cluster-wide rights, also with `--reuse-values`, which knows no new defaults."""
    for values in ({}, {"admissionPolicy": None}):
        assert not NOT_IN_OLDEST & {found["kind"] for found in manifests(values)}
    requested = manifests({"admissionPolicy": {"enabled": True}})
    assert {found["kind"] for found in requested} >= NOT_IN_OLDEST


def test_every_object_can_be_changed() -> None:
    """For what no value covers, `merge` changes any field of each object, and `labels` are on all of them."""
    schema = yaml.safe_load((CHART / "values.schema.json").read_text())["properties"]["merge"]["properties"]
    everything = {**values_of(VALUES / "everything.yaml"), "networkPolicy": {"enabled": True}}
    everything |= {"sealing": {}, "tls": {"issuerRef": {"name": "ca"}}}
    changes: dict[str, Any] = {
        key: {"metadata": {"annotations": {"changed": key}, "labels": {"owner": None}}} for key in schema
    }
    changes["container"] = {"stdin": False}
    found = manifests({**everything, "merge": changes})
    assert {each["metadata"]["annotations"]["changed"] for each in found} == set(schema) - {"container"}
    assert of_kind("StatefulSet", found)["spec"]["template"]["spec"]["containers"][0]["stdin"] is False
    unchanged = manifests({**everything, "merge": {}})
    assert all(each["metadata"]["labels"]["owner"] == "data" for each in unchanged)
    assert len(unchanged) == len(found)


def test_a_date_is_a_tag() -> None:
    """Helm reads it as a number, which has no exponent in an image."""
    for typed in ("20261222", "'20261222'"):
        pod = of_kind("StatefulSet", manifests(read_values(f"image: {{tag: {typed}}}")))["spec"]["template"]["spec"]
        assert pod["containers"][0]["image"] == "thalweg:20261222"


def test_a_certificate_of_cert_manager_serves_nodes_and_clients() -> None:
    """It has the names of the certificate that the chart would make, and both usages."""
    found = manifests({"tls": {"issuerRef": {"name": "ca", "kind": "ClusterIssuer"}}})
    spec = of_kind("Certificate", found)["spec"]
    assert {"server auth", "client auth"} <= set(spec["usages"])
    assert {"thalweg-node", "localhost", "*.streams-thalweg-nodes.default.svc"} <= set(spec["dnsNames"])
    volumes = of_kind("StatefulSet", found)["spec"]["template"]["spec"]["volumes"]
    assert {"name": "tls", "secret": {"secretName": spec["secretName"]}} in volumes
    assert spec["secretName"] not in {each["metadata"]["name"] for each in found if each["kind"] == "Secret"}


def test_a_changed_setting_restarts_the_pods() -> None:
    """Nodes read their settings only when they start."""
    one, other = (
        of_kind("StatefulSet", manifests({"config": {"node_dead_after": value}}))["spec"]["template"]
        for value in ("5min", "6min")
    )
    assert one != other


def test_pods_meet_the_restricted_security_standard() -> None:
    """The rules of the Pod Security Standard "restricted"."""
    pod = of_kind("StatefulSet", manifests())["spec"]["template"]["spec"]
    assert pod["securityContext"]["runAsNonRoot"] is True
    assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert not {"hostNetwork", "hostPID", "hostIPC"} & set(pod)
    allowed = {"name", "configMap", "secret", "emptyDir", "persistentVolumeClaim", "projected"}
    assert all(set(volume) <= allowed for volume in pod["volumes"])
    for container in pod["containers"] + pod.get("initContainers", []):
        context = container["securityContext"]
        assert context["allowPrivilegeEscalation"] is False
        assert context["capabilities"] == {"drop": ["ALL"]}
        assert not any("hostPort" in port for port in container["ports"])


def test_values_and_their_schema_name_the_same() -> None:
    """A value that users may set has a default and a comment, and each default is accepted."""
    schema = yaml.safe_load((CHART / "values.schema.json").read_text())
    defaults = yaml.safe_load((CHART / "values.yaml").read_text())
    assert set(schema["properties"]) - {"global"} == set(defaults)
    for key, part in schema["properties"].items():
        if key != "config" and "properties" in part:
            assert set(part["properties"]) == set(defaults[key]), key
