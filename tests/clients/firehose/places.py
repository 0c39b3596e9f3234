"""Deliveries and backups reach storage and services with keys, roles and profiles, and through a proxy."""

import gzip
import os
import subprocess
import tempfile
from pathlib import Path
from unittest.mock import patch

from cloud import SECRET, Proxy, Server, Storage, Sts
from cluster import ROLE, eventually, thalweg
from own_node import create, deliver, own_node, place, problem
from receiver import Receiver

storage, sts, proxy, near = Storage(), Server(Sts), Server(Proxy), Receiver()
KEY = ["--url", storage.url, "--key-id", "lake"]


def storage_without_checksums_and_bulk_deletes_takes_deliveries():
    place("google", *KEY, secret=SECRET)
    create("google", "s3://google/in/", "--decompress", "gzip", "--errors", "Köln+50%=/")
    problem("google", "--no-checksums")
    assert '"no_checksums":true' in place("google", *KEY, "--no-checksums", secret=SECRET)
    thalweg("deliver", "flush", "google")
    assert storage.below("google/Köln+50%=/decompression-failed/")
    thalweg("deliver", "change", "google", "--decompress", "")
    thalweg("deliver", "retry", "google")
    assert [upload.body for upload in storage.below("google/")] == [b'{"id":1}\n']


def objects_have_the_headers_of_firehose():
    for name, options, encoding in [
        ("plain", [], None),
        ("gzip", ["--compress", "gzip"], "gzip"),
        ("table", ["--format", "parquet", "--compress", "zstd"], None),
    ]:
        place(name, *KEY, secret=SECRET)
        deliver(name, f"s3://lake/{name}/", *options)
        headers = storage.below(f"lake/{name}/")[0].headers
        assert (headers["Content-Type"], headers["Content-Encoding"]) == ("application/octet-stream", encoding)
        assert headers["x-amz-checksum-sha256"]
    assert gzip.decompress(storage.below("lake/gzip/")[0].body) == b'{"id":1}\n'


def keys_of_roles_and_profiles_are_renewed_from_their_files():
    token.write_text("wrong-token")
    place("role", "--url", storage.url, "--role", ROLE)
    place("profile", "--url", storage.url, "--profile", "lake")
    for name, text in [("role", "InvalidIdentityToken"), ("profile", "has no credentials for the profile `lake`")]:
        create(name, f"s3://lake/{name}/")
        assert "wrong-token" not in problem(name, text)
    for key_id in ["first", "second"]:
        token.write_text(key_id)
        key = f"aws_access_key_id={key_id}\naws_secret_access_key={SECRET}\naws_session_token={ROLE}\n"
        credentials.write_text(f"[lake]\n{key}[default]\naws_access_key_id=other\n")
        thalweg("put", "orders", '{"id":2}')
        for name in ["role", "profile"]:
            thalweg("deliver", "flush", name)
            upload = storage.below(f"lake/{name}/")[-1]
            assert (upload.key_id, upload.headers["x-amz-security-token"]) == (key_id, ROLE)


def a_place_gets_no_key_of_the_nodes_unless_it_asks():
    assert "has no secret" in place("bare", "--url", storage.url)
    assert "--key-id, --role or --profile" in create("bare", "s3://lake/", succeeds=False)
    place("bare", "--url", storage.url, "--role", ROLE)
    assert "only for S3" in create("bare", storage.url, succeeds=False)


def backups_take_roles_and_profiles_from_the_variables_of_aws():
    os.environ.update(AWS_ENDPOINT_URL_S3=storage.url, AWS_ENDPOINT_URL_STS=sts.url)
    assert "AWS_WEB_IDENTITY_TOKEN_FILE" in thalweg("backup", "create", "s3://lake/backups", succeeds=False)
    with patch.dict(os.environ, AWS_ROLE_ARN=ROLE, AWS_WEB_IDENTITY_TOKEN_FILE=str(token)):
        thalweg("backup", "create", "s3://lake/backups")
    thalweg("stream", "delete", "orders", "--yes", "--with-consumers")
    eventually("the stream is gone", lambda: "orders" not in thalweg("stream", "ls"))
    for name in ["google", "role"]:
        thalweg("admin", "place", "rm", name)
    with patch.dict(os.environ, AWS_PROFILE="lake", AWS_SHARED_CREDENTIALS_FILE=str(credentials)):
        restored = thalweg("backup", "restore", "s3://lake/backups", "--with-jobs")
    assert thalweg("admin", "place", "ls").count(ROLE) == 2
    assert "--key-id 'lake' --no-checksums < SECRET_FILE" in restored, restored


