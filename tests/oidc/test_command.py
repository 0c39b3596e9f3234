"""The command with a token file."""

import json
import subprocess
from contextlib import ExitStack, closing

import pytest

from brokers import Brokers
from cluster import BINARY, KEY, PATIENCE_SECONDS, eventually
from issuer import Issuer
from sessions import create_role, environment, outlast_sessions, project, running


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    return Issuer(tmp_path_factory.mktemp("issuer"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, issuer):
    settings = {"oidc_issuers": issuer.setting, "session_duration": "5s"}
    with closing(Brokers(tmp_path_factory.mktemp("cluster"), 1, KEY, **settings)) as started:
        create_role(started, "app", "--issuer", issuer.url, "--audience", "thalweg", "--subject", "app*")
        yield started


def thalweg(variables, *words):
    return subprocess.run([BINARY, *words], env=variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


def test_long_running_commands_continue_across_expiries_with_the_newest_token(cluster, issuer, tmp_path):
    file = tmp_path / "token"
    project(file, issuer.token())
    cluster.run("stream", "create", "orders", "--shards", "1")
    with ExitStack() as stack:

        def start(name, *words):
            return stack.enter_context(running([BINARY, *words], environment(cluster, file), tmp_path / name))

        def work(kind):
            handler = f"""while read -r line; do printf '%s\\n' "$line" >> {tmp_path / kind}; echo; done"""
            return start(kind, "work", "orders", f"--{kind}", kind, "--", "sh", "-c", handler)

        writer = start("put", "put", "orders", "--key", "k")
        readers = [start("tail", "tail", "orders", "--from", "oldest"), work("group"), work("queue")]
        sent = []
        for nth in range(3):
            if sent:
                project(file, issuer.token(sub=f"app-{nth}"))
                outlast_sessions(cluster, issuer.token())
            sent.extend(f"record-{nth}-{number}" for number in range(10))
            writer.send(sent[-10:])
            eventually(lambda: all(set(received(reader)) == set(sent) for reader in readers))
        assert received(readers[0]) == sent
    assert cluster.has_logged("subject app-2")


def received(reader):
    return [json.loads(line)["data"] for line in reader.lines()]


def test_options_and_contexts_take_precedence_over_a_key_in_the_environment(cluster, issuer, tmp_path):
    file = tmp_path / "token"
    file.write_text(f"\ufeff{issuer.token()}\r\n")
    variables = {"HOME": str(tmp_path), "THALWEG_CREDENTIALS": "/nowhere"}
    options = ["--endpoint", cluster.servers, "--token-file", file]
    assert thalweg(variables, "context", "create", "pod", *options, "--role", "app").returncode == 0
    for given in (options, ["--context", "pod"]):
        listed = thalweg(variables, "stream", "ls", *given)
        assert "ready" in listed.stdout, listed.stderr
    assert "no role `other`" in thalweg(variables, "stream", "ls", "--context", "pod", "--role", "other").stderr
    connection = ["connection", "create", "lake", "--role", "arn:aws:iam::123456789012:role/lake"]
    assert "no role `other`" in thalweg(variables, *connection, *options, "--cluster-role", "other").stderr


@pytest.mark.parametrize("words", ["stream ls", "put ready one --key k", "tail ready", "work ready --group g -- cat"])
def test_a_refused_token_ends_the_command_with_the_failed_check(cluster, issuer, tmp_path, words):
    project(tmp_path / "token", issuer.token(exp=1))
    ended = thalweg(environment(cluster, tmp_path / "token"), *words.split())
    assert ended.returncode == 1
    assert "the token expired" in ended.stderr


@pytest.mark.parametrize(("file", "text"), [("", "requires a token"), ("/nowhere", "token file /nowhere")])
def test_a_role_without_a_token_is_a_usage_error(cluster, file, text):
    ended = thalweg(environment(cluster, file), "stream", "ls")
    assert ended.returncode == 2
    assert text in ended.stderr
