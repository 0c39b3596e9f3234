"""A cluster matches its values after every deployment: forward and back, by Helm and by `kubectl apply`."""

import json
import re
import subprocess
import tempfile
from typing import Any

import yaml

import cluster
from access import SHOP, SHOP_SECRET, is_accepted
from helm import Release
from installations import SMALL, SMALL_NAME, run_small, with_own_secrets
from trial import IMAGE, NAME, ROOT, STREAM, Trial

A = {"streams": {"events": {"shards": 1, "retention": "2d", "tags": {"version": "a"}}}}
B = {"streams": {"events": {"shards": 1, "retention": "7d", "tags": {"version": "b"}}, "extra": {"shards": 1}}}
# The commit of the last release.
RELEASED = "ce975cbe"


def _state(exported: str) -> tuple[str, str, bool]:
    """The tag and the retention of `events`, and whether `extra` exists."""
    streams = yaml.safe_load(exported)["streams"]
    return streams["events"]["tags"]["version"], streams["events"]["retention"], "extra" in streams


def helm_apply(trial: Trial) -> None:
    """A rollback returns to A without a loss, and an upgrade completes the return once its plan is confirmed."""

    def state() -> tuple[str, str, bool]:
        return _state(cluster.run_in(f"{NAME}-0", "thalweg", "export"))

    trial.upgrade(apply={"definitions": A, "allowLoss": True})
    trial.upgrade(apply={"definitions": B})
    assert state() == ("b", "7d", True)
    trial.helm.rollback()
    assert state() == ("a", "7d", True)
    assert "retention: stays 7d" in cluster.kubectl("logs", f"job/{NAME}-apply-rollback")
    (plan,) = re.findall(r"apply\.confirmPlan=(\S+)", trial.refused("apply", apply={"definitions": A}))
    trial.upgrade(apply={"definitions": A, "confirmPlan": plan})
    assert state() == ("a", "2d", True)
    assert "LOST" in cluster.kubectl("logs", f"job/{NAME}-apply")
    trial.upgrade(apply={})


def template_apply(trial: Trial) -> None:
    """The same manifests of A are applied before and after B. User labels do not disturb the Deployment's selector."""
    namespace = "converged"
    values = {**with_own_secrets(namespace), "labels": {"app.kubernetes.io/part-of": "shop"}}
    a, b = (
        Release(SMALL, namespace).template(
            {**values, "apply": {"definitions": given, "prune": True, "allowLoss": True}}
        )
        for given in (A, B)
    )
    deployment = f"deployment/{SMALL_NAME}-converge"
    for text, expected in ((a, ("a", "2d", False)), (b, ("b", "7d", True)), (a, ("a", "7d", True))):
        cluster.kubectl("-n", namespace, "apply", "-f", "-", given=text)
        cluster.kubectl("-n", namespace, "rollout", "status", deployment, "--timeout=300s")
        cluster.kubectl("-n", namespace, "wait", "--for=condition=Complete", "--timeout=120s", "job", "--all")
        assert _state(run_small(namespace, "export")) == expected
    drift = "drift in stream extra"
    cluster.wait_until("the drift is reported", lambda: drift in cluster.kubectl("-n", namespace, "logs", deployment))
    cluster.kubectl("delete", "namespace", namespace, "--wait=false")


def released_chart(trial: Trial) -> None:
    """A release of the last released chart is upgraded with `--reuse-values`, and rolled back."""
    namespace = "released"
    cluster.kubectl("create", "namespace", namespace)
    with tempfile.TemporaryDirectory() as folder:
        chart = f"{folder}/chart.tgz"
        subprocess.run(["git", "archive", "-o", chart, f"{RELEASED}:helm"], cwd=ROOT, check=True)
        Release(SMALL, namespace, chart=chart).install({**IMAGE, "replicas": 1, "apply": {"definitions": A}}, "--wait")
    helm = Release(SMALL, namespace)
    helm.upgrade({"apply": {"definitions": B}}, "--reuse-values")
    assert _state(run_small(namespace, "export")) == ("b", "7d", True)
    helm.rollback()
    cluster.kubectl("-n", namespace, "rollout", "status", f"statefulset/{SMALL_NAME}", "--timeout=300s")
    cluster.kubectl("delete", "namespace", namespace, "--wait=false")


def standby(trial: Trial) -> None:
    """The running release gets the values of a source, which need new settings. A second release follows it."""
    folder = cluster.WORK / "run" / "disks" / "backups"
    folder.mkdir()
    folder.chmod(0o777)
    # Only nodes with the new `outgoing_hosts` accept the connection. The backups go to the shared folder.
    host = f"{NAME}.{cluster.NAMESPACE}.svc"
    connections = {"connections": {"lake": {"url": f"http://{host}:9000"}}}
    shared: dict[str, Any] = {
        "volumes": [{"name": "backups", "hostPath": {"path": str(folder)}}],
        "volumeMounts": [{"name": "backups", "mountPath": "/backups"}],
        "config": {"outgoing_dir": "/backups", "outgoing_hosts": host},
    }
    trial.upgrade(**shared, apply={"definitions": connections}, backupSchedule={"to": "file:///a", "every": "10s"})

    namespace = "standby"
    cluster.kubectl("create", "namespace", namespace)
    cluster.put_secret("shop", {"AWS_SECRET_ACCESS_KEY": SHOP_SECRET}, namespace)
    values = {**IMAGE, **shared, "apply": SHOP, "standby": {"follow": "file:///a"}}
    helm = Release(SMALL, namespace)
    helm.install(values)
    cluster.wait_until("a backup is loaded", lambda: json.loads(run_small(namespace, "standby", "status"))["complete"])
    helm.upgrade({**values, "backupSchedule": {"to": "file:///b"}})
    run_small(namespace, "standby", "open")
    assert len(run_small(namespace, "tail", STREAM, "--from", "oldest", "--no-follow", "-n", "20").splitlines()) == 20
    assert is_accepted(namespace, "shop", SHOP_SECRET)
    cluster.kubectl("delete", "namespace", namespace, "--wait=false")
    trial.upgrade(apply={}, backupSchedule={})
    cluster.run_in(f"{NAME}-0", "thalweg", "backup", "schedule", "delete")
