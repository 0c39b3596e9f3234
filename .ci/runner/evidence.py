"""Keeps the output of a failed job, and the logs and data of its nodes, in a folder that no later run empties.

Holds: at most FAILURES_MAX failures are kept, each with at most FAILURE_BYTES_MAX of files besides its output.
"""

import os
import shutil
import stat
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from jobs import Outcome

FAILURES_MAX = 16
FAILURE_BYTES_MAX = 512 * 2**20
BLOCK_BYTES = 2**16


def keep(outcome: Outcome, target: Path, failures: Path) -> Path:
    """Returns the new folder below `failures`. `target` is Cargo's target folder, where some jobs write results."""
    failures.mkdir(parents=True, exist_ok=True)
    for oldest in sorted(failures.iterdir(), reverse=True)[FAILURES_MAX - 1 :]:
        shutil.rmtree(oldest, ignore_errors=True)
    prefix = f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime())}-{outcome.job.file_name}-"
    folder = Path(tempfile.mkdtemp(prefix=prefix, dir=failures))
    (folder / "output.log").write_text(outcome.output)
    files = dict(files_of(outcome.scratch, folder / "tmp")) if outcome.scratch else {}
    if outcome.job.results:
        # The rest of that folder is from earlier runs.
        files.update(files_of(target / outcome.job.results, folder / "results", time.time() - outcome.seconds - 60))
    bytes_left = FAILURE_BYTES_MAX
    left_out = []
    for source in sorted(files, key=lambda file: (not is_log(file), file)):
        try:
            bytes_left -= copy(source, files[source], bytes_left)
        except OSError as error:
            files[source].unlink(missing_ok=True)
            left_out.append(f"{source}: {error}\n")
    if left_out:
        (folder / "left-out.txt").write_text("".join(left_out))
    return folder


def is_log(file: Path) -> bool:
    return "log" in file.name.lower() or file.suffix == ".txt"


def files_of(source: Path, destination: Path, changed_after: float = 0) -> Iterator[tuple[Path, Path]]:
    """Each regular file below `source`, with its place below `destination`."""
    for parent, _, names in os.walk(source):
        for file in (Path(parent, name) for name in names):
            try:
                status = file.lstat()
            except OSError:
                continue
            if stat.S_ISREG(status.st_mode) and status.st_mtime >= changed_after:
                yield file, destination / file.relative_to(source)


def copy(source: Path, destination: Path, bytes_max: int) -> int:
    """Returns the bytes written. Zeros become holes, because a node preallocates the segments of its log."""
    written = 0
    destination.parent.mkdir(parents=True, exist_ok=True)
    with source.open("rb") as reading, destination.open("wb") as writing:
        while block := reading.read(BLOCK_BYTES):
            if block == bytes(len(block)):
                writing.seek(len(block), os.SEEK_CUR)
            elif written + len(block) > bytes_max:
                raise OSError(f"the files of this failure exceed the maximum of {FAILURE_BYTES_MAX // 2**20} MiB")
            else:
                written += writing.write(block)
        writing.truncate()
    return written
