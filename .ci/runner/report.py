"""The lines that a run prints. Pure."""

from collections.abc import Sequence

from jobs import Outcome, panics, passed_count, remarks, what_failed

SLOWEST_SHOWN = 10


def ended(outcome: Outcome) -> str:
    """One line for a job that has passed, and all its output if it has failed."""
    count = passed_count(outcome)
    line = f"{outcome.job.title:<28} {outcome.seconds:5.0f} s" + (f" {count:5} passed" if count else "")
    return f"ok     {line}" if outcome.passed else f"{outcome.output}\nFAILED {line}"


def slowest(outcomes: Sequence[Outcome]) -> list[str]:
    longest = sorted(outcomes, key=lambda outcome: outcome.seconds, reverse=True)[:SLOWEST_SHOWN]
    rows = [f"{one.job.title:<28} {one.seconds:5.0f} s, {one.cpu_seconds:5.0f} s of processor time" for one in longest]
    return section("The slowest:", rows)


def summary(first: Sequence[Outcome], again: Sequence[Outcome], failed: Sequence[Outcome]) -> list[str]:
    """`again` has the repetitions, and `failed` what has failed for good."""
    everything = [*first, *again]
    failures = [text for outcome in failed for text in what_failed(outcome)]
    repeated_jobs = {outcome.job.title for outcome in again}
    repeated = [text for one in first if one.job.title in repeated_jobs for text in what_failed(one)]
    repeated += [text for outcome in everything for text in remarks(outcome, "repeated")]
    skipped = [text for outcome in everything for text in remarks(outcome, "not tested")]
    return [
        *section("Why tests failed:", [line for one in everything if not one.passed for line in panics(one.output)]),
        *section("Repeated, and so unsteady (`make unsteady NAME=program ARGS=test` looks for the cause):", repeated),
        *section("Not tested:", list(dict.fromkeys(skipped))),
        *section("FAILED:", failures),
        "",
        *([] if repeated else ["No test was repeated."]),
        f"{sum(map(passed_count, everything))} passed, {len(failures)} failed",
    ]


def section(title: str, lines: Sequence[str]) -> list[str]:
    return ["", title, *(f"  {line}" for line in lines)] if lines else []
