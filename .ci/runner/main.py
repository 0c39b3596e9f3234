"""Runs the tests of `make test`, further suites, or both. docs/internals/testing.md explains the tiers."""

import argparse
import contextlib
import math
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import cargo
import conda
import evidence
import inputs
import plan
import pool
import report
from jobs import (
    TEST_SECONDS_MAX,
    Cost,
    Interruption,
    Job,
    Outcome,
    Repeat,
    flaky_tests,
    passed_count,
    remarks,
    repetition,
    skips,
    what_failed,
)
from memory import Memory, Result
from suites import (
    GATE,
    LOG,
    MAKE_TEST,
    NODE,
    READ_NO_SOURCES,
    RESULTS,
    SIMULATION,
    SUITES,
    UPGRADES,
    Build,
    Suite,
    make,
)
from workspace import NODE_PACKAGE

# If more tests fail, something is broken. Repeating them would only take time, and their data would displace the first.
REPEATED_MAX = 8
# The gate must end within 90 minutes, so it stops its last stage at this minute. It never stops another stage.
GATE_MINUTES = 84
# A gate that has spent longer than this on `make verify` and on builds is cold, and passes without its last stage.
COLD_BUILD_MINUTES = 15
OPTIMISED_BUILD = replace(make("build-optimised"), seconds_max=math.inf)
BY_NAME = {suite.name: suite for suite in (*MAKE_TEST, *SUITES)}


@dataclass(frozen=True)
class Options:
    """How a run differs from `make test`."""

    at_once: int = pool.AT_ONCE_MAX
    # The Unix time at which the gate began, if this run is the gate.
    gate_began: float | None = None
    # In `make test-all`, a retry or a skip is a failure, and the results are recorded.
    is_test_all: bool = False
    resume: bool = False
    # The suites that can use either build use the optimised one.
    optimised: bool = False
    # A program that takes the place of the optimised node.
    node: str = ""
    # The jobs, programs or tests to run; all if there are none.
    only: tuple[str, ...] = ()

    def is_optimised(self, suite: Suite) -> bool:
        return suite.build is Build.OPTIMISED or (suite.build is Build.EITHER and (self.optimised or bool(self.node)))


class Progress:
    """The results of `make test-all`. A resumed run reuses a result only if the job's fingerprint is the same."""

    def __init__(self, memory: Memory, sources: inputs.Inputs) -> None:
        self.memory = memory
        self.sources = sources
        self.results = memory.results()
        # The jobs of this run, each with its fingerprint before it started.
        self.fingerprints: dict[str, str] = {}
        self.reused_count = 0
        self.changed: list[str] = []

    def result(self, title: str) -> Result:
        unknown = Result(self.fingerprints[title], passed=False, has_failed=False)
        recorded = self.results.get(title, unknown)
        return recorded if recorded.fingerprint == unknown.fingerprint else unknown

    def remaining(self, jobs: Sequence[Job]) -> list[Job]:
        self.fingerprints |= {job.title: self.sources.fingerprint(job) for job in jobs}
        remaining = [job for job in jobs if not self.result(job.title).passed]
        self.reused_count += len(jobs) - len(remaining)
        return remaining

    def note(self, outcome: Outcome) -> None:
        """Records the first attempt of a job."""
        title = outcome.job.title
        before = self.result(title)
        if self.sources.fingerprint(outcome.job) != before.fingerprint:
            self.changed.append(title)
            return
        has_failed = needs_explaining(outcome)
        passed = not has_failed and not skips(outcome)
        self.results[title] = Result(before.fingerprint, passed, has_failed or before.has_failed)
        self.memory.note_result(title, self.results[title])

    def passed_only_when_resumed(self) -> list[str]:
        return [title for title in self.fingerprints if self.result(title).passed and self.result(title).has_failed]


