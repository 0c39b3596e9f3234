"""What the cluster itself reports about the agreement of its replicas."""

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from nodes import Nodes
from waiting import wait_until

# Replicas that disagree, a replica that hides records, and a repair that fails or has left a gap.
ALARM = re.compile(r"\b(disagree|hides?|the repair of|a repair has restored)\b")


def problems(nodes: Nodes) -> list[str]:
    """The problems in `thalweg status`, or its error if no node answers."""
    ended = nodes.attempt("status")
    found: list[str] = json.loads(ended.stdout)["problems"] if ended.stdout else [ended.stderr]
    nodes.note(f"problems in `status`: {found}")
    return found


def await_all_well(nodes: Nodes) -> None:
    wait_until("`status` reports no problem", lambda: not problems(nodes), pause=1)


def assert_agreement(nodes: Nodes) -> None:
    """Waits until `stream check` passes. It may wait for missing replicas, but none may disagree meanwhile."""

    def passes() -> bool:
        ended = nodes.attempt("stream", "check")
        nodes.note(f"thalweg stream check: exit code {ended.returncode} {ended.stderr.strip()}")
        assert ended.returncode == 0 or "disagree" not in ended.stderr, ended.stderr
        return ended.returncode == 0

    wait_until("`stream check` passes", passes, pause=1)


@contextmanager
def without_alarm(nodes: Nodes) -> Iterator[None]:
    """Polls `status` during the block, so that it also catches an alarm that ends by itself."""
    is_over = Event()

    def watch() -> set[str]:
        alarms: set[str] = set()
        while not is_over.wait(1):
            alarms.update(filter(ALARM.search, problems(nodes)))
        return alarms

    with ThreadPoolExecutor(1) as pool:
        watching = pool.submit(watch)
        try:
            yield
        finally:
            is_over.set()
    assert not watching.result(), f"false alarms: {watching.result()}"
