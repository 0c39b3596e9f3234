"""Checks the settings of a worker."""

from __future__ import annotations

import os
import secrets
import socket

from thalweg._queue.held import HIDDEN_SECONDS_MAX
from thalweg._queue.work import VISIBILITY_SECONDS_MIN

# The cluster accepts names of 128 bytes.
_HOST_CHARACTERS = 100
_RECEIVES_MAX = 1_000
_WAIT_SECONDS_MAX = 86_400


def unused_name() -> str:
    """Differs for each worker. Processes in containers may share the name of the host and their number."""
    return f"{socket.gethostname()[:_HOST_CHARACTERS]}-{os.getpid()}-{secrets.token_hex(4)}"


def check_queue(visibility: float | None, max_receives: int | None, time_limit: float | None, **is_given: bool) -> None:
    """Refuses settings that do not fit a queue."""
    for name, given in is_given.items():
        if given:
            raise ValueError(
                f"`{name}` cannot be used with `queue=True`, because a queue delivers any record to any worker: "
                "remove it"
            )
    if visibility is not None and not VISIBILITY_SECONDS_MIN <= visibility <= HIDDEN_SECONDS_MAX:
        raise ValueError(
            f"`visibility` is {visibility!r}, but must be from {VISIBILITY_SECONDS_MIN} to {HIDDEN_SECONDS_MAX} seconds"
        )
    if time_limit is not None and not 0 < time_limit <= HIDDEN_SECONDS_MAX:
        raise ValueError(
            f"`time_limit` is {time_limit!r}, but must be above 0 and at most {HIDDEN_SECONDS_MAX} seconds"
        )
    if max_receives is not None and not (isinstance(max_receives, int) and 0 <= max_receives <= _RECEIVES_MAX):
        raise ValueError(f"`max_receives` is {max_receives!r}, but must be a whole number from 0 to {_RECEIVES_MAX}")


def check_limits(handlers: int, max_records: int, name: str) -> None:
    """Refuses limits with which no record would be handled."""
    if handlers < 1:
        raise ValueError(f"`{name}` must be at least 1")
    if max_records < 1:
        raise ValueError("`max_records` must be at least 1")


def check_wait(max_wait: float, *, is_queue: bool) -> None:
    """Refuses a waiting time that batches cannot have."""
    if not 0 <= max_wait <= _WAIT_SECONDS_MAX:
        raise ValueError(f"`max_wait` is {max_wait!r}, but must be from 0 to {_WAIT_SECONDS_MAX} seconds")
    if is_queue:
        check_queue(None, None, None, max_wait=max_wait > 0)
