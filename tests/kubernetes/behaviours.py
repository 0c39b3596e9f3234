"""Tries the chart on a real Kubernetes while records are written, and prints a table: behaviour, seconds, failed calls.

`behaviours.py [NAME...]` tries only the named ones, after the installation. The exit code is 1 if one has failed, or
if a record is missing at the end.
"""

import re
import subprocess
import sys
import time
from collections.abc import Callable

import access
import addresses
import certificates
import cluster
import convergence
import installations
import upgrades
from helm import HelmError
from trial import NAME, RELEASE, STREAM, Trial, Writer, delete, read_all, replace, wait_for_new_node


def install(trial: Trial) -> None:
    """Installs the chart with its defaults, and runs the commands of its notes."""
    trial.install()
    commands = re.findall(rf"^  kubectl .* exec {NAME}-0 -- (thalweg .*)$", trial.helm.get("notes"), re.MULTILINE)
    assert len(commands) == 4, commands
    *_, read, login = [cluster.run_in(f"{NAME}-0", *command.split()) for command in commands]
    assert "hello" in read, read
    assert "https://localhost:4567/console/login#code=" in login, login


def kill_all(trial: Trial) -> None:
    """Kills all nodes at once."""
    before = restarts()
    assert cluster.kill_servers() == len(before)
    cluster.wait_until("all are restarted", lambda: all(count > before[name] for name, count in restarts().items()))


def restarts() -> dict[str, int]:
    """How often the container of each pod was restarted."""
    return {name: pod["status"]["containerStatuses"][0]["restartCount"] for name, pod in cluster.pods().items()}


def lose_volume(trial: Trial) -> None:
    """Deletes the claim of a pod: it comes back as a new node, and the old id is removed."""
    known = {node["node"] for node in trial.nodes()}
    replace(f"{NAME}-1")
    trial.wait_whole()
    wait_for_new_node(trial, known)


def replace_volumes(trial: Trial) -> None:
    """Replaces all volumes in turn, as for a lost one, and goes on as soon as all pods are ready."""
    known = {node["node"] for node in trial.nodes()}
    for number in range(3):
        replace(f"{NAME}-{number}")
        cluster.wait_until("all pods are ready", lambda: all(map(cluster.is_ready, cluster.pods().values())), 400)
    trial.wait_whole()

    def is_clean() -> bool:
        living = {node["node"] for node in trial.nodes() if node["state"] != "removed"}
        return len(living) == 3 and not living & known

    cluster.wait_until("the old ids are removed", is_clean)


def stop_while_starting(trial: Trial) -> None:
    """A node that is told to end while it starts does so long before its grace period is over."""
    pod = f"{NAME}-1"
    delete(pod)

    def is_starting() -> bool:
        states = cluster.pods()[pod]["status"].get("containerStatuses", [])
        return any("running" in state["state"] for state in states)

    cluster.wait_until("the container runs", is_starting)
    began = time.monotonic()
    delete(pod)
    assert time.monotonic() - began < 45, "the signal was lost"


def scale_up(trial: Trial) -> None:
    """A fourth pod joins, and none restarts."""
    before = cluster.pods()
    trial.upgrade(replicas=4)
    trial.wait_whole()
    now = cluster.pods()
    assert all(now[name]["metadata"]["uid"] == pod["metadata"]["uid"] for name, pod in before.items()), (
        "a pod restarted"
    )


def kubectl_scale(trial: Trial) -> None:
    """With the admission policy, `kubectl scale` may start pods. It stops none, and names the command that may."""
    trial.upgrade(admissionPolicy={"enabled": True})
    before = cluster.pods()
    fewer, more = len(before) - 1, len(before) + 1
    # The API server applies a new policy after a moment. Until then, only a dry run is sure to stop no pod.
    remedy = f"helm upgrade {RELEASE} "
    cluster.wait_until("the policy is in force", lambda: remedy in cluster.scale(NAME, fewer, dry_run=True))
    for replicas in (fewer, 0):
        refusal = cluster.scale(NAME, replicas)
        assert remedy in refusal, refusal
    # A dry run, because Helm 4 refuses to change a field that `kubectl` has changed, unless it is forced to.
    assert not cluster.scale(NAME, more, dry_run=True)
    assert cluster.pods().keys() == before.keys()


def scale_down(trial: Trial) -> None:
    """The fourth pod hands everything over before it stops; a cluster too small for its streams is refused."""
    trial.upgrade(replicas=3)
    trial.wait_whole()
    (last,) = [node for node in trial.nodes() if f"{NAME}-3." in node["peer_address"] and node["state"] != "removed"]
    assert (last["replicas"], last["leaders"]) == (0, 0), last
    status = cluster.run_in(f"{NAME}-0", "thalweg", "status", "-o", "table")
    assert "all is well" in status, status
    said = trial.refused("scaling", replicas=1)
    assert "nodes would be left" in said, said
    assert len(cluster.pods()) == 3


def scale_to_seven_and_back(trial: Trial) -> None:
    """The controller's voters follow the size of the cluster in both directions."""
    for replicas, voters in ((7, 5), (3, 3)):
        trial.upgrade(replicas=replicas)
        trial.wait_whole()

        def has_voters(voters: int = voters) -> bool:
            return sum(bool(node["controller"]) for node in trial.nodes()) == voters

        cluster.wait_until(f"the controller has {voters} voters", has_voters)


