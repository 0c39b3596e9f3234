"""What this machine remembers between runs, for all its clones: job times, suite passes, and `test-all` progress."""

import hashlib
import json
import os
from collections.abc import Iterable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from plan import Pass

# What tools leave in a checkout.
NO_SOURCES = {"__pycache__", "node_modules", "target", ".mypy_cache", ".ruff_cache", ".pytest_cache"}


class Memory:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.times_file = folder / "times.json"
        self.passes_file = folder / "passes.json"
        self.progress_file = folder / "progress.json"

    def seconds(self) -> dict[str, float]:
        return read(self.times_file)

    def note_seconds(self, title: str, seconds: float) -> None:
        write(self.times_file, {**read(self.times_file), title: round(seconds, 1)})

    def passes(self) -> dict[str, Pass]:
        return {name: Pass(**fields) for name, fields in read(self.passes_file).items()}

    def note_pass(self, suite: str, last: Pass) -> None:
        write(self.passes_file, {**read(self.passes_file), suite: asdict(last)})

    def note_failure(self, suite: str) -> None:
        """The suite is due from now on, even if its subject is as it was at its last pass."""
        write(self.passes_file, {name: last for name, last in read(self.passes_file).items() if name != suite})

    def progress(self) -> dict[str, str]:
        """The jobs that have passed in the latest `make test-all`, each with the commit that it tested."""
        return read(self.progress_file)

    def note_progress(self, title: str, commit: str) -> None:
        write(self.progress_file, {**self.progress(), title: commit})

    def forget_progress(self) -> None:
        self.progress_file.unlink(missing_ok=True)


def read(file: Path) -> dict[str, Any]:
    """Without the file, all suites are due and jobs start in another order. So a damaged one counts as missing."""
    try:
        return dict(json.loads(file.read_text()))
    except (FileNotFoundError, ValueError, TypeError):
        return {}


def write(file: Path, content: dict[str, Any]) -> None:
    new = file.with_suffix(f".{os.getpid()}")
    new.write_text(json.dumps(content, indent=1, sort_keys=True))
    new.replace(file)


def subject_hash(root: Path, subject: Iterable[str]) -> str:
    """A hash of the names and contents of all files of a subject. It is the same in every clone."""
    digest = hashlib.sha256()
    for name in subject:
        top = root / name
        if not top.exists():
            raise FileNotFoundError(f"a subject in .ci/runner/suites.py names `{name}`, which does not exist")
        for path in sorted([top, *top.rglob("*")]):
            relative = path.relative_to(root)
            if path.is_file() and NO_SOURCES.isdisjoint(relative.parts):
                digest.update(f"{relative}\0".encode() + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()
