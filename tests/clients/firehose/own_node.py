"""A node with settings of its own, for which the command `thalweg` is then set up."""

import contextlib
import os
import subprocess

from cluster import eventually, free_address, thalweg
from variables import without_settings


@contextlib.contextmanager
def running(command, **options):
    """A process that ends with the block."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def own_node(folder, **settings):
    """It may call only this machine, and has the stream `orders` with one record."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "THALWEG_CREDENTIALS")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    public, peer, ready = free_address(), free_address(), folder / "ready"
    settings |= {"node_id": 1, "data_dir": folder / "node", "ready_file": ready, "outgoing_hosts": "127.0.0.1"}
    settings |= {"public_address": public, "peer_address": peer, "seeds": peer, "admin_address": free_address()}
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in settings.items()]
    variables = {"THALWEG_LOG": "warn", "AWS_EC2_METADATA_DISABLED": "true"}
    os.environ.update(variables, THALWEG_ENDPOINT=public)
    with running([os.environ["THALWEG_BIN"], "server", *flags], env=without_settings() | variables) as node:
        eventually("the node is ready", lambda: ready.exists() or node.poll())
        thalweg("stream", "create", "orders")
        thalweg("put", "orders", '{"id":1}')
        yield


def place(name, *options, secret="", succeeds=True):
    return thalweg("admin", "place", "put", name, *options, text=secret, succeeds=succeeds)


def create(name, to, *options, succeeds=True):
    """Creates a delivery that uses the place of the same name."""
    arguments = [name, "--stream", "orders", "--to", to, "--place", name, "--every", "1s", *options]
    return thalweg("deliver", "create", *arguments, succeeds=succeeds)


def deliver(name, to, *options):
    create(name, to, *options)
    thalweg("deliver", "flush", name)


def problem(name, text):
    return eventually(text, lambda: text in (said := thalweg("deliver", "describe", name, "-o", "json")) and said)
