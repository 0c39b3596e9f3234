"""The polling loop of all Python tests. It needs only the standard library."""

import time
from collections.abc import Callable

# This bound only detects hangs.
PATIENCE_SECONDS = 180


def wait_until[T](
    what: str,
    condition: Callable[[], T],
    seconds: float = PATIENCE_SECONDS,
    pause: float = 0.2,
    *,
    error: type[Exception] = AssertionError,
) -> T:
    """Returns the first result of `condition` that counts as true, or raises `error` after `seconds`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() >= deadline:
            raise error(f"not within {seconds:g} s: {what}")
        time.sleep(pause)
    return result
