"""Runs jobs side by side, because most tests wait for timers or for other processes.

Holds: when the pool ends, also by a signal, no process of a job is left.
"""

import contextlib
import math
import os
import signal
import subprocess
import time
from collections import deque
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from jobs import Interruption, Job, Outcome

# Each Rust program runs one test a core already. With more, nodes starve and count as dead.
AT_ONCE = 2
# A job that takes longer hangs.
JOB_SECONDS_MAX = 3600
# A background job gets only the CPU time that the others leave, so it may take longer.
BACKGROUND_SECONDS_MAX = 4 * JOB_SECONDS_MAX
# About a tenth of a busy processor. With less, a simulation seed could exceed its own limit of real time.
BACKGROUND_NICENESS = 10
# After SIGINT, a job has this long to stop its servers and to remove its network namespaces.
CLEANUP_SECONDS = 30
POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Running:
    job: Job
    process: subprocess.Popen[bytes]
    log: Path
    began: float


def run(
    jobs: Iterable[Job], logs: Path, at_once: int = AT_ONCE, deadline: float = math.inf
) -> Generator[Outcome, None, None]:
    """Yields the jobs as they end. It takes the next one from `jobs` only when another may start.

    Background jobs run one at a time, in their order. Those that wait delay no foreground job.

    At `deadline`, a Unix time, it stops the running jobs, and yields the remaining ones without starting them.
    """
    running: list[Running] = []
    queued: deque[Job] = deque()

    def launch(job: Job) -> Iterator[Outcome]:
        if time.time() > deadline:
            yield Outcome(job, 1, "", interruption=Interruption.DEADLINE)
        else:
            running.append(start(job, logs))

    def launch_queued() -> Iterator[Outcome]:
        while queued and not any(one.job.background for one in running):
            yield from launch(queued.popleft())

    def finish_one() -> Iterator[Outcome]:
        yield wait_for_one(running, deadline)
        yield from launch_queued()

    try:
        for job in jobs:
            if job.background:
                queued.append(job)
                yield from launch_queued()
                continue
            while job.alone and foreground(running):
                yield from finish_one()
            yield from launch(job)
            while len(foreground(running)) >= (1 if job.alone else at_once):
                yield from finish_one()
        while running:
            yield from finish_one()
    finally:
        # The stack stops every job, even if a second signal arrives meanwhile.
        with contextlib.ExitStack() as stack:
            for one in running:
                stack.callback(stop, one)


def foreground(running: list[Running]) -> list[Running]:
    return [one for one in running if not one.job.background]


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
    if job.background:
        lower_priority(process.pid)
    return Running(job, process, log, time.monotonic())


def lower_priority(session: int) -> None:
    """Does nothing if the runner's own priority is lower already and it may not raise it."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PGRP, session, BACKGROUND_NICENESS)
        # A kernel with autogroups first divides the CPU among sessions, whatever the niceness of their processes.
        Path(f"/proc/{session}/autogroup").write_text(str(BACKGROUND_NICENESS))


def wait_for_one(running: list[Running], deadline: float) -> Outcome:
    while True:
        for one in running:
            if outcome := poll(one, deadline):
                running.remove(one)
                return outcome
        time.sleep(POLL_SECONDS)


def poll(one: Running, deadline: float) -> Outcome | None:
    """The outcome of a job that has exited or is out of time."""
    seconds = time.monotonic() - one.began
    pid, status, usage = os.wait4(one.process.pid, os.WNOHANG)
    interruption = None
    if pid:
        one.process.returncode = os.waitstatus_to_exitcode(status)
    elif seconds > (BACKGROUND_SECONDS_MAX if one.job.background else JOB_SECONDS_MAX):
        interruption = Interruption.HANG
    elif time.time() > deadline:
        interruption = Interruption.DEADLINE
    else:
        return None
    # Also after an exit, because a crashed test leaves its nodes behind.
    stop(one)
    cpu_seconds = usage.ru_utime + usage.ru_stime if pid else 0.0
    output = one.log.read_text(errors="replace")
    return Outcome(one.job, one.process.returncode, output, seconds, cpu_seconds, interruption)


def stop(one: Running) -> None:
    try:
        signal_group(one, signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            one.process.wait(CLEANUP_SECONDS)
    finally:
        signal_group(one, signal.SIGKILL)
        one.process.wait()


def signal_group(one: Running, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(one.process.pid, number)
