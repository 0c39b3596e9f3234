from thalweg._proto import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MemberState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MEMBER_STATE_UNSPECIFIED: _ClassVar[MemberState]
    MEMBER_STATE_WORKING: _ClassVar[MemberState]
    MEMBER_STATE_DISCONNECTED: _ClassVar[MemberState]
    MEMBER_STATE_LEFT: _ClassVar[MemberState]
MEMBER_STATE_UNSPECIFIED: MemberState
MEMBER_STATE_WORKING: MemberState
MEMBER_STATE_DISCONNECTED: MemberState
MEMBER_STATE_LEFT: MemberState

class GroupRef(_message.Message):
    __slots__ = ("group", "generation")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    group: str
    generation: int
    def __init__(self, group: _Optional[str] = ..., generation: _Optional[int] = ...) -> None: ...

class Cursor(_message.Message):
    __slots__ = ("generation", "token", "owner", "released", "done", "finished", "note", "counts")
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    generation: int
    token: int
    owner: str
    released: bool
    done: str
    finished: bool
    note: CursorNote
    counts: ReaderCounts
    def __init__(self, generation: _Optional[int] = ..., token: _Optional[int] = ..., owner: _Optional[str] = ..., released: bool = ..., done: _Optional[str] = ..., finished: bool = ..., note: _Optional[_Union[CursorNote, _Mapping]] = ..., counts: _Optional[_Union[ReaderCounts, _Mapping]] = ...) -> None: ...

class ReaderCounts(_message.Message):
    __slots__ = ("done", "refused", "retried", "dead", "expired", "error", "error_ms")
    DONE_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    RETRIED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ERROR_MS_FIELD_NUMBER: _ClassVar[int]
    done: Tally
    refused: Tally
    retried: Tally
    dead: Tally
    expired: Tally
    error: str
    error_ms: int
    def __init__(self, done: _Optional[_Union[Tally, _Mapping]] = ..., refused: _Optional[_Union[Tally, _Mapping]] = ..., retried: _Optional[_Union[Tally, _Mapping]] = ..., dead: _Optional[_Union[Tally, _Mapping]] = ..., expired: _Optional[_Union[Tally, _Mapping]] = ..., error: _Optional[str] = ..., error_ms: _Optional[int] = ...) -> None: ...

class Tally(_message.Message):
    __slots__ = ("records", "last_ms")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    LAST_MS_FIELD_NUMBER: _ClassVar[int]
    records: int
    last_ms: int
    def __init__(self, records: _Optional[int] = ..., last_ms: _Optional[int] = ...) -> None: ...

class AddCountsRequest(_message.Message):
    __slots__ = ("shard", "group", "counts")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    shard: _record_pb2.ShardRef
    group: GroupRef
    counts: ReaderCounts
    def __init__(self, shard: _Optional[_Union[_record_pb2.ShardRef, _Mapping]] = ..., group: _Optional[_Union[GroupRef, _Mapping]] = ..., counts: _Optional[_Union[ReaderCounts, _Mapping]] = ...) -> None: ...

class AddCountsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CursorNote(_message.Message):
    __slots__ = ("number", "text", "destination")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    number: int
    text: bytes
    destination: int
    def __init__(self, number: _Optional[int] = ..., text: _Optional[bytes] = ..., destination: _Optional[int] = ...) -> None: ...

class ClaimCursorRequest(_message.Message):
    __slots__ = ("shard", "group", "member", "token_floor", "known_groups", "revision", "only_free", "start_after")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FLOOR_FIELD_NUMBER: _ClassVar[int]
    KNOWN_GROUPS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ONLY_FREE_FIELD_NUMBER: _ClassVar[int]
    START_AFTER_FIELD_NUMBER: _ClassVar[int]
    shard: _record_pb2.ShardRef
    group: GroupRef
    member: str
    token_floor: int
    known_groups: _containers.RepeatedCompositeFieldContainer[GroupRef]
    revision: int
    only_free: bool
    start_after: str
    def __init__(self, shard: _Optional[_Union[_record_pb2.ShardRef, _Mapping]] = ..., group: _Optional[_Union[GroupRef, _Mapping]] = ..., member: _Optional[str] = ..., token_floor: _Optional[int] = ..., known_groups: _Optional[_Iterable[_Union[GroupRef, _Mapping]]] = ..., revision: _Optional[int] = ..., only_free: bool = ..., start_after: _Optional[str] = ...) -> None: ...

class ClaimCursorResponse(_message.Message):
    __slots__ = ("cursor",)
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    cursor: Cursor
    def __init__(self, cursor: _Optional[_Union[Cursor, _Mapping]] = ...) -> None: ...

