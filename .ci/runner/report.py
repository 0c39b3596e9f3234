"""The lines that a run prints. Pure."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from jobs import Outcome, names_one_test, panics, passed_count, remarks, skips, what_failed

SLOWEST_SHOWN = 20
FLAKY_LIST = ".ci/flaky-tests.txt"


@dataclass(frozen=True)
class Stage:
    """The result of suites that were built together."""

    name: str
    verdict: str
    passed_count: int
    build_seconds: float
    run_seconds: float
    cpu_seconds: float

    def __str__(self) -> str:
        times = (
            f"built in {self.build_seconds:.0f} s, ran in {self.run_seconds:.0f} s with {self.cpu_seconds:.0f} s of CPU"
        )
        return f"{self.name}: {self.verdict}, {times}" + (f", {self.passed_count} passed" if self.passed_count else "")


def ended(outcome: Outcome) -> str:
    """One line for a job that has passed, and all its output if it has failed."""
    count = passed_count(outcome)
    line = f"{outcome.seconds:6.1f} s  {outcome.job.title}" + (f", {count} passed" if count > 1 else "")
    if skips(outcome):
        line += ", with skips"
    if outcome.failed:
        return f"{outcome.output}\nFAILED {line}"
    return f"ok     {line}" if outcome.passed else f"halted {line}"


def slowest(outcomes: Sequence[Outcome]) -> list[str]:
    longest = sorted(outcomes, key=lambda outcome: outcome.seconds, reverse=True)[:SLOWEST_SHOWN]
    rows = [f"{one.seconds:5.0f} s, {one.cpu_seconds:5.0f} s of CPU  {one.job.title}" for one in longest]
    return section("The slowest:", rows)


def summary(first: Sequence[Outcome], again: Sequence[Outcome], failed: Sequence[Outcome]) -> list[str]:
    """`again` has the repetitions, and `failed` what has failed for good."""
    everything = [*first, *again]
    failures = [text for outcome in failed for text in what_failed(outcome)]
    repeated_jobs = {outcome.job.title for outcome in again}
    repeated = [text for one in first if one.job.title in repeated_jobs for text in what_failed(one)]
    repeated += [text for outcome in everything for text in remarks(outcome, "repeated")]
    skipped = [text for outcome in everything for text in skips(outcome)]
    return [
        *section("Why tests failed:", [line for one in everything if one.failed for line in panics(one.output)]),
        *section("Repeated:", repeated),
        *section("Not tested:", list(dict.fromkeys(skipped))),
        *section("FAILED:", failures),
        "",
        *([] if repeated else ["No test was repeated."]),
        f"{sum(map(passed_count, everything))} passed, {len(failures)} failed",
    ]


def flakes(flaky: Sequence[str], listed: Collection[str]) -> list[str]:
    """`flaky` has the tests that needed a retry in this run, and `listed` the entries of the committed list."""
    new = [test for test in flaky if test not in listed and names_one_test(test)]
    unnamed = [job for job in flaky if not names_one_test(job)]
    return [
        *section(f"FLAKY: these tests needed a retry. Add these lines to {FLAKY_LIST}, and commit it:", new),
        *section(
            "FLAKY: these jobs needed a retry, but their output names no test. Find it in the kept logs:", unnamed
        ),
        *section(f"Known flaky tests, which {FLAKY_LIST} lists until they are fixed:", sorted(listed)),
    ]


def test_all_passed(commit: str | None, node: str, is_flaky: bool) -> str:
    """The last line of a complete run. `commit` is the one that the checkout matched before and after it."""
    subject = f"commit {commit}" if commit else "a checkout that differs from its commit or has changed meanwhile"
    line = f"`make test-all` has passed on {subject}" + (f", with {node} as the optimised node" if node else "")
    return line + (", but the FLAKY jobs above passed only after it was resumed." if is_flaky else ".")


def section(title: str, lines: Sequence[str]) -> list[str]:
    return ["", title, *(f"  {line}" for line in lines)] if lines else []
