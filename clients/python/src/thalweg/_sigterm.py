"""Stops all workers of the process at SIGTERM.

The handler is installed only while the main thread reads from a worker. Otherwise SIGTERM would no longer end a program
whose main thread does something else.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable

#: What stops each worker, and whether the main thread reads from it.
_workers: dict[Callable[[], None], bool] = {}


def watch(stop: Callable[[], None]) -> None:
    """Notes that this thread reads from a worker."""
    if not _workers.get(stop):
        _workers[stop] = is_main = _is_main()
        if is_main and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
            signal.signal(signal.SIGTERM, _on_sigterm)


def forget(stop: Callable[[], None]) -> None:
    """Gives SIGTERM back to the program after the last worker of the main thread."""
    _workers.pop(stop, None)
    if not any(list(_workers.values())):
        _restore()


def _on_sigterm(*_: object) -> None:
    # A second signal ends the process at once.
    _restore()
    workers = _workers.copy()
    if not any(workers.values()):
        # Another thread has closed the last worker, and could not restore the signal.
        signal.raise_signal(signal.SIGTERM)
    for stop in workers:
        # This thread may hold a worker's lock, in the middle of a change.
        threading.Thread(target=stop, daemon=True).start()


def _restore() -> None:
    if _is_main() and signal.getsignal(signal.SIGTERM) is _on_sigterm:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


def _is_main() -> bool:
    return threading.current_thread() is threading.main_thread()
