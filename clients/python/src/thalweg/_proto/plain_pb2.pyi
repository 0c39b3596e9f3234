from thalweg._proto import error_pb2 as _error_pb2
from thalweg._proto import groups_pb2 as _groups_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PutRecord(_message.Message):
    __slots__ = ("partition_key", "data", "explicit_hash_key", "headers", "producer_time_ms", "traceparent", "binary_key", "is_tombstone", "has_null_key")
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    EXPLICIT_HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    BINARY_KEY_FIELD_NUMBER: _ClassVar[int]
    IS_TOMBSTONE_FIELD_NUMBER: _ClassVar[int]
    HAS_NULL_KEY_FIELD_NUMBER: _ClassVar[int]
    partition_key: str
    data: bytes
    explicit_hash_key: str
    headers: _containers.RepeatedCompositeFieldContainer[_groups_pb2.Header]
    producer_time_ms: int
    traceparent: str
    binary_key: bytes
    is_tombstone: bool
    has_null_key: bool
    def __init__(self, partition_key: _Optional[str] = ..., data: _Optional[bytes] = ..., explicit_hash_key: _Optional[str] = ..., headers: _Optional[_Iterable[_Union[_groups_pb2.Header, _Mapping]]] = ..., producer_time_ms: _Optional[int] = ..., traceparent: _Optional[str] = ..., binary_key: _Optional[bytes] = ..., is_tombstone: bool = ..., has_null_key: bool = ...) -> None: ...

