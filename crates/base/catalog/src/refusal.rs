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
    #[error("this cluster is `{cluster_id}`, formed already; start the node in an empty directory to form another")]
    ClusterFormed { cluster_id: String },
    #[error(
        "the secret of the cluster was replaced within the last 10 minutes, and the one before it is still valid; replace \
         it again when `thalweg admin events` shows `secret_retired`"
    )]
    SecretReplaced,
    #[error("node id 0 is not allowed; ids start at 1")]
    NodeIdZero,
    #[error("node {node} is not registered")]
    NodeUnknown { node: NodeId },
    #[error(
        "node {node} was removed from the cluster for good, and its id is never reused: to add this machine, start \
         it with a new --node-id and an empty --data-dir"
    )]
    NodeRemoved { node: NodeId },
    #[error("node id {node} belongs to another data directory; start this one under a new id")]
    NodeIncarnation { node: NodeId },
    #[error("cannot {change:?} node {node}: it is {state:?}")]
    NodeChange { node: NodeId, state: NodeState, change: NodeChange },
    #[error("node {node} still holds {replicas} replicas{}; drain it and wait until it is empty", controller_note(*.votes))]
    NodeInUse { node: NodeId, replicas: u32, votes: bool },
    #[error("bad set of nodes: {problem}")]
    Nodes { problem: NodesProblem },

    // Streams.
    #[error("stream `{stream}` exists already")]
    StreamExists { stream: StreamName },
    #[error("stream `{stream}` does not exist")]
    StreamUnknown { stream: StreamName },
    #[error("stream `{stream}` is {}, it has to be {wanted}", .status.as_str())]
    StreamStatus { stream: StreamName, status: StreamStatus, wanted: String },
    #[error("{problem}")]
    Site { problem: SiteProblem },
    #[error("stream `{stream}` is being restored; its shards do not have all their records yet")]
    StreamLoading { stream: StreamName },
    #[error("stream `{stream}` has the lease tables, and only its replicas can be changed; see `thalweg table`")]
    StreamInternal { stream: StreamName },
    #[error("the definition of the stream is not valid: {problem}")]
    Definition { problem: String },
    #[error("stream `{stream}` was deleted and created again since")]
    StreamReplaced { stream: StreamName },
    #[error("stream `{stream}` with the id {id} is gone; the one of that name now has the id {current}")]
    StreamIncarnation { stream: StreamName, id: StreamId, current: StreamId },
    #[error("stream `{stream}` has {consumers} fan-out consumers; deregister them first, or delete it with them")]
    StreamHasConsumers { stream: StreamName, consumers: usize },
    #[error("a stream has 1 to {SHARDS_PER_STREAM_MAX} shards; {given} would be too {}", few_or_many(*.given))]
    ShardCount { given: u32 },
    #[error("the cluster may have {limit} open shards and has {open}; this would add {added}")]
    ShardLimit { open: u32, limit: u32, added: u32 },
    #[error(
        "with this change the catalog could grow to {bytes} bytes, and it may have {limit}; delete streams, consumers, tags or policies first, or wait for closed shards to expire"
    )]
    CatalogFull { bytes: u64, limit: u64 },
    #[error("replication {given} is not allowed; choose 1 to {REPLICATION_MAX}")]
    Replication { given: u32 },
    #[error("record limit of {given} bytes is not allowed; choose {RECORD_BYTES_MAX_LEAST} to {RECORD_BYTES_MAX}")]
    RecordBytesMax { given: u32 },
    #[error("retention of {hours} hours is too short; the minimum is {RETENTION_HOURS_MIN}")]
    RetentionTooShort { hours: u32 },
    #[error("retention of {hours} hours is too long; the maximum is {RETENTION_HOURS_MAX}")]
    RetentionTooLong { hours: u32 },
    #[error("retention of {hours} hours is shorter than the present {current}; use decrease")]
    RetentionWouldFall { hours: u32, current: u32 },
    #[error("retention of {hours} hours is longer than the present {current}; use increase")]
    RetentionWouldRise { hours: u32, current: u32 },

    // Settings.
    #[error("{given} tags are too many; {TAGS_MAX} are allowed")]
    TooManyTags { given: usize },
    #[error(
        "`{}` cannot be the key of a tag: use 1 to {TAG_KEY_CHARS_MAX} letters, digits, spaces or `_ . / = + - % @ :`, \
         and do not begin with `aws:`",
        .key.escape_debug()
    )]
    TagKey { key: String },
    #[error(
        "`{}` cannot be the value of the tag `{}`: use at most {TAG_VALUE_CHARS_MAX} letters, digits, spaces or \
         `_ . / = + - % @ :`",
        .value.escape_debug(), .key.escape_debug()
    )]
    TagValue { key: String, value: String },
    #[error("the name of an encryption key has 1 to {ENCRYPTION_KEY_CHARS_MAX} characters, not {chars}")]
    EncryptionKey { chars: usize },
    #[error("a resource policy has 1 to {POLICY_BYTES_MAX} bytes, not {bytes}")]
    Policy { bytes: usize },
    #[error("a limit of 0 would let nothing through; leave it out to set none")]
    ZeroLimit,
    #[error("warm throughput of {given} MiB/s is not allowed; choose at most {WARM_MIBPS_MAX}")]
    WarmThroughput { given: u32 },
    #[error("a size limit of {given} bytes is not allowed; choose at least 1 KiB")]
    SizeLimit { given: u64 },
    #[error("only on-demand streams have a warm throughput")]
    WarmThroughputMode,
    #[error("warm throughput needs the account's commitment to a minimum throughput")]
    WarmThroughputCommitment,
    #[error("only on-demand streams can have their records placed by the service")]
    DistributionMode,
    #[error("the mode of stream `{stream}` was changed {MODE_CHANGES_PER_DAY_MAX} times within 24 hours; wait")]
    ModeChanges { stream: StreamName },
    #[error("there are {count} on-demand streams already; the limit is {limit}")]
    OnDemandStreams { count: u32, limit: u32 },
    #[error("{wanted} replicas need as many nodes that take replicas, and the cluster has {nodes}: add nodes first")]
    TooFewNodes { wanted: u32, nodes: u32 },
    #[error("the shards of the on-demand stream `{stream}` are split and merged by the service alone")]
    OnDemandReshard { stream: StreamName },
    #[error("stream `{stream}` has {open} open shards; choose {least} to {most}")]
    ScalingBounds { stream: StreamName, open: u32, target: u32, least: u32, most: u32 },
    #[error("stream `{stream}` was scaled {count} times within 24 hours; wait")]
    ScalingsPerDay { stream: StreamName, count: usize },

    // Video.
    #[error("stream `{stream}` is not a video stream, and cannot become one: choose another name")]
    NotVideo { stream: StreamName },
    #[error("the stream has the version {version}, not {seen}: describe it again")]
    VideoVersion { seen: u64, version: u64 },
    #[error("a device name or a media type has at most {VIDEO_TEXT_CHARS_MAX} characters, and no control characters")]
    VideoText,
    #[error(
        "a video stream is provisioned with exactly one shard, which keeps its fragments in order: for more throughput, \
         give each camera a stream of its own"
    )]
    VideoShards,
    #[error("limits on throughput would make a video stream lose pictures: limit its size instead")]
    VideoLimits,
    #[error("a video stream writes records of up to 1 MiB: allow at least that size")]
    VideoRecordBytes,

    // Consumers.
    #[error("`{name}` is not a consumer name: use 1 to {CONSUMER_NAME_CHARS_MAX} characters of a-z A-Z 0-9 _ . -")]
    ConsumerName { name: String },
    #[error("stream `{stream}` already has a consumer `{consumer}`")]
    ConsumerExists { stream: StreamName, consumer: String },
    #[error("stream `{stream}` has no consumer `{consumer}`")]
    ConsumerUnknown { stream: StreamName, consumer: String },
    #[error("stream `{stream}` already has the maximum of {limit} consumers")]
    ConsumerLimit { stream: StreamName, limit: usize },

    // Consumer groups.
    #[error(
        "`{name}` is not a name of a consumer group: use 1 to {GROUP_NAME_CHARS_MAX} characters of a-z A-Z 0-9 _ . -"
    )]
    GroupName { name: String },
    #[error("stream `{stream}` already has a consumer group `{group}`, which starts elsewhere; seek to move it")]
    GroupExists { stream: StreamName, group: String },
    #[error(
        "the consumer group `{group}` of stream `{stream}` has another filter, or none; delete it, or use a new name"
    )]
    GroupFilter { stream: StreamName, group: String },
    #[error(
        "the consumer group `{group}` of stream `{stream}` is one of another protocol: Kafka's clients and Thalweg's \
         workers cannot share a group, so use a new name"
    )]
    GroupProtocol { stream: StreamName, group: String },
    #[error("a group of Kafka's clients has offsets by partition: move all of it, or use `kafka-consumer-groups`")]
    KafkaGroupShard,
    #[error("a topic has 1 to {PARTITIONS_MAX} partitions, not {given}")]
    Partitions { given: u32 },
    #[error("a topic with {partitions} partitions cannot have {shards} shards: each shard needs a partition")]
    TopicShards { partitions: u32, shards: u32 },
    #[error("cannot split {shard}: it has one partition of the topic, and a partition stays whole")]
    OnePartition { shard: ShardId },
    #[error("an offset gap of {given} exceeds the maximum of {OFFSET_GAP_MAX}; choose a smaller one, or leave it out")]
    OffsetGap { given: u64 },
    #[error("stream `{stream}` has no consumer group `{group}`; create it first")]
    GroupUnknown { stream: StreamName, group: String },
    #[error("stream `{stream}` already has the maximum of {limit} consumer groups")]
    GroupLimit { stream: StreamName, limit: usize },

    // Jobs and places.
    #[error("`{name}` is not a name for this: use 1 to {chars_max} characters of a-z A-Z 0-9 _ . -")]
    JobName { name: String, chars_max: usize },
    /// `stream` is empty if it is not that of the request, because the caller may have no right to know it.
    #[error(
        "`{name}` exists already, for {}; choose another name, or change that one",
        if .stream.is_empty() { "another stream".to_owned() } else { format!("stream `{}`", .stream) }
    )]
    JobExists { name: String, stream: String },
    #[error("stream `{stream}` has no `{name}`")]
    JobUnknown { name: String, stream: String },
    #[error("somebody else has changed it: you saw version {seen}, and it has version {version}; look at it again")]
    JobVersion { seen: u64, version: u64 },
    #[error("its definition has {bytes} bytes; it may have {DEFINITION_BYTES_MAX}")]
    JobDefinition { bytes: usize },
    #[error("stream `{stream}` already has the maximum of {limit} deliveries, triggers and queues")]
    JobLimit { stream: StreamName, limit: usize },
    #[error("`{name}` is not a name for a connection: use 1 to {PLACE_NAME_CHARS_MAX} characters of a-z A-Z 0-9 _ . -")]
    PlaceName { name: String },
    #[error("the connection has texts of {bytes} bytes in all; it may have {PLACE_BYTES_MAX}")]
    PlaceBytes { bytes: usize },
    #[error("there is no connection `{name}`")]
    PlaceUnknown { name: String },
    #[error("the cluster already has the maximum of {PLACES_MAX} connections; delete one that is not needed")]
    PlaceLimit,
    #[error(
        "the cluster needs the connection `{name}` for its {purpose}; change the connection instead of deleting it"
    )]
    PlaceInUse { name: String, purpose: String },
    #[error("the address of the storage has {bytes} bytes, and may have 1 to {STORAGE_ADDRESS_BYTES_MAX}")]
    StorageAddress { bytes: usize },

    // Tiering.
    #[error(
        "the cluster has no storage for tiered records: give it one with `thalweg tiering create s3://BUCKET/PREFIX`"
    )]
    NoTiering,
    #[error("streams are tiered or have been, so the cluster needs the storage; `thalweg tiering change` can move it")]
    TieringInUse,
    #[error("{given_secs} seconds are not allowed here; choose 1 second to 365 days")]
    TieringDuration { given_secs: u64 },
    #[error(
        "a tiered stream cannot drop its oldest records at its size limit, because those are the tiered ones and take no \
         disk space: let it refuse writes, or remove the limit"
    )]
    TieringDrops,

    // Schemas.
    #[error(
        "`{name}` is not a name for a schema: use DATABASE/TABLE, each with 1 to {SCHEMA_NAME_CHARS_MAX} characters of \
         a-z 0-9 _ . -"
    )]
    SchemaName { name: String },
    #[error(
        "the names and types of the columns have {bytes} bytes, and may have {SCHEMA_BYTES_MAX}: leave columns out, or \
         use string for nested ones, which then contain JSON"
    )]
    SchemaBytes { bytes: usize },
    #[error("the cluster already has the maximum of {SCHEMAS_MAX} schemas; delete one that is not needed")]
    SchemaLimit,

    // Functions.
    #[error("`{name}` is not a name for a function: use 1 to {FUNCTION_NAME_CHARS_MAX} characters of a-z A-Z 0-9 _ -")]
    FunctionName { name: String },
    #[error("the address and the secret of the function have {bytes} bytes, and may have {FUNCTION_BYTES_MAX}")]
    FunctionBytes { bytes: usize },
    #[error("the cluster already has the maximum of {FUNCTIONS_MAX} functions; delete one that is not needed")]
    FunctionLimit,

    // Access keys.
    #[error(
        "`{id}` is not the id of an access key: use 1 to {ACCESS_KEY_ID_CHARS_MAX} characters of a-z A-Z 0-9 _ . -"
    )]
    AccessKeyId { id: String },
    #[error("the secret of an access key has 1 to {ACCESS_KEY_SECRET_CHARS_MAX} visible ASCII characters")]
    AccessKeySecret,
    #[error(
        "`{action}` names no actions: use 1 to {ACTION_CHARS_MAX} letters, `*` and `?`, without the service, as in \
         `Describe*`"
    )]
    AllowedAction { action: String },
    #[error("an access key allows at most {ALLOWED_ACTIONS_MAX} patterns of actions, not {count}")]
    AllowedActions { count: usize },
    #[error(
        "`{pattern}` names no streams: use 1 to {STREAM_PATTERN_CHARS_MAX} characters of a-z A-Z 0-9 _ . - @, `*` and \
         `?`, as in `orders*`"
    )]
    AllowedStream { pattern: String },
    #[error("an access key has at most {ALLOWED_STREAMS_MAX} patterns of streams, not {count}")]
    AllowedStreams { count: usize },
    #[error("a description has at most {DESCRIPTION_CHARS_MAX} characters, not {chars}")]
    Description { chars: usize },
    #[error("access key `{id}` exists already")]
    AccessKeyExists { id: String },
    #[error("access key `{id}` does not exist")]
    AccessKeyUnknown { id: String },
    #[error("there are {ACCESS_KEYS_MAX} access keys; delete one first")]
    AccessKeyLimit,

    // Shards.
    #[error("stream `{stream}` has no {shard}")]
    ShardUnknown { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` has already been split or merged; choose an open shard")]
    ShardClosed { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` is part of {reshard}; wait until that has ended")]
    ShardBusy { stream: StreamName, shard: ShardId, reshard: ReshardId },
    #[error("{shard} of stream `{stream}` is still opening; wait until it is open")]
    ShardOpening { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` is not closed past its retention")]
    ShardNotExpired { stream: StreamName, shard: ShardId },
    #[error("cannot split {shard} at {at}: choose a hash key above {low} plus one and below {high}")]
    SplitPoint { shard: ShardId, at: HashKey, low: HashKey, high: HashKey },
    #[error(
        "{shard} and {adjacent} are not adjacent: the second has to begin right after the end of the first, at {wanted}"
    )]
    NotAdjacent { shard: ShardId, adjacent: ShardId, wanted: HashKey },
    #[error("node {node} has no replica of {shard}; choose one of {}", listed(.replicas))]
    NotReplica { shard: ShardId, node: NodeId, replicas: Vec<NodeId> },
    #[error("the group's voters are {voters:?}, wanted are {wanted:?}")]
    ReplicasDiffer { voters: Vec<NodeId>, wanted: Vec<NodeId> },
    #[error("the group's voters belong to placement {placement}, but the shard has placement {wanted}")]
    PlacementDiffers { placement: u64, wanted: u64 },

    // Reshards.
    #[error("{reshard} has ended or never began")]
    ReshardUnknown { reshard: ReshardId },
    #[error("{reshard} may have sealed its parents and can no longer be aborted")]
    ReshardSealing { reshard: ReshardId },
    #[error("{reshard} has not started to seal its parents")]
    ReshardNotSealing { reshard: ReshardId },
    #[error("{reshard} needs the last sequence number of {shard}, below those of its children")]
    ReshardEnding { reshard: ReshardId, shard: ShardId },
    #[error("stream `{stream}` is being scaled to {target} shards; wait until that has ended")]
    ScalingRuns { stream: StreamName, target: u32 },
    #[error("stream `{stream}` is not being scaled")]
    NoScaling { stream: StreamName },
    #[error(
        "{shard} of stream `{stream}` is about to be replaced, because the disks were rolled back; wait until \
         `thalweg admin events` shows `rollback_completed`, and then use its child"
    )]
    ShardStale { stream: StreamName, shard: ShardId },
    #[error("{shard} of stream `{stream}` was created after the rollback, and needs no replacement")]
    ShardNotStale { stream: StreamName, shard: ShardId },
    #[error(
        "this cluster is a standby that is not open, so it has no open shards to replace; `thalweg standby open` creates \
         new shards in any case"
    )]
    RollbackOfStandby,
}

/// The problem with a set of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the message names every field")]
pub enum NodesProblem {
    #[error("{given} sets were given, {wanted} are needed")]
    Sets { given: usize, wanted: usize },
    #[error("{given} nodes were given, {wanted} are needed")]
    Count { given: usize, wanted: usize },
    #[error("no node was given")]
    Empty,
    #[error("node {0} is named twice")]
    Twice(NodeId),
    #[error("node {node} is {state:?}, only active nodes take part")]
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
            ShardStale { .. } | RollbackOfStandby => RefusalKind::InUse,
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
            JobVersion { .. } | VideoVersion { .. } => RefusalKind::InUse,
            NotVideo { .. } | VideoText | VideoShards | VideoLimits | VideoRecordBytes => RefusalKind::Invalid,
            KafkaGroupShard | Partitions { .. } | TopicShards { .. } | OnePartition { .. } => RefusalKind::Invalid,
            JobLimit { .. } | PlaceLimit => RefusalKind::LimitExceeded,
            JobName { .. } | JobDefinition { .. } | PlaceName { .. } | PlaceBytes { .. } => RefusalKind::Invalid,
            SchemaName { .. } | SchemaBytes { .. } => RefusalKind::Invalid,
            SchemaLimit => RefusalKind::LimitExceeded,
            FunctionName { .. } | FunctionBytes { .. } => RefusalKind::Invalid,
            FunctionLimit => RefusalKind::LimitExceeded,
            GroupName { .. } => RefusalKind::Invalid,
            GroupLimit { .. } => RefusalKind::LimitExceeded,
            StreamHasConsumers { .. } => RefusalKind::InUse,
            TagKey { .. } | TagValue { .. } | EncryptionKey { .. } | Policy { .. } | ZeroLimit => RefusalKind::Invalid,
            WarmThroughput { .. } | WarmThroughputMode | WarmThroughputCommitment => RefusalKind::Invalid,
            SizeLimit { .. } => RefusalKind::Invalid,
            StorageAddress { .. } | NoTiering | TieringDuration { .. } | TieringDrops => RefusalKind::Invalid,
            PlaceInUse { .. } | TieringInUse => RefusalKind::InUse,
            DistributionMode | OnDemandReshard { .. } | ConsumerName { .. } => RefusalKind::Invalid,
            AccessKeyId { .. } | AccessKeySecret | Description { .. } => RefusalKind::Invalid,
            AllowedAction { .. } | AllowedActions { .. } => RefusalKind::Invalid,
            AllowedStream { .. } | AllowedStreams { .. } => RefusalKind::Invalid,
            TooManyTags { .. } | ModeChanges { .. } | OnDemandStreams { .. } | TooFewNodes { .. } => {
                RefusalKind::LimitExceeded
            }
            ScalingBounds { .. } | ScalingsPerDay { .. } => RefusalKind::LimitExceeded,
            ConsumerLimit { .. } | AccessKeyLimit => RefusalKind::LimitExceeded,
            StreamStatus { .. } | ShardBusy { .. } | ShardOpening { .. } | ScalingRuns { .. } => RefusalKind::InUse,
            NodeInUse { .. } | StreamLoading { .. } | SecretReplaced => RefusalKind::InUse,
            Definition { .. } | StreamInternal { .. } => RefusalKind::Invalid,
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
            ShardCount { .. } | ShardLimit { .. } | CatalogFull { .. } => RefusalKind::LimitExceeded,
            Nodes { .. } | StreamReplaced { .. } | ShardNotExpired { .. } => RefusalKind::Overtaken,
            ReplicasDiffer { .. } | PlacementDiffers { .. } => RefusalKind::Overtaken,
            ReshardUnknown { .. } | ReshardSealing { .. } | ReshardNotSealing { .. } | ReshardEnding { .. } => {
                RefusalKind::Overtaken
            }
        }
    }
}

fn controller_note(votes: bool) -> &'static str {
    if votes { " and votes in the controller" } else { "" }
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