class AdvanceCursorRequest(_message.Message):
    __slots__ = ("shard", "group", "token", "done", "release", "finish", "note", "counts")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    FINISH_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    shard: _record_pb2.ShardRef
    group: GroupRef
    token: int
    done: str
    release: bool
    finish: bool
    note: CursorNote
    counts: ReaderCounts
    def __init__(self, shard: _Optional[_Union[_record_pb2.ShardRef, _Mapping]] = ..., group: _Optional[_Union[GroupRef, _Mapping]] = ..., token: _Optional[int] = ..., done: _Optional[str] = ..., release: bool = ..., finish: bool = ..., note: _Optional[_Union[CursorNote, _Mapping]] = ..., counts: _Optional[_Union[ReaderCounts, _Mapping]] = ...) -> None: ...

class AdvanceCursorResponse(_message.Message):
    __slots__ = ("cursor",)
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    cursor: Cursor
    def __init__(self, cursor: _Optional[_Union[Cursor, _Mapping]] = ...) -> None: ...

class AdvanceCursorsRequest(_message.Message):
    __slots__ = ("advances",)
    ADVANCES_FIELD_NUMBER: _ClassVar[int]
    advances: _containers.RepeatedCompositeFieldContainer[AdvanceCursorRequest]
    def __init__(self, advances: _Optional[_Iterable[_Union[AdvanceCursorRequest, _Mapping]]] = ...) -> None: ...

class AdvanceCursorsResponse(_message.Message):
    __slots__ = ("answers",)
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[AdvanceCursorResponse]
    def __init__(self, answers: _Optional[_Iterable[_Union[AdvanceCursorResponse, _Mapping]]] = ...) -> None: ...

class DescribeCursorRequest(_message.Message):
    __slots__ = ("shard", "group", "with_lag", "start_ms", "start_after", "without_count")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    WITH_LAG_FIELD_NUMBER: _ClassVar[int]
    START_MS_FIELD_NUMBER: _ClassVar[int]
    START_AFTER_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_COUNT_FIELD_NUMBER: _ClassVar[int]
    shard: _record_pb2.ShardRef
    group: GroupRef
    with_lag: bool
    start_ms: int
    start_after: str
    without_count: bool
    def __init__(self, shard: _Optional[_Union[_record_pb2.ShardRef, _Mapping]] = ..., group: _Optional[_Union[GroupRef, _Mapping]] = ..., with_lag: bool = ..., start_ms: _Optional[int] = ..., start_after: _Optional[str] = ..., without_count: bool = ...) -> None: ...

class DescribeCursorResponse(_message.Message):
    __slots__ = ("cursor", "lag", "partitions")
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    cursor: Cursor
    lag: CursorLag
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionLag]
    def __init__(self, cursor: _Optional[_Union[Cursor, _Mapping]] = ..., lag: _Optional[_Union[CursorLag, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[PartitionLag, _Mapping]]] = ...) -> None: ...

class PartitionLag(_message.Message):
    __slots__ = ("partition", "committed_offset", "end_offset", "records_behind")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORDS_BEHIND_FIELD_NUMBER: _ClassVar[int]
    partition: int
    committed_offset: int
    end_offset: int
    records_behind: int
    def __init__(self, partition: _Optional[int] = ..., committed_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., records_behind: _Optional[int] = ...) -> None: ...