class Run:
    """One call of the runner, in the root of a checkout."""

    def __init__(self, cache: Path, options: Options) -> None:
        self.options = options
        self.memory = Memory(cache)
        self.logs = cache / "logs"
        self.failures = cache / "failures"
        self.progress = None
        if options.is_test_all:
            self.progress = Progress(self.memory, inputs.Inputs(inputs.checkout_files(), os.environ))
        # The gate has run `make verify` by now, which is mostly compilation.
        self.build_seconds = time.time() - options.gate_began if options.gate_began else 0.0
        self.unfinished: list[Suite] = []
        self.kept: list[str] = []
        self.first: list[Outcome] = []
        self.again: list[Outcome] = []

    def test(self, suites: Sequence[Suite]) -> bool:
        """Returns whether the run has passed."""
        if not self.options.resume:
            shutil.rmtree(self.logs, ignore_errors=True)
        stages = []
        for stage in plan.stages(suites):
            stages.append(self.test_stage(stage))
            print(f"<== {stages[-1]}")
            if self.failed() and self.options.gate_began:
                break
        return self.conclude(stages)

    def test_stage(self, suites: Sequence[Suite]) -> report.Stage:
        names = [suite.name for suite in suites]
        print("==>", *names)
        deadline = math.inf
        if self.options.gate_began and GATE[-1] in suites:
            deadline = self.options.gate_began + GATE_MINUTES * 60
        began = time.monotonic()
        is_built = self.build_optimised(suites, deadline)
        jobs = plan.schedule(build_jobs(suites, self.options), self.memory.costs()) if is_built else []
        if self.progress:
            jobs = self.progress.remaining(jobs)
        install(sorted({tool for job in jobs for tool in BY_NAME[job.suite].tools}))
        built = time.monotonic()
        self.build_seconds += built - began
        first = self.attempt(jobs, deadline)
        again = self.repeat([outcome for outcome in first if outcome.failed])
        self.first += first
        self.again += again
        verdict = "ok"
        if not is_built or any(outcome.interruption is Interruption.DEADLINE for outcome in first):
            self.unfinished += suites
            verdict = "NOT FINISHED"
        if any(outcome.job.suite in names for outcome in self.failed()):
            verdict = "FAILED"
        return report.Stage(
            name=names[0] if len(names) == 1 else f"{len(names)} suites",
            verdict=verdict,
            passed_count=sum(map(passed_count, (*first, *again))),
            build_seconds=built - began,
            run_seconds=time.monotonic() - built,
            cpu_seconds=sum(outcome.cpu_seconds for outcome in (*first, *again)),
        )

    def build_optimised(self, suites: Sequence[Suite], deadline: float) -> bool:
        """Builds only if a suite needs it. Returns false if the deadline stops the build, and raises if it fails."""
        needs_node = not self.options.node and any(map(self.options.is_optimised, suites))
        if SIMULATION not in suites and not needs_node:
            return True
        print(f"making the optimised build; its output is in {self.logs / OPTIMISED_BUILD.file_name}.log")
        [outcome] = pool.run([OPTIMISED_BUILD], self.logs, deadline=deadline)
        if outcome.failed:
            print(outcome.output)
            raise subprocess.CalledProcessError(outcome.exit_code, ("make", OPTIMISED_BUILD.name))
        return outcome.passed

    def attempt(self, jobs: Iterable[Job], deadline: float) -> list[Outcome]:
        """Runs each job once, and stores each result immediately, so that an interruption loses none."""
        outcomes = []
        with contextlib.closing(pool.run(jobs, self.logs, self.options.at_once, deadline)) as ending:
            for outcome in ending:
                print(report.ended(outcome))
                outcomes.append(outcome)
                if self.progress:
                    self.progress.note(outcome)
                if outcome.passed:
                    self.memory.note_cost(outcome.job.title, Cost(outcome.seconds, outcome.cpu_seconds))
                self.keep_evidence(outcome)
        return outcomes

    def keep_evidence(self, outcome: Outcome) -> None:
        if needs_explaining(outcome) and len(self.kept) < REPEATED_MAX:
            self.kept.append(str(evidence.keep(outcome, cargo.target_folder(), self.failures)))
            print(f"Its logs and data are kept in {self.kept[-1]}")

    def repeat(self, failures: Sequence[Outcome]) -> list[Outcome]:
        """Returns the outcomes of the retries."""
        if sum(len(what_failed(outcome)) for outcome in failures) > REPEATED_MAX:
            return []
        again = []
        for failure in failures:
            if job := repetition(failure):
                print("once more, alone:", ", ".join(what_failed(failure)))
                [outcome] = pool.run([job], self.logs / "repeated")
                print(report.ended(outcome))
                again.append(outcome)
        return again

    def last_attempt(self, first: Outcome) -> Outcome:
        return next((one for one in self.again if one.job.title == first.job.title), first)

    def failed(self) -> list[Outcome]:
        return [self.last_attempt(one) for one in self.first if one.failed and not self.last_attempt(one).passed]

    def conclude(self, stages: Sequence[report.Stage]) -> bool:
        """Prints the summary, and returns whether the run has passed."""
        flaky = [test for one in self.first for test in flaky_tests(one, self.last_attempt(one))]
        print(
            *report.slowest(self.first),
            *report.section("Stages:", list(map(str, stages))),
            *report.summary(self.first, self.again, self.failed()),
            *report.flakes(flaky, known_flaky()),
            *report.section("The logs and data of the first failures:", self.kept),
            f"The output of each job is in {self.logs}",
            sep="\n",
        )
        passed = not self.failed()
        if unknown := [
            name for name in self.options.only if not any(plan.is_selected(one.job, name) for one in self.first)
        ]:
            print(f"FAILED: these suites have no job called {', '.join(unknown)}. Name its suite in SUITES.")
            passed = False
        if self.unfinished:
            passed &= self.excuse_unfinished()
        if self.progress:
            passed &= self.judge_test_all(self.progress, flaky)
        return passed

    def excuse_unfinished(self) -> bool:
        """Says that the gate has stopped its last stage, and returns whether that is allowed."""
        print_suites(f"NOT FINISHED: the gate has stopped its last stage at minute {GATE_MINUTES}:", self.unfinished)
        spent = f"it has spent {self.build_seconds / 60:.0f} minutes on builds"
        if self.build_seconds <= COLD_BUILD_MINUTES * 60:
            print(f"FAILED: only a cold gate may do that. This one is warm, since {spent}.")
            return False
        print(f"This gate is cold, since {spent}, so it can pass without that stage. Run `make simulate-known`.")
        return True

    def judge_test_all(self, progress: Progress, flaky: Sequence[str]) -> bool:
        if progress.reused_count:
            print(f"{progress.reused_count} jobs were not run again, because they have passed with the same inputs.")
        for line in (
            *report.section("FLAKY: these jobs had failed with the same inputs:", progress.passed_only_when_resumed()),
            *report.section("FAILED: a program or a file has changed while these jobs ran:", progress.changed),
        ):
            print(line)
        if flaky or any(map(skips, (*self.first, *self.again))):
            print("FAILED: `make test-all` accepts no retry and no skip.")
            return False
        return not progress.changed


