"""What a program gets for wrong input, and when the cluster is away."""

import base64
import contextlib
import json
import os
import socket
import ssl
import threading
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest
from conftest import WAIT_SECONDS, DevCluster, eventually
from google.protobuf.any_pb2 import Any
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

import thalweg
from thalweg import _errors
from thalweg._attempts import Attempts
from thalweg._connection import Connection
from thalweg._http2 import End

#: When a program has heard that its access key is deleted.
DELETION_SECONDS = 60


def test_a_stream_or_group_that_does_not_exist_is_named(cluster: DevCluster) -> None:
    groups = cluster.groups()
    with pytest.raises(thalweg.StreamNotFoundError, match="stream `nothing` does not exist"):
        groups.create("nothing", "readers")
    stream = cluster.stream()
    with pytest.raises(thalweg.GroupNotFoundError, match="no consumer group `other`"):
        groups.describe(stream, "other")
    with pytest.raises(thalweg.GroupNotFoundError, match="create it first"):
        next(cluster.worker(stream, "other"))
    with pytest.raises(thalweg.StreamNotFoundError, match="stream `nothing` does not exist"):
        cluster.worker("nothing").run(print, threads=2)


def test_groups_are_created_listed_moved_and_deleted(cluster: DevCluster) -> None:
    groups, stream = cluster.groups(), cluster.stream()
    hour_ago = datetime.now(timezone.utc) - timedelta(hours=1)
    made = groups.create(stream, "archive", hour_ago)
    assert made.started_at is not None
    assert abs(made.started_at - hour_ago) < timedelta(milliseconds=2)
    assert [group.name for group in groups.list(stream)] == ["archive", "readers"]
    with pytest.raises(thalweg.AlreadyExistsError):
        groups.create(stream, "archive", "latest")
    assert groups.seek(stream, "archive", "trim-horizon").generation > made.generation
    groups.delete(stream, "archive")
    assert [group.name for group in groups.list(stream)] == ["readers"]
    with pytest.raises(ValueError, match="no time zone"):
        groups.create(stream, "archive", datetime(2026, 1, 1))
    with pytest.raises(ValueError, match="expected 'trim-horizon'"):
        groups.create(stream, "archive", "newest")  # type: ignore[arg-type]


def test_a_cluster_that_does_not_answer_is_reported_with_its_address() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        client = thalweg.Cluster(address)
        with pytest.raises(thalweg.UnavailableError, match=f"{address}.*THALWEG_ENDPOINT"):
            thalweg.Groups(client, timeout=5).list("orders")
        with pytest.raises(thalweg.UnavailableError, match=f"{address}.*THALWEG_ENDPOINT"):
            next(thalweg.Worker("orders", "readers", cluster=client, connect_timeout=5))


