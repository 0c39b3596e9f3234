"""Starts runtimes, and looks at what they and their triggers have done."""

import atexit
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import NAME, eventually, thalweg

NODES = os.environ["NODES"].split()
DEAD = f"{NAME}.dead"
PYTHON = [sys.executable, "-B", "-m", "awslambdaric"]
NODE_JS = ["node", f"{os.environ['OUT']}/../lambda-node/node_modules/aws-lambda-ric/index.mjs"]

folder = tempfile.TemporaryDirectory()
SEEN = Path(folder.name) / "seen"
SEEN.touch()


def start(command, **environment):
    """Starts a process that ends with this one at the latest."""
    process = subprocess.Popen(command, env={**os.environ, "SEEN": str(SEEN), **environment})
    atexit.register(stop, process)
    return process


def stop(process):
    process.terminate()
    return process.wait()


def run(function, command, *options, **environment):
    return start([os.environ["THALWEG_BIN"], "function", "run", function, *options, "--", *command], **environment)


def as_json(*arguments):
    done = subprocess.run([os.environ["THALWEG_BIN"], *arguments, "-o", "json"], capture_output=True, check=False)
    return [json.loads(line) for line in done.stdout.splitlines()]


def put_function(name, *options):
    """A new cluster refuses functions until it has raised its feature level."""
    return eventually("the function is stored", lambda: as_json("function", "put", name, *options))[0]


def write(*texts):
    thalweg("put", NAME, "--key", "k", text="".join(f"{text}\n" for text in texts))


def seen():
    return SEEN.read_text().split()


def create_trigger(function):
    thalweg("stream", "create", NAME, "--shards", "1")
    options = ["--dead-letters", DEAD, "--retries", "1", "--halve"]
    thalweg("trigger", "create", NAME, "--stream", NAME, "--function", function, *options)


def handles_failures(meanwhile=lambda: None):
    """Only the records on which the function fails become dead letters, each with its reason."""
    write("a", "refuse", "b", "throw", "c", "die", "end")
    eventually("the last record is handled", lambda: meanwhile() or "end" in seen())
    assert [text for text in dict.fromkeys(seen()) if not text.isdigit()] == ["a", "b", "c", "end"], seen()
    letters = thalweg("dead-letters", "ls", DEAD, "-o", "json")
    for reason in ("batchItemFailures", "Error: poison", "Runtime.ExitError"):
        assert letters.count(reason) == 1, (reason, letters)
