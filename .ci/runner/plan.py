"""Which tests and suites run, and in which order. Pure."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from jobs import Job
from suites import IN_MAKE_TEST, TIMED, Suite

# The longest programs, for a machine that has not timed them yet.
USUAL_SECONDS = {"system": 450, "crash": 90, "kinesis": 80, "raft": 70, "smoke": 50, "commands": 45, "models": 40}


@dataclass(frozen=True)
class Pass:
    """The last time that a suite passed on this machine."""

    subject_hash: str
    at: float


def with_distinct_names(programs: Sequence[Job]) -> list[Job]:
    """Puts the folder before a name that two packages use, because logs and times are kept by name."""
    uses = Counter(job.name for job in programs)
    return [replace(job, name=f"{Path(job.folder).name}:{job.name}") if uses[job.name] > 1 else job for job in programs]


def suite_of(program: str, test: str, suites: Iterable[Suite]) -> str:
    """The name of the suite that a test belongs to; empty for `make test`."""
    if test in IN_MAKE_TEST.get(program, ()):
        return ""
    return next((suite.name for suite in suites if test.startswith(suite.tests.get(program, ()))), "")


def divide(programs: Iterable[Job], listed: Mapping[str, Sequence[str]], suites: Sequence[Suite]) -> list[Job]:
    """Puts each test into exactly one job. `listed` has the tests of the programs that suites.py names."""
    jobs = []
    for program in programs:
        if program.name not in listed:
            jobs.append(program)
        parts: dict[tuple[str, bool], list[str]] = {}
        for test in listed.get(program.name, ()):
            is_timed = test.startswith(TIMED.get(program.name, ()))
            parts.setdefault((suite_of(program.name, test, suites), is_timed), []).append(test)
        for (suite, is_timed), tests in parts.items():
            job = replace(program, suite=suite, tests=tuple(tests))
            jobs.append(undisturbed(job) if is_timed else job)
    return jobs + [replace(command, suite=suite.name) for suite in suites for command in suite.commands]


def undisturbed(job: Job) -> Job:
    """A job whose tests run one at a time, while no other job runs."""
    return replace(job, name=f"{job.name}:timed", alone=True, environment={**job.environment, "RUST_TEST_THREADS": "1"})


def names_without_a_test(listed: Mapping[str, Sequence[str]], suites: Sequence[Suite]) -> list[str]:
    """What the table of suites names in vain, as after a test was renamed."""
    tables: list[Mapping[str, Sequence[str]]] = [IN_MAKE_TEST, TIMED, *(suite.tests for suite in suites)]
    return [
        f"{program}: {beginning}…"
        for tests in tables
        for program, beginnings in tests.items()
        for beginning in beginnings
        if not any(test.startswith(beginning) for test in listed.get(program, ()))
    ]


def longest_first(jobs: Iterable[Job], seconds: Mapping[str, float]) -> list[Job]:
    """So that the end does not wait for a long job. Jobs that run alone or in the background keep their order."""

    def expected(job: Job) -> float:
        if job.alone or job.background:
            return float("inf")
        return seconds.get(job.title, USUAL_SECONDS.get(job.name, 0))

    return sorted(jobs, key=expected, reverse=True)


def due(suites: Iterable[Suite], hashes: Mapping[str, str], passes: Mapping[str, Pass]) -> dict[str, str]:
    """The suites that the gate runs, each with the reason. Those that have waited longest come first."""
    names = [suite.name for suite in suites if suite.subject]
    names.sort(key=lambda name: passes[name].at if name in passes else 0.0)
    reasons = {}
    for name in names:
        if name not in passes:
            reasons[name] = "it has not passed on this machine"
        elif passes[name].subject_hash != hashes[name]:
            reasons[name] = "its subject has changed"
        elif name == names[0]:
            reasons[name] = "it has waited longest"
    return reasons
