from thalweg._proto import cursor_pb2 as _cursor_pb2
from thalweg._proto import groups_pb2 as _groups_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TriggerSettings(_message.Message):
    __slots__ = ("url", "function", "batch_size", "window_ms", "filters", "lanes", "concurrency", "timeout_ms", "dead_letters", "retries", "max_age_ms", "halve", "aws", "sql_filter", "batch_bytes")
    URL_FIELD_NUMBER: _ClassVar[int]
    FUNCTION_FIELD_NUMBER: _ClassVar[int]
    BATCH_SIZE_FIELD_NUMBER: _ClassVar[int]
    WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    LANES_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    MAX_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    HALVE_FIELD_NUMBER: _ClassVar[int]
    AWS_FIELD_NUMBER: _ClassVar[int]
    SQL_FILTER_FIELD_NUMBER: _ClassVar[int]
    BATCH_BYTES_FIELD_NUMBER: _ClassVar[int]
    url: str
    function: str
    batch_size: int
    window_ms: int
    filters: _containers.RepeatedScalarFieldContainer[str]
    lanes: int
    concurrency: int
    timeout_ms: int
    dead_letters: str
    retries: int
    max_age_ms: int
    halve: bool
    aws: str
    sql_filter: str
    batch_bytes: int
    def __init__(self, url: _Optional[str] = ..., function: _Optional[str] = ..., batch_size: _Optional[int] = ..., window_ms: _Optional[int] = ..., filters: _Optional[_Iterable[str]] = ..., lanes: _Optional[int] = ..., concurrency: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., dead_letters: _Optional[str] = ..., retries: _Optional[int] = ..., max_age_ms: _Optional[int] = ..., halve: bool = ..., aws: _Optional[str] = ..., sql_filter: _Optional[str] = ..., batch_bytes: _Optional[int] = ...) -> None: ...

class Trigger(_message.Message):
    __slots__ = ("name", "stream_name", "settings", "version", "paused", "created_ms", "created_by", "changed_ms", "start", "header_names", "has_old_secret")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    CREATED_BY_FIELD_NUMBER: _ClassVar[int]
    CHANGED_MS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    HEADER_NAMES_FIELD_NUMBER: _ClassVar[int]
    HAS_OLD_SECRET_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream_name: str
    settings: TriggerSettings
    version: int
    paused: bool
    created_ms: int
    created_by: str
    changed_ms: int
    start: _groups_pb2.GroupStart
    header_names: _containers.RepeatedScalarFieldContainer[str]
    has_old_secret: bool
    def __init__(self, name: _Optional[str] = ..., stream_name: _Optional[str] = ..., settings: _Optional[_Union[TriggerSettings, _Mapping]] = ..., version: _Optional[int] = ..., paused: bool = ..., created_ms: _Optional[int] = ..., created_by: _Optional[str] = ..., changed_ms: _Optional[int] = ..., start: _Optional[_Union[_groups_pb2.GroupStart, _Mapping]] = ..., header_names: _Optional[_Iterable[str]] = ..., has_old_secret: bool = ...) -> None: ...

class CreateTriggerRequest(_message.Message):
    __slots__ = ("name", "stream_name", "settings", "start", "secret", "paused", "headers")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream_name: str
    settings: TriggerSettings
    start: _groups_pb2.GroupStart
    secret: str
    paused: bool
    headers: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., stream_name: _Optional[str] = ..., settings: _Optional[_Union[TriggerSettings, _Mapping]] = ..., start: _Optional[_Union[_groups_pb2.GroupStart, _Mapping]] = ..., secret: _Optional[str] = ..., paused: bool = ..., headers: _Optional[_Mapping[str, str]] = ...) -> None: ...

class CreateTriggerResponse(_message.Message):
    __slots__ = ("trigger",)
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    trigger: Trigger
    def __init__(self, trigger: _Optional[_Union[Trigger, _Mapping]] = ...) -> None: ...

class UpdateTriggerRequest(_message.Message):
    __slots__ = ("name", "settings", "version", "paused", "secret", "headers", "keep_old_secret", "drop_old_secret")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    KEEP_OLD_SECRET_FIELD_NUMBER: _ClassVar[int]
    DROP_OLD_SECRET_FIELD_NUMBER: _ClassVar[int]
    name: str
    settings: TriggerSettings
    version: int
    paused: bool
    secret: str
    headers: _containers.ScalarMap[str, str]
    keep_old_secret: bool
    drop_old_secret: bool
    def __init__(self, name: _Optional[str] = ..., settings: _Optional[_Union[TriggerSettings, _Mapping]] = ..., version: _Optional[int] = ..., paused: bool = ..., secret: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., keep_old_secret: bool = ..., drop_old_secret: bool = ...) -> None: ...

class UpdateTriggerResponse(_message.Message):
    __slots__ = ("trigger",)
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    trigger: Trigger
    def __init__(self, trigger: _Optional[_Union[Trigger, _Mapping]] = ...) -> None: ...

class DescribeTriggerRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DescribeTriggerResponse(_message.Message):
    __slots__ = ("trigger", "nodes", "shards")
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    trigger: Trigger
    nodes: _containers.RepeatedCompositeFieldContainer[_cursor_pb2.GroupMember]
    shards: _containers.RepeatedCompositeFieldContainer[_groups_pb2.GroupShard]
    def __init__(self, trigger: _Optional[_Union[Trigger, _Mapping]] = ..., nodes: _Optional[_Iterable[_Union[_cursor_pb2.GroupMember, _Mapping]]] = ..., shards: _Optional[_Iterable[_Union[_groups_pb2.GroupShard, _Mapping]]] = ...) -> None: ...

class ListTriggersRequest(_message.Message):
    __slots__ = ("stream_name",)
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    def __init__(self, stream_name: _Optional[str] = ...) -> None: ...

class ListTriggersResponse(_message.Message):
    __slots__ = ("triggers",)
    TRIGGERS_FIELD_NUMBER: _ClassVar[int]
    triggers: _containers.RepeatedCompositeFieldContainer[Trigger]
    def __init__(self, triggers: _Optional[_Iterable[_Union[Trigger, _Mapping]]] = ...) -> None: ...

class SeekTriggerRequest(_message.Message):
    __slots__ = ("name", "start")
    NAME_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    name: str
    start: _groups_pb2.GroupStart
    def __init__(self, name: _Optional[str] = ..., start: _Optional[_Union[_groups_pb2.GroupStart, _Mapping]] = ...) -> None: ...

class SeekTriggerResponse(_message.Message):
    __slots__ = ("trigger",)
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    trigger: Trigger
    def __init__(self, trigger: _Optional[_Union[Trigger, _Mapping]] = ...) -> None: ...

class CallTriggerRequest(_message.Message):
    __slots__ = ("name", "shard", "record")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    name: str
    shard: int
    record: _groups_pb2.WorkRecord
    def __init__(self, name: _Optional[str] = ..., shard: _Optional[int] = ..., record: _Optional[_Union[_groups_pb2.WorkRecord, _Mapping]] = ...) -> None: ...

class CallTriggerResponse(_message.Message):
    __slots__ = ("failure", "is_down")
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    IS_DOWN_FIELD_NUMBER: _ClassVar[int]
    failure: str
    is_down: bool
    def __init__(self, failure: _Optional[str] = ..., is_down: bool = ...) -> None: ...

class DeleteTriggerRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DeleteTriggerResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
