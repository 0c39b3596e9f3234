"""The checked-in messages."""

import subprocess
import sys
from pathlib import Path

import pytest
from google.protobuf import descriptor_pb2

from thalweg._proto import (
    cursor_pb2,
    error_pb2,
    groups_pb2,
    plain_pb2,
    record_pb2,
    session_pb2,
    stream_pb2,
    trigger_pb2,
)

PROTO = Path(__file__).parents[3] / "proto"


@pytest.mark.parametrize(
    "module", [cursor_pb2, error_pb2, groups_pb2, plain_pb2, record_pb2, session_pb2, stream_pb2, trigger_pb2]
)
def test_the_messages_are_those_of_the_proto_files(module: object, tmp_path: Path) -> None:
    name = module.DESCRIPTOR.name
    compiler = [sys.executable, "-m", "grpc_tools.protoc", "-I", str(PROTO)]
    subprocess.run([*compiler, f"--descriptor_set_out={tmp_path / 'set'}", name], check=True)
    (current,) = descriptor_pb2.FileDescriptorSet.FromString((tmp_path / "set").read_bytes()).file
    checked_in = descriptor_pb2.FileDescriptorProto()
    module.DESCRIPTOR.CopyToProto(checked_in)
    for file in (current, checked_in):
        for message in file.message_type:
            forget_json_names(message)
    assert checked_in == current, "run clients/python/generate"


def forget_json_names(message: descriptor_pb2.DescriptorProto) -> None:
    """Only the compiler adds them."""
    for field in message.field:
        field.ClearField("json_name")
    for nested in message.nested_type:
        forget_json_names(nested)
