//! Why a command was refused, and what would be accepted.
//!
//! Refusals are values. They reach the caller through Raft and gRPC, with fields from which it can build
//! a text of its own. [`Refusal::kind`] is the class that determines the error on the wire.

use serde::{Deserialize, Serialize};
use thalweg_types::limits::{
    PARTITIONS_MAX, RECORD_BYTES_MAX, REPLICATION_MAX, RETENTION_HOURS_MAX, RETENTION_HOURS_MIN, SHARDS_PER_STREAM_MAX,
};
use thalweg_types::{HashKey, NodeId, ShardId, StreamId, StreamName};

use crate::groups::GROUP_NAME_CHARS_MAX;
use crate::groups::kafka::KAFKA_GROUP_NAME_BYTES_MAX;
use crate::jobs::DEFINITION_BYTES_MAX;
use crate::settings::access::{
    ACCESS_KEY_ID_CHARS_MAX, ACCESS_KEY_SECRET_CHARS_MAX, ACCESS_KEYS_MAX, ACTION_CHARS_MAX, ALLOWED_ACTIONS_MAX,
    ALLOWED_STREAMS_MAX, DESCRIPTION_CHARS_MAX, STREAM_PATTERN_CHARS_MAX,
};
use crate::settings::fan_out::CONSUMER_NAME_CHARS_MAX;
use crate::settings::functions::{FUNCTION_BYTES_MAX, FUNCTION_NAME_CHARS_MAX, FUNCTIONS_MAX};
use crate::settings::places::{PLACE_BYTES_MAX, PLACE_NAME_CHARS_MAX, PLACES_MAX};
use crate::settings::schemas::{SCHEMA_BYTES_MAX, SCHEMA_NAME_CHARS_MAX, SCHEMAS_MAX};
use crate::settings::storage_address::STORAGE_ADDRESS_BYTES_MAX;
use crate::settings::stream_settings::{
    ENCRYPTION_KEY_CHARS_MAX, MODE_CHANGES_PER_DAY_MAX, POLICY_BYTES_MAX, WARM_MIBPS_MAX,
};
use crate::settings::tags::{TAG_KEY_CHARS_MAX, TAG_VALUE_CHARS_MAX, TAGS_MAX};
use crate::settings::video::VIDEO_TEXT_CHARS_MAX;
use crate::{NodeChange, NodeState, OFFSET_GAP_MAX, ReshardId, SiteProblem, StreamStatus};

/// Smallest value for the limit on the size of a record: 1 KiB.
pub(crate) const RECORD_BYTES_MAX_LEAST: u32 = 1024;

