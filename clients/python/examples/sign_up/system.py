"""Starts a cluster with the stream and its four readers, breaks them, and tells what they have done."""

import base64
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

STREAM = "sign-ups"
READERS = ("chat", "mail", "crm", "analytics")
#: How long any step may take. The pause between two retries is at most a minute.
STEP_SECONDS = 300
#: How long a process may take to end.
STOP_SECONDS = 30


class DemoError(Exception):
    """A step has failed."""


def find_binary() -> str:
    """The path of the command `thalweg`."""
    binary = shutil.which(os.environ.get("THALWEG_BIN", "thalweg"))
    if binary is None:
        raise DemoError("cannot find the command `thalweg`: put it on the PATH, or name its file in THALWEG_BIN")
    return os.path.abspath(binary)


class System:
    """All processes of the example, with their data and logs in one folder. `stack` ends them."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        """Starts the cluster."""
        self._binary = find_binary()
        self._folder, self._stack = folder, stack
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._analyzed: dict[str, float] = {}
        self._objects: set[Path] = set()
        self._environment = {
            name: text for name, text in os.environ.items() if not name.startswith(("THALWEG_", "AWS_"))
        }
        self._environment.update(OUTSIDE=str(folder), PYTHONPATH=str(Path(__file__).resolve().parent))
        ready = folder / "ready"
        self._start(
            "cluster", [self._binary, "dev", "--port", "0", f"--data-dir={folder}/data", f"--ready-file={ready}"]
        )
        self.wait("the cluster is ready", ready.exists)
        self.endpoint: str = json.loads(ready.read_text())["endpoints"][0]
        self._environment["THALWEG_ENDPOINT"] = self.endpoint

    def set_up(self) -> None:
        """Creates the stream and its readers."""
        self._thalweg(f"stream create {STREAM} --shards 2")
        self._set_up_chat()
        self._set_up_mail()
        self._start("crm", [sys.executable, "-B", "-m", "crm"])
        (self._folder / "lake").mkdir()
        self.set_broken("analytics", False)
        self._thalweg(f"deliver create analytics --stream {STREAM} --to s3://lake/{STREAM}/ --every 2s")

    def _set_up_chat(self) -> None:
        secret = "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()
        (self._folder / "chat.secret").write_text(secret)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url, descriptor = f"http://127.0.0.1:{listener.getsockname()[1]}/", listener.fileno()
            self._start("chat", [sys.executable, "-B", "-m", "chat", str(descriptor)], {"SECRET": secret}, [descriptor])
        self._thalweg(f"trigger create chat --stream {STREAM} --url {url} --secret-file chat.secret")

    def _set_up_mail(self) -> None:
        self._thalweg("function put mail")
        runtime = [sys.executable, "-B", "-m", "awslambdaric", "mail.handler"]
        self._start("mail", [self._binary, "function", "run", "mail", "--", *runtime])
        self._thalweg(f"trigger create mail --stream {STREAM} --function mail")

    def set_broken(self, reader: str, broken: bool) -> None:
        """Takes the service behind a reader down, or brings it back."""
        if reader == "analytics":
            # In `thalweg dev` a bucket is a folder. This one is a link, which leads to no folder while it is broken.
            link, bucket = self._folder / "link", self._folder / "data/delivered/lake"
            link.symlink_to(os.devnull if broken else self._folder / "lake")
            bucket.parent.mkdir(exist_ok=True)
            link.replace(bucket)
        elif broken:
            (self._folder / f"{reader}.down").touch()
        else:
            (self._folder / f"{reader}.down").unlink()

    def done(self, reader: str) -> dict[str, float]:
        """The addresses that have reached the service behind a reader, each with the time of its first arrival."""
        if reader == "analytics":
            for path in {
                path for path in (self._folder / "lake" / STREAM).rglob("*") if path.is_file()
            } - self._objects:
                self._objects.add(path)
                for line in path.read_text().splitlines():
                    self._analyzed.setdefault(json.loads(line)["address"], path.stat().st_mtime)
            return self._analyzed
        path = self._folder / reader
        whole_lines = path.read_text().split("\n")[:-1] if path.exists() else []
        return {address: float(at) for address, at in map(str.split, reversed(whole_lines))}

    def wait(self, what: str, is_true: Callable[[], bool], seconds: float = STEP_SECONDS) -> None:
        """Waits for a condition, as long as all processes run."""
        deadline = time.monotonic() + seconds
        while not is_true():
            for name, process in self._processes.items():
                if process.poll() is not None:
                    raise DemoError(f"{name} has ended:\n{(self._folder / f'{name}.log').read_text()[-2000:]}")
            if time.monotonic() > deadline:
                raise DemoError(f"not true after {seconds:.0f} s: {what}")
            time.sleep(0.2)

    def _thalweg(self, command: str) -> None:
        print(f"$ thalweg {command}")
        done = subprocess.run(
            [self._binary, *command.split()],
            cwd=self._folder,
            env=self._environment,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise DemoError(done.stderr)

    def _start(
        self, name: str, command: list[str], variables: Mapping[str, str] = {}, descriptors: Sequence[int] = ()
    ) -> None:
        with (self._folder / f"{name}.log").open("w") as log:
            environment = {**self._environment, **variables}
            process = subprocess.Popen(
                command, cwd=self._folder, env=environment, stdout=log, stderr=log, pass_fds=descriptors
            )
        self._processes[name] = process
        self._stack.callback(_stop, process)


def _stop(process: "subprocess.Popen[bytes]") -> None:
    process.terminate()
    try:
        process.wait(STOP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
