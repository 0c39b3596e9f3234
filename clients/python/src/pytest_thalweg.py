"""A plugin for pytest: the fixture `thalweg_cluster` gives a test a cluster of its own.

pytest loads this module in each run. It is outside of the package so that this does not import the library, which would
come before the monkey patches of gevent.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from thalweg import Cluster

_START_SECONDS = 60.0
_POLL_SECONDS = 0.02


@pytest.fixture
def thalweg_cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """An empty cluster of one node on loopback, which THALWEG_ENDPOINT names during the test.

    It runs the program in THALWEG_BIN, or else `thalweg`. The node's log is part of the test's captured stderr.
    """
    from thalweg import Cluster  # noqa: PLC0415

    name = os.environ.get("THALWEG_BIN", "thalweg")
    program = shutil.which(name)
    if program is None:
        pytest.fail(f"cannot find the program `{name}`: put `thalweg` on the PATH, or set THALWEG_BIN", pytrace=False)
    # These would belong to another cluster.
    for variable in ("CREDENTIALS", "ROLE", "TOKEN_FILE", "TLS_AUTHORITY", "TLS_CERTIFICATE", "TLS_KEY"):
        monkeypatch.delenv(f"THALWEG_{variable}", raising=False)
    environment = {
        key: text for key, text in os.environ.items() if key == "THALWEG_LOG" or not key.startswith("THALWEG_")
    }
    with tempfile.TemporaryDirectory(prefix="thalweg-") as folder:
        ready = Path(folder, "ready")
        command = [program, "dev", "--nodes=1", "--port=0", f"--data-dir={folder}/data", f"--ready-file={ready}"]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, env=environment) as node:
            try:
                monkeypatch.setenv("THALWEG_ENDPOINT", _await_endpoint(node, ready))
                yield Cluster()
            finally:
                # Its data is deleted, so an orderly end would only take time.
                node.kill()


def _await_endpoint(node: subprocess.Popen[bytes], ready: Path) -> str:
    deadline = time.monotonic() + _START_SECONDS
    while not ready.exists():
        if node.poll() is not None:
            pytest.fail(f"`thalweg dev` exited with code {node.returncode}: see its stderr", pytrace=False)
        if time.monotonic() >= deadline:
            pytest.fail(f"`thalweg dev` is not ready after {_START_SECONDS:g} s: see its stderr", pytrace=False)
        time.sleep(_POLL_SECONDS)
    return str(json.loads(ready.read_text())["endpoints"][0])