/// Why a command was refused. Nothing of it was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the message names every field")]
pub enum Refusal {
    // Nodes and cluster.
    #[error(
        "cluster `{cluster_id}` has already been formed; to form a new cluster, start the node with an empty data \
         directory"
    )]
    ClusterFormed { cluster_id: String },
    #[error(
        "the cluster secret was replaced less than 10 minutes ago, and the previous secret is still valid; try again \
         when `thalweg admin events` shows `secret_retired`"
    )]
    SecretReplaced,
    #[error("node id 0 is not allowed; ids start at 1")]
    NodeIdZero,
    #[error("node {node} is not registered")]
    NodeUnknown { node: NodeId },
    #[error(
        "node {node} was permanently removed from the cluster, and its id cannot be reused: to add this machine, start \
         it with a new --node-id and an empty --data-dir"
    )]
    NodeRemoved { node: NodeId },
    #[error(
        "the cluster was recovered without node {node}: `thalweg admin extract` prints the records on its disk. To \
         add this machine, start it with an unused --node-id and an empty --data-dir"
    )]
    NodeExcluded { node: NodeId },
    #[error("a shard or a node has changed since the recovery plan was made: run the command again")]
    RecoveryOutdated,
    #[error("node id {node} belongs to another data directory; start this node with a new id")]
    NodeIncarnation { node: NodeId },
    #[error("cannot {change:?} node {node}: it is {state:?}")]
    NodeChange { node: NodeId, state: NodeState, change: NodeChange },
    #[error("node {node} still holds {replicas} replicas{}; drain it and wait until it is empty", controller_note(*.votes))]
    NodeInUse { node: NodeId, replicas: u32, votes: bool },
    #[error("invalid set of nodes: {problem}")]
    Nodes { problem: NodesProblem },

    // Streams.
    #[error("stream `{stream}` already exists")]
    StreamExists { stream: StreamName },
    #[error("stream `{stream}` does not exist")]
    StreamUnknown { stream: StreamName },
    #[error("stream `{stream}` is {}, but must be {wanted}", .status.as_str())]
    StreamStatus { stream: StreamName, status: StreamStatus, wanted: String },
    #[error("{problem}")]
    Site { problem: SiteProblem },
    #[error("stream `{stream}` is being restored; its shards do not have all their records yet")]
    StreamLoading { stream: StreamName },
    #[error("stream `{stream}` stores the lease tables, and only its replicas can be changed; see `thalweg table`")]
    StreamInternal { stream: StreamName },
    #[error("invalid stream definition: {problem}")]
    Definition { problem: String },
    #[error("stream `{stream}` has been deleted and recreated in the meantime")]
    StreamReplaced { stream: StreamName },
    #[error("stream `{stream}` with id {id} no longer exists; the current stream with that name has id {current}")]
    StreamIncarnation { stream: StreamName, id: StreamId, current: StreamId },
    #[error(
        "stream `{stream}` has {consumers} fan-out consumers; deregister them first, or delete them together with the \
         stream"
    )]
    StreamHasConsumers { stream: StreamName, consumers: usize },
    #[error("a stream must have 1 to {SHARDS_PER_STREAM_MAX} shards; {given} would be too {}", few_or_many(*.given))]
    ShardCount { given: u32 },
    #[error("the cluster has {open} open shards, and adding {added} would exceed the maximum of {limit}")]
    ShardLimit { open: u32, limit: u32, added: u32 },
    #[error(
        "this change could grow the catalog to {bytes} bytes, which exceeds the maximum of {limit}; delete streams, \
         consumers, tags or policies first, or wait for closed shards to expire"
    )]
    CatalogFull { bytes: u64, limit: u64 },
    #[error(
        "node {node} would hold {replicas} shard replicas, but its {memory_mib} MiB of memory allow {limit}; use fewer \
         shards, delete streams, wait for closed shards to expire, add nodes, or give each node at least {} MiB \
         (`memory_bytes`)",
        crate::capacity::needed_mib(*.replicas)
    )]
    NodeMemory { node: NodeId, replicas: u64, limit: u64, memory_mib: u64 },
    #[error("replication factor {given} is out of range; choose 1 to {REPLICATION_MAX}")]
    Replication { given: u32 },
    #[error(
        "maximum record size of {given} bytes is out of range; choose {RECORD_BYTES_MAX_LEAST} to {RECORD_BYTES_MAX}"
    )]
    RecordBytesMax { given: u32 },
    #[error("retention of {hours} hours is too short; the minimum is {RETENTION_HOURS_MIN}")]
    RetentionTooShort { hours: u32 },
    #[error("retention of {hours} hours is too long; the maximum is {RETENTION_HOURS_MAX}")]
    RetentionTooLong { hours: u32 },
    #[error(
        "cannot increase the retention to {hours} hours, because it is currently {current} hours; decrease it instead"
    )]
    RetentionWouldFall { hours: u32, current: u32 },
    #[error(
        "cannot decrease the retention to {hours} hours, because it is currently {current} hours; increase it instead"
    )]
    RetentionWouldRise { hours: u32, current: u32 },

    // Settings.
    #[error("too many tags: {given} exceeds the maximum of {TAGS_MAX}")]
    TooManyTags { given: usize },
    #[error(
        "invalid tag key `{}`: use 1 to {TAG_KEY_CHARS_MAX} letters, digits, spaces or `_ . / = + - % @ :`, and do not \
         begin with `aws:`",
        .key.escape_debug()
    )]
    TagKey { key: String },
    #[error(
        "invalid value `{}` for tag `{}`: use at most {TAG_VALUE_CHARS_MAX} letters, digits, spaces or `_ . / = + - % \
         @ :`",
        .value.escape_debug(), .key.escape_debug()
    )]
    TagValue { key: String, value: String },
    #[error("an encryption key name must be 1 to {ENCRYPTION_KEY_CHARS_MAX} characters long, not {chars}")]
    EncryptionKey { chars: usize },
    #[error("a resource policy must be 1 to {POLICY_BYTES_MAX} bytes long, not {bytes}")]
    Policy { bytes: usize },
    #[error("a limit of 0 would block all traffic; omit the limit if you do not want one")]
    ZeroLimit,
    #[error("warm throughput of {given} MiB/s exceeds the maximum of {WARM_MIBPS_MAX} MiB/s")]
    WarmThroughput { given: u32 },
    #[error("a size limit of {given} bytes is too small; choose at least 1 KiB")]
    SizeLimit { given: u64 },
    #[error("warm throughput can be set only on on-demand streams")]
    WarmThroughputMode,
    #[error("warm throughput requires a minimum throughput commitment in the account settings")]
    WarmThroughputCommitment,
    #[error("automatic record distribution is available only for on-demand streams")]
    DistributionMode,
    #[error(
        "the mode of stream `{stream}` has already been changed {MODE_CHANGES_PER_DAY_MAX} times in the last 24 hours; \
         try again later"
    )]
    ModeChanges { stream: StreamName },
    #[error("there are already {count} on-demand streams; the limit is {limit}")]
    OnDemandStreams { count: u32, limit: u32 },
    #[error("{wanted} replicas require {wanted} active nodes, but the cluster has {nodes}: add nodes first")]
    TooFewNodes { wanted: u32, nodes: u32 },
    #[error(
        "cannot split or merge the shards of on-demand stream `{stream}` manually; switch it to provisioned mode first"
    )]
    OnDemandReshard { stream: StreamName },
    #[error("stream `{stream}` has {open} open shards, so the target shard count must be between {least} and {most}")]
    ScalingBounds { stream: StreamName, open: u32, target: u32, least: u32, most: u32 },
    #[error("stream `{stream}` has already been scaled {count} times in the last 24 hours; try again later")]
    ScalingsPerDay { stream: StreamName, count: usize },

    // Video.
    #[error("stream `{stream}` is not a video stream, and cannot be converted to one: choose another name")]
    NotVideo { stream: StreamName },
    #[error("the stream is at version {version}, not {seen}: describe it again, and retry with the current version")]
    VideoVersion { seen: u64, version: u64 },
    #[error("another request has changed it in the meantime: read it again, and repeat the change")]
    ChangedMeanwhile,
    #[error(
        "a device name or media type must have at most {VIDEO_TEXT_CHARS_MAX} characters, and no control characters"
    )]
    VideoText,
    #[error(
        "a video stream must be provisioned with exactly one shard, which keeps its fragments in order: for more \
         throughput, use a separate stream for each camera"
    )]
    VideoShards,
    #[error("throughput limits would cause a video stream to lose frames: set a size limit instead")]
    VideoLimits,
    #[error("a video stream contains records of up to 1 MiB: set the maximum record size to at least 1 MiB")]
    VideoRecordBytes,

    // Consumers.
    #[error("invalid consumer name `{name}`: use 1 to {CONSUMER_NAME_CHARS_MAX} characters from a-z A-Z 0-9 _ . -")]
    ConsumerName { name: String },
    #[error("stream `{stream}` already has a consumer `{consumer}`")]
    ConsumerExists { stream: StreamName, consumer: String },
    #[error("stream `{stream}` has no consumer `{consumer}`")]
    ConsumerUnknown { stream: StreamName, consumer: String },
    #[error("stream `{stream}` already has the maximum of {limit} consumers")]
    ConsumerLimit { stream: StreamName, limit: usize },

    // Consumer groups.
    #[error("invalid consumer group name `{name}`: use 1 to {GROUP_NAME_CHARS_MAX} characters from a-z A-Z 0-9 _ . -")]
    GroupName { name: String },
    #[error(
        "invalid Kafka group name {name:?}: use 1 to {KAFKA_GROUP_NAME_BYTES_MAX} bytes without control characters, \
         and do not begin with `deliver:`, `trigger:` or `queue:`, which are reserved"
    )]
    KafkaGroupName { name: String },
    #[error(
        "stream `{stream}` already has a consumer group `{group}` with a different start position; use `thalweg group \
         seek` to move it"
    )]
    GroupExists { stream: StreamName, group: String },
    #[error(
        "consumer group `{group}` of stream `{stream}` already exists with a different filter, or without one; delete \
         the group, or use a new name"
    )]
    GroupFilter { stream: StreamName, group: String },
    #[error(
        "consumer group `{group}` of stream `{stream}` uses another protocol: Kafka clients and Thalweg workers cannot \
         share a group, so use a new name"
    )]
    GroupProtocol { stream: StreamName, group: String },
    #[error(
        "cannot seek a Kafka consumer group in a single shard, because its offsets are stored per partition: seek the \
         whole group, or use `kafka-consumer-groups`"
    )]
    KafkaGroupShard,
    #[error("a topic must have 1 to {PARTITIONS_MAX} partitions, not {given}")]
    Partitions { given: u32 },
    #[error(
        "a topic with {partitions} partitions cannot have {shards} shards: each shard needs at least one partition"
    )]
    TopicShards { partitions: u32, shards: u32 },
    #[error(
        "topic `{stream}` has {partitions} partitions, and cannot be reduced to {given}: partitions can only be added; \
         create another topic instead"
    )]
    FewerPartitions { stream: StreamName, partitions: u32, given: u32 },
    #[error("cannot split {shard}: it contains only one partition of the topic, and a partition cannot be split")]
    OnePartition { shard: ShardId },
    #[error("{problem}")]
    TopicSetting { problem: String },
    #[error("an offset gap of {given} exceeds the maximum of {OFFSET_GAP_MAX}; choose a smaller one, or leave it out")]
    OffsetGap { given: u64 },
    #[error("stream `{stream}` has no consumer group `{group}`; create it first")]
    GroupUnknown { stream: StreamName, group: String },
    #[error(
        "stream `{stream}` already has the maximum of {limit} consumer groups: remove one with `thalweg group delete`"
    )]
    GroupLimit { stream: StreamName, limit: usize },

    // Jobs and places.
    #[error("invalid name `{name}`: use 1 to {chars_max} characters from a-z A-Z 0-9 _ . -")]
    JobName { name: String, chars_max: usize },
    /// `stream` is empty if it is not that of the request, because the caller may have no right to know it.
    #[error(
        "`{name}` already exists for {}; choose another name, or change the existing one",
        if .stream.is_empty() { "another stream".to_owned() } else { format!("stream `{}`", .stream) }
    )]
    JobExists { name: String, stream: String },
    #[error("stream `{stream}` has no job named `{name}`")]
    JobUnknown { name: String, stream: String },
    #[error(
        "the job was changed concurrently: expected version {seen}, but found version {version}; describe it again, \
         and retry"
    )]
    JobVersion { seen: u64, version: u64 },
    #[error("job definition of {bytes} bytes exceeds the maximum of {DEFINITION_BYTES_MAX} bytes")]
    JobDefinition { bytes: usize },
    #[error("stream `{stream}` already has the maximum of {limit} deliveries, triggers and queues")]
    JobLimit { stream: StreamName, limit: usize },
    #[error("invalid connection name `{name}`: use 1 to {PLACE_NAME_CHARS_MAX} characters from a-z A-Z 0-9 _ . -")]
    PlaceName { name: String },
    #[error("the connection's settings total {bytes} bytes, which exceeds the maximum of {PLACE_BYTES_MAX}")]
    PlaceBytes { bytes: usize },
    #[error("there is no connection `{name}`")]
    PlaceUnknown { name: String },
    #[error("the cluster already has the maximum of {PLACES_MAX} connections; delete one that is not needed")]
    PlaceLimit,
    #[error("connection `{name}` is in use for {purpose}; change the connection instead of deleting it")]
    PlaceInUse { name: String, purpose: String },
    #[error("a storage address must be 1 to {STORAGE_ADDRESS_BYTES_MAX} bytes long, not {bytes}")]
    StorageAddress { bytes: usize },

    // Tiering.
    #[error(
        "the cluster has no storage for tiered records: configure it with `thalweg tiering create s3://BUCKET/PREFIX`"
    )]
    NoTiering,
    #[error(
        "the tiering location is still in use, because some streams are tiered, or were tiered in the past; to move \
         the location, use `thalweg tiering change`"
    )]
    TieringInUse,
    #[error("a duration of {given_secs} seconds is out of range; choose 1 second to 365 days")]
    TieringDuration { given_secs: u64 },
    #[error(
        "a tiered stream cannot drop its oldest records at its size limit, because those records are in object storage \
         and use no disk space: configure it to refuse writes when full, or remove the limit"
    )]
    TieringDrops,

    // Schemas.
    #[error(
        "invalid schema name `{name}`: use DATABASE/TABLE, each with 1 to {SCHEMA_NAME_CHARS_MAX} characters from a-z \
         0-9 _ . -"
    )]
    SchemaName { name: String },
    #[error(
        "the column names and types total {bytes} bytes, which exceeds the maximum of {SCHEMA_BYTES_MAX}: remove \
         columns, or declare nested columns as `string` to store them as JSON"
    )]
    SchemaBytes { bytes: usize },
    #[error("the cluster already has the maximum of {SCHEMAS_MAX} schemas; delete one that is not needed")]
    SchemaLimit,

    // Quotas.
    #[error("cannot set quota `{name}`: {why}")]
    Quota { name: String, why: String },
    #[error(
        "quota `{quota}` limits the number of {resource} to {limit}, with {used} in use and {added} more requested: \
         remove some, or ask an administrator to run `thalweg quota change {quota} --max-{resource}`"
    )]
    QuotaExceeded { quota: String, resource: String, limit: u32, used: u32, added: u32 },

    // Functions.
    #[error("invalid function name `{name}`: use 1 to {FUNCTION_NAME_CHARS_MAX} characters from a-z A-Z 0-9 _ -")]
    FunctionName { name: String },
    #[error("the function's address and secret total {bytes} bytes, which exceeds the maximum of {FUNCTION_BYTES_MAX}")]
    FunctionBytes { bytes: usize },
    #[error("the cluster already has the maximum of {FUNCTIONS_MAX} functions; delete one that is not needed")]
    FunctionLimit,

    // Access keys.
    #[error("invalid access key id `{id}`: use 1 to {ACCESS_KEY_ID_CHARS_MAX} characters from a-z A-Z 0-9 _ . -")]
    AccessKeyId { id: String },
    #[error("an access key's secret must consist of 1 to {ACCESS_KEY_SECRET_CHARS_MAX} visible ASCII characters")]
    AccessKeySecret,
    #[error("cannot save `{id}`: {why}")]
    AccessKeySetting { id: String, why: String },
    #[error(
        "invalid action pattern `{action}`: use 1 to {ACTION_CHARS_MAX} letters, `*` and `?`, without a service \
         prefix, as in `Describe*`"
    )]
    AllowedAction { action: String },
    #[error("an access key can have at most {ALLOWED_ACTIONS_MAX} action patterns, not {count}")]
    AllowedActions { count: usize },
    #[error(
        "invalid stream pattern `{pattern}`: use 1 to {STREAM_PATTERN_CHARS_MAX} characters from a-z A-Z 0-9 _ . - @, \
         `*` and `?`, as in `orders*`"
    )]
    AllowedStream { pattern: String },
    #[error("an access key can have at most {ALLOWED_STREAMS_MAX} stream patterns, not {count}")]
    AllowedStreams { count: usize },
    #[error("description of {chars} characters exceeds the maximum of {DESCRIPTION_CHARS_MAX}")]
    Description { chars: usize },
    #[error("access key `{id}` already exists")]
    AccessKeyExists { id: String },
    #[error("access key `{id}` does not exist")]
    AccessKeyUnknown { id: String },
    #[error("the cluster already has the maximum of {ACCESS_KEYS_MAX} access keys; delete one first")]
    AccessKeyLimit,

    // Shards.
    #[error("stream `{stream}` has no {shard}")]
    ShardUnknown { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` has already been split or merged; choose an open shard")]
    ShardClosed { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` is part of {reshard}; wait until the reshard has finished")]
    ShardBusy { stream: StreamName, shard: ShardId, reshard: ReshardId },
    #[error("{shard} of stream `{stream}` is still opening; wait until it is open")]
    ShardOpening { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` is still open or within its retention period")]
    ShardNotExpired { stream: StreamName, shard: ShardId },
    #[error("cannot split {shard} at {at}: choose a hash key greater than {low} + 1 and less than {high}")]
    SplitPoint { shard: ShardId, at: HashKey, low: HashKey, high: HashKey },
    #[error(
        "{shard} and {adjacent} are not adjacent: the second shard must start directly after the first, at hash key \
         {wanted}"
    )]
    NotAdjacent { shard: ShardId, adjacent: ShardId, wanted: HashKey },
    #[error("node {node} has no replica of {shard}; choose one of {}", listed(.replicas))]
    NotReplica { shard: ShardId, node: NodeId, replicas: Vec<NodeId> },
    #[error("the Raft group's voters are {voters:?}, but should be {wanted:?}")]
    ReplicasDiffer { voters: Vec<NodeId>, wanted: Vec<NodeId> },
    #[error("the group's voters belong to placement {placement}, but the shard has placement {wanted}")]
    PlacementDiffers { placement: u64, wanted: u64 },

    // Reshards.
    #[error("{reshard} has already finished or was never started")]
    ReshardUnknown { reshard: ReshardId },
    #[error("{reshard} can no longer be aborted, because its parent shards may already be closed for writes")]
    ReshardSealing { reshard: ReshardId },
    #[error("{reshard} has not started to seal its parents")]
    ReshardNotSealing { reshard: ReshardId },
    #[error(
        "{reshard} requires an ending sequence number for {shard} that is lower than the sequence numbers of its \
         children"
    )]
    ReshardEnding { reshard: ReshardId, shard: ShardId },
    #[error("stream `{stream}` is being scaled to {target} shards; wait until scaling has finished")]
    ScalingRuns { stream: StreamName, target: u32 },
    #[error("stream `{stream}` is not being scaled")]
    NoScaling { stream: StreamName },
    #[error(
        "{shard} of stream `{stream}` is about to be replaced, because the disks were rolled back or the shard was \
         recovered; wait until `thalweg stream shards {stream}` shows its child, and then use that"
    )]
    ShardStale { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` was created after the rollback, and needs no replacement")]
    ShardNotStale { stream: StreamName, shard: ShardId },
    #[error(
        "this cluster is a standby that has not been promoted, so it has no open shards to replace; `thalweg standby \
         open` always creates new shards"
    )]
    RollbackOfStandby,

    // Encryption at rest.
    #[error(
        "the cluster has no encryption key named `{key}`, and none named `default`; add the key, or choose one that \
         `thalweg admin encryption status` lists"
    )]
    EncryptionKeyUnknown { key: String },
    #[error("{problem}")]
    Encryption { problem: String },
}

