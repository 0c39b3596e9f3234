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
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import cargo
import conda
import plan
import pool
import report
from jobs import Job, Outcome, flaky_tests, passed_count, remarks, repetition, skips, what_failed
from memory import Memory, subject_hash
from suites import LOG, MAKE_TEST, NODE, SUITES, Suite

# If more tests fail, something is broken, and repeating them would only take time.
REPEATED_MAX = 8
# The gate must end within 90 minutes. Each suite has its own limits, and retries stop at this minute.
GATE_RETRIES_MINUTES = 88
BY_NAME = {suite.name: suite for suite in (*MAKE_TEST, *SUITES)}


@dataclass(frozen=True)
class Options:
    """How a run differs from `make test`."""

    at_once: int = pool.AT_ONCE
    # The Unix time from which the limits of the gate count. Other runs have no limits.
    gate_began: float = math.inf
    # In `make test-all`, a retry or a skip is a failure, and the run can be resumed.
    is_test_all: bool = False
    resume: bool = False
    # The names of the jobs or programs to run; all if there are none.
    only: tuple[str, ...] = ()


class Run:
    """One call of the runner, in the root of a checkout."""

    def __init__(self, cache: Path, options: Options) -> None:
        self.options = options
        self.memory = Memory(cache)
        self.logs = cache / "logs"
        # Before anything runs: a file that changes meanwhile has not been tested.
        self.hashes = {suite.name: subject_hash(Path(), subject_of(suite)) for suite in BY_NAME.values()}
        self.commit = current_commit() if options.is_test_all else ""
        # The jobs that have not passed in this run so far.
        self.pending: list[Job] = []
        self.out_of_time: set[str] = set()
        self.finished: set[str] = set()
        self.first: list[Outcome] = []
        self.again: list[Outcome] = []

    def test(self, suites: Sequence[Suite]) -> bool:
        """Returns whether the run has passed."""
        earlier = self.begin()
        stages = []
        for stage in plan.stages(suites):
            if in_time := [suite for suite in stage if self.may_start(suite)]:
                stages.append(self.test_stage(in_time, earlier))
                print(f"<== {stages[-1]}")
            if self.failed() and math.isfinite(self.options.gate_began):
                break
        if earlier:
            print(f"{len(earlier)} jobs were not run again. They passed at {', '.join(sorted(set(earlier.values())))}.")
        return self.conclude(stages)

    def test_stage(self, suites: Sequence[Suite], earlier: Collection[str]) -> report.Stage:
        names = [suite.name for suite in suites]
        print("==>", *names)
        began = time.monotonic()
        self.pending = plan.in_order(build_jobs(suites, self.options.only), self.memory.seconds())
        built = time.monotonic()
        jobs = [job for job in self.pending if job.title not in earlier]
        deadline = self.gate_minute(min(suite.stop_at_minutes for suite in suites))
        first = self.attempt(self.in_turn(jobs, suites), deadline)
        again = self.repeat([outcome for outcome in first if outcome.failed])
        self.first += first
        self.again += again
        self.finished |= set(names) - {job.suite for job in self.pending if job.title not in earlier}
        if any(outcome.job.suite in names for outcome in self.failed()):
            verdict = "FAILED"
        else:
            verdict = "ok" if self.out_of_time.isdisjoint(names) else "NOT FINISHED"
        return report.Stage(
            name=names[0] if len(names) == 1 else f"{len(names)} suites",
            verdict=verdict,
            passed_count=sum(map(passed_count, (*first, *again))),
            build_seconds=built - began,
            run_seconds=time.monotonic() - built,
        )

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
            f"The output of each program is in {self.logs}",
            sep="\n",
        )
        print_suites("NOT FINISHED for lack of time:", named(sorted(self.out_of_time)))
        ran = {name for one in self.first for name in (one.job.name, plan.program_of(one.job.name))}
        if unknown := set(self.options.only) - ran:
            print(f"FAILED: these suites have no job called {', '.join(sorted(unknown))}. Name its suite in SUITES.")
            return False
        if self.options.is_test_all and (flaky or any(map(skips, (*self.first, *self.again)))):
            print("FAILED: `make test-all` accepts no retry and no skip.")
            return False
        return not self.failed()

    def begin(self) -> dict[str, str]:
        """Discards the previous run unless this one resumes it. Returns the progress to resume from."""
        if not self.options.resume:
            shutil.rmtree(self.logs, ignore_errors=True)
            if self.options.is_test_all:
                self.memory.forget_progress()
        (self.logs / "repeated").mkdir(parents=True, exist_ok=True)
        return self.memory.progress() if self.options.resume else {}

    def gate_minute(self, minutes: float) -> float:
        return self.options.gate_began + minutes * 60

    def may_start(self, suite: Suite) -> bool:
        if time.time() > self.gate_minute(suite.start_within_minutes):
            self.out_of_time.add(suite.name)
        return suite.name not in self.out_of_time

    def in_turn(self, jobs: Sequence[Job], suites: Sequence[Suite]) -> Iterator[Job]:
        """The pool asks for a job when it can start one, so the time is checked when a suite would begin."""
        for suite in suites:
            if any(job.suite == suite.name for job in jobs) and self.may_start(suite):
                install(suite.tools)
                yield from (job for job in jobs if job.suite == suite.name)

    def attempt(self, jobs: Iterable[Job], deadline: float) -> list[Outcome]:
        """Runs each job once, and stores each result immediately, so that an interruption loses none."""
        outcomes = []
        with contextlib.closing(pool.run(jobs, self.logs, self.options.at_once, deadline)) as ending:
            for outcome in ending:
                print(report.ended(outcome))
                outcomes.append(outcome)
                if outcome.passed:
                    self.memory.note_seconds(outcome.job.title, outcome.seconds)
                    self.note_pass(outcome, outcome)
                elif outcome.failed:
                    self.memory.note_failure(outcome.job.suite)
                else:
                    self.out_of_time.add(outcome.job.suite)
        return outcomes

    def repeat(self, failures: Sequence[Outcome]) -> list[Outcome]:
        """Returns the outcomes of the retries."""
        if sum(len(what_failed(outcome)) for outcome in failures) > REPEATED_MAX:
            return []
        again = []
        for failure in failures:
            if job := repetition(failure):
                print("once more, alone:", ", ".join(what_failed(failure)))
                [outcome] = pool.run([job], self.logs / "repeated", deadline=self.gate_minute(GATE_RETRIES_MINUTES))
                print(report.ended(outcome))
                again.append(outcome)
                if outcome.passed:
                    self.note_pass(failure, outcome)
        return again

    def note_pass(self, first: Outcome, last: Outcome) -> None:
        """Notes that a job has passed in its last attempt. A suite has passed once all its jobs have, in this run."""
        job = first.job
        # With CI set, a missing tool fails. What tests leave out even then must not keep a suite due for ever.
        has_skips = skips(first) or skips(last)
        if has_skips and not os.environ.get("CI"):
            return
        if self.options.is_test_all:
            if has_skips or flaky_tests(first, last):
                return
            self.memory.note_progress(job.title, self.commit)
        self.pending.remove(job)
        if not self.options.only and all(other.suite != job.suite for other in self.pending):
            self.memory.note_pass(job.suite, plan.Pass(self.hashes[job.suite], time.time()))

    def due(self) -> dict[str, str]:
        return plan.due(SUITES, self.hashes, self.memory.passes())


