from thalweg._proto import stream_pb2 as _stream_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ShardRef(_message.Message):
    __slots__ = ("stream_id", "shard")
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    stream_id: int
    shard: int
    def __init__(self, stream_id: _Optional[int] = ..., shard: _Optional[int] = ...) -> None: ...

class ProducerTag(_message.Message):
    __slots__ = ("producer_id", "sequence", "has_gaps", "is_retry", "follows")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    HAS_GAPS_FIELD_NUMBER: _ClassVar[int]
    IS_RETRY_FIELD_NUMBER: _ClassVar[int]
    FOLLOWS_FIELD_NUMBER: _ClassVar[int]
    producer_id: bytes
    sequence: int
    has_gaps: bool
    is_retry: bool
    follows: int
    def __init__(self, producer_id: _Optional[bytes] = ..., sequence: _Optional[int] = ..., has_gaps: bool = ..., is_retry: bool = ..., follows: _Optional[int] = ...) -> None: ...

class AppendRequest(_message.Message):
    __slots__ = ("shard", "batch", "producer", "timeout_ms", "request_ids", "calls")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_IDS_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    shard: ShardRef
    batch: bytes
    producer: ProducerTag
    timeout_ms: int
    request_ids: _containers.RepeatedScalarFieldContainer[str]
    calls: bytes
    def __init__(self, shard: _Optional[_Union[ShardRef, _Mapping]] = ..., batch: _Optional[bytes] = ..., producer: _Optional[_Union[ProducerTag, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., request_ids: _Optional[_Iterable[str]] = ..., calls: _Optional[bytes] = ...) -> None: ...

class AppendResponse(_message.Message):
    __slots__ = ("first_sequence_number", "record_count", "arrived_ms", "duplicate", "first_offset", "removed_until", "encrypted", "repeated_records")
    FIRST_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    RECORD_COUNT_FIELD_NUMBER: _ClassVar[int]
    ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    REMOVED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    REPEATED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    first_sequence_number: str
    record_count: int
    arrived_ms: int
    duplicate: bool
    first_offset: int
    removed_until: int
    encrypted: bool
    repeated_records: _containers.RepeatedCompositeFieldContainer[RepeatedRecord]
    def __init__(self, first_sequence_number: _Optional[str] = ..., record_count: _Optional[int] = ..., arrived_ms: _Optional[int] = ..., duplicate: bool = ..., first_offset: _Optional[int] = ..., removed_until: _Optional[int] = ..., encrypted: bool = ..., repeated_records: _Optional[_Iterable[_Union[RepeatedRecord, _Mapping]]] = ...) -> None: ...

class RepeatedRecord(_message.Message):
    __slots__ = ("record", "sequence_number", "encrypted")
    RECORD_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    record: int
    sequence_number: str
    encrypted: bool
    def __init__(self, record: _Optional[int] = ..., sequence_number: _Optional[str] = ..., encrypted: bool = ...) -> None: ...

class AppendStreamRequest(_message.Message):
    __slots__ = ("request_id", "append")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    APPEND_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    append: AppendRequest
    def __init__(self, request_id: _Optional[int] = ..., append: _Optional[_Union[AppendRequest, _Mapping]] = ...) -> None: ...

class AppendStreamResponse(_message.Message):
    __slots__ = ("request_id", "appended", "failed")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    APPENDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    appended: AppendResponse
    failed: AppendFailure
    def __init__(self, request_id: _Optional[int] = ..., appended: _Optional[_Union[AppendResponse, _Mapping]] = ..., failed: _Optional[_Union[AppendFailure, _Mapping]] = ...) -> None: ...

class AppendFailure(_message.Message):
    __slots__ = ("code", "message", "reason", "perhaps_applied", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    PERHAPS_APPLIED_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    code: int
    message: str
    reason: str
    perhaps_applied: bool
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, code: _Optional[int] = ..., message: _Optional[str] = ..., reason: _Optional[str] = ..., perhaps_applied: bool = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Position(_message.Message):
    __slots__ = ("trim_horizon", "latest", "at_sequence_number", "after_sequence_number", "at_timestamp_ms", "at_index")
    TRIM_HORIZON_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    AT_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    AFTER_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    AT_TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    trim_horizon: bool
    latest: bool
    at_sequence_number: str
    after_sequence_number: str
    at_timestamp_ms: int
    at_index: int
    def __init__(self, trim_horizon: bool = ..., latest: bool = ..., at_sequence_number: _Optional[str] = ..., after_sequence_number: _Optional[str] = ..., at_timestamp_ms: _Optional[int] = ..., at_index: _Optional[int] = ...) -> None: ...

class ReadRequest(_message.Message):
    __slots__ = ("shard", "position", "max_bytes", "wait_ms", "accepts_compressed", "accepts_extended", "accepts_large_headers", "with_base", "accepts_encrypted", "defers_records", "min_applied_index")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_COMPRESSED_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_EXTENDED_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_LARGE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    WITH_BASE_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    DEFERS_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MIN_APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    shard: ShardRef
    position: Position
    max_bytes: int
    wait_ms: int
    accepts_compressed: bool
    accepts_extended: bool
    accepts_large_headers: bool
    with_base: bool
    accepts_encrypted: bool
    defers_records: bool
    min_applied_index: int
    def __init__(self, shard: _Optional[_Union[ShardRef, _Mapping]] = ..., position: _Optional[_Union[Position, _Mapping]] = ..., max_bytes: _Optional[int] = ..., wait_ms: _Optional[int] = ..., accepts_compressed: bool = ..., accepts_extended: bool = ..., accepts_large_headers: bool = ..., with_base: bool = ..., accepts_encrypted: bool = ..., defers_records: bool = ..., min_applied_index: _Optional[int] = ...) -> None: ...

class StoredBatch(_message.Message):
    __slots__ = ("index", "arrived_ms", "skip_records", "batch", "encrypted")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    SKIP_RECORDS_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    index: int
    arrived_ms: int
    skip_records: int
    batch: bytes
    encrypted: bool
    def __init__(self, index: _Optional[int] = ..., arrived_ms: _Optional[int] = ..., skip_records: _Optional[int] = ..., batch: _Optional[bytes] = ..., encrypted: bool = ...) -> None: ...

class ReadResponse(_message.Message):
    __slots__ = ("batches", "next_index", "millis_behind_latest", "end", "shard_created_ms", "write_load_percent", "tiered", "first_extended_index", "has_large_headers", "base", "deferred_index")
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_LATEST_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    SHARD_CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    WRITE_LOAD_PERCENT_FIELD_NUMBER: _ClassVar[int]
    TIERED_FIELD_NUMBER: _ClassVar[int]
    FIRST_EXTENDED_INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_LARGE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    BASE_FIELD_NUMBER: _ClassVar[int]
    DEFERRED_INDEX_FIELD_NUMBER: _ClassVar[int]
    batches: _containers.RepeatedCompositeFieldContainer[StoredBatch]
    next_index: int
    millis_behind_latest: int
    end: ShardEnd
    shard_created_ms: int
    write_load_percent: int
    tiered: TieredRecords
    first_extended_index: int
    has_large_headers: bool
    base: ShardBase
    deferred_index: int
    def __init__(self, batches: _Optional[_Iterable[_Union[StoredBatch, _Mapping]]] = ..., next_index: _Optional[int] = ..., millis_behind_latest: _Optional[int] = ..., end: _Optional[_Union[ShardEnd, _Mapping]] = ..., shard_created_ms: _Optional[int] = ..., write_load_percent: _Optional[int] = ..., tiered: _Optional[_Union[TieredRecords, _Mapping]] = ..., first_extended_index: _Optional[int] = ..., has_large_headers: bool = ..., base: _Optional[_Union[ShardBase, _Mapping]] = ..., deferred_index: _Optional[int] = ...) -> None: ...

class ShardBase(_message.Message):
    __slots__ = ("cut_index", "closing_index", "cut_arrived_ms", "closed_ms", "records", "bytes")
    CUT_INDEX_FIELD_NUMBER: _ClassVar[int]
    CLOSING_INDEX_FIELD_NUMBER: _ClassVar[int]
    CUT_ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_MS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    cut_index: int
    closing_index: int
    cut_arrived_ms: int
    closed_ms: int
    records: int
    bytes: int
    def __init__(self, cut_index: _Optional[int] = ..., closing_index: _Optional[int] = ..., cut_arrived_ms: _Optional[int] = ..., closed_ms: _Optional[int] = ..., records: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class TieredRecords(_message.Message):
    __slots__ = ("folder", "next_index", "first_index", "last_arrived_ms")
    FOLDER_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    folder: str
    next_index: int
    first_index: int
    last_arrived_ms: int
    def __init__(self, folder: _Optional[str] = ..., next_index: _Optional[int] = ..., first_index: _Optional[int] = ..., last_arrived_ms: _Optional[int] = ...) -> None: ...

class ChargeRequest(_message.Message):
    __slots__ = ("shard", "limits", "record_bytes", "reads", "bytes_read")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_FIELD_NUMBER: _ClassVar[int]
    READS_FIELD_NUMBER: _ClassVar[int]
    BYTES_READ_FIELD_NUMBER: _ClassVar[int]
    shard: ShardRef
    limits: _stream_pb2.ShardLimits
    record_bytes: _containers.RepeatedScalarFieldContainer[int]
    reads: bool
    bytes_read: int
    def __init__(self, shard: _Optional[_Union[ShardRef, _Mapping]] = ..., limits: _Optional[_Union[_stream_pb2.ShardLimits, _Mapping]] = ..., record_bytes: _Optional[_Iterable[int]] = ..., reads: bool = ..., bytes_read: _Optional[int] = ...) -> None: ...

class ChargeResponse(_message.Message):
    __slots__ = ("refused_records", "read_refused")
    REFUSED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    READ_REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused_records: _containers.RepeatedScalarFieldContainer[int]
    read_refused: bool
    def __init__(self, refused_records: _Optional[_Iterable[int]] = ..., read_refused: bool = ...) -> None: ...

class ShardEnd(_message.Message):
    __slots__ = ("child_shards",)
    CHILD_SHARDS_FIELD_NUMBER: _ClassVar[int]
    child_shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, child_shards: _Optional[_Iterable[int]] = ...) -> None: ...

class TailRequest(_message.Message):
    __slots__ = ("shard", "position", "max_bytes", "subscriber", "subscription_id", "accepts_compressed", "accepts_extended", "accepts_large_headers", "accepts_encrypted", "requires_current", "omits_records")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIBER_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_ID_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_COMPRESSED_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_EXTENDED_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_LARGE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    REQUIRES_CURRENT_FIELD_NUMBER: _ClassVar[int]
    OMITS_RECORDS_FIELD_NUMBER: _ClassVar[int]
    shard: ShardRef
    position: Position
    max_bytes: int
    subscriber: str
    subscription_id: int
    accepts_compressed: bool
    accepts_extended: bool
    accepts_large_headers: bool
    accepts_encrypted: bool
    requires_current: bool
    omits_records: bool
    def __init__(self, shard: _Optional[_Union[ShardRef, _Mapping]] = ..., position: _Optional[_Union[Position, _Mapping]] = ..., max_bytes: _Optional[int] = ..., subscriber: _Optional[str] = ..., subscription_id: _Optional[int] = ..., accepts_compressed: bool = ..., accepts_extended: bool = ..., accepts_large_headers: bool = ..., accepts_encrypted: bool = ..., requires_current: bool = ..., omits_records: bool = ...) -> None: ...

class TailResponse(_message.Message):
    __slots__ = ("page",)
    PAGE_FIELD_NUMBER: _ClassVar[int]
    page: ReadResponse
    def __init__(self, page: _Optional[_Union[ReadResponse, _Mapping]] = ...) -> None: ...
