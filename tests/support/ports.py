"""Chooses ports that no other test takes before a server listens on them. It needs only the standard library.

The range and the lock files are those of tests/test-cluster/src/ports.rs, because Rust and Python tests run at the same
time. The range is below the ports of outgoing connections, which could take the port of a server while it restarts.

Holds: the last RESERVED_MAX ports of a process are reserved until it exits.
"""

import fcntl
import os
import random
import socket
import tempfile
from collections import deque
from contextlib import suppress
from itertools import cycle, islice
from pathlib import Path

PORTS = range(10_000, 32_000)
# Each reservation keeps a file open.
RESERVED_MAX = 256
LOCKS = Path(tempfile.gettempdir()) / "thalweg-ports"
_candidates = cycle(random.Random().sample(PORTS, len(PORTS)))
_reserved: deque[int] = deque()


def free_port(host: str = "127.0.0.1") -> int:
    """Reserves a port of `host` at which nothing listens."""
    for port in islice(_candidates, len(PORTS)):
        lock = _open_lock(port)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            with socket.socket() as probe:
                probe.bind((host, port))
        except OSError:
            os.close(lock)
            continue
        _reserved.append(lock)
        if len(_reserved) > RESERVED_MAX:
            os.close(_reserved.popleft())
        return port
    raise RuntimeError(f"no port of {host} in {PORTS} is free")


def free_address(host: str = "127.0.0.77") -> str:
    """Reserves a port, and returns it as HOST:PORT. The default host is not among the nodes' `outgoing_hosts`."""
    return f"{host}:{free_port(host)}"


def _open_lock(port: int) -> int:
    """All users of the machine share the ports, and so the files."""
    with suppress(FileExistsError):
        LOCKS.mkdir()
        LOCKS.chmod(0o1777)
    path = LOCKS / str(port)
    with suppress(FileExistsError):
        path.touch(exist_ok=False)
    return os.open(path, os.O_RDONLY)
