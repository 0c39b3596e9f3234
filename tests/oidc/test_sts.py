"""STS with boto3, at an issuer that the node discovers over TLS with a private certificate authority."""

import json
import ssl
import time
from contextlib import closing
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest

from brokers import Brokers
from cluster import KEY, eventually
from issuer import Issuer, openssl
from sessions import arn, assume, aws, create_role, refused


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    folder = tmp_path_factory.mktemp("issuer")
    request = "req -x509 -nodes -newkey rsa:2048 -subj /CN=issuer -addext subjectAltName=IP:127.0.0.1"
    request += " -addext basicConstraints=critical,CA:FALSE"
    openssl(*request.split(), "-out", folder / "ca.crt", "-keyout", folder / "tls.key")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "ca.crt", folder / "tls.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder)) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        url = f"https://127.0.0.1:{server.server_port}/"
        (folder / ".well-known").mkdir()
        (folder / ".well-known/openid-configuration").write_text(
            json.dumps({"issuer": url, "jwks_uri": url + "jwks.json"})
        )
        Thread(target=server.serve_forever, daemon=True).start()
        yield Issuer(folder, url)
        server.shutdown()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, issuer):
    settings = {"oidc_issuers": issuer.url, "oidc_authority_file": issuer.folder / "ca.crt"}
    with closing(Brokers(tmp_path_factory.mktemp("cluster"), 1, KEY, **settings)) as started:
        create_role(
            started, "app", "--issuer", issuer.url, "--audience", "thalweg", "--subject", "app", "--streams", "a-*"
        )
        yield started


def test_a_session_lasts_an_hour_and_has_the_rights_of_its_role(cluster, issuer):
    began = int(time.time())
    session = assume(cluster, issuer.token() + "\r\n")
    assert began <= session["Credentials"]["Expiration"].timestamp() - 3_600 <= time.time()
    assert session["AssumedRoleUser"]["Arn"] == "arn:aws:sts::000000000000:assumed-role/app/pod"
    assert ":assumed-role/app/" in aws(cluster, "sts", session).get_caller_identity()["Arn"]
    kinesis = aws(cluster, "kinesis", session)
    kinesis.create_stream(StreamName="a-orders", ShardCount=1)
    with refused("AccessDeniedException"):
        kinesis.put_record(StreamName="ready", PartitionKey="k", Data=b"1")
    eventually(lambda: cluster.has_logged("thalweg::audit", "AssumeRoleWithWebIdentity", "subject app"))


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_the_parameters_may_be_in_the_query_string_and_the_token_is_not_logged(cluster, issuer, method):
    token = issuer.token()
    query = {"Action": "AssumeRoleWithWebIdentity", "RoleArn": arn("app"), "RoleSessionName": "fluent-bit"}
    address = f"http://{cluster.servers}/?Version=2011-06-15&{urlencode(query)}&WebIdentityToken={token}"
    with urlopen(Request(address, method=method)) as response:
        assert b"<SecretAccessKey>" in response.read()
    with pytest.raises(OSError, match="400"):
        urlopen(Request(address + "AAAA", method=method))
    eventually(lambda: cluster.has_logged("thalweg::audit", "signature"))
    assert token.split(".")[-1][:20] not in cluster.log()


def test_a_policy_that_denies_a_role_denies_its_sessions(cluster, issuer):
    cluster.run("stream", "create", "a-closed")
    stream = "arn:aws:kinesis:us-east-1:000000000000:stream/a-closed"
    denial = {"Effect": "Deny", "Principal": {"AWS": arn("app")}, "Action": "kinesis:PutRecord", "Resource": stream}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [denial]})
    aws(cluster, "kinesis").put_resource_policy(ResourceARN=stream, Policy=policy)
    with refused("AccessDeniedException"):
        aws(cluster, "kinesis", assume(cluster, issuer.token())).put_record(
            StreamARN=stream, PartitionKey="k", Data=b"1"
        )


@pytest.mark.parametrize(
    ("claims", "fields", "code", "text"),
    [
        ({"exp": 1}, {}, "ExpiredTokenException", "(`exp`)"),
        ({"nbf": 2**40}, {}, "InvalidIdentityToken", "(`nbf`)"),
        ({"iss": "https://other.test"}, {}, "InvalidIdentityToken", "(`iss`) `https://other.test`"),
        ({"aud": "<vault>"}, {}, "InvalidIdentityToken", "(`aud`) is `<vault>`"),
        ({"sub": "other"}, {}, "AccessDenied", "(`sub`) is `other`"),
        ({}, {"WebIdentityToken": "opaque"}, "InvalidIdentityToken", "malformed"),
        ({}, {"RoleArn": arn(KEY[0])}, "AccessDenied", "has no role"),
        ({}, {"RoleArn": "arn:aws:iam::123456789012:role/app"}, "AccessDenied", "123456789012"),
        ({}, {"Policy": "{}"}, "InvalidParameterValue", "Session policies"),
        ({}, {"PolicyArns": [{"arn": "arn:aws:iam::aws:policy/Read"}]}, "InvalidParameterValue", "Session policies"),
    ],
)
def test_a_refusal_names_the_failed_check(cluster, issuer, claims, fields, code, text):
    with refused(code, text):
        assume(cluster, issuer.token(**claims), **fields)


def test_the_first_token_of_a_new_key_is_accepted(cluster, issuer):
    issuer.rotate()
    assume(cluster, issuer.token())


def test_an_issuer_with_an_unknown_certificate_is_reported_and_not_trusted(issuer, tmp_path):
    with closing(Brokers(tmp_path, 1, KEY, oidc_issuers=issuer.url)) as node:
        with refused("IDPCommunicationError", "certificate"):
            assume(node, issuer.token())
        eventually(lambda: "cannot verify its tokens" in node.attempt("status", "-o", "table").stdout)