def held_rollout(trial: Trial) -> None:
    """While the disk of a ready node is stalled, a rollout stops no other node."""
    before, last = cluster.pods(), f"{NAME}-2"
    with cluster.stalled_disk(f"{NAME}-0"):
        cluster.wait_until("the disk is stalled", lambda: "stalled" in cluster.readiness(f"{NAME}-0"))
        cluster.kubectl("-n", cluster.NAMESPACE, "rollout", "restart", f"statefulset/{NAME}")
        cluster.wait_until("the last pod is told to stop", lambda: "deletionTimestamp" in cluster.pods()[last]["metadata"])
        # Much longer than a shutdown takes.
        time.sleep(30)
        assert cluster.pods()[last]["metadata"]["uid"] == before[last]["metadata"]["uid"], "the pod was replaced"
        assert cluster.readiness(last).startswith("ready"), "the node has stopped"
        assert trial.writer
        trial.writer.wait_for_more(10)
    trial.roll(before)


def evictions(trial: Trial) -> None:
    """The budget lets one pod go, and the next when that one is back."""
    pods = cluster.pods()
    first, second, _ = pods
    assert cluster.evict(first) == 201
    assert cluster.evict(second) == 429
    cluster.wait_until("the second may go", lambda: cluster.evict(second) == 201)
    gone = {name: pods[name]["metadata"]["uid"] for name in (first, second)}

    def are_new() -> bool:
        now = cluster.pods()
        return all(name in now and now[name]["metadata"]["uid"] != uid for name, uid in gone.items())

    cluster.wait_until("both are back", are_new)


def lose_machine(trial: Trial) -> None:
    """Switches a machine off. Its pod moves with a new volume, after its claim is given up."""
    pod = f"{NAME}-2"
    name = cluster.pods()[pod]["spec"]["nodeName"]
    known = {node["node"] for node in trial.nodes() if node["state"] != "removed"}
    cluster.machine("node-down", name)
    cluster.wait_until("Kubernetes misses the machine", lambda: not cluster.is_ready(cluster.pods()[pod]))
    replace(pod, at_once=True)
    trial.wait_whole()
    wait_for_new_node(trial, known)
    cluster.machine("node-up", name, name.removeprefix("n"))


def reinstall(trial: Trial) -> None:
    """Uninstalls the chart and installs it again on the kept volumes, with the same access key."""
    key = trial.key
    trial.helm.uninstall()
    cluster.wait_until("all pods are gone", lambda: not cluster.pods())
    trial.install()
    assert trial.key == key, "the access key has changed"


BEHAVIOURS: dict[str, Callable[[Trial], None]] = {
    "upgrade": upgrades.upgrade,
    "kill-all": kill_all,
    "lose-volume": lose_volume,
    "replace-volumes": replace_volumes,
    "pod-down": upgrades.upgrade_with_a_pod_down,
    "mistyped-image": upgrades.mistyped_image,
    "stop-starting": stop_while_starting,
    "outer-names": addresses.outer_names,
    "kafka-names": addresses.kafka_names,
    "late-names": addresses.late_names,
    "service": addresses.service,
    "prometheus": addresses.prometheus,
    "storage-class": upgrades.storage_class,
    "volume-size": upgrades.volume_size,
    "apply": convergence.helm_apply,
    "template-apply": convergence.template_apply,
    "released-chart": convergence.released_chart,
    "standby": convergence.standby,
    "kafka-clients": access.kafka_clients,
    "service-accounts": access.service_accounts,
    "key-rotation": access.key_rotation,
    "authority": certificates.authority,
    "cert-manager": certificates.cert_manager,
    "another-program": installations.another_program,
    "kubectl-apply": installations.kubectl_apply,
    "one-namespace": installations.one_namespace,
    "common-values": installations.common_values,
    "scale-up": scale_up,
    "kubectl-scale": kubectl_scale,
    "scale-down": scale_down,
    "scale-seven": scale_to_seven_and_back,
    "held-rollout": held_rollout,
    "evictions": evictions,
    "lose-machine": lose_machine,
    "rollback": upgrades.rollback,
    "reinstall": reinstall,
}


def attempt(trial: Trial, name: str, behaviour: Callable[[Trial], None]) -> bool:
    """Runs one behaviour until the cluster is whole again, and prints its line of the table."""
    began, writer = time.monotonic(), trial.writer
    failed_before, why = writer.failed_calls if writer else 0, ""
    if writer:
        writer.longest_pause_seconds = 0
    try:
        behaviour(trial)
        trial.wait_whole()
        if writer:
            writer.wait_for_more(60)
    except (AssertionError, HelmError, ValueError, LookupError, OSError, subprocess.SubprocessError) as error:
        why = f"{type(error).__name__}: {error}"
    seconds = time.monotonic() - began
    failed, pause = (writer.failed_calls - failed_before, writer.longest_pause_seconds) if writer else (0, 0.0)
    print(f"{name:<16}{seconds:>9.1f}{failed:>14}{pause:>17.1f}  {why or 'ok'}", flush=True)
    return not why


def main() -> int:
    """Tries the behaviours in order, and compares the records at the end."""
    wanted = sys.argv[1:] or list(BEHAVIOURS)
    unknown = set(wanted) - set(BEHAVIOURS)
    if unknown:
        print(f"unknown: {', '.join(sorted(unknown))}; there are {', '.join(BEHAVIOURS)}", file=sys.stderr)
        return 2
    cluster.prepare()
    trial = Trial()
    print(f"{'behaviour':<16}{'seconds':>9}{'failed calls':>14}{'longest pause, s':>17}")
    if not attempt(trial, "install", install):
        return 1
    trial.writer = Writer(STREAM, trial.addresses, trial.key)
    passed = [attempt(trial, name, BEHAVIOURS[name]) for name in wanted]
    written = trial.writer.stop()
    read = read_all(trial.addresses()[0], STREAM, trial.key)
    missing = [place for place, data in written.items() if read.get(place) != data]
    print(f"{len(written)} records were acknowledged, {len(missing)} of them are missing or changed")
    return 0 if all(passed) and written and not missing else 1


if __name__ == "__main__":
    sys.exit(main())