def a_service_gets_a_key_without_an_id():
    for name, receiver in [("near", near), ("far", far)]:
        place(name, "--url", receiver.url, secret="key-1\n")
        deliver(name, receiver.url)
        headers = receiver.requests[b'{"id":1}'][1]
        assert headers["X-Amz-Firehose-Access-Key"] == "key-1" and headers["User-Agent"].startswith("thalweg/")
        assert "Proxy-Authorization" not in headers


def the_proxy_gets_all_calls_but_those_to_excepted_and_unlisted_hosts():
    assert "outgoing_hosts" in place("unlisted", "--url", f"http://localhost:{near.server_port}", succeeds=False)
    assert {request.port for request in proxy.requests} == {server.server_port for server in [storage, sts, far]}
    assert {request.headers["Proxy-Authorization"] for request in proxy.requests} == {"Basic YW5uOnB3"}
    calls = proxy.requests + storage.requests + sts.requests
    assert all(request.headers["User-Agent"].startswith("thalweg/") for request in calls)


def no_input_and_no_option_is_ignored_in_silence():
    assert "needs --key-id" in place("x", secret="key", succeeds=False)
    assert "only the first is used as the secret" in place("x", *KEY, secret="lake\nkey")
    trigger = ["trigger", "create", "hook", "--stream", "orders", "--from", "latest", "--url", near.url]
    for command in [
        ["admin", "place", "put", "x", "--url", storage.url, "--role", ROLE],
        ["admin", "access-key", "create"],
        ["function", "put", "clean"],
        ["put", "orders", "{}"],
        trigger,
    ]:
        assert "standard input was not read" in thalweg(*command, text="key\n"), command
    assert "warning" not in thalweg("trigger", "change", "hook", "--secret-file", "-", text="whsec_" + "a" * 32)
    assert "warning" not in thalweg("put", "orders", text="{}\n") + thalweg("put", "orders", "{}")
    assert "--separator has no effect" in thalweg("put", "orders", "{}", "--separator", ";")
    assert "--extension has no effect" in thalweg("deliver", "change", "near", "--extension", ".json")


with tempfile.TemporaryDirectory() as temporary:
    folder = Path(temporary)
    token, credentials = folder / "token", folder / "credentials"
    openssl = (
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=far -addext subjectAltName=IP:127.0.0.1 "
        "-addext basicConstraints=critical,CA:FALSE -keyout far.key -out far.pem"
    )
    subprocess.run(openssl.split(), cwd=folder, check=True, capture_output=True)
    os.environ["SSL_CERT_FILE"] = str(folder / "far.pem")
    far = Receiver(folder / "far.pem", folder / "far.key")
    with own_node(
        folder,
        outgoing_proxy=f"http://ann:pw@{proxy.address}",
        outgoing_no_proxy=f"127.0.0.1:{near.server_port}",
        outgoing_token_file=token,
        outgoing_sts_url=sts.url,
        outgoing_credentials_file=credentials,
    ):
        storage_without_checksums_and_bulk_deletes_takes_deliveries()
        objects_have_the_headers_of_firehose()
        keys_of_roles_and_profiles_are_renewed_from_their_files()
        a_place_gets_no_key_of_the_nodes_unless_it_asks()
        backups_take_roles_and_profiles_from_the_variables_of_aws()
        a_service_gets_a_key_without_an_id()
        the_proxy_gets_all_calls_but_those_to_excepted_and_unlisted_hosts()
        no_input_and_no_option_is_ignored_in_silence()
