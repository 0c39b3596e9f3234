"""Runs the tests of `make test`, further suites, or both. docs/internals/testing.md explains the tiers."""

import argparse
import contextlib
import math
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import cargo
import conda
import plan
import pool
import report
from jobs import Job, Outcome, flaky_tests, passed_count, remarks, repetition, what_failed
from memory import Memory, subject_hash
from suites import SUITES, TIMED, TOOLS_OF_MAKE_TEST, Suite

# If more tests fail, something is broken, and repeating them would only take time.
REPEATED_MAX = 8
# The gate must end within 90 minutes. It stops the suites that still run after this many, and then the retries.
GATE_SUITES_MINUTES = 78
GATE_RETRIES_MINUTES = 86
BY_NAME = {suite.name: suite for suite in SUITES}


@dataclass(frozen=True)
class Options:
    """How a run differs from `make test`."""

    at_once: int = pool.AT_ONCE
    # The Unix time from which the limits of the gate count. Other runs have no limits.
    gate_began: float = math.inf
    # In `make test-all`, a retry is a failure, and the run can be resumed.
    is_test_all: bool = False
    resume: bool = False


class Run:
    """One call of the runner, in the root of a checkout."""

    def __init__(self, cache: Path, options: Options) -> None:
        self.options = options
        self.memory = Memory(cache)
        self.logs = cache / "logs"
        # Before anything runs: a file that changes meanwhile has not been tested.
        self.hashes = {suite.name: subject_hash(Path(), suite.subject) for suite in SUITES}
        self.commit = current_commit() if options.is_test_all else ""
        # The jobs that have not passed in this run so far.
        self.pending: list[Job] = []
        self.left_due: set[str] = set()

    def test(self, with_make_test: bool, suites: Sequence[Suite]) -> bool:
        """Returns whether the run has passed."""
        if with_make_test:
            install(TOOLS_OF_MAKE_TEST)
        earlier = self.begin()
        self.pending = plan.longest_first(all_jobs(), self.memory.seconds())
        jobs = [job for job in self.pending if job.title not in earlier]
        first = self.attempt(self.in_turn(jobs, with_make_test, suites))
        again = self.repeat([outcome for outcome in first if outcome.failed])
        last = {outcome.job.title: outcome for outcome in (*first, *again)}
        failed = [last[one.job.title] for one in first if one.failed and not last[one.job.title].passed]
        flaky = [test for one in first for test in flaky_tests(one, last[one.job.title])]
        print(
            *report.slowest(first),
            *report.summary(first, again, failed),
            *report.flakes(flaky, known_flaky()),
            sep="\n",
        )
        if earlier:
            print(f"{len(earlier)} jobs were not run again. They passed at {', '.join(sorted(set(earlier.values())))}.")
        print(f"The output of each program is in {self.logs}")
        if flaky and self.options.is_test_all:
            print("FAILED: `make test-all` accepts no retry.")
            return False
        return not failed

    def begin(self) -> dict[str, str]:
        """Discards the previous run unless this one resumes it. Returns the progress to resume from."""
        if not self.options.resume:
            shutil.rmtree(self.logs, ignore_errors=True)
            if self.options.is_test_all:
                self.memory.forget_progress()
        (self.logs / "repeated").mkdir(parents=True, exist_ok=True)
        return self.memory.progress() if self.options.resume else {}

    def gate_minute(self, minutes: int) -> float:
        return self.options.gate_began + minutes * 60

    def in_turn(self, jobs: Sequence[Job], with_make_test: bool, suites: Sequence[Suite]) -> Iterator[Job]:
        """The pool asks for a job when it can start one, so the time is checked when a suite would begin."""
        if with_make_test:
            yield from (job for job in jobs if not job.suite)
        for suite in suites:
            if time.time() > self.gate_minute(suite.start_within_minutes):
                self.left_due.add(suite.name)
            else:
                install(suite.tools)
                yield from (job for job in jobs if job.suite == suite.name)

    def attempt(self, jobs: Iterable[Job]) -> list[Outcome]:
        """Runs each job once, and stores each result immediately, so that an interruption loses none."""
        outcomes = []
        deadline = self.gate_minute(GATE_SUITES_MINUTES)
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
                    self.left_due.add(outcome.job.suite)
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
        if remarks(first, "not tested") and not os.environ.get("CI"):
            return
        if self.options.is_test_all:
            if flaky_tests(first, last):
                return
            self.memory.note_progress(job.title, self.commit)
        self.pending.remove(job)
        if job.suite and all(other.suite != job.suite for other in self.pending):
            self.memory.note_pass(job.suite, plan.Pass(self.hashes[job.suite], time.time()))

    def unfinished(self) -> set[str]:
        """The suites with a job that `make test-all` has not passed yet."""
        progress = self.memory.progress()
        return {job.suite for job in self.pending if job.title not in progress}

    def due(self) -> dict[str, str]:
        return plan.due(SUITES, self.hashes, self.memory.passes())


