"""The example of a sign-up service, with a short outage of each reader."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import BINARY

DEMO = Path(__file__).parents[1] / "examples/sign_up/demo.py"
READERS = ["chat", "mail", "crm", "analytics"]


def run(*arguments: Path | str) -> str:
    command = [sys.executable, *arguments]
    with subprocess.Popen(
        command, env={**os.environ, "THALWEG_BIN": BINARY}, stdout=subprocess.PIPE, text=True
    ) as demo:
        try:
            output, _ = demo.communicate()
        finally:
            demo.terminate()
    assert demo.returncode == 0, output
    return output


@pytest.mark.timeout(900)
def test_batches_reach_the_database_through_a_split_and_a_silent_node() -> None:
    output = run(DEMO.with_name("database_demo.py"))
    assert all(part in output for part in ("shard 0: ended", ": lost", "All 2100 users")), output
    assert output.count("inserted") < 50, output


@pytest.mark.timeout(900)
def test_each_reader_catches_up_and_delays_no_other() -> None:
    output = run(DEMO, "--seconds", "1", "--break", *READERS)
    assert all(f"{reader} has caught up" in output for reader in READERS), output
    assert "have reached all four services" in output
