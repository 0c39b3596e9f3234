from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Durability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DURABILITY_UNSPECIFIED: _ClassVar[Durability]
    DURABILITY_FSYNC: _ClassVar[Durability]
    DURABILITY_OS: _ClassVar[Durability]

class StreamStatus(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STREAM_STATUS_UNSPECIFIED: _ClassVar[StreamStatus]
    STREAM_STATUS_CREATING: _ClassVar[StreamStatus]
    STREAM_STATUS_ACTIVE: _ClassVar[StreamStatus]
    STREAM_STATUS_UPDATING: _ClassVar[StreamStatus]
    STREAM_STATUS_DELETING: _ClassVar[StreamStatus]

class StreamMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STREAM_MODE_UNSPECIFIED: _ClassVar[StreamMode]
    STREAM_MODE_PROVISIONED: _ClassVar[StreamMode]
    STREAM_MODE_ON_DEMAND: _ClassVar[StreamMode]

class Distribution(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DISTRIBUTION_UNSPECIFIED: _ClassVar[Distribution]
    DISTRIBUTION_USER_PARTITION_KEY: _ClassVar[Distribution]
    DISTRIBUTION_AUTO: _ClassVar[Distribution]

class ShardMetric(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SHARD_METRIC_UNSPECIFIED: _ClassVar[ShardMetric]
    SHARD_METRIC_INCOMING_BYTES: _ClassVar[ShardMetric]
    SHARD_METRIC_INCOMING_RECORDS: _ClassVar[ShardMetric]
    SHARD_METRIC_OUTGOING_BYTES: _ClassVar[ShardMetric]
    SHARD_METRIC_OUTGOING_RECORDS: _ClassVar[ShardMetric]
    SHARD_METRIC_WRITE_PROVISIONED_THROUGHPUT_EXCEEDED: _ClassVar[ShardMetric]
    SHARD_METRIC_READ_PROVISIONED_THROUGHPUT_EXCEEDED: _ClassVar[ShardMetric]
    SHARD_METRIC_ITERATOR_AGE_MILLISECONDS: _ClassVar[ShardMetric]

class LimitsKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LIMITS_KIND_UNSPECIFIED: _ClassVar[LimitsKind]
    LIMITS_KIND_UNLIMITED: _ClassVar[LimitsKind]
    LIMITS_KIND_KINESIS: _ClassVar[LimitsKind]
    LIMITS_KIND_CUSTOM: _ClassVar[LimitsKind]

class WhenFull(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WHEN_FULL_UNSPECIFIED: _ClassVar[WhenFull]
    WHEN_FULL_REFUSE: _ClassVar[WhenFull]
    WHEN_FULL_DROP_OLDEST: _ClassVar[WhenFull]

class ShardFilter(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SHARD_FILTER_UNSPECIFIED: _ClassVar[ShardFilter]
    SHARD_FILTER_FROM_TRIM_HORIZON: _ClassVar[ShardFilter]
    SHARD_FILTER_AT_LATEST: _ClassVar[ShardFilter]
    SHARD_FILTER_AT_TRIM_HORIZON: _ClassVar[ShardFilter]
    SHARD_FILTER_AT_TIMESTAMP: _ClassVar[ShardFilter]
    SHARD_FILTER_FROM_TIMESTAMP: _ClassVar[ShardFilter]

class RetentionChange(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RETENTION_CHANGE_UNSPECIFIED: _ClassVar[RetentionChange]
    RETENTION_CHANGE_INCREASE: _ClassVar[RetentionChange]
    RETENTION_CHANGE_DECREASE: _ClassVar[RetentionChange]
DURABILITY_UNSPECIFIED: Durability
DURABILITY_FSYNC: Durability
DURABILITY_OS: Durability
STREAM_STATUS_UNSPECIFIED: StreamStatus
STREAM_STATUS_CREATING: StreamStatus
STREAM_STATUS_ACTIVE: StreamStatus
STREAM_STATUS_UPDATING: StreamStatus
STREAM_STATUS_DELETING: StreamStatus
STREAM_MODE_UNSPECIFIED: StreamMode
STREAM_MODE_PROVISIONED: StreamMode
STREAM_MODE_ON_DEMAND: StreamMode
DISTRIBUTION_UNSPECIFIED: Distribution
DISTRIBUTION_USER_PARTITION_KEY: Distribution
DISTRIBUTION_AUTO: Distribution
SHARD_METRIC_UNSPECIFIED: ShardMetric
SHARD_METRIC_INCOMING_BYTES: ShardMetric
SHARD_METRIC_INCOMING_RECORDS: ShardMetric
SHARD_METRIC_OUTGOING_BYTES: ShardMetric
SHARD_METRIC_OUTGOING_RECORDS: ShardMetric
SHARD_METRIC_WRITE_PROVISIONED_THROUGHPUT_EXCEEDED: ShardMetric
SHARD_METRIC_READ_PROVISIONED_THROUGHPUT_EXCEEDED: ShardMetric
SHARD_METRIC_ITERATOR_AGE_MILLISECONDS: ShardMetric
LIMITS_KIND_UNSPECIFIED: LimitsKind
LIMITS_KIND_UNLIMITED: LimitsKind
LIMITS_KIND_KINESIS: LimitsKind
LIMITS_KIND_CUSTOM: LimitsKind
WHEN_FULL_UNSPECIFIED: WhenFull
WHEN_FULL_REFUSE: WhenFull
WHEN_FULL_DROP_OLDEST: WhenFull
SHARD_FILTER_UNSPECIFIED: ShardFilter
SHARD_FILTER_FROM_TRIM_HORIZON: ShardFilter
SHARD_FILTER_AT_LATEST: ShardFilter
SHARD_FILTER_AT_TRIM_HORIZON: ShardFilter
SHARD_FILTER_AT_TIMESTAMP: ShardFilter
SHARD_FILTER_FROM_TIMESTAMP: ShardFilter
RETENTION_CHANGE_UNSPECIFIED: RetentionChange
RETENTION_CHANGE_INCREASE: RetentionChange
RETENTION_CHANGE_DECREASE: RetentionChange

class ShardLimits(_message.Message):
    __slots__ = ("write_bytes_per_second", "write_records_per_second", "read_bytes_per_second", "read_calls_per_second")
    WRITE_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    WRITE_RECORDS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    READ_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    READ_CALLS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    write_bytes_per_second: int
    write_records_per_second: int
    read_bytes_per_second: int
    read_calls_per_second: int
    def __init__(self, write_bytes_per_second: _Optional[int] = ..., write_records_per_second: _Optional[int] = ..., read_bytes_per_second: _Optional[int] = ..., read_calls_per_second: _Optional[int] = ...) -> None: ...

class Limits(_message.Message):
    __slots__ = ("kind", "custom")
    KIND_FIELD_NUMBER: _ClassVar[int]
    CUSTOM_FIELD_NUMBER: _ClassVar[int]
    kind: LimitsKind
    custom: ShardLimits
    def __init__(self, kind: _Optional[_Union[LimitsKind, str]] = ..., custom: _Optional[_Union[ShardLimits, _Mapping]] = ...) -> None: ...

class SizeLimit(_message.Message):
    __slots__ = ("bytes", "when_full")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    WHEN_FULL_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    when_full: WhenFull
    def __init__(self, bytes: _Optional[int] = ..., when_full: _Optional[_Union[WhenFull, str]] = ...) -> None: ...

class VideoSettings(_message.Message):
    __slots__ = ("device_name", "media_type", "version", "retention_hours")
    DEVICE_NAME_FIELD_NUMBER: _ClassVar[int]
    MEDIA_TYPE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    RETENTION_HOURS_FIELD_NUMBER: _ClassVar[int]
    device_name: str
    media_type: str
    version: int
    retention_hours: int
    def __init__(self, device_name: _Optional[str] = ..., media_type: _Optional[str] = ..., version: _Optional[int] = ..., retention_hours: _Optional[int] = ...) -> None: ...

class VideoPatch(_message.Message):
    __slots__ = ("expected_version", "device_name", "media_type", "retention_hours")
    EXPECTED_VERSION_FIELD_NUMBER: _ClassVar[int]
    DEVICE_NAME_FIELD_NUMBER: _ClassVar[int]
    MEDIA_TYPE_FIELD_NUMBER: _ClassVar[int]
    RETENTION_HOURS_FIELD_NUMBER: _ClassVar[int]
    expected_version: int
    device_name: str
    media_type: str
    retention_hours: int
    def __init__(self, expected_version: _Optional[int] = ..., device_name: _Optional[str] = ..., media_type: _Optional[str] = ..., retention_hours: _Optional[int] = ...) -> None: ...

class StreamSettings(_message.Message):
    __slots__ = ("mode", "tags", "encryption_key", "metrics", "warm_mibps", "distribution", "policy", "limits", "mode_changes_ms", "size_limit", "video", "keep_local_seconds", "partitions", "kafka")
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    MODE_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_KEY_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    WARM_MIBPS_FIELD_NUMBER: _ClassVar[int]
    DISTRIBUTION_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    MODE_CHANGES_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_LIMIT_FIELD_NUMBER: _ClassVar[int]
    VIDEO_FIELD_NUMBER: _ClassVar[int]
    KEEP_LOCAL_SECONDS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    KAFKA_FIELD_NUMBER: _ClassVar[int]
    mode: StreamMode
    tags: _containers.ScalarMap[str, str]
    encryption_key: str
    metrics: _containers.RepeatedScalarFieldContainer[ShardMetric]
    warm_mibps: int
    distribution: Distribution
    policy: str
    limits: Limits
    mode_changes_ms: _containers.RepeatedScalarFieldContainer[int]
    size_limit: SizeLimit
    video: VideoSettings
    keep_local_seconds: int
    partitions: int
    kafka: KafkaSettings
    def __init__(self, mode: _Optional[_Union[StreamMode, str]] = ..., tags: _Optional[_Mapping[str, str]] = ..., encryption_key: _Optional[str] = ..., metrics: _Optional[_Iterable[_Union[ShardMetric, str]]] = ..., warm_mibps: _Optional[int] = ..., distribution: _Optional[_Union[Distribution, str]] = ..., policy: _Optional[str] = ..., limits: _Optional[_Union[Limits, _Mapping]] = ..., mode_changes_ms: _Optional[_Iterable[int]] = ..., size_limit: _Optional[_Union[SizeLimit, _Mapping]] = ..., video: _Optional[_Union[VideoSettings, _Mapping]] = ..., keep_local_seconds: _Optional[int] = ..., partitions: _Optional[int] = ..., kafka: _Optional[_Union[KafkaSettings, _Mapping]] = ...) -> None: ...

class KafkaSettings(_message.Message):
    __slots__ = ("values", "explicit")
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    VALUES_FIELD_NUMBER: _ClassVar[int]
    EXPLICIT_FIELD_NUMBER: _ClassVar[int]
    values: _containers.ScalarMap[str, str]
    explicit: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, values: _Optional[_Mapping[str, str]] = ..., explicit: _Optional[_Iterable[str]] = ...) -> None: ...

class StreamPatch(_message.Message):
    __slots__ = ("mode", "encryption_key", "enable_metrics", "disable_metrics", "warm_mibps", "distribution", "policy", "limits", "record_bytes_max", "replication", "size_limit", "video", "keep_local_seconds", "remove_kafka", "set_kafka")
    MODE_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_KEY_FIELD_NUMBER: _ClassVar[int]
    ENABLE_METRICS_FIELD_NUMBER: _ClassVar[int]
    DISABLE_METRICS_FIELD_NUMBER: _ClassVar[int]
    WARM_MIBPS_FIELD_NUMBER: _ClassVar[int]
    DISTRIBUTION_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    SIZE_LIMIT_FIELD_NUMBER: _ClassVar[int]
    VIDEO_FIELD_NUMBER: _ClassVar[int]
    KEEP_LOCAL_SECONDS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_KAFKA_FIELD_NUMBER: _ClassVar[int]
    SET_KAFKA_FIELD_NUMBER: _ClassVar[int]
    mode: StreamMode
    encryption_key: str
    enable_metrics: _containers.RepeatedScalarFieldContainer[ShardMetric]
    disable_metrics: _containers.RepeatedScalarFieldContainer[ShardMetric]
    warm_mibps: int
    distribution: Distribution
    policy: str
    limits: Limits
    record_bytes_max: int
    replication: int
    size_limit: SizeLimit
    video: VideoPatch
    keep_local_seconds: int
    remove_kafka: _containers.RepeatedScalarFieldContainer[str]
    set_kafka: KafkaSettings
    def __init__(self, mode: _Optional[_Union[StreamMode, str]] = ..., encryption_key: _Optional[str] = ..., enable_metrics: _Optional[_Iterable[_Union[ShardMetric, str]]] = ..., disable_metrics: _Optional[_Iterable[_Union[ShardMetric, str]]] = ..., warm_mibps: _Optional[int] = ..., distribution: _Optional[_Union[Distribution, str]] = ..., policy: _Optional[str] = ..., limits: _Optional[_Union[Limits, _Mapping]] = ..., record_bytes_max: _Optional[int] = ..., replication: _Optional[int] = ..., size_limit: _Optional[_Union[SizeLimit, _Mapping]] = ..., video: _Optional[_Union[VideoPatch, _Mapping]] = ..., keep_local_seconds: _Optional[int] = ..., remove_kafka: _Optional[_Iterable[str]] = ..., set_kafka: _Optional[_Union[KafkaSettings, _Mapping]] = ...) -> None: ...

class FanOutConsumer(_message.Message):
    __slots__ = ("name", "created_ms", "tags", "policy")
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    name: str
    created_ms: int
    tags: _containers.ScalarMap[str, str]
    policy: str
    def __init__(self, name: _Optional[str] = ..., created_ms: _Optional[int] = ..., tags: _Optional[_Mapping[str, str]] = ..., policy: _Optional[str] = ...) -> None: ...

class StreamSummary(_message.Message):
    __slots__ = ("name", "stream_id", "status", "open_shard_count", "retention_hours", "replication", "durability", "record_bytes_max", "created_ms", "settings", "consumer_count", "replicas", "encryption", "trimmed_until_ms", "retention_grace")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    OPEN_SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    RETENTION_HOURS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_GRACE_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream_id: int
    status: StreamStatus
    open_shard_count: int
    retention_hours: int
    replication: int
    durability: Durability
    record_bytes_max: int
    created_ms: int
    settings: StreamSettings
    consumer_count: int
    replicas: ReplicaCounts
    encryption: StreamEncryption
    trimmed_until_ms: int
    retention_grace: RetentionGrace
    def __init__(self, name: _Optional[str] = ..., stream_id: _Optional[int] = ..., status: _Optional[_Union[StreamStatus, str]] = ..., open_shard_count: _Optional[int] = ..., retention_hours: _Optional[int] = ..., replication: _Optional[int] = ..., durability: _Optional[_Union[Durability, str]] = ..., record_bytes_max: _Optional[int] = ..., created_ms: _Optional[int] = ..., settings: _Optional[_Union[StreamSettings, _Mapping]] = ..., consumer_count: _Optional[int] = ..., replicas: _Optional[_Union[ReplicaCounts, _Mapping]] = ..., encryption: _Optional[_Union[StreamEncryption, _Mapping]] = ..., trimmed_until_ms: _Optional[int] = ..., retention_grace: _Optional[_Union[RetentionGrace, _Mapping]] = ...) -> None: ...

class RetentionGrace(_message.Message):
    __slots__ = ("previous_hours", "until_ms")
    PREVIOUS_HOURS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    previous_hours: int
    until_ms: int
    def __init__(self, previous_hours: _Optional[int] = ..., until_ms: _Optional[int] = ...) -> None: ...

class StreamEncryption(_message.Message):
    __slots__ = ("key", "is_starting", "needed_keys", "has_plain_records")
    KEY_FIELD_NUMBER: _ClassVar[int]
    IS_STARTING_FIELD_NUMBER: _ClassVar[int]
    NEEDED_KEYS_FIELD_NUMBER: _ClassVar[int]
    HAS_PLAIN_RECORDS_FIELD_NUMBER: _ClassVar[int]
    key: EncryptionKeyVersion
    is_starting: bool
    needed_keys: _containers.RepeatedCompositeFieldContainer[EncryptionKeyVersion]
    has_plain_records: bool
    def __init__(self, key: _Optional[_Union[EncryptionKeyVersion, _Mapping]] = ..., is_starting: bool = ..., needed_keys: _Optional[_Iterable[_Union[EncryptionKeyVersion, _Mapping]]] = ..., has_plain_records: bool = ...) -> None: ...

class EncryptionKeyVersion(_message.Message):
    __slots__ = ("name", "fingerprint")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    name: str
    fingerprint: str
    def __init__(self, name: _Optional[str] = ..., fingerprint: _Optional[str] = ...) -> None: ...

class ReplicaCounts(_message.Message):
    __slots__ = ("placed", "present", "under_replicated_shards")
    PLACED_FIELD_NUMBER: _ClassVar[int]
    PRESENT_FIELD_NUMBER: _ClassVar[int]
    UNDER_REPLICATED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    placed: int
    present: int
    under_replicated_shards: int
    def __init__(self, placed: _Optional[int] = ..., present: _Optional[int] = ..., under_replicated_shards: _Optional[int] = ...) -> None: ...

class Shard(_message.Message):
    __slots__ = ("shard_id", "starting_hash_key", "ending_hash_key", "parent_shard_id", "adjacent_parent_shard_id", "starting_sequence_number", "ending_sequence_number", "created_ms", "closed_ms", "replicas", "leader", "leader_term", "wanted_replicas", "present_replicas", "lacks_quorum")
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    STARTING_HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    ENDING_HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    PARENT_SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    ADJACENT_PARENT_SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    STARTING_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    ENDING_SEQUENCE_NUMBER_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_MS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    LEADER_TERM_FIELD_NUMBER: _ClassVar[int]
    WANTED_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PRESENT_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LACKS_QUORUM_FIELD_NUMBER: _ClassVar[int]
    shard_id: str
    starting_hash_key: str
    ending_hash_key: str
    parent_shard_id: str
    adjacent_parent_shard_id: str
    starting_sequence_number: str
    ending_sequence_number: str
    created_ms: int
    closed_ms: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    leader: int
    leader_term: int
    wanted_replicas: int
    present_replicas: _containers.RepeatedScalarFieldContainer[int]
    lacks_quorum: bool
    def __init__(self, shard_id: _Optional[str] = ..., starting_hash_key: _Optional[str] = ..., ending_hash_key: _Optional[str] = ..., parent_shard_id: _Optional[str] = ..., adjacent_parent_shard_id: _Optional[str] = ..., starting_sequence_number: _Optional[str] = ..., ending_sequence_number: _Optional[str] = ..., created_ms: _Optional[int] = ..., closed_ms: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ..., leader: _Optional[int] = ..., leader_term: _Optional[int] = ..., wanted_replicas: _Optional[int] = ..., present_replicas: _Optional[_Iterable[int]] = ..., lacks_quorum: bool = ...) -> None: ...

class CreateStreamRequest(_message.Message):
    __slots__ = ("name", "shard_count", "replication", "retention_hours", "durability", "record_bytes_max", "settings", "kinesis_rules")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FIELD_NUMBER: _ClassVar[int]
    RETENTION_HOURS_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    KINESIS_RULES_FIELD_NUMBER: _ClassVar[int]
    name: str
    shard_count: int
    replication: int
    retention_hours: int
    durability: Durability
    record_bytes_max: int
    settings: StreamSettings
    kinesis_rules: bool
    def __init__(self, name: _Optional[str] = ..., shard_count: _Optional[int] = ..., replication: _Optional[int] = ..., retention_hours: _Optional[int] = ..., durability: _Optional[_Union[Durability, str]] = ..., record_bytes_max: _Optional[int] = ..., settings: _Optional[_Union[StreamSettings, _Mapping]] = ..., kinesis_rules: bool = ...) -> None: ...

class CreateStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: StreamSummary
    def __init__(self, stream: _Optional[_Union[StreamSummary, _Mapping]] = ...) -> None: ...

class DeleteStreamRequest(_message.Message):
    __slots__ = ("name", "with_consumers", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    WITH_CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    with_consumers: bool
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., with_consumers: bool = ..., stream_id: _Optional[int] = ...) -> None: ...

class DeleteStreamResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeStreamRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DescribeStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: StreamSummary
    def __init__(self, stream: _Optional[_Union[StreamSummary, _Mapping]] = ...) -> None: ...

class ListStreamsRequest(_message.Message):
    __slots__ = ("page_size", "page_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListStreamsResponse(_message.Message):
    __slots__ = ("streams", "next_page_token")
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    streams: _containers.RepeatedCompositeFieldContainer[StreamSummary]
    next_page_token: str
    def __init__(self, streams: _Optional[_Iterable[_Union[StreamSummary, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ListShardsRequest(_message.Message):
    __slots__ = ("name", "filter", "timestamp_ms", "exclusive_start_shard_id", "page_size")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_START_SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    name: str
    filter: ShardFilter
    timestamp_ms: int
    exclusive_start_shard_id: str
    page_size: int
    def __init__(self, name: _Optional[str] = ..., filter: _Optional[_Union[ShardFilter, str]] = ..., timestamp_ms: _Optional[int] = ..., exclusive_start_shard_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListShardsResponse(_message.Message):
    __slots__ = ("shards", "has_more")
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    shards: _containers.RepeatedCompositeFieldContainer[Shard]
    has_more: bool
    def __init__(self, shards: _Optional[_Iterable[_Union[Shard, _Mapping]]] = ..., has_more: bool = ...) -> None: ...

class SplitShardRequest(_message.Message):
    __slots__ = ("name", "shard_id", "new_starting_hash_key", "kinesis_rules", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    NEW_STARTING_HASH_KEY_FIELD_NUMBER: _ClassVar[int]
    KINESIS_RULES_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    shard_id: str
    new_starting_hash_key: str
    kinesis_rules: bool
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., shard_id: _Optional[str] = ..., new_starting_hash_key: _Optional[str] = ..., kinesis_rules: bool = ..., stream_id: _Optional[int] = ...) -> None: ...

class SplitShardResponse(_message.Message):
    __slots__ = ("children",)
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    children: _containers.RepeatedCompositeFieldContainer[Shard]
    def __init__(self, children: _Optional[_Iterable[_Union[Shard, _Mapping]]] = ...) -> None: ...

class MergeShardsRequest(_message.Message):
    __slots__ = ("name", "shard_id", "adjacent_shard_id", "kinesis_rules", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    ADJACENT_SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    KINESIS_RULES_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    shard_id: str
    adjacent_shard_id: str
    kinesis_rules: bool
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., shard_id: _Optional[str] = ..., adjacent_shard_id: _Optional[str] = ..., kinesis_rules: bool = ..., stream_id: _Optional[int] = ...) -> None: ...

class MergeShardsResponse(_message.Message):
    __slots__ = ("child",)
    CHILD_FIELD_NUMBER: _ClassVar[int]
    child: Shard
    def __init__(self, child: _Optional[_Union[Shard, _Mapping]] = ...) -> None: ...

class UpdateShardCountRequest(_message.Message):
    __slots__ = ("name", "target_shard_count", "kinesis_rules", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TARGET_SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    KINESIS_RULES_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    target_shard_count: int
    kinesis_rules: bool
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., target_shard_count: _Optional[int] = ..., kinesis_rules: bool = ..., stream_id: _Optional[int] = ...) -> None: ...

class UpdateShardCountResponse(_message.Message):
    __slots__ = ("current_shard_count", "target_shard_count")
    CURRENT_SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    TARGET_SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    current_shard_count: int
    target_shard_count: int
    def __init__(self, current_shard_count: _Optional[int] = ..., target_shard_count: _Optional[int] = ...) -> None: ...

class SetPartitionsRequest(_message.Message):
    __slots__ = ("name", "partitions", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: int
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[int] = ..., stream_id: _Optional[int] = ...) -> None: ...

class SetPartitionsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UpdateRetentionRequest(_message.Message):
    __slots__ = ("name", "retention_hours", "change", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RETENTION_HOURS_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    retention_hours: int
    change: RetentionChange
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., retention_hours: _Optional[int] = ..., change: _Optional[_Union[RetentionChange, str]] = ..., stream_id: _Optional[int] = ...) -> None: ...

class UpdateRetentionResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: StreamSummary
    def __init__(self, stream: _Optional[_Union[StreamSummary, _Mapping]] = ...) -> None: ...

class UpdateStreamRequest(_message.Message):
    __slots__ = ("name", "patch", "kinesis_rules", "stream_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATCH_FIELD_NUMBER: _ClassVar[int]
    KINESIS_RULES_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    patch: StreamPatch
    kinesis_rules: bool
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., patch: _Optional[_Union[StreamPatch, _Mapping]] = ..., kinesis_rules: bool = ..., stream_id: _Optional[int] = ...) -> None: ...

class UpdateStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: StreamSummary
    def __init__(self, stream: _Optional[_Union[StreamSummary, _Mapping]] = ...) -> None: ...

class TagStreamRequest(_message.Message):
    __slots__ = ("name", "set", "remove", "stream_id")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    set: _containers.ScalarMap[str, str]
    remove: _containers.RepeatedScalarFieldContainer[str]
    stream_id: int
    def __init__(self, name: _Optional[str] = ..., set: _Optional[_Mapping[str, str]] = ..., remove: _Optional[_Iterable[str]] = ..., stream_id: _Optional[int] = ...) -> None: ...

class TagStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: StreamSummary
    def __init__(self, stream: _Optional[_Union[StreamSummary, _Mapping]] = ...) -> None: ...

class RegisterConsumerRequest(_message.Message):
    __slots__ = ("stream_name", "consumer_name", "tags", "stream_id")
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_NAME_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    consumer_name: str
    tags: _containers.ScalarMap[str, str]
    stream_id: int
    def __init__(self, stream_name: _Optional[str] = ..., consumer_name: _Optional[str] = ..., tags: _Optional[_Mapping[str, str]] = ..., stream_id: _Optional[int] = ...) -> None: ...

class RegisterConsumerResponse(_message.Message):
    __slots__ = ("consumer",)
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    consumer: FanOutConsumer
    def __init__(self, consumer: _Optional[_Union[FanOutConsumer, _Mapping]] = ...) -> None: ...

class DeregisterConsumerRequest(_message.Message):
    __slots__ = ("stream_name", "consumer_name", "created_second", "stream_id")
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_NAME_FIELD_NUMBER: _ClassVar[int]
    CREATED_SECOND_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    consumer_name: str
    created_second: int
    stream_id: int
    def __init__(self, stream_name: _Optional[str] = ..., consumer_name: _Optional[str] = ..., created_second: _Optional[int] = ..., stream_id: _Optional[int] = ...) -> None: ...

class DeregisterConsumerResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListConsumersRequest(_message.Message):
    __slots__ = ("stream_name",)
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    def __init__(self, stream_name: _Optional[str] = ...) -> None: ...

class ListConsumersResponse(_message.Message):
    __slots__ = ("consumers",)
    CONSUMERS_FIELD_NUMBER: _ClassVar[int]
    consumers: _containers.RepeatedCompositeFieldContainer[FanOutConsumer]
    def __init__(self, consumers: _Optional[_Iterable[_Union[FanOutConsumer, _Mapping]]] = ...) -> None: ...

class UpdateConsumerRequest(_message.Message):
    __slots__ = ("stream_name", "consumer_name", "created_second", "set_tags", "remove_tags", "policy", "stream_id")
    class SetTagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    STREAM_NAME_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_NAME_FIELD_NUMBER: _ClassVar[int]
    CREATED_SECOND_FIELD_NUMBER: _ClassVar[int]
    SET_TAGS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_TAGS_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    STREAM_ID_FIELD_NUMBER: _ClassVar[int]
    stream_name: str
    consumer_name: str
    created_second: int
    set_tags: _containers.ScalarMap[str, str]
    remove_tags: _containers.RepeatedScalarFieldContainer[str]
    policy: str
    stream_id: int
    def __init__(self, stream_name: _Optional[str] = ..., consumer_name: _Optional[str] = ..., created_second: _Optional[int] = ..., set_tags: _Optional[_Mapping[str, str]] = ..., remove_tags: _Optional[_Iterable[str]] = ..., policy: _Optional[str] = ..., stream_id: _Optional[int] = ...) -> None: ...

class UpdateConsumerResponse(_message.Message):
    __slots__ = ("consumer",)
    CONSUMER_FIELD_NUMBER: _ClassVar[int]
    consumer: FanOutConsumer
    def __init__(self, consumer: _Optional[_Union[FanOutConsumer, _Mapping]] = ...) -> None: ...
