"""The fingerprint of a job: a hash of its command, its programs, the files that it may read, and its settings.

Holds: a file of the checkout is an input of every job, unless a rule in this module says that the job cannot read it.
"""

import fnmatch
import hashlib
import json
import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from jobs import Job

# Only a job that reads sources can depend on these. Rust code reaches the other jobs through their programs.
SOURCES = (
    "*.rs",
    ".ci/flaky-tests.txt",
    # What the runner decides about a job is in the job's command and environment.
    ".ci/runner/*",
    ".github/*",
    "ARCHITECTURE.md",
    "README.md",
    "chaos/*.md",
    "chaos/planted/defects/*",
    "chaos/simulation/recorded/open/*",
    "docs/CONTRIBUTING.md",
    "docs/decisions/*",
    "docs/internals/*",
    "docs/known-issues.md",
    "docs/performance.md",
)
# The files of a folder of tests are inputs only of that folder's jobs.
TEST_FILE = re.compile(r"(tests/[^/]+)/.*")
# Among the jobs that read no sources, only that of the suite `kubernetes` reads these.
DEPLOYMENT = ("helm/*", "packaging/*", "tests/chart/helm/*")
# The exceptions to these rules: suites in other folders use these files too.
SHARED = (
    ".ci/runner/conda.py",
    "tests/chart/helm/camera.mkv",
    "tests/clients/conformance/credentials/*",
    "tests/clients/firehose/*.py",
    "tests/clients/groups/requirements.txt",
    "tests/clients/kcl/src/*",
    "tests/clients/terraform/*",
    "tests/kafka/build-java",
    "tests/support/*",
    "tests/system/upgrades",
    "tests/tables/iceberg_catalog/*",
)
# The beginnings of the environment variables that change what tests do.
SETTINGS = ("AGEING_", "CASES", "PROPTEST_", "SEEDS", "SOAK", "THALWEG_")
# These only say how tools and programs are obtained.
NO_SETTINGS = ("THALWEG_NO_INSTALL", "THALWEG_RELEASES")
BLOCK_BYTES = 2**20


def may_read(file: str, reads_sources: bool, tests_folder: str) -> bool:
    if reads_sources or matches(file, SHARED):
        return True
    if matches(file, DEPLOYMENT):
        return tests_folder == "tests/kubernetes"
    if (test_file := TEST_FILE.fullmatch(file)) and test_file[1] != tests_folder:
        return False
    return not matches(file, SOURCES)


def matches(file: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch.fnmatchcase(file, pattern) for pattern in patterns)


class Inputs:
    """Reads a file again whenever it has changed, so that two fingerprints show a change during a job."""

    def __init__(self, files: Sequence[str], environment: Mapping[str, str]) -> None:
        self.files = sorted(files)
        self.settings = [
            (name, value)
            for name, value in sorted(environment.items())
            if name.startswith(SETTINGS) and name not in NO_SETTINGS
        ]
        self.selections: dict[tuple[bool, str], list[str]] = {}
        self.digests: dict[tuple[int, ...], str] = {}

    def fingerprint(self, job: Job) -> str:
        kind = (job.reads_sources, job.python_folder or os.path.relpath(job.folder))
        if kind not in self.selections:
            self.selections[kind] = [file for file in self.files if may_read(file, *kind)]
        contents = [(file, self.digest(file)) for file in (*job.programs, *self.selections[kind])]
        described = [job.arguments, job.folder, sorted(job.environment.items()), self.settings, contents]
        return hashlib.sha256(json.dumps(described).encode()).hexdigest()

    def digest(self, file: str) -> str:
        try:
            status = os.stat(file)  # noqa: PTH116 - This runs for thousands of files per job, and `Path` doubles its cost.
            version = (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
            if version not in self.digests:
                self.digests[version] = f"{status.st_mode & 0o100} {content_hash(Path(file))}"
        except FileNotFoundError, IsADirectoryError:
            return "no file"
        return self.digests[version]


def content_hash(file: Path) -> str:
    digest = hashlib.sha256()
    with file.open("rb") as content:
        while block := content.read(BLOCK_BYTES):
            digest.update(block)
    return digest.hexdigest()


def git(*arguments: str) -> str:
    return subprocess.check_output(("git", "--no-optional-locks", *arguments), text=True).strip()


def checkout_files() -> list[str]:
    return [file for file in git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0") if file]


def clean_commit() -> str | None:
    """The commit of the checkout, unless a file differs from it."""
    return None if git("status", "--porcelain") else git("rev-parse", "--short", "HEAD")
