"""A real PostgreSQL. By default it listens only on a socket in a folder of its own."""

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
# The server does not run as root, and pytest's folders are closed to other users.
USER = "nobody" if os.geteuid() == 0 else None


class Server:
    """A new server in this folder, with these settings beside the usual ones. Its superuser is `analyst`."""

    def __init__(self, folder: str, *settings: str, port: int = 5432) -> None:
        assert PROGRAMS, "PostgreSQL is missing: .ci/setup --with postgresql"
        if USER:
            shutil.chown(folder, USER)
        create = [f"{PROGRAMS}/initdb", "--no-sync", "--auth=trust", "--username=analyst", "--locale=C.UTF-8", "data"]
        subprocess.run(create, cwd=folder, user=USER, check=True, stdout=subprocess.DEVNULL)
        usual = ["--listen_addresses=", "--fsync=off", "--timezone=UTC", "--log_min_messages=panic", f"--port={port}"]
        self.command = [f"{PROGRAMS}/postgres", "-D", "data", "-k", folder, *usual, *settings]
        self.folder = Path(folder)
        self.port = port
        self.connection = f"host={folder} port={port} user=analyst dbname=postgres"

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, cwd=self.folder, user=USER)
        probe = [f"{PROGRAMS}/pg_isready", "-qd", self.connection]
        eventually(lambda: self.process.poll() or subprocess.call(probe) == 0)

    def stop(self, how: signal.Signals = signal.SIGINT) -> None:
        """With SIGQUIT, the next start recovers as after a crash."""
        self.process.send_signal(how)
        self.process.wait()


@contextmanager
def running() -> Iterator[str]:
    """Starts a server, and gives the settings of a connection to it."""
    with tempfile.TemporaryDirectory() as folder:
        server = Server(folder)
        try:
            server.start()
            yield server.connection
        finally:
            server.stop()