/// The problem with a set of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the message names every field")]
pub enum NodesProblem {
    #[error("expected {wanted} replica sets, but got {given}")]
    Sets { given: usize, wanted: usize },
    #[error("expected {wanted} nodes, but got {given}")]
    Count { given: usize, wanted: usize },
    #[error("no node was given")]
    Empty,
    #[error("node {0} is listed twice")]
    Twice(NodeId),
    #[error("node {node} is {state:?}, but only active nodes can be used")]
    NotActive { node: NodeId, state: NodeState },
    #[error("node {0} is not registered")]
    Unknown(NodeId),
}

/// What a caller named that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Missing {
    Node,
    Stream,
    Shard,
    Consumer,
    Group,
    AccessKey,
    Job,
    Place,
}

/// The class of a refusal, which determines the error on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RefusalKind {
    /// A named object does not exist.
    NotFound(Missing),
    /// An object of this name exists already.
    Exists,
    /// The object is busy. The caller may try again later.
    InUse,
    /// The request can never be accepted as it is.
    Invalid,
    /// The request would exceed a limit.
    LimitExceeded,
    /// Other commands have invalidated the proposer's plan. It has to plan again.
    Overtaken,
}

impl Refusal {
    /// The class of this refusal.
    pub fn kind(&self) -> RefusalKind {
        use Refusal::*;
        match self {
            Site { problem } => problem.kind(),
            OffsetGap { .. } => RefusalKind::Invalid,
            EncryptionKeyUnknown { .. } | Encryption { .. } => RefusalKind::Invalid,
            ShardStale { .. } | RollbackOfStandby | RecoveryOutdated => RefusalKind::InUse,
            ShardNotStale { .. } => RefusalKind::Overtaken,
            NodeUnknown { .. } => RefusalKind::NotFound(Missing::Node),
            StreamUnknown { .. } | StreamIncarnation { .. } => RefusalKind::NotFound(Missing::Stream),
            ShardUnknown { .. } => RefusalKind::NotFound(Missing::Shard),
            ConsumerUnknown { .. } => RefusalKind::NotFound(Missing::Consumer),
            GroupUnknown { .. } => RefusalKind::NotFound(Missing::Group),
            AccessKeyUnknown { .. } => RefusalKind::NotFound(Missing::AccessKey),
            StreamExists { .. }
            | ConsumerExists { .. }
            | GroupExists { .. }
            | GroupFilter { .. }
            | GroupProtocol { .. }
            | AccessKeyExists { .. } => RefusalKind::Exists,
            JobUnknown { .. } => RefusalKind::NotFound(Missing::Job),
            PlaceUnknown { .. } => RefusalKind::NotFound(Missing::Place),
            JobExists { .. } => RefusalKind::Exists,
            JobVersion { .. } | VideoVersion { .. } | ChangedMeanwhile => RefusalKind::InUse,
            NotVideo { .. } | VideoText | VideoShards | VideoLimits | VideoRecordBytes => RefusalKind::Invalid,
            KafkaGroupShard | Partitions { .. } | TopicShards { .. } | OnePartition { .. } => RefusalKind::Invalid,
            FewerPartitions { .. } => RefusalKind::Invalid,
            JobLimit { .. } | PlaceLimit => RefusalKind::LimitExceeded,
            JobName { .. } | JobDefinition { .. } | PlaceName { .. } | PlaceBytes { .. } => RefusalKind::Invalid,
            SchemaName { .. } | SchemaBytes { .. } | Quota { .. } => RefusalKind::Invalid,
            SchemaLimit | QuotaExceeded { .. } => RefusalKind::LimitExceeded,
            FunctionName { .. } | FunctionBytes { .. } => RefusalKind::Invalid,
            FunctionLimit => RefusalKind::LimitExceeded,
            GroupName { .. } | KafkaGroupName { .. } => RefusalKind::Invalid,
            GroupLimit { .. } => RefusalKind::LimitExceeded,
            StreamHasConsumers { .. } => RefusalKind::InUse,
            TagKey { .. } | TagValue { .. } | EncryptionKey { .. } | Policy { .. } | ZeroLimit => RefusalKind::Invalid,
            WarmThroughput { .. } | WarmThroughputMode | WarmThroughputCommitment => RefusalKind::Invalid,
            SizeLimit { .. } | TopicSetting { .. } => RefusalKind::Invalid,
            StorageAddress { .. } | NoTiering | TieringDuration { .. } | TieringDrops => RefusalKind::Invalid,
            PlaceInUse { .. } | TieringInUse => RefusalKind::InUse,
            DistributionMode | OnDemandReshard { .. } | ConsumerName { .. } => RefusalKind::Invalid,
            AccessKeyId { .. } | AccessKeySecret | AccessKeySetting { .. } | Description { .. } => RefusalKind::Invalid,
            AllowedAction { .. } | AllowedActions { .. } => RefusalKind::Invalid,
            AllowedStream { .. } | AllowedStreams { .. } => RefusalKind::Invalid,
            TooManyTags { .. } | ModeChanges { .. } | OnDemandStreams { .. } | TooFewNodes { .. } => {
                RefusalKind::LimitExceeded
            }
            ScalingBounds { .. } | ScalingsPerDay { .. } => RefusalKind::LimitExceeded,
            ConsumerLimit { .. } | AccessKeyLimit => RefusalKind::LimitExceeded,
            StreamStatus { .. } | ShardBusy { .. } | ShardOpening { .. } | ScalingRuns { .. } => RefusalKind::InUse,
            NodeInUse { .. } | StreamLoading { .. } | SecretReplaced => RefusalKind::InUse,
            Definition { .. } | StreamInternal { .. } | NodeExcluded { .. } => RefusalKind::Invalid,
            ClusterFormed { .. } | NodeIdZero | NodeRemoved { .. } | NodeIncarnation { .. } | NodeChange { .. } => {
                RefusalKind::Invalid
            }
            Replication { .. } | RecordBytesMax { .. } | RetentionTooShort { .. } | RetentionTooLong { .. } => {
                RefusalKind::Invalid
            }
            RetentionWouldFall { .. } | RetentionWouldRise { .. } => RefusalKind::Invalid,
            ShardClosed { .. } | NotReplica { .. } | SplitPoint { .. } | NotAdjacent { .. } | NoScaling { .. } => {
                RefusalKind::Invalid
            }
            ShardCount { .. } | ShardLimit { .. } | CatalogFull { .. } | NodeMemory { .. } => {
                RefusalKind::LimitExceeded
            }
            Nodes { .. } | StreamReplaced { .. } | ShardNotExpired { .. } => RefusalKind::Overtaken,
            ReplicasDiffer { .. } | PlacementDiffers { .. } => RefusalKind::Overtaken,
            ReshardUnknown { .. } | ReshardSealing { .. } | ReshardNotSealing { .. } | ReshardEnding { .. } => {
                RefusalKind::Overtaken
            }
        }
    }
}

fn controller_note(votes: bool) -> &'static str {
    if votes { " and is a controller voter" } else { "" }
}

fn few_or_many(given: u32) -> &'static str {
    if given == 0 { "few" } else { "many" }
}

/// `3, 1 or 2`.
fn listed(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    match names.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} or {last}", others.join(", ")),
        None => "none".to_owned(),
    }
}
