"""Server processes on this machine: starting and ending them, their ports, and the resources that they use.

Holds: a process is ended by its own id, and only by the program that started it. Nothing listens on another address
than 127.0.0.1, except in private network namespaces.
"""

import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
import waiting
from ports import free_port

HOST = "127.0.0.1"
END_SECONDS_MAX = 15
SECTOR_BYTES = 512


def free_ports(count: int) -> list[int]:
    """Ports that nothing listens on."""
    return [free_port(HOST) for _ in range(count)]


class Processes:
    """Processes that end together."""

    def __init__(self, folder: Path) -> None:
        """With their logs in `folder`."""
        self.folder = folder
        self.running: list[subprocess.Popen[str]] = []

    def start(self, name: str, command: Sequence[str | Path], asks: bool = False) -> subprocess.Popen[str]:
        """Starts a process; with `asks`, its input and output are pipes."""
        pipe = subprocess.PIPE if asks else subprocess.DEVNULL
        with (self.folder / f"{name}.log").open("w") as log:
            output: int | IO[str] = subprocess.PIPE if asks else log
            # In a session of its own, Ctrl-C reaches only this program, which then ends the process.
            process = subprocess.Popen(
                command, stdin=pipe, stdout=output, stderr=log, text=True, env=environment(), start_new_session=True
            )
        self.running.append(process)
        return process

    def kill(self) -> None:
        """Ends all at once, as a power cut would."""
        for process in self.running:
            process.kill()
        self.end()

    def end(self) -> None:
        """Ends all, with force if one takes long."""
        for process in self.running:
            process.terminate()
        deadline = time.monotonic() + END_SECONDS_MAX
        for process in self.running:
            # Leaving the process closes its pipes and waits for it.
            with process:
                try:
                    process.wait(max(0.0, deadline - time.monotonic()))
                except subprocess.TimeoutExpired:
                    process.kill()
        self.running.clear()


def environment() -> dict[str, str]:
    """The environment without settings of Thalweg, which would change what is measured."""
    return {name: value for name, value in os.environ.items() if not name.startswith("THALWEG_")}


def ask(program: subprocess.Popen[str], question: str, seconds: float) -> str:
    """Sends a line to a program and returns the line that it answers."""
    assert program.stdin is not None and program.stdout is not None
    program.stdin.write(question + "\n")
    program.stdin.flush()
    if not select.select([program.stdout], [], [], seconds)[0]:
        raise TimeoutError(f"no answer to `{question}` within {seconds:.0f} s")
    return program.stdout.readline()


def wait_until(what: str, holds: Callable[[], bool], seconds: float = 60, pause: float = 0.1) -> None:
    """Waits for a condition, and fails when it takes too long."""
    waiting.wait_until(what, holds, seconds, pause, error=TimeoutError)


def cpu_seconds(pids: Sequence[int]) -> float:
    """Processor time that the processes have used so far."""
    ticks = sum(cpu_ticks(Path(f"/proc/{pid}/stat").read_text()) for pid in pids)
    return ticks / os.sysconf("SC_CLK_TCK")


def cpu_ticks(stat: str) -> int:
    """User and system time of a `stat` line. The name of the process in it may contain blanks and parentheses."""
    fields = stat.rpartition(")")[2].split()
    return int(fields[11]) + int(fields[12])


def device_counters(folder: Path) -> Path | None:
    """The kernel's counters of the block device that holds a folder; `None` for file systems without one."""
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return counters if counters.exists() else None


def written_bytes(counters: Path | None) -> int | None:
    """Bytes that all processes have written to the device, once everything that is in memory has been written too."""
    os.sync()
    return None if counters is None else int(counters.read_text().split()[6]) * SECTOR_BYTES
