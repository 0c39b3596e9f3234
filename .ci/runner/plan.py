"""Which tests and suites run, and in which order. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from jobs import Job
from suites import EVERY_TEST, IN_MAKE_TEST, LOG, NODE, PARTS, REPLICAS, SHORT_SEEDS, SIMULATION, SUITES, TIMED, Suite
from workspace import Program, Workspace

# The longest programs, for a machine that has not timed them yet.
USUAL_SECONDS = {
    "system:log": 350,
    "system:backups": 340,
    "system:consumers": 300,
    "crash": 90,
    "kinesis": 80,
    "raft": 70,
    "smoke": 50,
    "commands": 45,
    "models": 40,
}


@dataclass(frozen=True)
class Pass:
    """The last time that a suite passed on this machine."""

    subject_hash: str
    at: float


def stages(suites: Sequence[Suite]) -> list[list[Suite]]:
    """Groups the suites that are built together. A stage reports its result before the next one is built."""
    leading = (LOG, SHORT_SEEDS, REPLICAS, NODE, SIMULATION)
    rest = [suite for suite in suites if suite not in leading]
    return [[suite] for suite in leading if suite in suites] + ([rest] if rest else [])


def programs_of(suite: Suite, workspace: Workspace) -> list[Program]:
    """The programs that can have tests of a suite."""
    of_log = [program for program in workspace.programs if workspace.is_of_log(program)]
    if suite == LOG:
        return of_log
    if suite == NODE:
        taken = {name for other in SUITES for name, tests in other.tests.items() if tests == EVERY_TEST}
        return [one for one in workspace.programs if one not in of_log and one.name not in taken - set(IN_MAKE_TEST)]
    return [program for program in workspace.programs if program.name in suite.tests]


def program_of(job: str) -> str:
    """The name of a job's program, such as `system` for `system:log`."""
    program, _, part = job.rpartition(":")
    return program if part == "timed" or part in PARTS.get(program, ()) else job


def suite_of(program: str, test: str, default: str) -> str:
    if test in IN_MAKE_TEST.get(program, ()):
        return default
    return next((suite.name for suite in SUITES if test.startswith(suite.tests.get(program, ()))), default)


def part_of(program: str, test: str) -> str:
    parts = {"timed": TIMED.get(program, ()), **PARTS.get(program, {})}
    return next((part for part, beginnings in parts.items() if test.startswith(beginnings)), "")


def divide(program: Job, tests: Sequence[str]) -> list[Job]:
    """Puts each test into exactly one job. A test that no suite names stays in the suite of `program`."""
    parts: dict[tuple[str, str], list[str]] = {}
    for test in tests:
        parts.setdefault((suite_of(program.name, test, program.suite), part_of(program.name, test)), []).append(test)
    jobs = []
    for (suite, part), its_tests in parts.items():
        name = f"{program.name}:{part}" if part else program.name
        job = replace(program, name=name, suite=suite, tests=tuple(its_tests))
        jobs.append(undisturbed(job) if part == "timed" else job)
    return jobs


def undisturbed(job: Job) -> Job:
    """A job whose tests run one at a time, while no other job runs."""
    return replace(job, alone=True, environment={**job.environment, "RUST_TEST_THREADS": "1"})


def named_tests() -> dict[str, list[str]]:
    """The programs that suites.py divides, each with all beginnings of test names that it mentions."""
    parts = ({program: beginnings} for program in PARTS for beginnings in PARTS[program].values())
    tables: list[Mapping[str, Sequence[str]]] = [IN_MAKE_TEST, TIMED, *parts, *(suite.tests for suite in SUITES)]
    named: dict[str, list[str]] = {}
    for table in tables:
        for program, beginnings in table.items():
            named.setdefault(program, []).extend(beginnings)
    return named


def names_without_a_test(program: str, tests: Sequence[str]) -> list[str]:
    """What suites.py names in vain, as after a test was renamed."""
    return [name for name in named_tests()[program] if not any(test.startswith(name) for test in tests)]


def in_order(jobs: Iterable[Job], seconds: Mapping[str, float]) -> list[Job]:
    """Jobs that run alone or in the background come first, and keep their order.

    Unit tests follow, because they are many and quick. Otherwise the longest job comes first, so that no core is idle
    at the end.
    """

    def rank(job: Job) -> tuple[int, float]:
        if job.alone or job.background:
            return (0, 0)
        return (1 if job.name.endswith(":lib") else 2, -seconds.get(job.title, USUAL_SECONDS.get(job.name, 0)))

    return sorted(jobs, key=rank)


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