def needs_explaining(outcome: Outcome) -> bool:
    """Whether the job has failed, or one of its tests has made a second attempt by itself."""
    return outcome.failed or bool(remarks(outcome, "repeated"))


def named(names: Iterable[str]) -> list[Suite]:
    return [BY_NAME[name] for name in dict.fromkeys(names)]


def known_flaky() -> set[str]:
    lines = map(str.strip, Path(report.FLAKY_LIST).read_text().splitlines())
    return {line for line in lines if line and not line.startswith("#")}


def install(tools: Sequence[str]) -> None:
    if tools:
        subprocess.run((".ci/setup", "--with", *tools), check=True)


def build_jobs(suites: Sequence[Suite], options: Options) -> list[Job]:
    """Builds all that these suites run except the optimised build, and returns their jobs."""
    workspace = cargo.workspace()
    only = options.only
    programs = list(dict.fromkeys(program for suite in suites for program in plan.programs_of(suite, workspace)))
    programs = [program for program in programs if not only or program.name in map(plan.program_of, only)]
    jobs = [replace(command, suite=suite.name) for suite in suites for command in suite.commands]
    for program, job in zip(programs, cargo.build(programs), strict=True):
        suite = LOG if workspace.is_of_log(program) else NODE
        jobs += divided(replace(job, suite=suite.name, results=RESULTS.get(job.name, "")))
    jobs = [job for job in jobs if BY_NAME[job.suite] in suites]
    jobs = [job for job in jobs if not only or any(plan.is_selected(job, name) for name in only)]
    starts_node = {program.name for program in programs if workspace.needs_node([program])}

    def packages_of(job: Job) -> list[str]:
        suite = BY_NAME[job.suite]
        needs_node = plan.program_of(job.name) in starts_node and not options.is_optimised(suite)
        return [*suite.packages, *([NODE_PACKAGE] if needs_node and not os.environ.get("THALWEG_BIN") else [])]

    built = {name: cargo.build_package(name) for name in sorted({name for job in jobs for name in packages_of(job)})}
    releases = released_programs() if any(job.suite == UPGRADES.name for job in jobs) else []
    prepared = []
    for job in jobs:
        files = [file for name in packages_of(job) for file in built[name]]
        prepared.append(in_its_suite(job, [*files, *(releases if job.suite == UPGRADES.name else [])], options))
    return prepared