def test_access_keys_and_tls_come_from_arguments_and_the_environment(
    guarded_cluster: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream, endpoint = guarded_cluster.stream(), guarded_cluster.endpoint
    with pytest.raises(thalweg.AuthenticationError, match="AWS_ACCESS_KEY_ID"):
        thalweg.Groups(thalweg.Cluster(endpoint), timeout=WAIT_SECONDS).list(stream)
    with pytest.raises(thalweg.AuthenticationError, match="no access key `nokey`"):
        unknown = thalweg.Cluster(endpoint, credentials=thalweg.AccessKey("nokey", "x"))
        next(guarded_cluster.worker(stream, cluster=unknown))
    assert guarded_cluster.credentials is not None
    monkeypatch.setenv("THALWEG_CREDENTIALS", guarded_cluster.credentials)
    monkeypatch.setenv("THALWEG_ENDPOINT", f"https://{endpoint}")
    with pytest.raises(thalweg.UnavailableError, match=r"untrusted certificate.*THALWEG_TLS_AUTHORITY"):
        thalweg.Groups(timeout=10).list(stream)
    monkeypatch.setenv("THALWEG_TLS_AUTHORITY", str(guarded_cluster.directory / "tls" / "authority.pem"))
    assert [group.name for group in thalweg.Groups(timeout=WAIT_SECONDS).list(stream)] == ["readers"]
    guarded_cluster.put(stream, ["key:a"])
    with thalweg.Worker(stream, "readers", connect_timeout=WAIT_SECONDS) as worker:
        assert next(worker).data == b"a"


# It has signed no certificate of the cluster.
OTHER_AUTHORITY = """\
-----BEGIN CERTIFICATE-----
MIIBdzCCAR2gAwIBAgIUaN2f4CbRsp1o/cyMgSDfgw8TO6IwCgYIKoZIzj0EAwIw
EDEOMAwGA1UEAwwFb3RoZXIwIBcNMjYxMjIyMTMwNTQ3WhgPMjEyNjExMjgxMzA1
NDdaMBAxDjAMBgNVBAMMBW90aGVyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
9dI147MzybDRoa+W4UKA95Zii1XIyZhoiCxsRxWFMzkQLBcskxa1/T4VMjBKJo2b
bc0k/xfa0Z7lmvDs3UQoW6NTMFEwHQYDVR0OBBYEFIoQszyINV34RLZHlamYsgzH
R8/3MB8GA1UdIwQYMBaAFIoQszyINV34RLZHlamYsgzHR8/3MA8GA1UdEwEB/wQF
MAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAJmYk3Aa55TjaoWAgR1KF7RZFvJCJ5nT
xY9icphluXNPAiAwNGofrlQc1tGiNOhRACPOm6mjLJbv4PenNhVzIgrGIQ==
-----END CERTIFICATE-----
"""


def test_a_tls_file_that_is_renewed_on_disk_is_used_by_the_next_connection(
    guarded_cluster: DevCluster, tmp_path: Path
) -> None:
    stream, authority = guarded_cluster.stream(), tmp_path / "authority.pem"
    authority.write_text(OTHER_AUTHORITY)
    client = thalweg.Cluster(guarded_cluster.endpoint, credentials=guarded_cluster.credentials, tls_authority=authority)
    authority.write_bytes((guarded_cluster.directory / "tls" / "authority.pem").read_bytes())
    groups = thalweg.Groups(client, timeout=WAIT_SECONDS)
    assert [group.name for group in groups.list(stream)] == ["readers"]
    # While a file is being written, the earlier one serves.
    authority.write_text("")
    assert [group.name for group in groups.list(stream)] == ["readers"]


def test_a_certificate_that_does_not_fit_is_reported_at_once(guarded_cluster: DevCluster, tmp_path: Path) -> None:
    authority = tmp_path / "authority.pem"
    authority.write_text(OTHER_AUTHORITY)
    client = thalweg.Cluster([guarded_cluster.endpoint] * 2, tls_authority=authority)
    began = time.monotonic()
    with pytest.raises(thalweg.UnavailableError, match="specify the PEM file of that authority") as failed:
        thalweg.Groups(client, timeout=WAIT_SECONDS).list("orders")
    assert not failed.value.perhaps_applied
    with pytest.raises(thalweg.UnavailableError, match="specify the PEM file of that authority"):
        next(thalweg.Worker("orders", "readers", cluster=client, connect_timeout=WAIT_SECONDS))
    error = thalweg.Producer("orders", cluster=client, timeout=WAIT_SECONDS).send("key", "a").exception(WAIT_SECONDS)
    assert "specify the PEM file of that authority" in str(error)
    assert time.monotonic() - began < 10


def test_a_running_worker_waits_for_a_certificate_that_fits(
    guarded_cluster: DevCluster, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    stream, relay, authority = guarded_cluster.stream(), Relay(guarded_cluster.endpoint), tmp_path / "authority.pem"
    right = (guarded_cluster.directory / "tls" / "authority.pem").read_text()
    authority.write_text(right)
    client = thalweg.Cluster(relay.address, credentials=guarded_cluster.credentials, tls_authority=authority)
    guarded_cluster.put(stream, ["key:a"])
    with guarded_cluster.worker(stream, cluster=client) as worker:
        assert next(worker).data == b"a"
        authority.write_text(OTHER_AUTHORITY)
        relay.cut()
        eventually(lambda: caplog.text.count("specify the PEM file of that authority") >= 2)
        authority.write_text(right)
        assert next(worker).data == b"a"
    relay.listener.close()


@pytest.mark.parametrize(
    ("reason", "perhaps_applied"),
    [
        ("DECRYPTION_FAILED_OR_BAD_RECORD_MAC", True),
        ("RECORD_LAYER_FAILURE", True),
        ("TLSV13_ALERT_CERTIFICATE_REQUIRED", False),
    ],
)
def test_a_tls_failure_after_the_request_leaves_its_outcome_unknown(monkeypatch, reason, perhaps_applied) -> None:
    def fail(_):
        error = ssl.SSLError()
        error.reason = reason
        raise error

    monkeypatch.setattr(Connection, "_read", fail)
    with socket.create_server(("127.0.0.1", 0)) as node, pytest.raises(thalweg.UnavailableError) as failed:
        thalweg.Queues(thalweg.Cluster(f"127.0.0.1:{node.getsockname()[1]}"), timeout=2).purge("jobs")
    assert failed.value.perhaps_applied == perhaps_applied


def test_a_certificate_that_expires_ends_nothing_that_has_worked() -> None:
    detail = Any()
    detail.Pack(ErrorInfo(reason="UNAUTHENTICATED", domain="thalweg"))
    status = base64.b64encode(Status(details=[detail]).SerializeToString()).decode()
    end = End(16, "this port accepts only clients with a valid certificate", {"grpc-status-details-bin": status})
    expired = _errors.from_end(end, "node-1:4567")
    assert isinstance(expired, thalweg.AuthenticationError)
    attempts = Attempts(["node-1:4567"])
    assert attempts.is_final(expired, 0)
    attempts.reached()
    assert not any(attempts.is_final(expired, seconds) for seconds in (0, 2, 600))


def test_a_node_without_tls_is_named(cluster: DevCluster) -> None:
    with pytest.raises(thalweg.UnavailableError, match=f"does not use TLS: use http://{cluster.endpoint}"):
        thalweg.Streams(thalweg.Cluster(f"https://{cluster.endpoint}")).list()


def test_a_deleted_access_key_ends_a_worker_and_fails_records(guarded_cluster: DevCluster, tmp_path: Path) -> None:
    stream, key = guarded_cluster.stream(), tmp_path / "key"
    key.write_text(guarded_cluster.command("admin", "access-key", "create"))
    name = json.loads(key.read_text())["id"]
    client = thalweg.Cluster(guarded_cluster.endpoint, credentials=key)
    with thalweg.Producer(stream, cluster=client) as one, guarded_cluster.worker(stream, cluster=client) as worker:
        one.send("key", "a").result(DELETION_SECONDS)
        assert next(worker).data == b"a"
        guarded_cluster.command("admin", "access-key", "rm", name)
        began = time.monotonic()
        with pytest.raises(thalweg.AuthenticationError, match=f"access key `{name}`"):
            next(worker)
        error = one.send("key", "b").exception(DELETION_SECONDS)
        assert isinstance(error, thalweg.AuthenticationError)
        assert name in str(error)
        assert not error.perhaps_applied
        assert time.monotonic() - began < DELETION_SECONDS


class Relay:
    """Passes connections on to a node, until they are cut."""

    def __init__(self, node: str) -> None:
        host, port = node.rsplit(":", 1)
        self.node = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.sockets: list[socket.socket] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            try:
                client = self.listener.accept()[0]
            except OSError:
                return
            node = socket.create_connection(self.node)
            self.sockets += [client, node]
            for pair in ((client, node), (node, client)):
                threading.Thread(target=self.copy, args=pair, daemon=True).start()

    @staticmethod
    def copy(source: socket.socket, target: socket.socket) -> None:
        try:
            while content := source.recv(65536):
                target.sendall(content)
        except OSError:
            pass

    def cut(self) -> None:
        for one in self.sockets:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
        self.sockets.clear()


def test_a_worker_connects_again_and_repeats_what_was_not_acknowledged(cluster: DevCluster) -> None:
    stream, relay = cluster.stream(), Relay(cluster.endpoint)
    cluster.put(stream, ["key:a", "key:b"])
    with cluster.worker(stream, cluster=thalweg.Cluster(relay.address), auto_ack=False) as worker:
        first, second = next(worker), next(worker)
        relay.cut()
        again = next(worker)
        assert (again.data, next(worker).data) == (first.data, second.data)
        first.ack()  # Has no effect: its lease has ended.
        again.ack()
    relay.listener.close()


@pytest.mark.parametrize(
    "given", ["localhost", "http://host:1/path", "ftp://host:1", "host:0", "http://host:0", "a b:1", "::1", "host:x"]
)
def test_what_is_no_endpoint_is_refused(given: str) -> None:
    with pytest.raises(ValueError, match="is not an endpoint: expected host:port"):
        thalweg.Cluster(given)


def test_endpoints_are_taken_as_people_paste_them() -> None:
    given = " HTTP://127.0.0.1:4567/ ,[::1]:4567,\ufeffnode-1.example.com:4567\r\n,http://thalweg.internal"
    expected = ("127.0.0.1:4567", "[::1]:4567", "node-1.example.com:4567", "thalweg.internal:80")
    assert thalweg.Cluster(given).addresses == expected


@pytest.mark.parametrize(
    "content",
    [
        b"aws_access_key_id = AK1\naws_secret_access_key = s/1=\n",
        b"\xef\xbb\xbfexport AWS_ACCESS_KEY_ID=AK1\r\nexport AWS_SECRET_ACCESS_KEY='s/1='\r\n",
        "[default]\naws_access_key_id=AK1\naws_secret_access_key=s/1=\n[other]\naws_access_key_id=B".encode("utf-16"),
        b'{"id": "AK1", "secret": "s/1="}',
    ],
)
def test_a_file_with_an_access_key_is_read_as_people_save_it(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "key").write_bytes(content)
    assert thalweg.AccessKey.from_file(tmp_path / "key") == thalweg.AccessKey("AK1", "s/1=")


CREDENTIALS = Path(__file__).parents[3] / "tests/clients/conformance/credentials"


@pytest.mark.parametrize("row", (CREDENTIALS / "expected.tsv").read_text().splitlines())
def test_a_shared_credentials_file_is_read_as_in_every_language(row: str) -> None:
    name, *key = row.split("\t")
    if key:
        assert thalweg.AccessKey.from_file(CREDENTIALS / name) == thalweg.AccessKey(*key)
    else:
        with pytest.raises(ValueError, match="contains no access key"):
            thalweg.AccessKey.from_file(CREDENTIALS / name)


def test_a_file_without_an_access_key_is_refused(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("hello")
    with pytest.raises(ValueError, match=r"key: the file contains no access key: expected the lines"):
        thalweg.AccessKey.from_file(tmp_path / "key")
    (tmp_path / "key").write_text("aws_access_key_id = AK1\naws_secret_access_key = sealed:AbC=\n")
    with pytest.raises(ValueError, match=r"key: the secret is sealed.*`thalweg admin access-key create"):
        thalweg.AccessKey.from_file(tmp_path / "key")
    with pytest.raises(ValueError, match="cannot read the access key in"):
        thalweg.AccessKey.from_file(os.fspath(tmp_path / "missing"))


def test_an_attempt_that_runs_out_of_time_does_not_hide_the_cause() -> None:
    refused = thalweg.UnavailableError("certificate verify failed", reason="OUTCOME_UNKNOWN")
    late = thalweg.UnavailableError("Deadline Exceeded", reason="TIMEOUT")
    assert _errors.clearest(refused, late) is refused
    assert _errors.clearest(None, late) is late
    assert _errors.clearest(late, refused) is refused