def named(names: Iterable[str]) -> list[Suite]:
    return [BY_NAME[name] for name in dict.fromkeys(names)]


def subject_of(suite: Suite) -> list[str]:
    return [*suite.subject, *cargo.workspace().sources(suite.subject_packages)]


def property_seed(is_test_all: bool) -> str:
    """One seed for the whole run, so that a retry tries the same cases."""
    return os.environ.get("PROPTEST_RNG_SEED") or (str(random.getrandbits(63)) if is_test_all else cargo.fixed_seed())


def current_commit() -> str:
    return subprocess.getoutput("git describe --always --dirty 2> /dev/null") or "an unknown commit"


def known_flaky() -> set[str]:
    lines = map(str.strip, Path(report.FLAKY_LIST).read_text().splitlines())
    return {line for line in lines if line and not line.startswith("#")}


def install(tools: Sequence[str]) -> None:
    if tools:
        subprocess.run((".ci/setup", "--with", *tools), check=True)


def build_jobs(suites: Sequence[Suite], only: Sequence[str]) -> list[Job]:
    """Builds the programs that these suites run, and returns their jobs."""
    workspace = cargo.workspace()
    programs = list(dict.fromkeys(program for suite in suites for program in plan.programs_of(suite, workspace)))
    programs = [program for program in programs if not only or program.name in map(plan.program_of, only)]
    jobs = [replace(command, suite=suite.name) for suite in suites for command in suite.commands]
    for program, job in zip(programs, cargo.build(programs), strict=True):
        jobs += divided(replace(job, suite=LOG.name if workspace.is_of_log(program) else NODE.name))
    jobs = [job for job in jobs if BY_NAME[job.suite] in suites]
    return [job for job in jobs if not only or job.name in only or plan.program_of(job.name) in only]