def released_programs() -> list[str]:
    """Provides the program of each release, and returns their files."""
    return subprocess.check_output(("tests/system/upgrades", "--build"), text=True).splitlines()


def in_its_suite(job: Job, programs: Sequence[str], options: Options) -> Job:
    """Gives a job the node, the time limit and the inputs of its suite. It also runs `programs`."""
    suite = BY_NAME[job.suite]
    optimised = cargo.target_folder() / "simulation"
    if suite == SIMULATION:
        programs = [*programs, str(optimised / "thalweg-simulate")]
    elif options.is_optimised(suite):
        node = options.node or str(optimised / "thalweg")
        programs = [*programs, node]
        job = replace(job, environment={**job.environment, "THALWEG_BIN": node})
    # The job of the doc examples compiles them, and may wait for another build.
    if suite in MAKE_TEST and job.repeat is Repeat.LIBTEST:
        job = replace(job, seconds_max=TEST_SECONDS_MAX)
    reads_sources = suite.reads_sources and plan.program_of(job.name) not in READ_NO_SOURCES
    return replace(job, programs=(*job.programs, *programs), reads_sources=reads_sources)


def divided(program: Job) -> list[Job]:
    if program.name not in plan.named_tests():
        return [program]
    tests = cargo.tests_of(program)
    if unknown := plan.names_without_a_test(program.name, tests):
        sys.exit(f".ci/runner/suites.py names tests that `{program.name}` does not have: {', '.join(unknown)}")
    return plan.divide(program, tests)


def repeat_under_load(name: str, filters: Sequence[str], minutes: float, run: Run) -> bool:
    """Repeats a program until it fails, while twice as many other processes want the processor as there are cores."""
    programs = {program.name: program for program in cargo.workspace().programs}
    if name not in programs:
        sys.exit(f"no test program is called `{name}`; there are: {', '.join(sorted(programs))}")
    [program] = cargo.build([programs[name]])
    if cargo.workspace().needs_node([programs[name]]) and not os.environ.get("THALWEG_BIN"):
        cargo.build_package(NODE_PACKAGE)
    job = replace(program, command=(*program.command, *filters), results=RESULTS.get(name, ""))
    busy = ("timeout", f"{minutes}m", "sh", "-c", "while :; do :; done")
    load = [subprocess.Popen(busy) for _ in range(2 * pool.CORES)]
    try:
        while load[0].poll() is None:
            for outcome in pool.run([job], run.logs):
                print(report.ended(outcome), *remarks(outcome, "repeated"), sep="\n")
                run.keep_evidence(outcome)
            if needs_explaining(outcome):
                return False
            if passed_count(outcome) == 0:
                sys.exit(f"`{name}` has no test whose name contains {' or '.join(filters)}")
    finally:
        for process in load:
            process.terminate()
    return True


def print_suites(title: str, suites: Iterable[Suite]) -> None:
    for line in report.section(title, [f"{suite.name:<12} {suite.about}" for suite in suites]):
        print(line)


def seed_of_test_all(memory: Memory, resume: bool) -> str:
    """Draws and records the seed of the property tests, or continues with the seed of the run that is resumed."""
    earlier = memory.seed() if resume else None
    seed = os.environ.get("PROPTEST_RNG_SEED") or earlier or str(random.getrandbits(63))
    if seed != earlier:
        memory.begin_test_all(seed)
    return seed


