"""What the runner starts, and what it reads from the output. Pure."""

import re
from dataclasses import dataclass, field, replace
from enum import Enum
from pathlib import Path

REASON_LINES_MAX = 15
REASON_CHARS_MAX = 400
FILE_NAME_CHARS_MAX = 200
# A job that takes longer hangs. The first limit is for `make test`, and the second for the other suites.
TEST_SECONDS_MAX = 600
SUITE_SECONDS_MAX = 3600
# An ignored Rust test is not a skip if its reason ends like this: the suite `upgrades` runs it, or it is a benchmark.
IGNORED_ON_PURPOSE = ("tests/system/upgrades runs it", "prints a figure")


class Repeat(Enum):
    """What is repeated when a job has failed."""

    NEVER = "never"
    WHOLE = "whole"
    LIBTEST = "the failed tests of a Rust program"
    PYTEST = "the failed tests of a target of make that passes ARGS to pytest"


class Interruption(Enum):
    """Why the runner has stopped a job."""

    HANG = "it hangs"
    DEADLINE = "the gate is out of time"


@dataclass(frozen=True)
class Cost:
    """The real time of a job, and the CPU time of all its processes."""

    seconds: float
    cpu_seconds: float


@dataclass(frozen=True)
class Job:
    """One process: a test, a test program or a command."""

    name: str
    command: tuple[str, ...]
    # The tests of a Rust program to run; all if there are none.
    tests: tuple[str, ...] = ()
    folder: str = "."
    environment: dict[str, str] = field(default_factory=dict)
    alone: bool = False
    repeat: Repeat = Repeat.WHOLE
    suite: str = ""
    # The job is one of many with its name, and `tests` contains its only test.
    is_one_test: bool = False
    seconds_max: float = SUITE_SECONDS_MAX
    # How many cores it is expected to keep busy.
    cores: float = 1.0
    # The files outside the checkout that it runs. These and the next two fields determine its fingerprint.
    programs: tuple[str, ...] = ()
    # It may read or compile any file of the checkout, including Rust code.
    reads_sources: bool = True
    # The folder of its Python tests. The tests of a Rust program are in `folder`.
    python_folder: str = ""
    # The folder below Cargo's target folder into which it writes the logs of its nodes, if it has one.
    results: str = ""

    @property
    def group(self) -> str:
        """The title without the test."""
        return f"{self.suite}/{self.name}" if self.suite not in ("", self.name) else self.name

    @property
    def title(self) -> str:
        return f"{self.group}: {self.tests[0]}" if self.is_one_test else self.group

    @property
    def file_name(self) -> str:
        return re.sub(r"\W+", "-", self.title)[:FILE_NAME_CHARS_MAX]

    @property
    def arguments(self) -> tuple[str, ...]:
        return (*self.command, "--exact", *self.tests) if self.tests else self.command


@dataclass(frozen=True)
class Outcome:
    """A job that has ended."""

    job: Job
    exit_code: int
    output: str
    seconds: float = 0.0
    cpu_seconds: float = 0.0
    interruption: Interruption | None = None
    # The job's temporary folder.
    scratch: Path | None = None

    @property
    def passed(self) -> bool:
        return self.exit_code == 0 and self.interruption is None

    @property
    def failed(self) -> bool:
        """A job that the deadline has interrupted has failed only if one of its tests had failed by then."""
        if self.interruption is Interruption.DEADLINE:
            return re.search(r"^FAILED |^ERROR \S+\.py|\.\.\. FAILED$", self.output, re.MULTILINE) is not None
        return not self.passed