class CursorLag(_message.Message):
    __slots__ = ("records", "has_more", "oldest_arrived_ms", "bytes")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    OLDEST_ARRIVED_MS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    records: int
    has_more: bool
    oldest_arrived_ms: int
    bytes: int
    def __init__(self, records: _Optional[int] = ..., has_more: bool = ..., oldest_arrived_ms: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class AdviseRequest(_message.Message):
    __slots__ = ("adviser_shard", "group", "member", "call_began_ms", "call_id", "max_shards", "held_shards", "finished_shards", "state", "oldest_unacked_ms", "address", "one_process", "revision", "problem", "stalled_ms", "waits")
    ADVISER_SHARD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CALL_BEGAN_MS_FIELD_NUMBER: _ClassVar[int]
    CALL_ID_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    HELD_SHARDS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    OLDEST_UNACKED_MS_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ONE_PROCESS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    STALLED_MS_FIELD_NUMBER: _ClassVar[int]
    WAITS_FIELD_NUMBER: _ClassVar[int]
    adviser_shard: _record_pb2.ShardRef
    group: GroupRef
    member: str
    call_began_ms: int
    call_id: int
    max_shards: int
    held_shards: _containers.RepeatedScalarFieldContainer[int]
    finished_shards: _containers.RepeatedScalarFieldContainer[int]
    state: MemberState
    oldest_unacked_ms: int
    address: str
    one_process: bool
    revision: int
    problem: str
    stalled_ms: int
    waits: WorkerWaits
    def __init__(self, adviser_shard: _Optional[_Union[_record_pb2.ShardRef, _Mapping]] = ..., group: _Optional[_Union[GroupRef, _Mapping]] = ..., member: _Optional[str] = ..., call_began_ms: _Optional[int] = ..., call_id: _Optional[int] = ..., max_shards: _Optional[int] = ..., held_shards: _Optional[_Iterable[int]] = ..., finished_shards: _Optional[_Iterable[int]] = ..., state: _Optional[_Union[MemberState, str]] = ..., oldest_unacked_ms: _Optional[int] = ..., address: _Optional[str] = ..., one_process: bool = ..., revision: _Optional[int] = ..., problem: _Optional[str] = ..., stalled_ms: _Optional[int] = ..., waits: _Optional[_Union[WorkerWaits, _Mapping]] = ...) -> None: ...

class AdviseResponse(_message.Message):
    __slots__ = ("shards", "replaced", "only_free", "unavailable_shards", "awaits_earlier_call")
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    REPLACED_FIELD_NUMBER: _ClassVar[int]
    ONLY_FREE_FIELD_NUMBER: _ClassVar[int]
    UNAVAILABLE_SHARDS_FIELD_NUMBER: _ClassVar[int]
    AWAITS_EARLIER_CALL_FIELD_NUMBER: _ClassVar[int]
    shards: _containers.RepeatedScalarFieldContainer[int]
    replaced: bool
    only_free: bool
    unavailable_shards: _containers.RepeatedScalarFieldContainer[int]
    awaits_earlier_call: bool
    def __init__(self, shards: _Optional[_Iterable[int]] = ..., replaced: bool = ..., only_free: bool = ..., unavailable_shards: _Optional[_Iterable[int]] = ..., awaits_earlier_call: bool = ...) -> None: ...

class ListMembersRequest(_message.Message):
    __slots__ = ("adviser_shard", "group")
    ADVISER_SHARD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    adviser_shard: _record_pb2.ShardRef
    group: GroupRef
    def __init__(self, adviser_shard: _Optional[_Union[_record_pb2.ShardRef, _Mapping]] = ..., group: _Optional[_Union[GroupRef, _Mapping]] = ...) -> None: ...

class ListMembersResponse(_message.Message):
    __slots__ = ("members",)
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[GroupMember]
    def __init__(self, members: _Optional[_Iterable[_Union[GroupMember, _Mapping]]] = ...) -> None: ...

class ListKafkaMembersRequest(_message.Message):
    __slots__ = ("stream_name", "groups")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, stream_name: _Optional[str] = ..., groups: _Optional[_Iterable[str]] = ...) -> None: ...

class ListKafkaMembersResponse(_message.Message):
    __slots__ = ("groups",)
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[ListMembersResponse]
    def __init__(self, groups: _Optional[_Iterable[_Union[ListMembersResponse, _Mapping]]] = ...) -> None: ...

class ListRefusedCommitsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListRefusedCommitsResponse(_message.Message):
    __slots__ = ("refused",)
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: _containers.RepeatedCompositeFieldContainer[RefusedCommits]
    def __init__(self, refused: _Optional[_Iterable[_Union[RefusedCommits, _Mapping]]] = ...) -> None: ...

class RefusedCommits(_message.Message):
    __slots__ = ("stream_name", "group", "reason", "last_ms")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    LAST_MS_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    group: str
    reason: str
    last_ms: int
    def __init__(self, stream_name: _Optional[str] = ..., group: _Optional[str] = ..., reason: _Optional[str] = ..., last_ms: _Optional[int] = ...) -> None: ...

class GroupMember(_message.Message):
    __slots__ = ("name", "state", "shards", "joined_ms", "oldest_unacked_ms", "node_address", "problem", "partitions", "host", "stalled_ms", "waits")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    JOINED_MS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_UNACKED_MS_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    STALLED_MS_FIELD_NUMBER: _ClassVar[int]
    WAITS_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: MemberState
    shards: _containers.RepeatedScalarFieldContainer[int]
    joined_ms: int
    oldest_unacked_ms: int
    node_address: str
    problem: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    host: str
    stalled_ms: int
    waits: WorkerWaits
    def __init__(self, name: _Optional[str] = ..., state: _Optional[_Union[MemberState, str]] = ..., shards: _Optional[_Iterable[int]] = ..., joined_ms: _Optional[int] = ..., oldest_unacked_ms: _Optional[int] = ..., node_address: _Optional[str] = ..., problem: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., host: _Optional[str] = ..., stalled_ms: _Optional[int] = ..., waits: _Optional[_Union[WorkerWaits, _Mapping]] = ...) -> None: ...

class WorkerWaits(_message.Message):
    __slots__ = ("batch_wait_ms", "paused_shards", "paused_lag_ms", "overdue_ms")
    BATCH_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_LAG_MS_FIELD_NUMBER: _ClassVar[int]
    OVERDUE_MS_FIELD_NUMBER: _ClassVar[int]
    batch_wait_ms: int
    paused_shards: _containers.RepeatedScalarFieldContainer[int]
    paused_lag_ms: int
    overdue_ms: int
    def __init__(self, batch_wait_ms: _Optional[int] = ..., paused_shards: _Optional[_Iterable[int]] = ..., paused_lag_ms: _Optional[int] = ..., overdue_ms: _Optional[int] = ...) -> None: ...
