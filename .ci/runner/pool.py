"""Runs jobs side by side, because most tests wait for timers or for other processes.

Holds: when the pool ends, also by a signal, no process of a job is left.
"""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from jobs import Job, Outcome

# Each Rust program runs one test a core already. With more, nodes starve and count as dead.
AT_ONCE = 2
# A job that takes longer hangs.
JOB_SECONDS_MAX = 3600
POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Running:
    job: Job
    process: subprocess.Popen[bytes]
    log: Path
    began: float


def run(jobs: Iterable[Job], logs: Path) -> Iterator[Outcome]:
    """Yields the jobs as they end. It takes the next one from `jobs` only when another may start."""
    running: list[Running] = []
    try:
        for job in jobs:
            while running and job.alone:
                yield wait_for_one(running)
            running.append(start(job, logs))
            while running and (job.alone or len(running) == AT_ONCE):
                yield wait_for_one(running)
        while running:
            yield wait_for_one(running)
    finally:
        for one in running:
            kill_group(one)
            one.process.wait()


def start(job: Job, logs: Path) -> Running:
    log = logs / f"{job.title.replace('/', '-')}.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            job.arguments,
            cwd=job.folder,
            env={**os.environ, **job.environment},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    return Running(job, process, log, time.monotonic())


def wait_for_one(running: list[Running]) -> Outcome:
    while True:
        for one in running:
            seconds = time.monotonic() - one.began
            hangs = seconds > JOB_SECONDS_MAX
            if hangs:
                kill_group(one)
            pid, status, usage = os.wait4(one.process.pid, 0 if hangs else os.WNOHANG)
            if pid:
                running.remove(one)
                one.process.returncode = os.waitstatus_to_exitcode(status)
                # A crashed test leaves its nodes behind.
                kill_group(one)
                output = one.log.read_text(errors="replace") + (f"\nkilled after {seconds:.0f} s\n" if hangs else "")
                return Outcome(one.job, one.process.returncode, output, seconds, usage.ru_utime + usage.ru_stime)
        time.sleep(POLL_SECONDS)


def kill_group(one: Running) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(one.process.pid, signal.SIGKILL)
