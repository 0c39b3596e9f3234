"""The image's entry point as a process that has only variables, and its clients."""

import contextlib
import http.client
import json
import os
import re
import subprocess
import tempfile
from functools import partial
from pathlib import Path

import boto3
from botocore.config import Config

from ports import free_port
from waiting import wait_until

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
THALWEG = os.environ["THALWEG_BIN"]
# It only ends what hangs.
PATIENCE_SECONDS = 120


def of_image(instruction):
    """The command of an instruction in the Dockerfile, with the program of this build."""
    found = re.search(rf"^{instruction} .*?(\[.*\])$", (ROOT / "packaging/Dockerfile").read_text(), re.M)
    program, *arguments = json.loads(found[1])
    assert program == "/usr/bin/thalweg"
    return [THALWEG, *arguments]


def examples(page, language):
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text(), re.S)


eventually = partial(wait_until, seconds=PATIENCE_SECONDS, pause=0.01)


@contextlib.contextmanager
def running(command, **options):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.kill()


class Container(contextlib.ExitStack):
    """A free port on loopback stands in for the published one. `with` waits until the health path answers 200."""

    def __init__(self, variables, *arguments):
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.url = f"http://{self.address}"
        own = {"THALWEG_DEV_LISTEN": "127.0.0.1", "THALWEG_DEV_PORT": self.port}
        own |= {"THALWEG_DEV_READY_FILE": self.folder / "ready", "HOME": self.folder, "TMPDIR": self.folder}
        self.variables = {name: str(value) for name, value in (variables | own).items()}
        command = [*of_image("ENTRYPOINT"), *(argument.format(address=self.address) for argument in arguments)]
        log = self.enter_context((self.folder / "log").open("w"))
        self.process = self.enter_context(running(command, env=self.variables, stdout=log, stderr=log))

    def __enter__(self):
        try:
            eventually("the container is healthy", self.is_healthy)
        except BaseException:
            self.close()
            raise
        return self

    def is_healthy(self):
        assert self.process.poll() is None, self.log()
        with contextlib.suppress(ConnectionRefusedError):
            return self.http("GET", "/_localstack/health")[0] == 200

    def log(self):
        return (self.folder / "log").read_text()

    def ready(self):
        eventually("the ready file", (self.folder / "ready").exists)
        return json.loads((self.folder / "ready").read_text())

    def http(self, method, path, headers=None, body=None):
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=PATIENCE_SECONDS)) as connection:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def reset(self):
        status, text = self.http("POST", "/_localstack/state/reset")
        assert status == 200, text

    def client(self, service, region="us-east-1", key=("test", "test")):
        """It does not retry, so that it hides no error."""
        config = Config(retries={"total_max_attempts": 1}, inject_host_prefix=False)
        keys = {"aws_access_key_id": key[0], "aws_secret_access_key": key[1]}
        return boto3.client(service, region, endpoint_url=self.url, config=config, **keys)

    def exec(self, command, text=""):
        env = self.variables | {"THALWEG_ENDPOINT": self.address}
        return subprocess.run(command, env=env, input=text, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    def thalweg(self, line, text=""):
        done = self.exec([THALWEG, *line.split()], text)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def streams(self):
        """The number of shards of each stream."""
        kinesis = self.client("kinesis")
        names = kinesis.list_streams()["StreamNames"]
        return {name: len(kinesis.list_shards(StreamName=name)["Shards"]) for name in names}

    def records(self, stream):
        kinesis = self.client("kinesis")
        found = []
        for shard in kinesis.list_shards(StreamName=stream)["Shards"]:
            at = kinesis.get_shard_iterator(
                StreamName=stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )
            found += kinesis.get_records(ShardIterator=at["ShardIterator"])["Records"]
        return [record["Data"] for record in found]
