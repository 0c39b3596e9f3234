"""The order in which the addresses of a host name are tried. One name may stand for all nodes."""

from __future__ import annotations

import random
import socket
import time
from typing import Any

_FAILURES_MAX = 1_024

#: When this process last left each address because of a failure.
_failed_at: dict[object, float] = {}


def resolve(host: str, port: int) -> list[tuple[Any, ...]]:
    """Looks the name up again. Clients spread over its addresses, and the one that failed last comes last."""
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    families = [one[0] for one in found]
    return sorted(found, key=lambda one: (_failed_at.get(one[4], 0), families.index(one[0]), random.random()))


def avoid(address: object) -> None:
    """Lets later connections try the other addresses first."""
    if len(_failed_at) >= _FAILURES_MAX:
        _failed_at.clear()
    _failed_at[address] = time.monotonic()
