"""After an upgrade or a rollback, the chart's jobs make a running cluster match the values."""

import json
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest

from chart import hooks, manifests, of_kind, templated
from records import connect
from statefulset import StatefulSet, wait_until

A = {"streams": {"orders": {"retention": "2d", "tags": {"version": "a"}}}}
B = {"streams": {"orders": {"retention": "7d", "tags": {"version": "b"}}, "extra": {}}}
LOSSY = {"prune": True, "allowLoss": True}


class Release:
    """A release with one node."""

    def __init__(self, folder: Path) -> None:
        self.values: dict[str, Any] = {"replicas": 1, "config": {"outgoing_dir": str(folder / "shared")}}
        self.cluster = StatefulSet(manifests(self.values), folder)
        self.pod = self.cluster.pods[0]

    def render(self, **values: Any) -> list[dict[str, Any]]:
        """The manifests of an upgrade."""
        return manifests({**self.values, **values}, self.cluster.manifests)

    def deploy(self, event: str = "post-upgrade", **values: Any) -> str:
        """An upgrade or a rollback to these values; returns the logs of its jobs."""
        self.cluster.upgrade(self.render(**values))
        return self.cluster.run_jobs(event, self.cluster.manifests)

    def confirmation(self, **values: Any) -> str:
        """The value that the log of a refused upgrade asks for."""
        with pytest.raises(AssertionError, match=r"apply\.confirmPlan=") as refused:
            self.deploy(**values)
        return str(re.findall(r"apply\.confirmPlan=(\S+)", str(refused.value))[0])

    def state(self) -> tuple[list[str], int, str]:
        """The streams, and the days of retention and the tag of `orders`."""
        kinesis = connect(self.pod.address, self.cluster.access_key())
        described = kinesis.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]
        (tag,) = kinesis.list_tags_for_stream(StreamName="orders")["Tags"]
        names = [
            each["StreamName"]
            for each in kinesis.list_streams()["StreamSummaries"]
            if each["StreamStatus"] != "DELETING"
        ]
        return names, described["RetentionPeriodHours"] // 24, tag["Value"]


@pytest.fixture
def release(tmp_path: Path) -> Iterator[Release]:
    """The installed release."""
    installed = Release(tmp_path)
    with closing(installed.cluster):
        installed.cluster.wait_ready()
        yield installed


def test_a_rollback_restores_the_definitions_but_deletes_and_shortens_nothing(release: Release) -> None:
    """Not even if the earlier revision allowed losses."""
    release.deploy(apply={"definitions": B})
    log = release.deploy("post-rollback", apply={"definitions": A, **LOSSY})
    assert release.state() == (["extra", "orders"], 7, "a")
    assert "drift in stream extra" in log and "retention: stays 7d, the file has 2d" in log, log
    release.deploy(apply={"definitions": A, **LOSSY})
    assert release.state() == (["orders"], 2, "a")


def test_kubectl_apply_returns_to_earlier_definitions_and_keeps_comparing(release: Release) -> None:
    """Their job has already run, but the Deployment gets a new pod."""
    a, b, again = (templated({"apply": {"definitions": given, **LOSSY}}) for given in (A, B, A))
    assert a == again and not hooks("post-rollback", a)
    kubernetes_validate.validate(of_kind("Deployment", a), "1.27", strict=True)
    template = of_kind("Deployment", a)["spec"]["template"]
    assert template != of_kind("Deployment", b)["spec"]["template"]
    release.deploy(apply={"definitions": B})
    _rollout, apply = template["spec"]["initContainers"]
    release.cluster.run_container(apply, a)
    assert release.state() == (["extra", "orders"], 7, "a")
    with release.cluster.start_container(template["spec"]["containers"][0], a) as watching:
        assert watching.stdout
        first = watching.stdout.readline()
        watching.terminate()
    assert "has drifted" in first


def test_a_confirmation_covers_one_plan_once(release: Release) -> None:
    """It may stay in the values, as `--reuse-values` leaves it."""
    release.deploy(apply={"definitions": B})
    confirmed = {"definitions": A, "confirmPlan": release.confirmation(apply={"definitions": A})}
    release.confirmation(apply={**confirmed, "prune": True})
    assert release.state() == (["extra", "orders"], 7, "b")
    release.deploy()
    assert "LOST" in release.deploy(apply=confirmed)
    assert release.state() == (["extra", "orders"], 2, "a")
    release.deploy(apply={**confirmed, "definitions": B})
    release.deploy(apply={**confirmed, "confirmPlan": release.confirmation(apply=confirmed)})
    assert release.state() == (["extra", "orders"], 2, "a")


def test_the_job_with_the_plan_is_kept() -> None:
    """Its log is the record of what an upgrade has deleted."""
    (job,) = hooks("post-upgrade", manifests({"apply": {"definitions": A, **LOSSY}}))
    assert job["metadata"]["annotations"]["helm.sh/hook-delete-policy"] == "before-hook-creation"


def test_a_job_that_starts_after_a_rollback_does_not_prune_by_the_earlier_definitions(release: Release) -> None:
    """Helm leaves a job running when it stops waiting for it."""
    release.deploy(apply={"definitions": B, **LOSSY})
    (job,) = hooks("post-upgrade", release.cluster.manifests)
    rolled_back = release.render(apply={"definitions": A, **LOSSY})
    with pytest.raises(AssertionError, match=r"definitions-\w+\.yaml"):
        release.cluster.run_container(job["spec"]["template"]["spec"]["containers"][0], rolled_back)


