"""Quix Streams restores its state from a compacted changelog."""

import subprocess
from collections import Counter
from pathlib import Path

from brokers import Topic, numbered, texts
from compacted import has_removed, survivors
from jvm import HERE, existing, started

CHANGELOG = "changelog__quixstreams-default--amounts--default"


def test_totals_continue_on_an_empty_disk(cluster, tmp_path):
    # Quix needs an older confluent-kafka than the tests use.
    install = [HERE.parents[2] / ".ci/venv", "quix", HERE / "quix/requirements.txt"]
    python = Path(subprocess.check_output(install, text=True).strip()) / "bin/python"
    command = [python, HERE / "quix/totals.py", cluster.servers]
    amounts, totals, expected = Topic(cluster, 3, "amounts").create(), Topic(cluster, 3, "totals").create(), Counter()

    def add(quix, keys):
        for key, amount in texts(amounts.write(numbered(range(1, 500), keys))):
            expected[key] += int(amount)
        quix.until(lambda: amounts.committed("quixstreams-default") == amounts.ends())
        assert {key: int(total) for key, total in texts(survivors(totals))} == expected

    with started(tmp_path / "quix.log", [*command, tmp_path / "state"]) as quix:
        add(quix, keys=20)
        changelog = existing(cluster, CHANGELOG)
        first_changes = survivors(changelog)
        cluster.restart_coordinator()
        add(quix, keys=200)
        quix.until(lambda: has_removed(changelog, first_changes))
    with started(tmp_path / "quix.log", [*command, tmp_path / "empty"]) as quix:
        add(quix, keys=200)
