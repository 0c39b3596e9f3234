"""Which tests and suites run, and in which order. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from jobs import Cost, Job
from suites import EVERY_TEST, GATE, IN_MAKE_TEST, LOG, MAKE_TEST, NODE, ONE_JOB_PER_TEST, SQL, SUITES, TIMED, Suite
from workspace import Program, Workspace

# The costs of the long programs of `make test`, for a machine that has not timed them yet.
USUAL_COSTS = {
    "crash": Cost(100, 40),
    "kinesis": Cost(85, 45),
    "smoke": Cost(50, 40),
    "models": Cost(45, 80),
    "determinism": Cost(25, 40),
    # These are the costs of one test.
    "system": Cost(7, 2.5),
    "raft": Cost(3.5, 1),
    "server": Cost(3, 0.7),
    "commands": Cost(2, 0.8),
    "controller": Cost(0.6, 0.2),
    "shard": Cost(0.6, 0.2),
}
UNKNOWN_COST = Cost(1, 1)
# A job that mostly waits still computes in bursts.
CORES_MIN = 0.15
# The other suites start servers whose CPU time is not reported to the runner.
SUITE_CORES_MIN = 0.6


def stages(suites: Sequence[Suite]) -> list[list[Suite]]:
    """Groups the suites that are built together. A stage reports its result before the next one is built."""
    rest = [suite for suite in suites if suite not in (*GATE, SQL)]
    every_stage = [*([suite] for suite in GATE), rest, [SQL]]
    return [stage for stage in every_stage if stage and stage[0] in suites]


def programs_of(suite: Suite, workspace: Workspace) -> list[Program]:
    """The programs that can have tests of a suite."""
    of_log = [program for program in workspace.programs if workspace.is_of_log(program)]
    if suite == LOG:
        return of_log
    if suite == NODE:
        taken = {name for other in SUITES for name, tests in other.tests.items() if tests == EVERY_TEST}
        return [one for one in workspace.programs if one not in of_log and one.name not in taken - set(IN_MAKE_TEST)]
    return [program for program in workspace.programs if program.name in suite.tests]


def program_of(selector: str) -> str:
    """The program that a word of JOBS names, such as `system` for `system::backup` or `clients` for `clients:timed`."""
    return selector.partition("::")[0].removesuffix(":timed")


def is_selected(job: Job, selector: str) -> bool:
    if "::" in selector:
        return job.is_one_test and f"{job.name}::{job.tests[0]}".startswith(selector)
    return selector in (job.name, program_of(job.name))


def suite_of(program: str, test: str, default: str) -> str:
    if test in IN_MAKE_TEST.get(program, ()):
        return default
    return next((suite.name for suite in SUITES if test.startswith(suite.tests.get(program, ()))), default)


def divide(program: Job, tests: Sequence[str]) -> list[Job]:
    """Puts each test into exactly one job. A test that no suite names stays in the suite of `program`."""
    parts: dict[tuple[str, bool], list[str]] = {}
    for test in tests:
        is_timed = test.startswith(TIMED.get(program.name, ()))
        parts.setdefault((suite_of(program.name, test, program.suite), is_timed), []).append(test)
    jobs = []
    for (suite, is_timed), its_tests in parts.items():
        job = replace(program, suite=suite, tests=tuple(its_tests), alone=is_timed)
        if program.name in ONE_JOB_PER_TEST:
            jobs += [replace(job, tests=(test,), is_one_test=True) for test in its_tests]
        elif is_timed:
            one_at_a_time = {**job.environment, "RUST_TEST_THREADS": "1"}
            jobs.append(replace(job, name=f"{job.name}:timed", environment=one_at_a_time))
        else:
            jobs.append(job)
    return jobs


def named_tests() -> dict[str, list[str]]:
    """The programs that suites.py divides, each with all beginnings of test names that it mentions."""
    named: dict[str, list[str]] = {program: [] for program in ONE_JOB_PER_TEST}
    tables: list[Mapping[str, Sequence[str]]] = [IN_MAKE_TEST, TIMED, *(suite.tests for suite in SUITES)]
    for table in tables:
        for program, beginnings in table.items():
            named.setdefault(program, []).extend(beginnings)
    return named


def names_without_a_test(program: str, tests: Sequence[str]) -> list[str]:
    """What suites.py names in vain, as after a test was renamed."""
    return [name for name in named_tests()[program] if not any(test.startswith(name) for test in tests)]


def schedule(jobs: Iterable[Job], recorded: Mapping[str, Cost]) -> list[Job]:
    """Gives each job the share of the CPU that it is expected to use, and orders the jobs.

    Jobs that run alone come first, and keep their order. Then the longest job comes first, so that no core is idle at
    the end.
    """

    def cost(job: Job) -> Cost:
        return recorded.get(job.title) or USUAL_COSTS.get(job.name, UNKNOWN_COST)

    def cores(job: Job) -> float:
        least = CORES_MIN if any(job.suite == suite.name for suite in MAKE_TEST) else SUITE_CORES_MIN
        return max(least, cost(job).cpu_seconds / max(cost(job).seconds, 0.01))

    ordered = sorted(jobs, key=lambda job: (0, 0) if job.alone else (1, -cost(job).seconds))
    return [replace(job, cores=cores(job)) for job in ordered]