def test_all(cache: Path, options: Options, suites: Sequence[Suite]) -> bool:
    # These would reach the targets that the suites call, and change which tests and programs those run.
    for name in ("ARGS", "MAKEFLAGS", "PROFILE", "THALWEG_BIN"):
        os.environ.pop(name, None)
    os.environ["CI"] = "1"
    os.environ["PROPTEST_RNG_SEED"] = seed_of_test_all(Memory(cache / "tests"), options.resume)
    print(f"Property tests use PROPTEST_RNG_SEED={os.environ['PROPTEST_RNG_SEED']}")
    os.environ.update(conda.seaweedfs(cache / "conda", os.environ))
    os.environ.update(conda.terraform(cache / "conda", os.environ))
    conda.install(cache / "conda", "kubernetes", os.environ["PATH"])
    commit = inputs.clean_commit()
    run = Run(cache / "tests", options)
    if not run.test(suites):
        print("`make test-all RESUME=1` runs the jobs that have not passed, and those whose inputs have changed.")
        return False
    if left := [suite for suite in BY_NAME.values() if suite not in suites]:
        print_suites("The selected suites have passed. These are left for `make test-all RESUME=1`:", left)
    else:
        is_flaky = bool(run.progress and run.progress.passed_only_when_resumed())
        print(report.test_all_passed(commit if commit == inputs.clean_commit() else None, options.node, is_flaky))
    return True


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/tests", description=__doc__)
    parser.add_argument(
        "--at-once", type=int, default=pool.AT_ONCE_MAX, metavar="JOBS", help="the most jobs that run side by side"
    )
    parser.set_defaults(began=None, resume=False, optimised=False, suites=(), jobs=())
    commands = parser.add_subparsers(dest="command")
    test = commands.add_parser("test", help="the log and every API of the node (the default)")
    test.add_argument("--suites", nargs="+", choices=BY_NAME, default=(), help="these suites instead")
    test.add_argument(
        "--jobs", nargs="+", default=(), help="only these programs or tests, as in raft or system::backup"
    )
    test.add_argument("--optimised", action="store_true", help="further suites use the optimised build")
    everything = commands.add_parser("all", help="that and every suite; a skip or a retry is a failure")
    everything.add_argument("--resume", action="store_true", help="skip the jobs that have passed with the same inputs")
    everything.add_argument("--suites", nargs="+", choices=BY_NAME, default=BY_NAME, help="only these suites")
    commands.add_parser("list", help="list the suites")
    gate = commands.add_parser("gate", help="the stages of the gate that follow `make verify`")
    gate.add_argument("--began", type=float, default=time.time(), metavar="UNIX_SECONDS")
    unsteady = commands.add_parser("unsteady", help="repeat a test program under load until it fails")
    unsteady.add_argument("--minutes", type=float, default=30)
    unsteady.add_argument("program")
    unsteady.add_argument("filters", nargs="*", help="parts of the names of its tests")
    return parser.parse_args()


def main(asked: argparse.Namespace) -> bool:
    cache = Path(os.environ["THALWEG_CACHE"]).absolute()
    if os.environ.get("THALWEG_BIN"):
        # The jobs run in other folders.
        os.environ["THALWEG_BIN"] = str(Path(os.environ["THALWEG_BIN"]).absolute())
    options = Options(
        at_once=asked.at_once,
        gate_began=asked.began,
        is_test_all=asked.command == "all",
        resume=asked.resume,
        optimised=asked.optimised or asked.command == "all",
        node=os.environ.get("THALWEG_BIN", ""),
        only=tuple(asked.jobs),
    )
    if options.is_test_all:
        return test_all(cache, options, named(asked.suites))
    os.environ["PROPTEST_RNG_SEED"] = os.environ.get("PROPTEST_RNG_SEED") or cargo.fixed_seed()
    run = Run(cache / "tests", options)
    match asked.command:
        case "list":
            print(*(f"{suite.name:<12} {suite.about}" for suite in BY_NAME.values()), sep="\n")
            return True
        case "unsteady":
            return repeat_under_load(asked.program, asked.filters, asked.minutes, run)
        case "gate":
            suites = list(GATE)
        case _:
            suites = named(asked.suites) or list(MAKE_TEST)
    if NODE in suites and os.environ.get("CI"):
        os.environ.update(conda.seaweedfs(cache / "conda", os.environ))
    passed = run.test(suites)
    if suites == list(MAKE_TEST) and not asked.jobs:
        print_suites("Left out; `make test-all` runs these too, and `make test SUITES=name` one of them:", SUITES)
    return passed


if __name__ == "__main__":
    # As an exception, so that the pool ends its processes.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        sys.exit(0 if main(arguments()) else 1)
    except subprocess.CalledProcessError as error:
        sys.exit(f".ci/tests: `{' '.join(error.cmd[:2])}` has failed; its errors are above")
    except FileNotFoundError as error:
        sys.exit(f".ci/tests: {error}")
