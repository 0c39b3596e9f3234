"""Which tests and suites run, and in which order. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from jobs import Job
from suites import IN_MAKE_TEST, Suite

# These start first on a machine that has not timed its programs yet.
LONGEST = ("system", "crash", "kinesis", "raft", "clients", "commands", "smoke", "models")


@dataclass(frozen=True)
class Pass:
    """The last time that a suite passed on this machine."""

    subject_hash: str
    at: float


def suite_of(program: str, test: str, suites: Iterable[Suite]) -> str:
    """The name of the suite that a test belongs to; empty for `make test`."""
    if test in IN_MAKE_TEST.get(program, ()):
        return ""
    return next((suite.name for suite in suites if test.startswith(suite.tests.get(program, ()))), "")


def divide(programs: Iterable[Job], listed: Mapping[str, Sequence[str]], suites: Sequence[Suite]) -> list[Job]:
    """Puts each test into exactly one job. `listed` has the tests of the programs that suites name."""
    jobs = []
    for program in programs:
        if program.name not in listed:
            jobs.append(program)
        by_suite: dict[str, list[str]] = {}
        for test in listed.get(program.name, ()):
            by_suite.setdefault(suite_of(program.name, test, suites), []).append(test)
        jobs += [replace(program, suite=suite, tests=tuple(tests)) for suite, tests in by_suite.items()]
    return jobs + [replace(command, suite=suite.name) for suite in suites for command in suite.commands]


def names_without_a_test(listed: Mapping[str, Sequence[str]], suites: Sequence[Suite]) -> list[str]:
    """What the table of suites names in vain, as after a test was renamed."""
    tables: list[Mapping[str, Sequence[str]]] = [IN_MAKE_TEST, *(suite.tests for suite in suites)]
    return [
        f"{program}: {beginning}…"
        for tests in tables
        for program, beginnings in tests.items()
        for beginning in beginnings
        if not any(test.startswith(beginning) for test in listed.get(program, ()))
    ]


def longest_first(jobs: Iterable[Job], seconds: Mapping[str, float]) -> list[Job]:
    """So that the end does not wait for a long job. Jobs that run alone come first and keep their order."""

    def expected(job: Job) -> float:
        return float("inf") if job.alone else seconds.get(job.title, 600.0 if job.name in LONGEST else 0.0)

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
