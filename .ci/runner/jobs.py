"""What the runner starts, and what it reads from the output. Pure."""

import re
from dataclasses import dataclass, field, replace
from enum import Enum

REASON_LINES_MAX = 15
REASON_CHARS_MAX = 400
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
class Job:
    """One process: a test program or a command."""

    name: str
    command: tuple[str, ...]
    # The tests of a Rust program to run; all if there are none.
    tests: tuple[str, ...] = ()
    folder: str = "."
    environment: dict[str, str] = field(default_factory=dict)
    alone: bool = False
    # A background job runs at a low priority beside the foreground jobs, even beside one that runs alone.
    # Only one background job runs at a time.
    background: bool = False
    repeat: Repeat = Repeat.WHOLE
    suite: str = ""

    @property
    def title(self) -> str:
        return f"{self.suite}/{self.name}" if self.suite not in ("", self.name) else self.name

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
    title = outcome.job.title
    ending = (
        f"stopped because {outcome.interruption.value}" if outcome.interruption else f"exit code {outcome.exit_code}"
    )
    return [f"{title}: {test}" for test in failed_tests(outcome)] or [f"{title}: {ending}"]


def remarks(outcome: Outcome, kind: str) -> list[str]:
    """What tests have said on lines that begin with `kind`: "repeated" or "not tested"."""
    return [f"{outcome.job.title}: {text}" for text in re.findall(rf"^{kind}: (.*)", outcome.output, re.MULTILINE)]


def skips(outcome: Outcome) -> list[str]:
    """What a job has left out, according to its tests, Rust's harness, pytest or Node.js."""

    def found(pattern: str) -> list[str]:
        return re.findall(pattern, outcome.output, re.MULTILINE)

    rust = [text for text in found(r"^test (.* \.\.\. ignored.*)") if not text.endswith(IGNORED_ON_PURPOSE)]
    # Without `-rs`, pytest only counts its skips.
    python = found(r"^SKIPPED (.*)") or found(r"^(?:=+ )?(?:\d+ \w+, )*(\d+ skipped)\b.* in [\d.]+s")
    node = found(r"^\S (skipped [1-9]\d*)$")
    return remarks(outcome, "not tested") + [f"{outcome.job.title}: {text}" for text in (*rust, *python, *node)]


def flaky_tests(first: Outcome, last: Outcome) -> list[str]:
    """The tests of a job that needed a retry, by the runner or of their own, as the list of flaky tests names them."""
    title = first.job.title
    tests = re.findall(r"^repeated: (.*?): ", f"{first.output}\n{last.output}", re.MULTILINE)
    if first.failed and last.passed:
        tests += failed_tests(first) or ["*"]
    return [f"{title}: {test}" for test in dict.fromkeys(tests)]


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
