"""Builds the test programs of the workspace, and asks them for their tests."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from jobs import Job, Repeat
from plan import with_distinct_names
from suites import SQL_PACKAGES

WORKSPACE = ("--workspace", *(word for package in SQL_PACKAGES for word in ("--exclude", package)))


def build() -> list[Job]:
    """A job for each test program, and one for the examples in doc comments. Raises if the build fails."""
    # CI builds exactly what Cargo.lock says.
    cargo_test = (".ci/cargo", "test", *WORKSPACE, *(["--locked"] if os.environ.get("CI") else []))
    command = (*cargo_test, "--no-run", "--message-format=json-render-diagnostics")
    lines = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    jobs = [Job("doc-examples", (*cargo_test, "--doc"), repeat=Repeat.NEVER)]
    for message in map(json.loads, lines):
        if message.get("executable") and message["profile"]["test"]:
            folder, target = Path(message["manifest_path"]).parent, message["target"]
            name = target["name"] if target["kind"] == ["test"] else f"{folder.name}:{target['kind'][0]}"
            # As cargo starts it. The last variable tells tests that `thalweg` was built with them.
            environment = {
                "CARGO": shutil.which("cargo") or "cargo",
                "CARGO_MANIFEST_DIR": str(folder),
                "SERVER_IS_BUILT": "1",
            }
            command = (message["executable"],)
            jobs.append(Job(name, command, folder=str(folder), environment=environment, repeat=Repeat.LIBTEST))
    return sorted(with_distinct_names(jobs), key=lambda job: job.name)


def tests_of(program: Job) -> list[str]:
    listed = subprocess.check_output((*program.command, "--list", "--format=terse"), text=True)
    return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]
