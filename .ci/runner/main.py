"""Runs the tests of `make test`, further suites, or both. docs/internals/testing.md explains the tiers."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import cargo
import conda
import plan
import pool
import report
from jobs import Job, Outcome, passed_count, remarks, repetition, what_failed
from memory import Memory, subject_hash
from suites import SUITES, TOOLS_OF_MAKE_TEST, Suite

# If more tests fail, something is broken, and repeating them would only take time.
REPEATED_MAX = 8
BY_NAME = {suite.name: suite for suite in SUITES}


class Run:
    """One call of the runner, in the root of a checkout."""

    def __init__(self, cache: Path) -> None:
        self.memory = Memory(cache)
        self.logs = cache / "logs"
        # Before anything runs: a file that changes meanwhile has not been tested.
        self.hashes = {suite.name: subject_hash(Path(), suite.subject) for suite in SUITES}
        self.left_due: list[Suite] = []

    def test(self, with_make_test: bool, suites: Sequence[Suite], gate_began: float | None = None) -> bool:
        """Returns whether everything has passed, at the latest when it was repeated."""
        if with_make_test:
            install(TOOLS_OF_MAKE_TEST)
        shutil.rmtree(self.logs, ignore_errors=True)
        (self.logs / "repeated").mkdir(parents=True)
        jobs = plan.longest_first(all_jobs(), self.memory.seconds())
        first = []
        for outcome in pool.run(self.in_turn(jobs, with_make_test, suites, gate_began), self.logs):
            print(report.ended(outcome))
            first.append(outcome)
            if outcome.passed:
                self.memory.note_seconds(outcome.job.title, outcome.seconds)
        again, failed = self.repeat([outcome for outcome in first if not outcome.passed])
        for name in {outcome.job.suite for outcome in first} - {""}:
            skipped = any(remarks(one, "not tested") for one in first if one.job.suite == name)
            if any(outcome.job.suite == name for outcome in failed):
                self.memory.note_failure(name)
            # With CI set, a missing tool fails. What tests leave out even then must not keep a suite due for ever.
            elif not skipped or os.environ.get("CI"):
                self.memory.note_pass(name, plan.Pass(self.hashes[name], time.time()))
        print(*report.slowest(first), *report.summary(first, again, failed), sep="\n")
        print(f"The output of each program is in {self.logs}")
        return not failed

    def in_turn(
        self, jobs: Sequence[Job], with_make_test: bool, suites: Sequence[Suite], gate_began: float | None
    ) -> Iterator[Job]:
        """The pool asks for a job when it can start one, so the time is checked when a suite would begin."""
        if with_make_test:
            yield from (job for job in jobs if not job.suite)
        for suite in suites:
            if gate_began is not None and time.time() - gate_began > suite.start_within_minutes * 60:
                self.left_due.append(suite)
            else:
                install(suite.tools)
                yield from (job for job in jobs if job.suite == suite.name)

    def repeat(self, failures: Sequence[Outcome]) -> tuple[list[Outcome], list[Outcome]]:
        """Returns the repetitions, and what has failed for good."""
        if sum(len(what_failed(outcome)) for outcome in failures) > REPEATED_MAX:
            return [], list(failures)
        again, failed = [], []
        for failure in failures:
            job = repetition(failure)
            if job is None:
                failed.append(failure)
                continue
            print("once more, alone:", ", ".join(what_failed(failure)))
            [outcome] = pool.run([job], self.logs / "repeated")
            print(report.ended(outcome))
            again.append(outcome)
            if not outcome.passed:
                failed.append(outcome)
        return again, failed

    def due(self) -> dict[str, str]:
        return plan.due(SUITES, self.hashes, self.memory.passes())


def install(tools: Sequence[str]) -> None:
    if tools:
        subprocess.run((".ci/setup", "--with", *tools), check=True)


def all_jobs() -> list[Job]:
    built = cargo.build()
    named = {program for suite in SUITES for program in suite.tests}
    listed = {program.name: cargo.tests_of(program) for program in built if program.name in named}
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
    commands = parser.add_subparsers(dest="command")
    commands.add_parser("test", help="the log and every API of the node (the default)")
    commands.add_parser("all", help="that and every suite; a missing tool is a failure")
    commands.add_parser("list", help="list the suites, and say which are due")
    commands.add_parser("suites", help="the named suites").add_argument("names", nargs="+", choices=BY_NAME)
    due = commands.add_parser("due", help="the suites that are due")
    due.add_argument("--gate-began", type=float, metavar="UNIX_SECONDS", help="start none late in the gate")
    unsteady = commands.add_parser("unsteady", help="repeat a test program under load until it fails")
    unsteady.add_argument("--minutes", type=float, default=30)
    unsteady.add_argument("program")
    unsteady.add_argument("filters", nargs="*", help="parts of the names of its tests")
    return parser.parse_args()


def main(asked: argparse.Namespace) -> bool:
    cache = Path(os.environ["THALWEG_CACHE"]).absolute()
    run = Run(cache / "tests")
    match asked.command:
        case "list":
            due = run.due()
            for suite in SUITES:
                print(f"{suite.name:<12} {suite.about}" + (f" (due: {due[suite.name]})" if suite.name in due else ""))
            return True
        case "unsteady":
            return repeat_under_load(asked.program, asked.filters, asked.minutes, run.logs)
        case "all":
            os.environ.update(conda.provide(cache / "conda", os.environ), CI="1")
            return run.test(with_make_test=True, suites=SUITES)
        case "suites":
            return run.test(with_make_test=False, suites=[BY_NAME[name] for name in dict.fromkeys(asked.names)])
        case "due":
            due = run.due()
            print(*(f"{name} is due: {reason}" for name, reason in due.items()), sep="\n")
            passed = run.test(with_make_test=False, suites=[BY_NAME[name] for name in due], gate_began=asked.gate_began)
            print_suites("Not started for lack of time, and still due:", run.left_due)
            return passed
        case _:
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
