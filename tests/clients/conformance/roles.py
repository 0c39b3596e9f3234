"""The libraries with a role and a token file: roles.py THALWEG [AGENT OUT]...

Each agent has its own role, token file, stream and quota. All use one node, whose sessions last a few seconds.
"""

import json
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
from variables import without_settings
from waiting import PATIENCE_SECONDS, wait_until

BINARY = sys.argv[1]
ISSUER = Path(__file__).resolve().parents[2] / "support/issuer.py"
SESSION_SECONDS = 6
RECORDS = 100
CLEAN = without_settings()


eventually = partial(wait_until, pause=0.1)


class Node:
    def __init__(self, folder):
        self.folder = folder
        self.endpoint = ""

    def issuer(self, *arguments):
        return subprocess.check_output([sys.executable, ISSUER, self.folder / "issuer", *arguments], text=True).strip()

    def command(self, line):
        arguments = [BINARY, *line.split(), "--timeout", "60s"]
        environment = {**CLEAN, "THALWEG_ENDPOINT": self.endpoint, "THALWEG_DATA_DIR": str(self.folder / "data")}
        done = subprocess.run(arguments, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    @contextmanager
    def running(self):
        ready = self.folder / "ready"
        arguments = ["--node-id", "1", "--data-dir", self.folder / "data", "--ready-file", ready]
        arguments += [f"--{port}-address=127.0.0.1:0" for port in ("public", "peer", "admin")]
        arguments += ["--auth", "required", "--oidc-issuers", self.issuer("setting")]
        arguments += ["--session-duration", f"{SESSION_SECONDS}s"]
        with subprocess.Popen([BINARY, "server", *arguments], env={**CLEAN, "THALWEG_LOG": "error"}) as process:
            try:
                eventually("the node starts", lambda: process.poll() or ready.exists())
                self.endpoint = json.loads(ready.read_text())["endpoints"][0]
                yield self
            finally:
                process.kill()


class Agent:
    def __init__(self, node, script, out):
        self.node = node
        self.name = Path(script).parents[1].name
        self.token_file = node.folder / f"{self.name}.token"
        self.log = node.folder / f"{self.name}.log"
        self.events = []
        variables = {"THALWEG_ROLE": self.name, "THALWEG_TOKEN_FILE": str(self.token_file), "OUT": out}
        # Pods often have these for other services.
        variables |= {"AWS_ACCESS_KEY_ID": "unrelated", "AWS_SECRET_ACCESS_KEY": "unrelated"}
        environment = {**CLEAN, **variables, "THALWEG_ENDPOINT": node.endpoint}
        with self.log.open("w") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self.process = subprocess.Popen([script], env=environment, text=True, **pipes)
        threading.Thread(target=self.read_events, daemon=True).start()

    def read_events(self):
        for line in self.process.stdout:
            self.events.append(json.loads(line))

    def issue(self, *claims):
        """Replaces the token file, which is saved as on Windows."""
        written = self.token_file.with_suffix(".new")
        written.write_bytes(f"{self.node.issuer('token', *claims)}\r\n".encode("utf-8-sig"))
        written.replace(self.token_file)

    def send(self, action, name, **fields):
        command = {"do": action, "id": name, "stream": self.name, "group": "g", "member": name, "handle_ms": 0}
        print(json.dumps({**command, "form": "shards", **fields}), file=self.process.stdin, flush=True)

    def seen(self, event, name):
        failures = [one for one in self.events if one["event"] in {"error", "failed"}]
        assert event == "error" or not failures, failures[0]
        return [one for one in self.events if (one["event"], one["id"]) == (event, name)]

    def wait(self, event, name):
        eventually(f"{name} reports {event}", lambda: self.seen(event, name))
        return self.seen(event, name)[0]

    def wait_for_log(self, *words):
        def is_logged():
            return any(all(word in line for word in words) for line in self.log.read_text().splitlines())

        eventually(f"the log has {words}", is_logged)


def bad_tokens_are_refused_with_the_failed_check(agent):
    for claim, word, action, fields in [
        ("exp=1000", "expired", "put", {"key": "k", "bytes": 1}),
        ("aud=other", "audience", "work", {}),
        ("iss=https://foreign.test", "issuer", "follow", {"records": 1}),
        ("sub=stranger", "subject", "create_group", {}),
    ]:
        agent.issue(claim)
        agent.send(action, word, **fields)
        error = agent.wait("error", word)
        assert (error["reason"], error["perhaps_applied"]) == ("UNAUTHENTICATED", False), error
        assert all(part in error["message"] for part in (word, str(agent.token_file))), error
    agent.events.clear()


def work_continues_across_expiries_and_an_outage(agent):
    agent.issue()
    agent.send("create_group", "create")
    agent.wait("done", "create")
    agent.send("work", "group")
    agent.send("work", "queue", queue={"visibility_ms": 3000, "max_receives": 0, "time_limit_ms": 0})
    agent.send("follow", "reader", records=2 * RECORDS)
    agent.send("produce", "before", keys=1, records=RECORDS, bytes=20, pause_ms=3_000 * SESSION_SECONDS // RECORDS)
    for event, name in [("handled", "group"), ("handled", "queue"), ("read", "reader")]:
        agent.wait(event, name)
    eventually("a session has expired", lambda: len(agent.seen("written", "before")) >= RECORDS // 2)
    # The worker hands its shard over before the expiry, so it repeats nothing.
    eventually("the worker continues", lambda: len(agent.seen("handled", "group")) >= RECORDS // 2)
    handled = [one["data"] for one in agent.seen("handled", "group")]
    assert handled == [f"before {number}" for number in range(len(handled))], handled

    # While an issuer is down, the token in the file expires.
    agent.issue("exp=1000")
    agent.wait_for_log("renewal failed", "expired")
    for part in ("worker", "reader"):
        agent.wait_for_log(part, "cannot exchange", "expired")
    agent.issue()
    agent.wait("done", "before")

    agent.node.command(f"role update {agent.name} --end-sessions")
    agent.node.command(f"quota set {agent.name} --access-key {agent.name} --write-rate 200KiB --read-rate 400KiB")
    agent.send("produce", "after", keys=1, records=RECORDS, bytes=10_000, pause_ms=5)
    agent.wait("done", "after")
    agent.wait("done", "reader")
    written = [f"{name} {number}" for name in ("before", "after") for number in range(RECORDS)]
    assert [one["data"] for one in agent.seen("read", "reader")] == written

    def has_all(name):
        return {one["data"] for one in agent.seen("handled", name)} == set(written)

    eventually("the workers have all records", lambda: has_all("group") and has_all("queue"))


def play(node, script, out):
    agent = Agent(node, script, out)
    try:
        node.command(f"stream create {agent.name} --shards 1")
        node.command(f"role create {agent.name} --issuer https://issuer.test --audience thalweg --subject app")
        bad_tokens_are_refused_with_the_failed_check(agent)
        work_continues_across_expiries_and_an_outage(agent)
        agent.process.stdin.close()
        assert agent.process.wait(PATIENCE_SECONDS) == 0
    except Exception as error:
        return f"{agent.name}: {error!r}\n{agent.log.read_text()[-4000:]}\n"
    finally:
        agent.process.kill()
    return ""


def main():
    with tempfile.TemporaryDirectory() as folder, Node(Path(folder)).running() as node, ThreadPoolExecutor(4) as pool:
        complaints = "".join(pool.map(lambda script, out: play(node, script, out), sys.argv[2::2], sys.argv[3::2]))
    sys.exit(complaints or 0)


main()
