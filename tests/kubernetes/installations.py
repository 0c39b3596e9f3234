"""Other ways to install the chart: with few rights, with many values, and by other programs than Helm."""

import json
from typing import Any

import yaml

import cluster
from certificates import own_certificate
from helm import Release
from trial import IMAGE, Trial

# A cluster of one node, in a namespace of its own.
SMALL = "small"
SMALL_NAME = "small-thalweg"


def one_namespace(trial: Trial) -> None:
    """Who has rights in one namespace only can install the chart there."""
    namespace = "team"
    cluster.kubectl("create", "namespace", namespace)
    cluster.kubectl("-n", namespace, "create", "serviceaccount", "deployer")
    account = f"{namespace}:deployer"
    cluster.kubectl(
        "-n", namespace, "create", "rolebinding", "deployer", "--clusterrole=admin", f"--serviceaccount={account}"
    )
    token = cluster.kubectl("-n", namespace, "create", "token", "deployer").strip()
    config = cluster.WORK / "run" / namespace
    config.write_text((cluster.WORK / "run" / "kubeconfig").read_text().replace('token: "admin"', f'token: "{token}"'))
    helm = Release(SMALL, namespace, config)
    helm.install({**IMAGE, "replicas": 1}, "--wait")
    helm.uninstall()


def another_program(trial: Trial) -> None:
    """Another program than Helm may apply the objects of the release, again and again."""
    objects = list(yaml.safe_load_all(trial.helm.get("manifest")))
    # Whoever applies an object owns its fields, until it applies the object without them.
    names = [{**found, "metadata": {"name": found["metadata"]["name"]}} for found in objects]
    bare = [{field: found[field] for field in ("apiVersion", "kind", "metadata")} for found in names]
    for manifests in (objects, objects, bare):
        text = yaml.safe_dump_all(manifests)
        cluster.kubectl("apply", "--server-side", "--field-manager=another", "-f", "-", given=text)
    trial.upgrade()


def credentials(key: str, secret: str) -> dict[str, str]:
    """The entries of a secret for `accessKey.secretName`."""
    return {"credentials": f"[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n"}


def with_own_secrets(namespace: str) -> dict[str, Any]:
    """Creates a namespace with the secrets that `helm template` needs, and returns the values of a single node."""
    cluster.kubectl("create", "namespace", namespace)
    own_certificate(namespace, SMALL_NAME, "own-tls")
    cluster.put_secret("own-key", credentials("TWown", "0" * 40), namespace)
    cluster.put_secret("own-sealing", {"keys": "5e" * 32}, namespace)
    cluster.put_secret("own-metrics", {"token": "t" * 32}, namespace)
    return {
        **IMAGE,
        "replicas": 1,
        "tls": {"secretName": "own-tls"},
        "accessKey": {"secretName": "own-key"},
        "sealing": {"secretName": "own-sealing"},
        "metricsToken": {"secretName": "own-metrics"},
    }


def run_small(namespace: str, *arguments: str) -> str:
    """What `thalweg` prints in the first pod of the small release."""
    return cluster.kubectl("-n", namespace, "exec", f"{SMALL_NAME}-0", "--", "thalweg", *arguments)


def kubectl_apply(trial: Trial) -> None:
    """What `helm template` writes may be applied again, also with another setting, which a new job checks."""
    namespace = "applied"
    values = with_own_secrets(namespace)
    for node_dead_after in ("6min", "6min", "7min"):
        text = Release(SMALL, namespace).template({**values, "config": {"node_dead_after": node_dead_after}})
        cluster.kubectl("-n", namespace, "apply", "-f", "-", given=text)
        cluster.kubectl("-n", namespace, "rollout", "status", f"statefulset/{SMALL_NAME}", "--timeout=300s")
    cluster.kubectl("-n", namespace, "wait", "--for=condition=Complete", "--timeout=120s", "job", "--all")
    jobs = json.loads(cluster.kubectl("-n", namespace, "get", "jobs", "-o", "json"))["items"]
    assert len(jobs) == 2, [job["metadata"]["name"] for job in jobs]
    cluster.kubectl("delete", "namespace", namespace, "--wait=false")


def common_values(trial: Trial) -> None:
    """The values that people set most, and `merge` for the rest, reach the objects. The user is one as on OpenShift."""
    namespace = "values"
    cluster.kubectl("create", "namespace", namespace)
    cluster.kubectl("-n", namespace, "create", "configmap", "notes", "--from-literal=note=text")
    weight = {"weight": 1, "preference": {"matchExpressions": [{"key": "disk", "operator": "Exists"}]}}
    # OpenShift gives each namespace a range of users, and all pods the group 0.
    assigned = {"runAsUser": 1000700000, "runAsGroup": 0, "fsGroup": 1000700000}
    values: dict[str, Any] = {
        # A number, as Helm reads a date.
        "image": {**IMAGE["image"], "tag": 20261222},
        "replicas": 1,
        "fullnameOverride": "records",
        "labels": {"owner": "data"},
        "env": [{"name": "TZ", "value": "Europe/Berlin"}],
        "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [weight]}},
        "serviceAccount": {"create": True, "annotations": {"example.org/role": "backups"}},
        "service": {
            "type": "LoadBalancer",
            "loadBalancerClass": "example.org/inner",
            "loadBalancerSourceRanges": ["10.0.0.0/8"],
            "nodePort": 30567,
        },
        "ingress": {"host": "kinesis.example", "className": "nginx"},
        "volumes": [{"name": "notes", "configMap": {"name": "notes"}}],
        "volumeMounts": [{"name": "notes", "mountPath": "/notes"}],
        "runAsUser": "assigned",
        "merge": {
            "statefulSet": {"spec": {"template": {"spec": {"securityContext": assigned}}}},
            "service": {"spec": {"sessionAffinity": "ClientIP"}},
        },
    }
    helm = Release(SMALL, namespace)
    helm.install(values)
    cluster.kubectl("-n", namespace, "rollout", "status", "statefulset/records", "--timeout=300s")

    def found(kind: str, name: str) -> dict[str, Any]:
        text = cluster.kubectl("-n", namespace, "get", kind, name, "-o", "json")
        made: dict[str, Any] = json.loads(text)
        assert made["metadata"]["labels"]["owner"] == "data", (kind, name)
        return made

    pod, service = found("pod", "records-0")["spec"], found("service", "records")["spec"]
    (container,) = pod["containers"]
    assert container["image"].endswith(":20261222")
    assert {"name": "TZ", "value": "Europe/Berlin"} in container["env"]
    assert {"name": "notes", "mountPath": "/notes"} in container["volumeMounts"]
    assert pod["serviceAccountName"] == "records"
    assert pod["securityContext"].items() >= assigned.items()
    assert pod["affinity"] == values["affinity"]
    assert service["ports"][0]["nodePort"] == 30567
    assert (service["loadBalancerClass"], service["sessionAffinity"]) == ("example.org/inner", "ClientIP")
    assert service["loadBalancerSourceRanges"] == ["10.0.0.0/8"]
    assert found("ingress", "records")["spec"]["rules"][0]["host"] == "kinesis.example"
    assert found("serviceaccount", "records")["metadata"]["annotations"]["example.org/role"] == "backups"
    helm.uninstall()