def named(names: Iterable[str]) -> list[Suite]:
    return [BY_NAME[name] for name in dict.fromkeys(names)]


def current_commit() -> str:
    return subprocess.getoutput("git describe --always --dirty 2> /dev/null") or "an unknown commit"


def known_flaky() -> set[str]:
    lines = map(str.strip, Path(report.FLAKY_LIST).read_text().splitlines())
    return {line for line in lines if line and not line.startswith("#")}


def install(tools: Sequence[str]) -> None:
    if tools:
        subprocess.run((".ci/setup", "--with", *tools), check=True)


def all_jobs() -> list[Job]:
    built = cargo.build()
    divided = {*TIMED, *(program for suite in SUITES for program in suite.tests)}
    listed = {program.name: cargo.tests_of(program) for program in built if program.name in divided}
    if unknown := plan.names_without_a_test(listed, SUITES):
        sys.exit(f".ci/runner/suites.py names tests that do not exist: {', '.join(unknown)}")
    return plan.divide(built, listed, SUITES)


def repeat_under_load(name: str, filters: Sequence[str], minutes: float, logs: Path) -> bool:
    """Repeats a program until it fails, while twice as many other processes want the processor as there are cores."""
    built = cargo.build()
    program = next((job for job in built if job.name == name), None)
    if program is None:
        sys.exit(f"no test program is called `{name}`; there are: {', '.join(job.name for job in built)}")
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
    parser.set_defaults(gate_began=math.inf, resume=False)
    commands = parser.add_subparsers(dest="command")
    commands.add_parser("test", help="the log and every API of the node (the default)")
    everything = commands.add_parser("all", help="that and every suite; a missing tool or a retry is a failure")
    everything.add_argument("--resume", action="store_true", help="skip the jobs that passed in the previous run")
    everything.add_argument("--suites", nargs="+", choices=BY_NAME, default=BY_NAME, help="only these, in this order")
    commands.add_parser("list", help="list the suites, and say which are due")
    commands.add_parser("suites", help="the named suites").add_argument("names", nargs="+", choices=BY_NAME)
    due = commands.add_parser("due", help="the suites that are due")
    due.add_argument(
        "--gate-began", type=float, default=math.inf, metavar="UNIX_SECONDS", help="apply the gate's time limits"
    )
    unsteady = commands.add_parser("unsteady", help="repeat a test program under load until it fails")
    unsteady.add_argument("--minutes", type=float, default=30)
    unsteady.add_argument("program")
    unsteady.add_argument("filters", nargs="*", help="parts of the names of its tests")
    return parser.parse_args()


def main(asked: argparse.Namespace) -> bool:
    cache = Path(os.environ["THALWEG_CACHE"]).absolute()
    options = Options(asked.at_once, asked.gate_began, is_test_all=asked.command == "all", resume=asked.resume)
    run = Run(cache / "tests", options)
    match asked.command:
        case "list":
            due = run.due()
            for suite in SUITES:
                print(f"{suite.name:<12} {suite.about}" + (f" (due: {due[suite.name]})" if suite.name in due else ""))
            return True
        case "unsteady":
            return repeat_under_load(asked.program, asked.filters, asked.minutes, run.logs)
        case "all":
            os.environ["CI"] = "1"
            os.environ.update(conda.seaweedfs(cache / "conda", os.environ))
            os.environ.update(conda.terraform(cache / "conda", os.environ))
            conda.install(cache / "conda", "kubernetes", os.environ["PATH"])
            passed = run.test(with_make_test=True, suites=named(asked.suites))
            print_suites("Left for `make test-all RESUME=1`:", (one for one in SUITES if one.name in run.unfinished()))
            return passed
        case "suites":
            return run.test(with_make_test=False, suites=named(asked.names))
        case "due":
            due = run.due()
            print(*(f"{name} is due: {reason}" for name, reason in due.items()), sep="\n")
            passed = run.test(with_make_test=False, suites=[BY_NAME[name] for name in due])
            print_suites(
                "Not finished for lack of time, and still due:", (one for one in SUITES if one.name in run.left_due)
            )
            return passed
        case _:
            if os.environ.get("CI"):
                os.environ.update(conda.seaweedfs(cache / "conda", os.environ))
            passed = run.test(with_make_test=True, suites=())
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
