"""Clusters in which each node has its own key file, which tests can edit while the node runs."""

import base64
import json
import os
from contextlib import closing, suppress
from http.client import HTTPConnection

from aws_clients import aws_client
from brokers import Brokers
from cluster import PATIENCE_SECONDS, eventually


def crc32c(content):
    crc = 0xFFFFFFFF
    for byte in content:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return (crc ^ 0xFFFFFFFF).to_bytes(4, "little")


def key_line(name="default"):
    """A line of a key file, with a new random key."""
    return f"{name} {base64.b64encode(os.urandom(32)).decode()}"


class KeyedCluster(Brokers):
    """Nodes are numbered from 0 here; their ids start at 1."""

    def __init__(self, folder, size=1, keys=None, access_key=None, **settings):
        """`keys` are the lines of every node's key file. With `None`, the nodes have no `encryption_key_file`."""
        self.keys = keys
        self.key_files = [folder / f"keys-{nth}" for nth in range(size)]
        self.data_dirs = [folder / f"node-{nth}" for nth in range(size)]
        if keys is not None:
            self.write_keys(keys)
        super().__init__(folder, size, access_key, **settings)

    def start(self, *arguments):
        if self.keys is not None and arguments[0] == "server":
            node_id = int(arguments[arguments.index("--node-id") + 1])
            arguments += ("--encryption-key-file", str(self.key_files[node_id - 1]))
        return super().start(*arguments)

    def write_keys(self, lines, nodes=None):
        """Atomically replaces the key files of these nodes, or of all nodes. Does not wait for the nodes."""
        for nth, file in enumerate(self.key_files):
            if nodes is None or nth in nodes:
                draft = file.with_suffix(".new")
                draft.touch(0o600)
                draft.write_text("".join(f"{line}\n" for line in lines))
                draft.replace(file)

    def restart_with_keys(self, lines, nodes=None):
        """Takes keys away, which a running node would keep. The nodes stay unready if a peer still has a lost key."""
        self.write_keys(lines, nodes)
        restarted = nodes or range(len(self.nodes))
        for nth in restarted:
            self.restart(nth)
        settled = "ready" if len(restarted) == len(self.nodes) else "although node"
        eventually(lambda: all(settled in self.readiness(nth) for nth in restarted))

    def get(self, path, nth=0):
        with closing(HTTPConnection(self.admins[nth], timeout=PATIENCE_SECONDS)) as connection:
            connection.request("GET", path)
            return connection.getresponse().read().decode()

    def readiness(self, nth):
        """The first line of `/readyz`."""
        with suppress(OSError):
            return self.get("/readyz", nth).partition("\n")[0]
        return "down"

    def aws(self, service, nth=0):
        return aws_client(service, f"http://{self.servers.split(',')[nth]}")

    def report(self, *arguments):
        """The JSON of a command, such as `status`, that also prints it when its exit code reports a problem."""
        ended = self.attempt(*arguments)
        assert ended.stdout, ended.stderr
        return json.loads(ended.stdout)

    def refused(self, *arguments, given=""):
        """The error message of a command that must fail."""
        ended = self.attempt(*arguments, given=given)
        assert ended.returncode != 0, ended.stdout
        return ended.stderr

    def metric(self, prefix, nth=0):
        """The sum of a node's series whose name and labels start with `prefix`."""
        lines = self.get("/metrics", nth).splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(prefix))
