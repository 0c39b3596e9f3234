"""Reads the workspace, builds its test programs, and asks them for their tests."""

import functools
import json
import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from jobs import Job, Repeat
from workspace import Program, Workspace, folder_of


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


def target_folder() -> Path:
    return Path(os.environ["CARGO_TARGET_DIR"]).absolute()


def executables(verb: str, *arguments: str) -> list[dict[str, Any]]:
    """Runs a build, and returns Cargo's messages about the executables. Raises if the build fails."""
    building = command(verb, *arguments, "--message-format=json-render-diagnostics")
    messages = map(json.loads, subprocess.check_output(building, text=True).splitlines())
    return [message for message in messages if message.get("executable")]


def binaries_in(folder: Path, built: Sequence[dict[str, Any]]) -> list[str]:
    """The programs of the package in `folder`, without its tests and examples."""
    binaries = (one for one in built if one["target"]["kind"] == ["bin"] and not one["profile"]["test"])
    return sorted({one["executable"] for one in binaries if Path(one["manifest_path"]).parent == folder})


def build_package(package: str) -> list[str]:
    """Builds the programs of a package in the debug profile, and returns their files."""
    return binaries_in(folder_of(workspace().packages[package]), executables("build", "-p", package))


def build(programs: Sequence[Program]) -> list[Job]:
    """Builds test programs, and returns a job for each."""
    built = [
        one for selection in workspace().selections(programs) for one in executables("test", *selection, "--no-run")
    ]
    tests = {one["target"]["src_path"]: one["executable"] for one in built if one["profile"]["test"]}
    return [
        doc_job(one) if one.kind == "doc" else test_job(one, tests[one.source], binaries_in(one.folder, built))
        for one in programs
    ]


def doc_job(program: Program) -> Job:
    return Job(program.name, command("test", "-p", program.package, "--doc"), repeat=Repeat.NEVER)


def test_job(program: Program, executable: str, binaries: Sequence[str]) -> Job:
    """`binaries` are the programs of the same package, which its tests may start."""
    # As Cargo starts it. The last variable tells tests that `thalweg` was built with them.
    environment = {
        "CARGO": shutil.which("cargo") or "cargo",
        "CARGO_MANIFEST_DIR": str(program.folder),
        "SERVER_IS_BUILT": "1",
    }
    return Job(
        program.name,
        (executable,),
        folder=str(program.folder),
        environment=environment,
        repeat=Repeat.LIBTEST,
        programs=(executable, *binaries),
    )


def tests_of(program: Job) -> list[str]:
    listed = subprocess.check_output((*program.command, "--list", "--format=terse"), text=True)
    return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]