def failed_tests(outcome: Outcome) -> tuple[str, ...]:
    """The tests that have failed. Empty if the output does not name all of them, as after a crash."""
    if outcome.interruption:
        return ()
    if outcome.job.repeat is Repeat.LIBTEST:
        listed = re.search(r"^failures:\n((?: {4}\S+\n)+)\ntest result: FAILED.*\s*\Z", outcome.output, re.MULTILINE)
        return tuple(listed[1].split()) if listed else ()
    if outcome.job.repeat is Repeat.PYTEST and not re.search(r"^ERROR ", outcome.output, re.MULTILINE):
        # All cases of a test, because the name of a case may contain anything.
        return tuple(dict.fromkeys(re.findall(r"^FAILED ([\w./]+::\w+)", outcome.output, re.MULTILINE)))
    return ()


def repetition(outcome: Outcome) -> Job | None:
    """The job that repeats what has failed, and nothing else."""
    job, tests = outcome.job, failed_tests(outcome)
    if job.repeat is Repeat.NEVER:
        return None
    if tests and job.repeat is Repeat.LIBTEST:
        return replace(job, tests=tests, environment={**job.environment, "RUST_TEST_THREADS": "1"})
    if tests:
        return replace(job, command=(*job.command, f"ARGS={' '.join(tests)}"))
    return job


def what_failed(outcome: Outcome) -> list[str]:
    job = outcome.job
    ending = (
        f"stopped because {outcome.interruption.value}" if outcome.interruption else f"exit code {outcome.exit_code}"
    )
    return [f"{job.group}: {test}" for test in failed_tests(outcome)] or [f"{job.title}: {ending}"]


def remarks(outcome: Outcome, kind: str) -> list[str]:
    """What tests have said on lines that begin with `kind`: "repeated" or "not tested"."""
    return [f"{outcome.job.group}: {text}" for text in re.findall(rf"^{kind}: (.*)", outcome.output, re.MULTILINE)]


def skips(outcome: Outcome) -> list[str]:
    """What a job has left out, according to its tests, Rust's harness, pytest or Node.js."""

    def found(pattern: str) -> list[str]:
        return re.findall(pattern, outcome.output, re.MULTILINE)

    rust = [text for text in found(r"^test (.* \.\.\. ignored.*)") if not text.endswith(IGNORED_ON_PURPOSE)]
    # Without `-rs`, pytest only counts its skips.
    python = found(r"^SKIPPED (.*)") or found(r"^(?:=+ )?(?:\d+ \w+, )*(\d+ skipped)\b.* in [\d.]+s")
    node = found(r"^\S (skipped [1-9]\d*)$")
    return remarks(outcome, "not tested") + [f"{outcome.job.group}: {text}" for text in (*rust, *python, *node)]


def flaky_tests(first: Outcome, last: Outcome) -> list[str]:
    """The tests of a job that needed a retry, by the runner or of their own, as the list of flaky tests names them.

    If the output does not say which test has failed, the result contains the job's title, which the list rejects.
    """
    job = first.job
    repeated = re.findall(r"^repeated: (.*?): ", f"{first.output}\n{last.output}", re.MULTILINE)
    tests = [f"{job.group}: {test}" for test in repeated]
    if first.failed and last.passed:
        tests += [f"{job.group}: {test}" for test in failed_tests(first)] or [job.title]
    return list(dict.fromkeys(tests))


def names_one_test(entry: str) -> bool:
    """Whether this is a valid line of the list of flaky tests."""
    return re.fullmatch(r"[^\s*?]+: [^\s*?]+", entry) is not None


def passed_count(outcome: Outcome) -> int:
    counts = re.findall(r"^(?:test result: \w+\. |(?:\d+ failed, )?)(\d+) passed", outcome.output, re.MULTILINE)
    return sum(map(int, counts))


def panics(output: str) -> list[str]:
    """The messages of panics, without backtraces."""
    lines, left = [], 0
    for line in output.splitlines():
        if " panicked at " in line:
            left = REASON_LINES_MAX
        elif line.lower().startswith(("stack backtrace:", "note: ", "---- ", "failures:")):
            left = 0
        if left > 0:
            lines.append(line[:REASON_CHARS_MAX])
            left -= 1
    return lines
