"""Runs jobs side by side, because most tests wait for timers or for other processes.

Holds: however the runner ends, no process of a job and none of its temporary files is left.
"""

import contextlib
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import guardian
from guardian import CLEANUP_SECONDS, POLL_SECONDS, signal_group
from jobs import Interruption, Job, Outcome

CORES = len(os.sched_getaffinity(0))
# This many jobs run at once whatever they cost, so that a job which needs every core, or a busy machine, stalls no run.
AT_ONCE_MIN = 2
AT_ONCE_MAX = 4 * CORES
# The part of the machine that jobs may use together. The rest absorbs bursts, in which starved nodes would look dead.
BUSY_MAX = 0.9
# The machine's load is measured over at least this time, and a measurement that took longer than the maximum is stale.
LOAD_SECONDS_MIN = 0.3
LOAD_SECONDS_MAX = 2.0
# The locks by which all tests on this machine reserve ports: see tests/support/ports.py.
PORT_LOCKS = "thalweg-ports"


@dataclass(frozen=True)
class Running:
    job: Job
    process: subprocess.Popen[bytes]
    # It stays open, because another run may delete the file.
    log: IO[bytes]
    scratch: Path
    began: float


class Load:
    """Measures the whole machine, which may be slower or busier than it was when the costs of jobs were recorded."""

    def __init__(self) -> None:
        self.since = time.monotonic()
        self.ticks = cpu_ticks()

    def has_room(self) -> bool:
        """Each measurement admits at most one job, so that clusters do not all start in the same moment."""
        seconds = time.monotonic() - self.since
        if seconds < LOAD_SECONDS_MIN:
            return False
        earlier = self.ticks
        self.since = time.monotonic()
        self.ticks = cpu_ticks()
        busy, total = (now - before for now, before in zip(self.ticks, earlier, strict=True))
        return seconds <= LOAD_SECONDS_MAX and busy <= BUSY_MAX * total


def cpu_ticks() -> tuple[int, int]:
    """The busy time and the total time of all cores since the machine started.

    Work with a lowered priority, such as a search under `nice`, gives way to the jobs, so it does not count as busy.
    """
    with Path("/proc/stat").open() as stat:
        ticks = [int(field) for field in stat.readline().split()[1:9]]
    _user, nice, _system, idle, waiting_for_disk = ticks[:5]
    return sum(ticks) - nice - idle - waiting_for_disk, sum(ticks)


def may_start(job: Job, running: Sequence[Job], at_once: int, load: Load) -> bool:
    if not running:
        return True
    if len(running) >= at_once or any(one.alone for one in (job, *running)):
        return False
    if len(running) < AT_ONCE_MIN:
        return True
    return sum(one.cores for one in (job, *running)) <= BUSY_MAX * CORES and load.has_room()


def run(jobs: Iterable[Job], logs: Path, at_once: int = AT_ONCE_MAX, deadline: float = math.inf) -> Generator[Outcome]:
    """Starts the jobs in their order, and yields them as they end.

    The temporary folder of an outcome exists until the caller asks for the next outcome.

    At `deadline`, a Unix time, it stops the running jobs, and yields the remaining ones without starting them.
    """
    waiting = deque(jobs)
    running: list[Running] = []
    load = Load()
    with guarded_folder() as (folder, groups):
        try:
            while waiting or running:
                while waiting and time.time() > deadline:
                    yield Outcome(waiting.popleft(), 1, "", interruption=Interruption.DEADLINE)
                while waiting and may_start(waiting[0], [one.job for one in running], at_once, load):
                    running.append(start(waiting.popleft(), logs, folder / str(len(waiting))))
                    groups.write(b"%d\n" % running[-1].process.pid)
                time.sleep(POLL_SECONDS)
                for one in list(running):
                    if outcome := poll(one, deadline):
                        running.remove(one)
                        groups.write(b"%d\n" % -one.process.pid)
                        yield outcome
                        shutil.rmtree(one.scratch, ignore_errors=True)
        finally:
            # The stack stops every job, even if a second signal arrives meanwhile.
            with contextlib.ExitStack() as stack:
                for one in running:
                    stack.callback(one.log.close)
                    stack.callback(stop, one)


@contextlib.contextmanager
def guarded_folder() -> Iterator[tuple[Path, IO[bytes]]]:
    """A temporary folder, and the input of the guardian that removes it."""
    # The name is short because the path of a Unix socket is limited to 107 bytes.
    folder = Path(tempfile.mkdtemp(prefix="tw-"))
    # Some tests run their servers as other users.
    folder.chmod(0o755)
    command = (sys.executable, "-B", guardian.__file__, str(folder))
    with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0, start_new_session=True) as process:
        assert process.stdin is not None
        yield folder, process.stdin


def make_shared_folder(folder: Path) -> None:
    with contextlib.suppress(FileExistsError):
        folder.mkdir()
        folder.chmod(0o1777)


def start(job: Job, logs: Path, scratch: Path) -> Running:
    """The job keeps the data of its clusters in `scratch`, so that they outlast a failure, a crash or a hang."""
    port_locks = Path(tempfile.gettempdir()) / PORT_LOCKS
    make_shared_folder(port_locks)
    make_shared_folder(scratch)
    (scratch / PORT_LOCKS).symlink_to(port_locks)
    logs.mkdir(parents=True, exist_ok=True)
    path = logs / f"{job.file_name}.log"
    # Another run of the same job may still be writing to the old file.
    path.unlink(missing_ok=True)
    log = path.open("a+b")
    if job.alone:
        # A build leaves gigabytes to be written. If that happens during a timed test, its nodes wait for their syncs.
        os.sync()
    process = subprocess.Popen(
        job.arguments,
        cwd=job.folder,
        env={**os.environ, "TMPDIR": str(scratch), "KEEP_TEST_DATA": "1", **job.environment},
        stdin=subprocess.DEVNULL,
        stdout=log,
        stderr=log,
        start_new_session=True,
    )
    return Running(job, process, log, scratch, time.monotonic())


def poll(one: Running, deadline: float) -> Outcome | None:
    """The outcome of a job that has exited or is out of time."""
    seconds = time.monotonic() - one.began
    pid, status, usage = os.wait4(one.process.pid, os.WNOHANG)
    interruption = None
    if pid:
        one.process.returncode = os.waitstatus_to_exitcode(status)
    elif seconds > one.job.seconds_max:
        interruption = Interruption.HANG
    elif time.time() > deadline:
        interruption = Interruption.DEADLINE
    else:
        return None
    # Also after an exit, because a crashed test leaves its nodes behind.
    stop(one)
    cpu_seconds = usage.ru_utime + usage.ru_stime if pid else 0.0
    with one.log:
        one.log.seek(0)
        output = one.log.read().decode(errors="replace")
    return Outcome(one.job, one.process.returncode, output, seconds, cpu_seconds, interruption, one.scratch)


def stop(one: Running) -> None:
    try:
        signal_group(one.process.pid, signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            one.process.wait(CLEANUP_SECONDS)
    finally:
        signal_group(one.process.pid, signal.SIGKILL)
        one.process.wait()