def divided(program: Job) -> list[Job]:
    if program.name not in plan.named_tests():
        return [program]
    tests = cargo.tests_of(program)
    if unknown := plan.names_without_a_test(program.name, tests):
        sys.exit(f".ci/runner/suites.py names tests that `{program.name}` does not have: {', '.join(unknown)}")
    return plan.divide(program, tests)


def repeat_under_load(name: str, filters: Sequence[str], minutes: float, logs: Path) -> bool:
    """Repeats a program until it fails, while twice as many other processes want the processor as there are cores."""
    programs = {program.name: program for program in cargo.workspace().programs}
    if name not in programs:
        sys.exit(f"no test program is called `{name}`; there are: {', '.join(sorted(programs))}")
    [program] = cargo.build([programs[name]])
    logs.mkdir(exist_ok=True)
    busy = ("timeout", f"{minutes}m", "sh", "-c", "while :; do :; done")
    load = [subprocess.Popen(busy) for _ in range(2 * (os.cpu_count() or 1))]
    try:
        while load[0].poll() is None:
            [outcome] = pool.run([replace(program, command=(*program.command, *filters))], logs)
            print(report.ended(outcome), *remarks(outcome, "repeated"), sep="\n")
            if not outcome.passed or remarks(outcome, "repeated"):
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


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/tests", description=__doc__)
    parser.add_argument(
        "--at-once", type=int, default=pool.AT_ONCE, metavar="JOBS", help="how many jobs run side by side"
    )
    parser.set_defaults(began=math.inf, resume=False, suites=(), jobs=())
    commands = parser.add_subparsers(dest="command")
    test = commands.add_parser("test", help="the log and every API of the node (the default)")
    test.add_argument("--suites", nargs="+", choices=BY_NAME, default=(), help="these suites instead")
    test.add_argument("--jobs", nargs="+", default=(), help="only these jobs or programs, such as raft or system:log")
    everything = commands.add_parser("all", help="that and every suite; a skip or a retry is a failure")
    everything.add_argument("--resume", action="store_true", help="skip the jobs that passed in the previous run")
    everything.add_argument("--suites", nargs="+", choices=BY_NAME, default=BY_NAME, help="`make test` and these")
    commands.add_parser("list", help="list the suites, and say which are due")
    commands.add_parser("due", help="the suites that are due")
    gate = commands.add_parser("gate", help="`make test` and the suites that are due, within the gate's time limits")
    gate.add_argument("--began", type=float, default=time.time(), metavar="UNIX_SECONDS")
    unsteady = commands.add_parser("unsteady", help="repeat a test program under load until it fails")
    unsteady.add_argument("--minutes", type=float, default=30)
    unsteady.add_argument("program")
    unsteady.add_argument("filters", nargs="*", help="parts of the names of its tests")
    return parser.parse_args()


def main(asked: argparse.Namespace) -> bool:
    cache = Path(os.environ["THALWEG_CACHE"]).absolute()
    is_test_all = asked.command == "all"
    options = Options(asked.at_once, asked.began, is_test_all=is_test_all, resume=asked.resume, only=tuple(asked.jobs))
    os.environ["PROPTEST_RNG_SEED"] = property_seed(is_test_all)
    run = Run(cache / "tests", options)
    match asked.command:
        case "list":
            due = run.due()
            for suite in BY_NAME.values():
                print(f"{suite.name:<12} {suite.about}" + (f" (due: {due[suite.name]})" if suite.name in due else ""))
            return True
        case "unsteady":
            return repeat_under_load(asked.program, asked.filters, asked.minutes, run.logs)
        case "all":
            os.environ["CI"] = "1"
            os.environ.update(conda.seaweedfs(cache / "conda", os.environ))
            os.environ.update(conda.terraform(cache / "conda", os.environ))
            conda.install(cache / "conda", "kubernetes", os.environ["PATH"])
            print(f"Property tests use PROPTEST_RNG_SEED={os.environ['PROPTEST_RNG_SEED']}")
            passed = run.test([*MAKE_TEST, *named(asked.suites)])
            print_suites("Left for `make test-all RESUME=1`:", named(one for one in BY_NAME if one not in run.finished))
            return passed
        case "due" | "gate":
            due = run.due()
            print(*(f"{name} is due: {reason}" for name, reason in due.items()), sep="\n")
            suites = [*(MAKE_TEST if asked.command == "gate" else ()), *named(due)]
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
