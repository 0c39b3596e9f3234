//! The rules of streams and shards as pure values.
//!
//! This crate defines the state that the cluster agrees on: nodes, streams, shards, lineage, placement,
//! settings, fan-out consumers and access keys. The controller replicates [`Command`]s through Raft and
//! applies them to a [`Catalog`]; every node holds an immutable image of it. There is no clock, no
//! randomness and no I/O here: a command contains everything that its result depends on.
//!
//! ```text
//!  user's operation ─┐
//!                    ├─► pure planners ──► Command ──► Raft ──► Catalog::apply ──► image, revision n
//!  controller loops ─┘   placement,                                                 │
//!  (observations)        reshard, scale, on_demand, create   Stream::shard_for  ◄───┤ routing
//!                                                            Stream::list_shards ◄──┤ listing
//!                                                            desired_replicas  ◄────┘ what a node runs
//! ```
//! Holds at every revision, and [`Catalog::check`] verifies it: the open shards of a stream that serves
//! tile the hash space; ids of shards, groups, streams and reshards rise and are never reused; a child's
//! sequence numbers are above those of its parents.
//!
//! Read in this order: [`Command`], [`Catalog`], [`Stream`], [`Shard`], then the planners. The folders:
//!
//! | folder | contains |
//! |---|---|
//! | [`apply`] | what each command checks and changes |
//! | [`nodes`] | nodes, and which of them get replicas |
//! | [`streams`] | streams, their shards and lineage, and what each node has to run |
//! | [`reshards`] | splits, merges and changes of the shard count, by users and by the cluster |
//! | [`recovery`] | how shards continue after the loss of most of their replicas |
//! | [`settings`] | settings of streams and of the account, consumers, tags and access keys |
//! | [`encryption`] | the keys for encryption at rest, and which streams need them |
//! | [`sites`] | the schedule of backups, the standby that loads them, and the ownership of their location |
//! | [`revisions`] | how a catalog is encoded, and how its changes travel |
//! | [`events`] | the log of changes for operators |
//!
//! To add a command, add its data to [`Command`]. The compiler then names each place in `apply/commands.rs` that has to
//! list it; what it checks and changes belongs to the file of its subject in [`apply`]. If it needs them, add the request
//! of users to [`CatalogOperation`], the reason of a refusal to [`Refusal`], and the event for operators to [`EventKind`].

mod admission;
mod apply;
pub mod capacity;
mod catalog;
mod command;
mod destination;
mod encryption;
pub mod events;
mod findings;
mod groups;
mod history_ids;
mod invariants;
mod jobs;
mod nodes;
mod operation;
mod queues;
pub mod recovery;
mod refusal;
mod reshards;
mod resuming;
mod revisions;
mod saved_jobs;
mod settings;
mod sites;
mod streams;
mod utc;