def test_the_backup_schedule_follows_the_same_rules(release: Release) -> None:
    """A shorter `keep` deletes backups."""

    def schedule() -> tuple[int, int]:
        described = json.loads(release.pod.run("backup", "schedule", "describe"))
        return described["every_seconds"], described["keep_seconds"]

    earlier = {"to": "file:///a", "every": "20s", "keep": "1h"}
    release.deploy(backupSchedule={**earlier, "every": "40s", "keep": "2h"})
    assert "drift" in release.deploy("post-rollback", backupSchedule=earlier)
    assert schedule() == (20, 7200)
    release.deploy(backupSchedule=earlier, apply={"confirmPlan": release.confirmation(backupSchedule=earlier)})
    assert schedule() == (20, 3600)


def test_the_jobs_wait_until_the_nodes_run_with_the_new_settings(release: Release) -> None:
    """Helm starts them at once, when the nodes would still refuse the connection's host."""
    upgraded = release.render(
        config={"outgoing_hosts": release.pod.address},
        apply={"definitions": {"connections": {"default": {"url": f"http://{release.pod.address}:9000"}}}},
    )
    (job,) = hooks("post-upgrade", upgraded)
    pod = job["spec"]["template"]["spec"]
    first = release.cluster.start_container((pod.get("initContainers", []) + pod["containers"])[0], upgraded)
    assert first.stdout
    assert "has not restarted with the new settings" in first.stdout.readline()
    release.cluster.upgrade(upgraded)
    assert "all running nodes have revision" in first.communicate(timeout=120)[0]
    assert "+ create connection default" in release.cluster.run_container(pod["containers"][0], upgraded)


@pytest.mark.parametrize(
    "values",
    [
        {"converge": {"rolloutTimeout": "0s"}},
        {"merge": {"statefulSet": {"spec": {"updateStrategy": {"type": "OnDelete"}}}}},
        {"merge": {"statefulSet": {"spec": {"updateStrategy": {"rollingUpdate": {"partition": 2}}}}}},
        {"merge": {"container": {"env": [{"name": "TZ", "value": "UTC"}]}}},
    ],
)
def test_the_jobs_do_not_wait_for_a_rollout_that_would_never_end(values: dict[str, Any]) -> None:
    """The user restarts the pods, or has replaced the variable with the revision."""
    (job,) = hooks("post-upgrade", manifests({**values, "apply": {"definitions": A}}))
    assert "rollout" not in str(job)


def credentials(key: str, secret: str) -> str:
    """An AWS credentials file."""
    return f"[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n"


def is_accepted(release: Release, key: str, secret: str) -> bool:
    """Whether the node accepts this access key."""
    file = release.cluster.folder / "credentials"
    file.write_text(credentials(key, secret))
    try:
        release.pod.run("stream", "ls", variables={"THALWEG_CREDENTIALS": str(file)})
    except AssertionError:
        return False
    return True


@pytest.mark.parametrize("standby", [{}, {"follow": "file:///other-site"}], ids=["source", "standby"])
def test_keys_roles_and_quotas_are_declared_with_the_secrets_of_applications(
    release: Release, standby: dict[str, str]
) -> None:
    """The next upgrade applies a changed secret."""
    apply = {
        "env": [{"name": "SHOP", "valueFrom": {"secretKeyRef": {"name": "shop", "key": "AWS_SECRET_ACCESS_KEY"}}}],
        "definitions": {
            "access_keys": {"shop": {"secret": {"env": "SHOP"}, "allow": ["ListStreams"], "streams": ["shop-*"]}},
            "roles": {
                "app": {"issuer": "kubernetes", "audience": "thalweg", "subjects": ["system:serviceaccount:a:b"]}
            },
            # A standby loads the quotas of its source.
            "quotas": {} if standby else {"shop": {"prefix": "shop-", "write_rate": "10MiB"}},
        },
    }
    for secret in ("1" * 40, "2" * 40):
        release.cluster.secrets["shop"] = {"AWS_SECRET_ACCESS_KEY": secret}
        assert secret not in release.deploy(apply=apply, standby=standby)
        assert is_accepted(release, "shop", secret)
    assert not is_accepted(release, "shop", "1" * 40)
    assert "system:serviceaccount:a:b" in release.pod.run("role", "ls")
    assert standby or "shop-" in release.pod.run("quota", "ls")


def test_a_rotated_secret_replaces_the_first_access_key_without_a_restart(release: Release) -> None:
    """The kubelet updates the mounted file."""
    key = release.cluster.access_key()
    name = key["AWS_ACCESS_KEY_ID"]
    (release.pod.folder / "access-key" / "credentials").write_text(credentials(name, "3" * 40))
    wait_until("the new secret works", lambda: is_accepted(release, name, "3" * 40))
    wait_until("the old secret is retired", lambda: not is_accepted(release, name, key["AWS_SECRET_ACCESS_KEY"]))


def test_a_node_offers_single_sign_on_with_three_values(release: Release) -> None:
    """The node starts although the issuer, here its own admin port, provides no keys."""
    release.cluster.secrets["sso"] = {"secret": "client-secret\n"}
    config = {"console_sso_issuer": f"http://{release.pod.address}:4569", "console_sso_client_id": "thalweg"}
    release.deploy(config={**config, "console_sso_scopes": "openid, groups"}, oidc={"clientSecretName": "sso"})
    assert Path(release.pod.variables["THALWEG_CONSOLE_SSO_CLIENT_SECRET_FILE"]).read_text() == "client-secret\n"
    assert "single sign-on" in release.pod.get("/console/login", "public", timeout=60)[1].lower()
