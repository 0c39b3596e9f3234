"""A worker with a token file. Its child processes outlast their sessions."""

import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

from cluster import KEY, Cluster, eventually

SESSION_SECONDS = 4


def issuer(folder, command):
    return subprocess.check_output(
        [sys.executable, Path(__file__).parent / "../support/issuer.py", folder, command], text=True
    )


def test_a_worker_computes_windows_across_expiries(tmp_path):
    with closing(Cluster(tmp_path, 1, KEY)) as node:
        node.commands[0] += ["--oidc-issuers", issuer(tmp_path, "setting"), "--session-duration", f"{SESSION_SECONDS}s"]
        node.restart(0)
        node.await_all_replicas()
        trust = ["--issuer", "https://issuer.test", "--audience", "thalweg", "--subject", "app"]
        eventually(lambda: node.attempt("role", "create", "worker", *trust, "--admin").returncode == 0)
        node.run("stream", "create", "counts", "--shards", "1")
        node.put("ready", [("k", {"n": 1})])
        (tmp_path / "token").write_text(issuer(tmp_path, "token"))
        with patch.dict(node.environment, THALWEG_CREDENTIALS="", THALWEG_TOKEN_FILE=str(tmp_path / "token")):
            query = "SELECT count(*) AS n FROM ready"
            node.run("sql", "schedule", "create", "totals", "--every", "1s", "--into", "counts", query)
            node.start("sql", "worker")

        def windows():
            return node.run("sql", "schedule", "describe", "totals")[0]["windows"]

        eventually(windows)
        time.sleep(2 * SESSION_SECONDS)
        before = windows()
        eventually(lambda: windows() > before)