pub use apply::{Applied, NewController, Outcome};
pub use catalog::{Catalog, Cluster, FormerCluster};
pub use command::{Command, NewStream, ReplicasSeen, ReshardCause, ReshardKind, RetentionChange};
pub use destination::{DeliveryShape, DestinationKind};
pub use encryption::keys::{EncryptionChange, EncryptionMode, KeyRotation, KmsKey};
pub use encryption::node_keys::{KeyLines, NodeKeyFiles, NodeKeys};
pub use encryption::status::{EncryptionStatus, EncryptionSummary, KeyStatus};
pub use encryption::stream_keys::{EncryptionState, KeyEpochs, RetiredKey, StreamEncryption};
pub use events::{
    Event, EventKind, EventLog, EventPage, Incident, IncidentKind, LossCause, Proposed, StreamNote, UnhandledRecords,
};
pub use findings::{FieldSightings, Finding, Findings};
pub use groups::assigned::{ASSIGNED_GROUPS_MAX, AssignedGroupChange};
pub use groups::kafka::{
    KAFKA_GROUPS_MAX, KAFKA_GROUPS_PER_KEY_MAX, check_kafka_group_name, is_job_group, kafka_group_level,
};
pub use groups::{ConsumerGroup, GroupBacklog, GroupShardStart, GroupStart, GroupTrouble, HandledRecords};
pub use invariants::Broken;
pub use jobs::{
    DEFINITION_BYTES_MAX, JOB_NAME_CHARS_MAX, Job, JobChange, JobKind, Learned, RetentionHold, SCHEDULE_PAUSED,
    SCHEDULES_TABLE,
};
pub use nodes::demands::{ClientDemands, Demand, Demands, Stance};
pub use nodes::feature_level::FeatureLevel;
pub use nodes::job_terms::{JOBS_HELD, JobTerms, OutgoingSettings};
pub use nodes::movement::{Movement, MovementPatch};
pub use nodes::node::{Node, NodeChange, NodeRegistration, NodeState};
pub use nodes::observed::{Observations, Observed, Step};
pub use nodes::placement;
pub use nodes::replica_report::{ReplicaReport, ReplicaReports};
pub use operation::CatalogOperation;
pub use queues::{MAX_RECEIVES_MAX, QueueDefinition, VISIBILITY_MS_MAX};
pub use recovery::plan::{LogIntegrity, SurvivingReplica, Survivors};
pub use recovery::{RecoveryChange, RecoveryPlan, SetAsideReplica, ShardLoss, ShardRecovery};
pub use refusal::{Missing, NodesProblem, Refusal, RefusalKind};
pub use reshards::rate::WriteRate;
pub use reshards::reshard::{Reshard, ReshardId, ReshardPhase};
pub use reshards::rollback::Rollback;
pub use reshards::{on_demand, reshard, rollback, scale};
pub use revisions::changed::changed;
pub use revisions::changes::{Changes, ChangesError};
pub use revisions::encoding::{DecodeError, decode_outcome, decode_refusal, encode_outcome};
pub use revisions::summary::ShardPlace;
pub use saved_jobs::{JobResource, SavedJob, delivery_level, with_masked_addresses};
pub use settings::access::{AccessKey, Secret};
pub use settings::account::{AccountPatch, AccountSettings, Commitment, CommitmentStatus};
pub use settings::cluster_secret::{FORMER_SECRET_LIFE_MS, FormerSecret};
pub use settings::fan_out::{ConsumerPatch, ConsumerRef, FanOutConsumer};
pub use settings::functions::Function;
pub use settings::kafka::compaction::CompactionPolicy;
pub use settings::kafka::table::{
    CLEANUP_POLICY, KAFKA_SETTINGS, KafkaSetting, KafkaType, MAX_MESSAGE_BYTES, RETENTION_BYTES, RETENTION_MS,
    check_kafka_setting,
};
pub use settings::kafka::{KafkaPatch, KafkaSettings, kafka_retention_hours};
pub use settings::key_change::{KeyChange, KeyPatch};
pub use settings::key_files::KeyFile;
pub use settings::limits_profile::{LimitsProfile, ShardLimits};
pub use settings::metric::{ShardMetric, ShardMetricError};
pub use settings::places::Place;
pub use settings::quotas::{FIREHOSE_PREFIX, Quota, QuotaChange, QuotaCounts, QuotaLimits, QuotaSubject};
pub use settings::schemas::TableSchema;
pub use settings::storage_address::StorageAddress;
pub use settings::stream_settings::{
    Distribution, Edit, Rules, StreamMode, StreamPatch, StreamSettings, retention_level,
};
pub(crate) use settings::tags;
pub use settings::tags::is_reserved_tag;
pub use settings::tiering::{Claim, Tiering, TieringChange};
pub use settings::trust::TrustRule;
pub use settings::video::{VideoPatch, VideoSettings};
pub use sites::BackupMark;
pub use sites::event::SiteEvent;
pub use sites::ownership::{Dispute, OwnedLocation, Ownership, OwnershipChange, Standing};
pub use sites::problem::SiteProblem;
pub use sites::schedule::{BackupSchedule, ScheduleChange, ScheduleSettings};
pub use sites::stale::{StaleStream, StaleStreams};
pub use sites::standby::{SourceWriter, Standby, StandbyChange, StandbyPhase, StandbyStream};
pub use sites::trouble::{BackupTrouble, TroubleCause};
pub use streams::create;
pub use streams::definition::{ShardClosing, ShardDefinition, StreamDefinition};
pub use streams::desired::{Continuation, ReplicaSpec, desired_changes, desired_replicas};
pub use streams::lineage::ShardFilter;
pub use streams::origin::TopicOrigin;
pub use streams::partition_layouts::ShardLayout;
pub use streams::shard::{Shard, ShardState};
pub use streams::shards::Shards;
pub use streams::size::{ByteSpan, SizeLimit, WhenFull};
pub use streams::stream::{Durability, Loading, Scaling, Stream, StreamStatus};
pub use streams::tiered::{LostObject, RetentionGrace, StreamTiering, TieredStreamChange};
pub use streams::topic::{OFFSET_GAP_MAX, ShardOffsets, TopicShard};
pub use streams::traffic::{Heat, Traffic};
pub use utc::Utc;
