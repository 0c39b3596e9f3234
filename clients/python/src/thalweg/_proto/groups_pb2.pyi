from thalweg._proto import cursor_pb2 as _cursor_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GroupShardState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_SHARD_STATE_UNSPECIFIED: _ClassVar[GroupShardState]
    GROUP_SHARD_STATE_READING: _ClassVar[GroupShardState]
    GROUP_SHARD_STATE_FREE: _ClassVar[GroupShardState]
    GROUP_SHARD_STATE_WAITS_FOR_PARENTS: _ClassVar[GroupShardState]
    GROUP_SHARD_STATE_FINISHED: _ClassVar[GroupShardState]
    GROUP_SHARD_STATE_UNKNOWN: _ClassVar[GroupShardState]

class ReceiptFailure(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECEIPT_FAILURE_UNSPECIFIED: _ClassVar[ReceiptFailure]
    RECEIPT_FAILURE_INVALID: _ClassVar[ReceiptFailure]
    RECEIPT_FAILURE_NOT_IN_FLIGHT: _ClassVar[ReceiptFailure]
    RECEIPT_FAILURE_UNKNOWN: _ClassVar[ReceiptFailure]
GROUP_SHARD_STATE_UNSPECIFIED: GroupShardState
GROUP_SHARD_STATE_READING: GroupShardState
GROUP_SHARD_STATE_FREE: GroupShardState
GROUP_SHARD_STATE_WAITS_FOR_PARENTS: GroupShardState
GROUP_SHARD_STATE_FINISHED: GroupShardState
GROUP_SHARD_STATE_UNKNOWN: GroupShardState
RECEIPT_FAILURE_UNSPECIFIED: ReceiptFailure
RECEIPT_FAILURE_INVALID: ReceiptFailure
RECEIPT_FAILURE_NOT_IN_FLIGHT: ReceiptFailure
RECEIPT_FAILURE_UNKNOWN: ReceiptFailure

class GroupStart(_message.Message):
    __slots__ = ("trim_horizon", "latest", "at_timestamp_ms")
    TRIM_HORIZON_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    AT_TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    trim_horizon: bool
    latest: bool
    at_timestamp_ms: int
    def __init__(self, trim_horizon: bool = ..., latest: bool = ..., at_timestamp_ms: _Optional[int] = ...) -> None: ...

class Group(_message.Message):
    __slots__ = ("name", "stream_name", "start", "start_ms", "created_ms", "generation", "first_start", "filter", "is_kafka")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    START_MS_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    FIRST_START_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    IS_KAFKA_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream_name: str
    start: GroupStart
    start_ms: int
    created_ms: int
    generation: int
    first_start: GroupStart
    filter: str
    is_kafka: bool
    def __init__(self, name: _Optional[str] = ..., stream_name: _Optional[str] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ..., start_ms: _Optional[int] = ..., created_ms: _Optional[int] = ..., generation: _Optional[int] = ..., first_start: _Optional[_Union[GroupStart, _Mapping]] = ..., filter: _Optional[str] = ..., is_kafka: bool = ...) -> None: ...

class CreateGroupRequest(_message.Message):
    __slots__ = ("stream_name", "group", "start", "filter")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    group: str
    start: GroupStart
    filter: str
    def __init__(self, stream_name: _Optional[str] = ..., group: _Optional[str] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ..., filter: _Optional[str] = ...) -> None: ...

class CreateGroupResponse(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: Group
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("stream_name",)
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    def __init__(self, stream_name: _Optional[str] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups",)
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[Group]
    def __init__(self, groups: _Optional[_Iterable[_Union[Group, _Mapping]]] = ...) -> None: ...

class ShardStart(_message.Message):
    __slots__ = ("shard", "start", "at_sequence_number", "after_sequence_number")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    AT_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    AFTER_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    shard: int
    start: GroupStart
    at_sequence_number: str
    after_sequence_number: str
    def __init__(self, shard: _Optional[int] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ..., at_sequence_number: _Optional[str] = ..., after_sequence_number: _Optional[str] = ...) -> None: ...

class SeekGroupRequest(_message.Message):
    __slots__ = ("stream_name", "group", "start", "shard_start")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    SHARD_START_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    group: str
    start: GroupStart
    shard_start: ShardStart
    def __init__(self, stream_name: _Optional[str] = ..., group: _Optional[str] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ..., shard_start: _Optional[_Union[ShardStart, _Mapping]] = ...) -> None: ...

class SeekGroupResponse(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: Group
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ...) -> None: ...

class DeleteGroupRequest(_message.Message):
    __slots__ = ("stream_name", "group")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    group: str
    def __init__(self, stream_name: _Optional[str] = ..., group: _Optional[str] = ...) -> None: ...

class DeleteGroupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeGroupRequest(_message.Message):
    __slots__ = ("stream_name", "group", "if_moved_to", "if_shard_moved_to")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    IF_MOVED_TO_FIELD_NUMBER: _ClassVar[int]
    IF_SHARD_MOVED_TO_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    group: str
    if_moved_to: GroupStart
    if_shard_moved_to: ShardStart
    def __init__(self, stream_name: _Optional[str] = ..., group: _Optional[str] = ..., if_moved_to: _Optional[_Union[GroupStart, _Mapping]] = ..., if_shard_moved_to: _Optional[_Union[ShardStart, _Mapping]] = ...) -> None: ...

class DescribeGroupResponse(_message.Message):
    __slots__ = ("group", "members", "shards", "partitions", "unknown_partitions")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    group: Group
    members: _containers.RepeatedCompositeFieldContainer[_cursor_pb2.GroupMember]
    shards: _containers.RepeatedCompositeFieldContainer[GroupShard]
    partitions: _containers.RepeatedCompositeFieldContainer[_cursor_pb2.PartitionLag]
    unknown_partitions: int
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ..., members: _Optional[_Iterable[_Union[_cursor_pb2.GroupMember, _Mapping]]] = ..., shards: _Optional[_Iterable[_Union[GroupShard, _Mapping]]] = ..., partitions: _Optional[_Iterable[_Union[_cursor_pb2.PartitionLag, _Mapping]]] = ..., unknown_partitions: _Optional[int] = ...) -> None: ...

class GroupShard(_message.Message):
    __slots__ = ("shard", "state", "member", "token", "position", "waits_for", "records_behind", "has_more_records", "millis_behind", "millis_to_loss", "bytes_behind")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    RECORDS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    MILLIS_TO_LOSS_FIELD_NUMBER: _ClassVar[int]
    BYTES_BEHIND_FIELD_NUMBER: _ClassVar[int]
    shard: int
    state: GroupShardState
    member: str
    token: int
    position: str
    waits_for: _containers.RepeatedScalarFieldContainer[int]
    records_behind: int
    has_more_records: bool
    millis_behind: int
    millis_to_loss: int
    bytes_behind: int
    def __init__(self, shard: _Optional[int] = ..., state: _Optional[_Union[GroupShardState, str]] = ..., member: _Optional[str] = ..., token: _Optional[int] = ..., position: _Optional[str] = ..., waits_for: _Optional[_Iterable[int]] = ..., records_behind: _Optional[int] = ..., has_more_records: bool = ..., millis_behind: _Optional[int] = ..., millis_to_loss: _Optional[int] = ..., bytes_behind: _Optional[int] = ...) -> None: ...

class WorkRequest(_message.Message):
    __slots__ = ("join", "ack", "release", "heartbeat")
    JOIN_FIELD_NUMBER: _ClassVar[int]
    ACK_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    join: Join
    ack: Ack
    release: Release
    heartbeat: Heartbeat
    def __init__(self, join: _Optional[_Union[Join, _Mapping]] = ..., ack: _Optional[_Union[Ack, _Mapping]] = ..., release: _Optional[_Union[Release, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ...) -> None: ...

class Join(_message.Message):
    __slots__ = ("stream_name", "group", "member", "max_unacked_bytes", "max_shards", "whole_records", "one_process", "opens_batches", "heartbeats", "accepts_large_headers", "flushes")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    MAX_UNACKED_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    WHOLE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    ONE_PROCESS_FIELD_NUMBER: _ClassVar[int]
    OPENS_BATCHES_FIELD_NUMBER: _ClassVar[int]
    HEARTBEATS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_LARGE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    FLUSHES_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    group: str
    member: str
    max_unacked_bytes: int
    max_shards: int
    whole_records: bool
    one_process: bool
    opens_batches: bool
    heartbeats: bool
    accepts_large_headers: bool
    flushes: bool
    def __init__(self, stream_name: _Optional[str] = ..., group: _Optional[str] = ..., member: _Optional[str] = ..., max_unacked_bytes: _Optional[int] = ..., max_shards: _Optional[int] = ..., whole_records: bool = ..., one_process: bool = ..., opens_batches: bool = ..., heartbeats: bool = ..., accepts_large_headers: bool = ..., flushes: bool = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ("problem", "lag_ms", "unacked_bytes", "node_address", "batch_wait_ms", "paused_leases")
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    UNACKED_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    BATCH_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_LEASES_FIELD_NUMBER: _ClassVar[int]
    problem: str
    lag_ms: int
    unacked_bytes: int
    node_address: str
    batch_wait_ms: int
    paused_leases: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, problem: _Optional[str] = ..., lag_ms: _Optional[int] = ..., unacked_bytes: _Optional[int] = ..., node_address: _Optional[str] = ..., batch_wait_ms: _Optional[int] = ..., paused_leases: _Optional[_Iterable[int]] = ...) -> None: ...

class Flush(_message.Message):
    __slots__ = ("lease", "is_shard_end")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    IS_SHARD_END_FIELD_NUMBER: _ClassVar[int]
    lease: int
    is_shard_end: bool
    def __init__(self, lease: _Optional[int] = ..., is_shard_end: bool = ...) -> None: ...

class Ack(_message.Message):
    __slots__ = ("lease", "up_to", "sub_sequence_number")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    UP_TO_FIELD_NUMBER: _ClassVar[int]
    SUB_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    lease: int
    up_to: str
    sub_sequence_number: int
    def __init__(self, lease: _Optional[int] = ..., up_to: _Optional[str] = ..., sub_sequence_number: _Optional[int] = ...) -> None: ...

class Release(_message.Message):
    __slots__ = ("lease",)
    LEASE_FIELD_NUMBER: _ClassVar[int]
    lease: int
    def __init__(self, lease: _Optional[int] = ...) -> None: ...

class WorkResponse(_message.Message):
    __slots__ = ("leased", "batch", "revoking", "lost", "committed", "finished", "heartbeat", "flush")
    LEASED_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    REVOKING_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    FLUSH_FIELD_NUMBER: _ClassVar[int]
    leased: Leased
    batch: Batch
    revoking: Revoking
    lost: Lost
    committed: Committed
    finished: Finished
    heartbeat: Heartbeat
    flush: Flush
    def __init__(self, leased: _Optional[_Union[Leased, _Mapping]] = ..., batch: _Optional[_Union[Batch, _Mapping]] = ..., revoking: _Optional[_Union[Revoking, _Mapping]] = ..., lost: _Optional[_Union[Lost, _Mapping]] = ..., committed: _Optional[_Union[Committed, _Mapping]] = ..., finished: _Optional[_Union[Finished, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., flush: _Optional[_Union[Flush, _Mapping]] = ...) -> None: ...

class Leased(_message.Message):
    __slots__ = ("lease", "shard", "token", "position", "ancestors")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ANCESTORS_FIELD_NUMBER: _ClassVar[int]
    lease: int
    shard: int
    token: int
    position: str
    ancestors: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, lease: _Optional[int] = ..., shard: _Optional[int] = ..., token: _Optional[int] = ..., position: _Optional[str] = ..., ancestors: _Optional[_Iterable[int]] = ...) -> None: ...

class Batch(_message.Message):
    __slots__ = ("lease", "records", "millis_behind_latest", "unopened")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    MILLIS_BEHIND_LATEST_FIELD_NUMBER: _ClassVar[int]
    UNOPENED_FIELD_NUMBER: _ClassVar[int]
    lease: int
    records: _containers.RepeatedCompositeFieldContainer[WorkRecord]
    millis_behind_latest: int
    unopened: _containers.RepeatedCompositeFieldContainer[UnopenedBatch]
    def __init__(self, lease: _Optional[int] = ..., records: _Optional[_Iterable[_Union[WorkRecord, _Mapping]]] = ..., millis_behind_latest: _Optional[int] = ..., unopened: _Optional[_Iterable[_Union[UnopenedBatch, _Mapping]]] = ...) -> None: ...

class UnopenedBatch(_message.Message):
    __slots__ = ("first_sequence_number", "arrived_ms", "batch")
    FIRST_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    first_sequence_number: str
    arrived_ms: int
    batch: bytes
    def __init__(self, first_sequence_number: _Optional[str] = ..., arrived_ms: _Optional[int] = ..., batch: _Optional[bytes] = ...) -> None: ...

class WorkRecord(_message.Message):
    __slots__ = ("sequence_number", "arrived_ms", "partition_key", "data", "explicit_hash_key", "sub_sequence_number", "headers", "producer_time_ms", "binary_key", "is_tombstone", "has_null_key", "partition", "offset")
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    EXPLICIT_HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    SUB_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    BINARY_KEY_FIELD_NUMBER: _ClassVar[int]
    IS_TOMBSTONE_FIELD_NUMBER: _ClassVar[int]
    HAS_NULL_KEY_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    sequence_number: str
    arrived_ms: int
    partition_key: str
    data: bytes
    explicit_hash_key: str
    sub_sequence_number: int
    headers: _containers.RepeatedCompositeFieldContainer[Header]
    producer_time_ms: int
    binary_key: bytes
    is_tombstone: bool
    has_null_key: bool
    partition: int
    offset: int
    def __init__(self, sequence_number: _Optional[str] = ..., arrived_ms: _Optional[int] = ..., partition_key: _Optional[str] = ..., data: _Optional[bytes] = ..., explicit_hash_key: _Optional[str] = ..., sub_sequence_number: _Optional[int] = ..., headers: _Optional[_Iterable[_Union[Header, _Mapping]]] = ..., producer_time_ms: _Optional[int] = ..., binary_key: _Optional[bytes] = ..., is_tombstone: bool = ..., has_null_key: bool = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class Header(_message.Message):
    __slots__ = ("name", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: bytes
    def __init__(self, name: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...

class Revoking(_message.Message):
    __slots__ = ("lease", "deadline_ms")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    lease: int
    deadline_ms: int
    def __init__(self, lease: _Optional[int] = ..., deadline_ms: _Optional[int] = ...) -> None: ...

class Lost(_message.Message):
    __slots__ = ("lease", "reason")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    lease: int
    reason: str
    def __init__(self, lease: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class Committed(_message.Message):
    __slots__ = ("lease", "up_to")
    LEASE_FIELD_NUMBER: _ClassVar[int]
    UP_TO_FIELD_NUMBER: _ClassVar[int]
    lease: int
    up_to: str
    def __init__(self, lease: _Optional[int] = ..., up_to: _Optional[str] = ...) -> None: ...

class Finished(_message.Message):
    __slots__ = ("lease",)
    LEASE_FIELD_NUMBER: _ClassVar[int]
    lease: int
    def __init__(self, lease: _Optional[int] = ...) -> None: ...

class PeekDeadLettersRequest(_message.Message):
    __slots__ = ("queue", "limit")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    queue: str
    limit: int
    def __init__(self, queue: _Optional[str] = ..., limit: _Optional[int] = ...) -> None: ...

class PeekDeadLettersResponse(_message.Message):
    __slots__ = ("letters",)
    LETTERS_FIELD_NUMBER: _ClassVar[int]
    letters: _containers.RepeatedCompositeFieldContainer[PeekedDeadLetter]
    def __init__(self, letters: _Optional[_Iterable[_Union[PeekedDeadLetter, _Mapping]]] = ...) -> None: ...

class PeekedDeadLetter(_message.Message):
    __slots__ = ("sequence_number", "arrived_ms", "receive_count", "reason")
    SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    sequence_number: str
    arrived_ms: int
    receive_count: int
    reason: str
    def __init__(self, sequence_number: _Optional[str] = ..., arrived_ms: _Optional[int] = ..., receive_count: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class QueueSettings(_message.Message):
    __slots__ = ("visibility_ms", "max_receives")
    VISIBILITY_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_RECEIVES_FIELD_NUMBER: _ClassVar[int]
    visibility_ms: int
    max_receives: int
    def __init__(self, visibility_ms: _Optional[int] = ..., max_receives: _Optional[int] = ...) -> None: ...

class QueueTiming(_message.Message):
    __slots__ = ("delay_ms", "time_limit_ms")
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    TIME_LIMIT_MS_FIELD_NUMBER: _ClassVar[int]
    delay_ms: int
    time_limit_ms: int
    def __init__(self, delay_ms: _Optional[int] = ..., time_limit_ms: _Optional[int] = ...) -> None: ...

class Queue(_message.Message):
    __slots__ = ("name", "stream_name", "settings", "id", "created_ms", "created_by", "start", "tags", "paused", "timing")
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    CREATED_BY_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    TIMING_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream_name: str
    settings: QueueSettings
    id: str
    created_ms: int
    created_by: str
    start: GroupStart
    tags: _containers.ScalarMap[str, str]
    paused: bool
    timing: QueueTiming
    def __init__(self, name: _Optional[str] = ..., stream_name: _Optional[str] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., id: _Optional[str] = ..., created_ms: _Optional[int] = ..., created_by: _Optional[str] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ..., tags: _Optional[_Mapping[str, str]] = ..., paused: bool = ..., timing: _Optional[_Union[QueueTiming, _Mapping]] = ...) -> None: ...

class CreateQueueRequest(_message.Message):
    __slots__ = ("queue", "stream_name", "settings", "start", "tags", "if_missing", "timing")
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    IF_MISSING_FIELD_NUMBER: _ClassVar[int]
    TIMING_FIELD_NUMBER: _ClassVar[int]
    queue: str
    stream_name: str
    settings: QueueSettings
    start: GroupStart
    tags: _containers.ScalarMap[str, str]
    if_missing: bool
    timing: QueueTiming
    def __init__(self, queue: _Optional[str] = ..., stream_name: _Optional[str] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ..., tags: _Optional[_Mapping[str, str]] = ..., if_missing: bool = ..., timing: _Optional[_Union[QueueTiming, _Mapping]] = ...) -> None: ...

class CreateQueueResponse(_message.Message):
    __slots__ = ("queue", "existed")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    existed: bool
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ..., existed: bool = ...) -> None: ...

class UpdateQueueRequest(_message.Message):
    __slots__ = ("queue", "settings", "set_tags", "remove_tags", "timing")
    class SetTagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SET_TAGS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_TAGS_FIELD_NUMBER: _ClassVar[int]
    TIMING_FIELD_NUMBER: _ClassVar[int]
    queue: str
    settings: QueueSettings
    set_tags: _containers.ScalarMap[str, str]
    remove_tags: _containers.RepeatedScalarFieldContainer[str]
    timing: QueueTiming
    def __init__(self, queue: _Optional[str] = ..., settings: _Optional[_Union[QueueSettings, _Mapping]] = ..., set_tags: _Optional[_Mapping[str, str]] = ..., remove_tags: _Optional[_Iterable[str]] = ..., timing: _Optional[_Union[QueueTiming, _Mapping]] = ...) -> None: ...

class UpdateQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class PauseQueueRequest(_message.Message):
    __slots__ = ("queue", "paused")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    queue: str
    paused: bool
    def __init__(self, queue: _Optional[str] = ..., paused: bool = ...) -> None: ...

class PauseQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class DescribeQueueRequest(_message.Message):
    __slots__ = ("queue", "without_counts")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_COUNTS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    without_counts: bool
    def __init__(self, queue: _Optional[str] = ..., without_counts: bool = ...) -> None: ...

class DescribeQueueResponse(_message.Message):
    __slots__ = ("queue", "counts", "unknown_shards", "full_shards")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_SHARDS_FIELD_NUMBER: _ClassVar[int]
    FULL_SHARDS_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    counts: QueueCounts
    unknown_shards: _containers.RepeatedScalarFieldContainer[int]
    full_shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ..., counts: _Optional[_Union[QueueCounts, _Mapping]] = ..., unknown_shards: _Optional[_Iterable[int]] = ..., full_shards: _Optional[_Iterable[int]] = ...) -> None: ...

class QueueCounts(_message.Message):
    __slots__ = ("visible", "has_more_visible", "in_flight", "visible_dead_letters", "in_flight_dead_letters", "oldest_visible_ms", "delayed")
    VISIBLE_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_VISIBLE_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    VISIBLE_DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_VISIBLE_MS_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    visible: int
    has_more_visible: bool
    in_flight: int
    visible_dead_letters: int
    in_flight_dead_letters: int
    oldest_visible_ms: int
    delayed: int
    def __init__(self, visible: _Optional[int] = ..., has_more_visible: bool = ..., in_flight: _Optional[int] = ..., visible_dead_letters: _Optional[int] = ..., in_flight_dead_letters: _Optional[int] = ..., oldest_visible_ms: _Optional[int] = ..., delayed: _Optional[int] = ...) -> None: ...

class ListQueuesRequest(_message.Message):
    __slots__ = ("stream_name",)
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    def __init__(self, stream_name: _Optional[str] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues",)
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[Queue]
    def __init__(self, queues: _Optional[_Iterable[_Union[Queue, _Mapping]]] = ...) -> None: ...

class SeekQueueRequest(_message.Message):
    __slots__ = ("queue", "start")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    queue: str
    start: GroupStart
    def __init__(self, queue: _Optional[str] = ..., start: _Optional[_Union[GroupStart, _Mapping]] = ...) -> None: ...

class SeekQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    def __init__(self, queue: _Optional[str] = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReceiveRequest(_message.Message):
    __slots__ = ("queue", "limit", "wait_ms", "visibility_ms", "dead_letters", "whole_records", "accepts_large_headers")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    WHOLE_RECORDS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_LARGE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    limit: int
    wait_ms: int
    visibility_ms: int
    dead_letters: bool
    whole_records: bool
    accepts_large_headers: bool
    def __init__(self, queue: _Optional[str] = ..., limit: _Optional[int] = ..., wait_ms: _Optional[int] = ..., visibility_ms: _Optional[int] = ..., dead_letters: bool = ..., whole_records: bool = ..., accepts_large_headers: bool = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("records", "visibility_ms", "full", "time_limit_ms", "problem")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_MS_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    TIME_LIMIT_MS_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[ReceivedRecord]
    visibility_ms: int
    full: bool
    time_limit_ms: int
    problem: str
    def __init__(self, records: _Optional[_Iterable[_Union[ReceivedRecord, _Mapping]]] = ..., visibility_ms: _Optional[int] = ..., full: bool = ..., time_limit_ms: _Optional[int] = ..., problem: _Optional[str] = ...) -> None: ...

class ReceivedRecord(_message.Message):
    __slots__ = ("receipt", "shard", "records", "receive_count", "first_received_ms", "reason", "alone")
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    FIRST_RECEIVED_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ALONE_FIELD_NUMBER: _ClassVar[int]
    receipt: str
    shard: int
    records: _containers.RepeatedCompositeFieldContainer[WorkRecord]
    receive_count: int
    first_received_ms: int
    reason: str
    alone: bool
    def __init__(self, receipt: _Optional[str] = ..., shard: _Optional[int] = ..., records: _Optional[_Iterable[_Union[WorkRecord, _Mapping]]] = ..., receive_count: _Optional[int] = ..., first_received_ms: _Optional[int] = ..., reason: _Optional[str] = ..., alone: bool = ...) -> None: ...

class AckRequest(_message.Message):
    __slots__ = ("queue", "receipts", "dead_letters")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    dead_letters: bool
    def __init__(self, queue: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., dead_letters: bool = ...) -> None: ...

class ExtendRequest(_message.Message):
    __slots__ = ("queue", "receipts", "visibility_ms", "dead_letters")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    visibility_ms: int
    dead_letters: bool
    def __init__(self, queue: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., visibility_ms: _Optional[int] = ..., dead_letters: bool = ...) -> None: ...

class RejectRequest(_message.Message):
    __slots__ = ("queue", "receipts", "reason", "delay_ms", "give_up", "unhandled")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    GIVE_UP_FIELD_NUMBER: _ClassVar[int]
    UNHANDLED_FIELD_NUMBER: _ClassVar[int]
    queue: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    delay_ms: int
    give_up: bool
    unhandled: bool
    def __init__(self, queue: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., delay_ms: _Optional[int] = ..., give_up: bool = ..., unhandled: bool = ...) -> None: ...

class RestoreRequest(_message.Message):
    __slots__ = ("queue", "receipts")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    RECEIPTS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    receipts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue: _Optional[str] = ..., receipts: _Optional[_Iterable[str]] = ...) -> None: ...

class ReceiptsResponse(_message.Message):
    __slots__ = ("failed",)
    FAILED_FIELD_NUMBER: _ClassVar[int]
    failed: _containers.RepeatedCompositeFieldContainer[FailedReceipt]
    def __init__(self, failed: _Optional[_Iterable[_Union[FailedReceipt, _Mapping]]] = ...) -> None: ...

class FailedReceipt(_message.Message):
    __slots__ = ("index", "failure", "message")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    index: int
    failure: ReceiptFailure
    message: str
    def __init__(self, index: _Optional[int] = ..., failure: _Optional[_Union[ReceiptFailure, str]] = ..., message: _Optional[str] = ...) -> None: ...