class PutRequest(_message.Message):
    __slots__ = ("stream_name", "records", "producer_id", "number", "is_retry", "timeout_ms")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    IS_RETRY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    records: _containers.RepeatedCompositeFieldContainer[PutRecord]
    producer_id: bytes
    number: int
    is_retry: bool
    timeout_ms: int
    def __init__(self, stream_name: _Optional[str] = ..., records: _Optional[_Iterable[_Union[PutRecord, _Mapping]]] = ..., producer_id: _Optional[bytes] = ..., number: _Optional[int] = ..., is_retry: bool = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class PutResponse(_message.Message):
    __slots__ = ("number", "results", "refused", "advised", "keeps_headers", "keeps_kafka_fields", "heartbeat", "stalled")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    ADVISED_FIELD_NUMBER: _ClassVar[int]
    KEEPS_HEADERS_FIELD_NUMBER: _ClassVar[int]
    KEEPS_KAFKA_FIELDS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    STALLED_FIELD_NUMBER: _ClassVar[int]
    number: int
    results: _containers.RepeatedCompositeFieldContainer[PutResult]
    refused: PutFailure
    advised: PutSize
    keeps_headers: bool
    keeps_kafka_fields: bool
    heartbeat: _groups_pb2.Heartbeat
    stalled: _containers.RepeatedCompositeFieldContainer[StalledRange]
    def __init__(self, number: _Optional[int] = ..., results: _Optional[_Iterable[_Union[PutResult, _Mapping]]] = ..., refused: _Optional[_Union[PutFailure, _Mapping]] = ..., advised: _Optional[_Union[PutSize, _Mapping]] = ..., keeps_headers: bool = ..., keeps_kafka_fields: bool = ..., heartbeat: _Optional[_Union[_groups_pb2.Heartbeat, _Mapping]] = ..., stalled: _Optional[_Iterable[_Union[StalledRange, _Mapping]]] = ...) -> None: ...

class StalledRange(_message.Message):
    __slots__ = ("first", "last")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    first: bytes
    last: bytes
    def __init__(self, first: _Optional[bytes] = ..., last: _Optional[bytes] = ...) -> None: ...

class PutSize(_message.Message):
    __slots__ = ("records", "bytes")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    records: int
    bytes: int
    def __init__(self, records: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class PutResult(_message.Message):
    __slots__ = ("shard", "sequence_number", "failure")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    shard: int
    sequence_number: str
    failure: PutFailure
    def __init__(self, shard: _Optional[int] = ..., sequence_number: _Optional[str] = ..., failure: _Optional[_Union[PutFailure, _Mapping]] = ...) -> None: ...

class PutFailure(_message.Message):
    __slots__ = ("reason", "message", "perhaps_applied")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PERHAPS_APPLIED_FIELD_NUMBER: _ClassVar[int]
    reason: _error_pb2.Error.Reason
    message: str
    perhaps_applied: bool
    def __init__(self, reason: _Optional[_Union[_error_pb2.Error.Reason, str]] = ..., message: _Optional[str] = ..., perhaps_applied: bool = ...) -> None: ...

class FollowPosition(_message.Message):
    __slots__ = ("shard", "next_index", "is_finished", "skip_records")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    IS_FINISHED_FIELD_NUMBER: _ClassVar[int]
    SKIP_RECORDS_FIELD_NUMBER: _ClassVar[int]
    shard: int
    next_index: int
    is_finished: bool
    skip_records: int
    def __init__(self, shard: _Optional[int] = ..., next_index: _Optional[int] = ..., is_finished: bool = ..., skip_records: _Optional[int] = ...) -> None: ...

class FollowEnd(_message.Message):
    __slots__ = ("now", "at_timestamp_ms", "positions")
    NOW_FIELD_NUMBER: _ClassVar[int]
    AT_TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    now: bool
    at_timestamp_ms: int
    positions: _containers.RepeatedCompositeFieldContainer[FollowPosition]
    def __init__(self, now: bool = ..., at_timestamp_ms: _Optional[int] = ..., positions: _Optional[_Iterable[_Union[FollowPosition, _Mapping]]] = ...) -> None: ...

class FollowRequest(_message.Message):
    __slots__ = ("stream_name", "start", "shard", "positions", "stream_id", "whole_records", "last", "end", "filter", "exact_start")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    WHOLE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    EXACT_START_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    start: _groups_pb2.GroupStart
    shard: int
    positions: _containers.RepeatedCompositeFieldContainer[FollowPosition]
    stream_id: int
    whole_records: bool
    last: int
    end: FollowEnd
    filter: str
    exact_start: bool
    def __init__(self, stream_name: _Optional[str] = ..., start: _Optional[_Union[_groups_pb2.GroupStart, _Mapping]] = ..., shard: _Optional[int] = ..., positions: _Optional[_Iterable[_Union[FollowPosition, _Mapping]]] = ..., stream_id: _Optional[int] = ..., whole_records: bool = ..., last: _Optional[int] = ..., end: _Optional[_Union[FollowEnd, _Mapping]] = ..., filter: _Optional[str] = ..., exact_start: bool = ...) -> None: ...

class FollowResponse(_message.Message):
    __slots__ = ("records", "positions", "millis_behind_latest", "stream_id", "ends", "heartbeat")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_LATEST_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_groups_pb2.WorkRecord]
    positions: _containers.RepeatedCompositeFieldContainer[FollowPosition]
    millis_behind_latest: int
    stream_id: int
    ends: _containers.RepeatedCompositeFieldContainer[FollowPosition]
    heartbeat: _groups_pb2.Heartbeat
    def __init__(self, records: _Optional[_Iterable[_Union[_groups_pb2.WorkRecord, _Mapping]]] = ..., positions: _Optional[_Iterable[_Union[FollowPosition, _Mapping]]] = ..., millis_behind_latest: _Optional[int] = ..., stream_id: _Optional[int] = ..., ends: _Optional[_Iterable[_Union[FollowPosition, _Mapping]]] = ..., heartbeat: _Optional[_Union[_groups_pb2.Heartbeat, _Mapping]] = ...) -> None: ...

class SeekPartitionRequest(_message.Message):
    __slots__ = ("stream_name", "partition", "offset", "last")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    partition: int
    offset: int
    last: int
    def __init__(self, stream_name: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., last: _Optional[int] = ...) -> None: ...

class SeekPartitionResponse(_message.Message):
    __slots__ = ("stream_id", "first_offset", "end_offset", "offset", "shard", "arrived_ms", "next_index", "hash_key")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    first_offset: int
    end_offset: int
    offset: int
    shard: int
    arrived_ms: int
    next_index: int
    hash_key: str
    def __init__(self, stream_id: _Optional[int] = ..., first_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., offset: _Optional[int] = ..., shard: _Optional[int] = ..., arrived_ms: _Optional[int] = ..., next_index: _Optional[int] = ..., hash_key: _Optional[str] = ...) -> None: ...
