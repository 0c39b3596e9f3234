"""What administrators do with the chart: upgrades, good and bad ones, and changes of names and classes."""

import re

import cluster
from helm import HelmError
from trial import NAME, Trial, delete, replace, uids, wait_for_new_node


def upgrade(trial: Trial) -> None:
    """Changes a setting: all pods restart, and the next one stops only when the last is whole."""
    before = cluster.pods()
    trial.upgrade(config={"node_dead_after": "1min"})
    trial.roll(before)


def rollback(trial: Trial) -> None:
    """Changes a setting and takes it back."""
    # Helm goes back to the revision before, whatever became of it.
    trial.upgrade()
    before = cluster.pods()
    trial.upgrade(config={"node_dead_after": "2min"})
    trial.roll(before)
    before = cluster.pods()
    trial.helm.rollback()
    trial.roll(before)


def upgrade_with_a_pod_down(trial: Trial) -> None:
    """An upgrade ends before it changes anything, and says which node is away. Afterwards the same one succeeds."""
    down = f"{NAME}-0"
    machine = cluster.pods()[down]["spec"]["nodeName"]
    cluster.cordon(machine, closed=True)
    try:
        delete(down)
        before = cluster.pods()
        said = trial.refused("replicas", logLevel="info")
        assert f"node {down}" in said and "upgradeCheck.enabled=false" in said, said
        assert uids(cluster.pods()) == uids(before), "a pod was replaced"
    finally:
        cluster.cordon(machine, closed=False)
    trial.wait_whole()
    before = cluster.pods()
    trial.upgrade(logLevel="info")
    trial.roll(before)


def mistyped_image(trial: Trial) -> None:
    """An image that does not exist replaces no pod. Without that check it costs one, and the next upgrade mends it."""
    image, before = trial.values["image"], uids(cluster.pods())
    mistyped = {**trial.values, "image": {**image, "tag": "2"}}
    try:
        trial.helm.upgrade(mistyped, "--timeout=20s")
    except HelmError:
        assert uids(cluster.pods()) == before, "a pod was replaced"
    else:
        raise AssertionError("nothing noticed that there is no such image")
    # The job that checks the settings of an earlier behaviour would notice the image too.
    trial.helm.upgrade({**mistyped, "upgradeCheck": {"enabled": False}}, "--no-hooks")

    def away() -> list[str]:
        return [name for name, pod in cluster.pods().items() if not cluster.is_ready(pod)]

    cluster.wait_until("the last pod is away", lambda: away() == [f"{NAME}-2"])
    assert trial.writer
    trial.writer.wait_for_more(60)
    trial.upgrade(image=image)
    cluster.wait_until("the pod is back", lambda: not away())


def storage_class(trial: Trial) -> None:
    """Another storage class is refused with a command. After that command the upgrade succeeds, and all pods go on."""
    _change_claims(trial, storageClass="local")


def volume_size(trial: Trial) -> None:
    """A larger size is refused with the same command. Afterwards, a replaced volume requests the new size."""
    _change_claims(trial, size="50Gi")
    known = {node["node"] for node in trial.nodes() if node["state"] != "removed"}
    replace(f"{NAME}-1")
    trial.wait_whole()
    size = cluster.kubectl("get", "pvc", f"data-{NAME}-1", "-o", "jsonpath={.spec.resources.requests.storage}")
    assert size == "50Gi", size
    wait_for_new_node(trial, known)


def _change_claims(trial: Trial, **values: str) -> None:
    before = uids(cluster.pods())
    change = {**trial.values.get("persistence", {}), **values}
    try:
        trial.helm.upgrade({**trial.values, "persistence": change})
    except HelmError as refused:
        (command,) = re.findall(r"`kubectl -n \w+ (delete statefulset [^`]+)`", str(refused))
    else:
        raise AssertionError("the upgrade was not refused")
    cluster.kubectl(*command.split())
    trial.upgrade(persistence=change)
    assert uids(cluster.pods()) == before
