"""What this machine remembers between runs, for all its clones: the costs of jobs, and the progress of `test-all`.

Holds: a file is replaced in one step, so a run that is killed at any moment leaves the old content or the new.
"""

import json
import os
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from jobs import Cost


@dataclass(frozen=True)
class Result:
    """How a job of `make test-all` has ended with the inputs that have this fingerprint."""

    fingerprint: str
    # It has passed without a retry or a skip.
    passed: bool
    # It has failed at least once, now or before the run was resumed.
    has_failed: bool


class Memory:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.costs_file = folder / "costs.json"
        self.progress_file = folder / "test-all.json"

    def costs(self) -> dict[str, Cost]:
        return {title: Cost(*seconds) for title, seconds in read(self.costs_file).items()}

    def note_cost(self, title: str, cost: Cost) -> None:
        write(self.costs_file, {**read(self.costs_file), title: [round(cost.seconds, 2), round(cost.cpu_seconds, 2)]})

    def begin_test_all(self, seed: str) -> None:
        write(self.progress_file, {"seed": seed, "results": {}})

    def seed(self) -> str | None:
        """The seed of the property tests in the latest `make test-all`."""
        return read(self.progress_file).get("seed")

    def results(self) -> dict[str, Result]:
        return {title: Result(**fields) for title, fields in read(self.progress_file).get("results", {}).items()}

    def note_result(self, title: str, result: Result) -> None:
        progress = read(self.progress_file)
        progress.setdefault("results", {})[title] = asdict(result)
        write(self.progress_file, progress)


def read(file: Path) -> dict[str, Any]:
    """Without the file, every job runs, perhaps in another order. So a damaged file counts as missing."""
    try:
        return dict(json.loads(file.read_text()))
    except FileNotFoundError, ValueError, TypeError:
        return {}


def write(file: Path, content: dict[str, Any]) -> None:
    new = file.with_suffix(f".{os.getpid()}")
    new.write_text(json.dumps(content, sort_keys=True))
    new.replace(file)
