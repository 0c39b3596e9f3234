"""What the tests of roles share: calls to STS, and the environment of an application without a secret."""

import os
import subprocess
import time
from contextlib import contextmanager

import pytest
from botocore.exceptions import ClientError

from aws_clients import aws_client
from cluster import KEY, eventually


def arn(role):
    return f"arn:aws:iam::000000000000:role/{role}"


def url(cluster, node=0):
    return f"http://{cluster.servers.split(',')[node]}"


def aws(cluster, service, session=None, node=0):
    """A client that does not retry. It signs with the session, or else as the administrator."""
    key = (
        [session["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        if session
        else KEY
    )
    return aws_client(service, url(cluster, node), key)


def assume(cluster, token, role="app", node=0, **more):
    request = {"RoleArn": arn(role), "RoleSessionName": "pod", "WebIdentityToken": token} | more
    return aws(cluster, "sts", node=node).assume_role_with_web_identity(**request)


def refused(code, text=""):
    return pytest.raises(
        ClientError, check=lambda error: error.response["Error"]["Code"] == code and text in str(error)
    )


def outlast_sessions(cluster, token, role="app"):
    """Waits until every session that exists now has expired, and checks that the cluster agrees."""
    session = assume(cluster, token, role)
    eventually(lambda: time.time() > session["Credentials"]["Expiration"].timestamp() + 0.5)
    with refused("ExpiredTokenException"):
        aws(cluster, "kinesis", session).list_streams()


def create_role(cluster, *arguments):
    """A new cluster accepts roles once it has raised its feature level."""

    def is_created():
        ended = cluster.attempt("role", "create", *arguments)
        assert ended.returncode != 2, ended.stderr
        return ended.returncode == 0

    eventually(is_created)


def project(file, token):
    """Replaces a token atomically, as the kubelet does."""
    file.with_suffix(".new").write_text(token)
    file.with_suffix(".new").replace(file)


def environment(cluster, token_file, role="app"):
    """The variables of the manual. They contain no secret, and name only this cluster."""
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(cluster.folder),
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ENDPOINT_URL": url(cluster),
        # Another node than the one that serves the requests.
        "AWS_ENDPOINT_URL_STS": url(cluster, -1),
        "AWS_ROLE_ARN": arn(role),
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(token_file),
        "THALWEG_ENDPOINT": cluster.servers,
        "THALWEG_ROLE": role,
        "THALWEG_TOKEN_FILE": str(token_file),
    }


class Application:
    """A running program that takes lines on its input, or prints them."""

    def __init__(self, process, output):
        self.process = process
        self.output = output

    def send(self, lines):
        self.process.stdin.writelines(f"{line}\n" for line in lines)
        self.process.stdin.flush()

    def errors(self):
        return self.output.with_suffix(".errors").read_text()

    def lines(self):
        """The complete lines so far."""
        assert self.process.poll() is None, self.errors()
        return self.output.read_text().split("\n")[:-1]


@contextmanager
def running(command, variables, output):
    with (
        output.open("a") as out,
        output.with_suffix(".errors").open("w") as errors,
        subprocess.Popen(
            command, env=variables, stdin=subprocess.PIPE, stdout=out, stderr=errors, text=True
        ) as process,
    ):
        try:
            yield Application(process, output)
        finally:
            process.kill()
