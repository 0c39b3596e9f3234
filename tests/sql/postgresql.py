"""A real PostgreSQL to compare with. It listens only on a socket in a folder of its own."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import eventually

# Debian keeps the programs of the server outside of PATH.
PROGRAMS = max((found.parent for found in Path("/usr/lib/postgresql").glob("*/bin/initdb")), default=None)


@contextmanager
def running() -> Iterator[str]:
    """Starts a server, and gives the settings of a connection to it."""
    assert PROGRAMS, "PostgreSQL is missing: .ci/setup --with postgresql"
    # The server does not run as root, and pytest's folders are closed to other users.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)
        create = [f"{PROGRAMS}/initdb", "--no-sync", "--auth=trust", "--username=analyst", "--locale=C.UTF-8", "data"]
        subprocess.run(create, cwd=folder, user=user, check=True, stdout=subprocess.DEVNULL)
        settings = ["--listen_addresses=", "--fsync=off", "--timezone=UTC", "--log_min_messages=panic"]
        server = subprocess.Popen(
            [f"{PROGRAMS}/postgres", "-D", "data", "-k", folder, *settings], cwd=folder, user=user
        )
        try:
            connection = f"host={folder} user=analyst dbname=postgres"
            eventually(lambda: server.poll() or subprocess.call([f"{PROGRAMS}/pg_isready", "-qd", connection]) == 0)
            yield connection
        finally:
            server.send_signal(signal.SIGINT)
            server.wait()
