from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar

DESCRIPTOR: _descriptor.FileDescriptor

class Error(_message.Message):
    __slots__ = ()
    class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        UNSPECIFIED: _ClassVar[Error.Reason]
        INVALID_ARGUMENT: _ClassVar[Error.Reason]
        STREAM_NOT_FOUND: _ClassVar[Error.Reason]
        SHARD_NOT_FOUND: _ClassVar[Error.Reason]
        NODE_NOT_FOUND: _ClassVar[Error.Reason]
        CONSUMER_NOT_FOUND: _ClassVar[Error.Reason]
        GROUP_NOT_FOUND: _ClassVar[Error.Reason]
        ACCESS_KEY_NOT_FOUND: _ClassVar[Error.Reason]
        ALREADY_EXISTS: _ClassVar[Error.Reason]
        IN_USE: _ClassVar[Error.Reason]
        LIMIT_EXCEEDED: _ClassVar[Error.Reason]
        UNAUTHENTICATED: _ClassVar[Error.Reason]
        PERMISSION_DENIED: _ClassVar[Error.Reason]
        TAKEN_OVER: _ClassVar[Error.Reason]
        TOO_OLD: _ClassVar[Error.Reason]
        JOB_NOT_FOUND: _ClassVar[Error.Reason]
        PLACE_NOT_FOUND: _ClassVar[Error.Reason]
        UNAVAILABLE: _ClassVar[Error.Reason]
        THROTTLED: _ClassVar[Error.Reason]
        DISK_FULL: _ClassVar[Error.Reason]
        TIMEOUT: _ClassVar[Error.Reason]
        OUTCOME_UNKNOWN: _ClassVar[Error.Reason]
        CORRUPT_DATA: _ClassVar[Error.Reason]
        INTERNAL: _ClassVar[Error.Reason]
        KEY_UNAVAILABLE: _ClassVar[Error.Reason]
        NOT_LEADER: _ClassVar[Error.Reason]
        SHARD_CLOSED: _ClassVar[Error.Reason]
        WRONG_SHARD: _ClassVar[Error.Reason]
        OUT_OF_ORDER: _ClassVar[Error.Reason]
        ALREADY_SUBSCRIBED: _ClassVar[Error.Reason]
        CORRUPT_BATCH: _ClassVar[Error.Reason]
    UNSPECIFIED: Error.Reason
    INVALID_ARGUMENT: Error.Reason
    STREAM_NOT_FOUND: Error.Reason
    SHARD_NOT_FOUND: Error.Reason
    NODE_NOT_FOUND: Error.Reason
    CONSUMER_NOT_FOUND: Error.Reason
    GROUP_NOT_FOUND: Error.Reason
    ACCESS_KEY_NOT_FOUND: Error.Reason
    ALREADY_EXISTS: Error.Reason
    IN_USE: Error.Reason
    LIMIT_EXCEEDED: Error.Reason
    UNAUTHENTICATED: Error.Reason
    PERMISSION_DENIED: Error.Reason
    TAKEN_OVER: Error.Reason
    TOO_OLD: Error.Reason
    JOB_NOT_FOUND: Error.Reason
    PLACE_NOT_FOUND: Error.Reason
    UNAVAILABLE: Error.Reason
    THROTTLED: Error.Reason
    DISK_FULL: Error.Reason
    TIMEOUT: Error.Reason
    OUTCOME_UNKNOWN: Error.Reason
    CORRUPT_DATA: Error.Reason
    INTERNAL: Error.Reason
    KEY_UNAVAILABLE: Error.Reason
    NOT_LEADER: Error.Reason
    SHARD_CLOSED: Error.Reason
    WRONG_SHARD: Error.Reason
    OUT_OF_ORDER: Error.Reason
    ALREADY_SUBSCRIBED: Error.Reason
    CORRUPT_BATCH: Error.Reason
    def __init__(self) -> None: ...
