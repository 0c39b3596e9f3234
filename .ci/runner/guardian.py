"""Stops the jobs and removes the temporary files of a runner that was killed before it could do so itself.

The pool starts this program in a session of its own, with its temporary folder as the argument. It writes the id of a
job's process group when the job starts, and the negated id when the job has ended. The input ends when the runner does.
"""

import os
import shutil
import signal
import sys
import time

# After SIGINT, a job has this long to stop its servers and to remove its network namespaces.
CLEANUP_SECONDS = 30
POLL_SECONDS = 0.05


def signal_group(group: int, number: int) -> bool:
    """Returns whether the group still has a process."""
    try:
        os.killpg(group, number)
    except ProcessLookupError:
        return False
    return True


def guard(folder: str) -> None:
    groups: set[int] = set()
    for group in map(int, sys.stdin):
        if group > 0:
            groups.add(group)
        else:
            groups.discard(-group)
    deadline = time.monotonic() + CLEANUP_SECONDS
    groups = {group for group in groups if signal_group(group, signal.SIGINT)}
    while groups and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
        groups = {group for group in groups if signal_group(group, 0)}
    for group in groups:
        signal_group(group, signal.SIGKILL)
    shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    guard(sys.argv[1])
