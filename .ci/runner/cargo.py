"""Reads the workspace, builds its test programs, and asks them for their tests."""

import functools
import json
import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from jobs import Job, Repeat
from workspace import NODE_PACKAGE, Program, Workspace


@functools.cache
def workspace() -> Workspace:
    command = ("cargo", "metadata", "--no-deps", "--offline", "--format-version=1")
    return Workspace(json.loads(subprocess.check_output(command)))


def fixed_seed() -> str:
    """The seed that Cargo gives to property tests. The runner starts the test programs without Cargo."""
    [seed] = re.findall(r'^PROPTEST_RNG_SEED = "(\d+)"$', Path(".cargo/config.toml").read_text(), re.MULTILINE)
    return str(seed)


def command(verb: str, *arguments: str) -> tuple[str, ...]:
    # CI builds exactly what Cargo.lock says.
    return (".ci/cargo", verb, *(["--locked"] if os.environ.get("CI") else []), *arguments)


def build(programs: Sequence[Program]) -> list[Job]:
    """Returns a job for each program. Raises if the build fails."""
    executables = {}
    for selection in workspace().selections(programs):
        building = command("test", *selection, "--no-run", "--message-format=json-render-diagnostics")
        for message in map(json.loads, subprocess.check_output(building, text=True).splitlines()):
            if message.get("executable") and message["profile"]["test"]:
                executables[message["target"]["src_path"]] = message["executable"]
    if workspace().needs_node(programs) and not os.environ.get("THALWEG_BIN"):
        subprocess.run(command("build", "-p", NODE_PACKAGE), check=True)
    return [doc_job(one) if one.kind == "doc" else test_job(one, executables[one.source]) for one in programs]


def doc_job(program: Program) -> Job:
    return Job(program.name, command("test", "-p", program.package, "--doc"), repeat=Repeat.NEVER)


def test_job(program: Program, executable: str) -> Job:
    # As Cargo starts it. The last variable tells tests that `thalweg` was built with them.
    environment = {
        "CARGO": shutil.which("cargo") or "cargo",
        "CARGO_MANIFEST_DIR": str(program.folder),
        "SERVER_IS_BUILT": "1",
    }
    return Job(program.name, (executable,), folder=str(program.folder), environment=environment, repeat=Repeat.LIBTEST)


def tests_of(program: Job) -> list[str]:
    listed = subprocess.check_output((*program.command, "--list", "--format=terse"), text=True)
    return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]
