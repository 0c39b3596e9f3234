"""Two releases as two sites: the jobs of the chart set the schedule and the standby."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from chart import hooks, manifests
from statefulset import Pod, StatefulSet, wait_until


@contextmanager
def site(folder: Path) -> Iterator[Pod]:
    """A cluster of one node, which shares a folder with the other site. One runs at a time."""
    folder.mkdir()
    config = {"auth": "off", "outgoing_dir": str(folder.parent / "shared")}
    started = StatefulSet(manifests({"replicas": 1, "config": config}), folder)
    try:
        started.wait_ready()
        yield started.pods[0]
    finally:
        started.close()


def run_hooks(pod: Pod, values: dict[str, Any]) -> None:
    """Runs the jobs of an installation or upgrade, in Helm's order."""
    for job in hooks("post-upgrade", manifests(values)):
        (container,) = job["spec"]["template"]["spec"]["containers"]
        pod.run(*container["args"])


def last_backup(pod: Pod) -> Any:
    """The id of the last scheduled backup, or None."""
    return json.loads(pod.run("backup", "schedule", "describe"))["last_backup"]


def test_a_standby_follows_and_can_be_upgraded_with_the_same_values_after_it_was_opened(tmp_path: Path) -> None:
    """Its own schedule begins with the opening."""
    with site(tmp_path / "a") as a:
        a.run("stream", "create", "orders")
        a.run("put", "orders", "first")
        run_hooks(a, {"backupSchedule": {"to": "file:///a", "every": "1s", "keep": "1h"}})
        wait_until("a backup is made", lambda: last_backup(a))
    values = {"standby": {"follow": "file:///a"}, "backupSchedule": {"to": "file:///b"}}
    with site(tmp_path / "b") as b:
        run_hooks(b, values)
        wait_until("a backup is loaded", lambda: json.loads(b.run("standby", "status"))["complete"])
        assert last_backup(b) is None
        b.run("standby", "open")
        run_hooks(b, values)
        assert b.run("tail", "orders", "--from", "oldest", "--no-follow", "-o", "raw") == "first\n"
        wait_until("it backs itself up", lambda: last_backup(b))
