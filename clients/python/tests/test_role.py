"""Roles and quotas. tests/clients/conformance/roles.py tests them with a real node."""

import gc
import pickle
import threading
import time
from pathlib import Path

import pytest
from conftest import eventually
from fake_node import RefusingNode
from fake_queue import FakeQueue

import thalweg
from thalweg._proto.session_pb2 import AssumeRoleResponse
from thalweg._proto.stream_pb2 import DeleteStreamResponse


def test_mistakes_in_the_settings_of_a_role_are_named(tmp_path: Path) -> None:
    (empty := tmp_path / "empty").write_text("\n")
    for said, options in {
        "needs a token": {"role": "app"},
        "cannot read the token": {"token_file": tmp_path / "missing"},
        "is empty": {"token_file": empty},
        "a key or a token": {"token_file": empty, "credentials": thalweg.AccessKey("id", "secret")},
    }.items():
        with pytest.raises(ValueError, match=said):
            thalweg.Cluster(**options)


def test_calls_share_a_session_whose_renewal_ends_with_the_cluster(tmp_path: Path) -> None:
    (token := tmp_path / "token").write_text("a.b.c")
    session = AssumeRoleResponse(access_key_id="id", secret="hush", lifetime_ms=3_600_000)
    with RefusingNode(session, DeleteStreamResponse(), DeleteStreamResponse()) as node:
        cluster = thalweg.Cluster(node.address, role="app", token_file=token)
        for name in "ab":
            thalweg.Streams(cluster).delete(name)
    assert node.reasons == []
    assert b"hush" not in pickle.dumps(cluster)
    del cluster
    gc.collect()
    eventually(lambda: all(thread.name != "thalweg-role" for thread in threading.enumerate()))


def test_a_throttled_call_waits_as_long_as_the_node_asks() -> None:
    with FakeQueue("a") as node:
        node.script["Receive"] = ["THROTTLED for 1500"]
        worker, began = node.worker(), time.monotonic()
        assert next(worker).data == b"a"
        waited = time.monotonic() - began
        worker.close()
    assert waited >= 1.5
