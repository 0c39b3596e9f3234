//! The commands that change the catalog, as data.
//!
//! The controller replicates commands through Raft and applies them with
//! [`Catalog::apply`](crate::Catalog::apply). The proposer sets the time and the placement and includes
//! them in the command, so that every replica computes the same catalog.
//!
//! A command is checked against the catalog at the moment when it is *applied*. If other commands have
//! invalidated its plan by then, it is refused as a whole.

mod new_stream;
mod replicas_seen;
mod reshard_kind;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_types::{NodeId, Partitions, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};

use crate::groups::{GroupTrouble, HandledRecords};
use crate::{
    AccessKey, AccountPatch, AssignedGroupChange, ConsumerPatch, ConsumerRef, Demands, EncryptionChange, FeatureLevel,
    Function, GroupStart, Incident, JobChange, KeyChange, MovementPatch, NodeChange, NodeRegistration, OwnershipChange,
    Place, QuotaChange, ReshardId, Rules, ScheduleChange, Secret, SizeLimit, StandbyChange, StreamDefinition,
    StreamNote, StreamPatch, TableSchema, TieringChange,
};
pub use new_stream::NewStream;
pub use replicas_seen::ReplicasSeen;
pub use reshard_kind::{ReshardCause, ReshardKind};

/// A change of the catalog. It is applied completely or refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Sets the cluster's identity. Repeating the same command changes nothing.
    FormCluster {
        /// Random text that distinguishes this cluster from others.
        cluster_id: String,
        /// The random key with which nodes authenticate the tokens that they give to clients.
        token_secret: String,
        /// The first voters of the controller's group.
        voters: Vec<NodeId>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Replaces the secret of the cluster. The former one stays valid until [`Command::RetireSecret`]. Repeating the
    /// same command changes nothing.
    ReplaceSecret {
        /// The new secret.
        secret: Secret,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// The secret that was replaced at this time is not valid any more.
    RetireSecret {
        /// The time of the replacement.
        replaced_at: UnixMillis,
    },
    /// Registers a node that starts, for the first time or again with the same data directory.
    RegisterNode {
        /// Its id and addresses.
        node: NodeRegistration,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Changes the state of a node: drains it, marks it dead, or reverts one of these.
    ChangeNode {
        /// Which node.
        node: NodeId,
        /// The change of its state.
        change: NodeChange,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Every node understands this level, so commands up to it may be proposed, and nodes below it cannot
    /// join any more.
    RaiseFeatureLevel {
        /// The new level.
        to: FeatureLevel,
    },
    /// Sets what the cluster demands of its clients.
    SetDemands {
        /// The demands, with the nodes whose settings make them.
        demands: Demands,
    },
    /// Removes an empty node from the cluster for good.
    RemoveNode {
        /// Which node.
        node: NodeId,
    },
    /// Sets which nodes vote in the controller's group.
    SetControllerVoters {
        /// The wanted voters.
        voters: Vec<NodeId>,
    },
    /// Sets the limit of open shards in all streams together.
    SetShardLimit {
        /// The new limit.
        shards: u32,
    },

    /// Creates a stream whose shards divide the hash space evenly.
    CreateStream {
        /// Its name and settings.
        wanted: NewStream,
        /// The nodes of each shard; the first is the preferred leader.
        placement: Vec<Vec<NodeId>>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// All shards of a new stream have a leader, so clients may use it.
    ShardsOpened {
        /// Which stream.
        stream: StreamName,
        /// The incarnation that was observed.
        id: StreamId,
    },
    /// Creates a stream from a backup. Each shard gets one replica, into whose log the records of the
    /// backup are written. Repeating the command for the same backup changes nothing.
    RestoreStream {
        /// The stream as the backup has it.
        definition: Box<StreamDefinition>,
        /// Names the backup.
        source: String,
        /// The node of each shard.
        placement: Vec<Vec<NodeId>>,
    },
    /// All records of a restored stream are written. Closes its shards, and creates a successor for each
    /// that has no children.
    EndLoading {
        /// Which stream.
        stream: StreamName,
        /// The incarnation that was loaded.
        id: StreamId,
        /// The number of offsets that a topic leaves unused; `None` for a jump that follows from the clock.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        offset_gap: Option<u64>,
        /// The nodes of each successor; the first is the preferred leader.
        placement: Vec<Vec<NodeId>>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// All disks were rolled back to a snapshot: begins to replace every open shard.
    BeginRollback {
        /// The caller's random id. Repeating the command with the same id changes nothing.
        request: u64,
        /// The number of offsets that topics leave unused; `None` for a jump that follows from the clock.
        offset_gap: Option<u64>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// All shards that were open at [`Command::BeginRollback`] are closed.
    EndRollback {
        /// The id of the request that began it.
        request: u64,
    },
    /// A step of a recovery.
    ChangeRecovery {
        /// The step.
        change: crate::RecoveryChange,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Changes the schedule of backups, or notes how they go.
    ChangeBackupSchedule {
        /// The change.
        change: Box<ScheduleChange>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Changes what the cluster knows about its ownership.
    ChangeOwnership {
        /// The change.
        change: OwnershipChange,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Changes the standby that this cluster is, or one of its streams.
    ChangeStandby {
        /// The change.
        change: Box<StandbyChange>,
        /// The nodes of each shard that it creates; the first is the preferred leader.
        placement: Vec<Vec<NodeId>>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Starts to delete a stream. The nodes delete its replicas.
    DeleteStream {
        /// Which stream.
        stream: StreamName,
        /// Whether its consumers are deleted too. Otherwise the command is refused while there are any.
        #[serde(default)]
        with_consumers: bool,
    },
    /// No node holds data of the stream any more: removes it from the catalog.
    FinishDelete {
        /// Which stream.
        stream: StreamName,
        /// The incarnation that was observed.
        id: StreamId,
    },
    /// Changes how long records stay readable.
    SetRetention {
        /// Which stream.
        stream: StreamName,
        /// 24 to 8,760.
        hours: u32,
        /// The direction of the change that the caller expects.
        change: RetentionChange,
        /// The proposer's clock if the cluster has agreed on the time, otherwise 0. Records that are
        /// past the previous retention at this time stay deleted, even if the new retention is longer.
        now: UnixMillis,
    },
    /// Records that an open shard of a compacted topic has absorbed its ancestors, and deletes those that no shard needs.
    ReleaseAncestors {
        /// Which stream.
        stream: StreamName,
        /// Its incarnation.
        id: StreamId,
        /// The open shard.
        shard: ShardId,
    },
    /// Deletes closed shards whose records are all past retention.
    ExpireShards {
        /// Which stream.
        stream: StreamName,
        /// Which shards.
        shards: Vec<ShardId>,
        /// The proposer's clock.
        now: UnixMillis,
    },

    /// Changes settings of a stream.
    UpdateStream {
        /// Which stream.
        stream: StreamName,
        /// The changes.
        patch: Box<StreamPatch>,
        /// Whether the rules of Kinesis apply too.
        rules: Rules,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Removes tags of a stream, then sets others.
    TagStream {
        /// Which stream.
        stream: StreamName,
        /// Tags to set.
        set: BTreeMap<String, String>,
        /// Keys of tags to remove; unknown ones are ignored.
        remove: BTreeSet<String>,
    },
    /// Registers a fan-out consumer.
    RegisterConsumer {
        /// Which stream.
        stream: StreamName,
        /// Its name, which must not be in use.
        consumer: String,
        /// Its first tags.
        tags: BTreeMap<String, String>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Removes a fan-out consumer.
    DeregisterConsumer {
        /// Which stream.
        stream: StreamName,
        /// Which consumer.
        consumer: ConsumerRef,
    },
    /// Changes a fan-out consumer.
    UpdateConsumer {
        /// Which stream.
        stream: StreamName,
        /// Which consumer.
        consumer: ConsumerRef,
        /// The changes.
        patch: ConsumerPatch,
    },

    /// Creates a consumer group. Repeating the same command changes nothing.
    CreateGroup {
        /// Which stream.
        stream: StreamName,
        /// Its name.
        group: String,
        /// Where it starts.
        start: GroupStart,
        /// The same for shards in which it starts at a certain record.
        #[serde(default, skip_serializing_if = "HandledRecords::is_empty")]
        handled: HandledRecords,
        /// Its filter. Without one, a group that exists keeps its own.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<String>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Moves a consumer group to another position in all shards.
    SeekGroup {
        /// Which stream.
        stream: StreamName,
        /// Which group.
        group: String,
        /// Where it continues.
        start: GroupStart,
        /// The same for shards in which it continues at a certain record.
        #[serde(default, skip_serializing_if = "HandledRecords::is_empty")]
        handled: HandledRecords,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Moves a consumer group to another position in one shard.
    SeekGroupShard {
        /// Which stream.
        stream: StreamName,
        /// Which group.
        group: String,
        /// Which shard.
        shard: ShardId,
        /// The last record that counts as handled.
        after: SequenceNumber,
    },
    /// Deletes a consumer group.
    DeleteGroup {
        /// Which stream.
        stream: StreamName,
        /// Which group.
        group: String,
    },

    /// Creates or changes a job. It is moved and deleted as a consumer group.
    ChangeJob {
        /// Its stream.
        stream: StreamName,
        /// Its consumer group.
        group: String,
        /// The change.
        change: Box<JobChange>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Creates a place outside the cluster, or replaces the one of the same name.
    PutPlace {
        /// The place.
        place: Box<Place>,
    },
    /// Deletes a place.
    DeletePlace {
        /// Which place.
        name: String,
    },
    /// Creates a schema, or replaces the one of the same name.
    PutSchema {
        /// The schema.
        schema: Box<TableSchema>,
    },
    /// Deletes a schema, if it exists.
    DeleteSchema {
        /// Which schema.
        name: String,
    },
    /// Creates a function, or replaces the one of the same name. Without a secret, it keeps the one that it has.
    PutFunction {
        /// The function.
        function: Box<Function>,
    },
    /// Deletes a function, if it exists.
    DeleteFunction {
        /// Which function.
        name: String,
    },
    /// Sets or deletes a quota.
    ChangeQuota(QuotaChange),
    /// Pauses or resumes balancing, or sets the catch-up rate.
    UpdateMovement(MovementPatch),
    /// Changes the keys for encryption at rest, or which streams use them.
    ChangeEncryption(EncryptionChange),
    /// Changes the storage for tiered records, or the cluster's claim to it.
    ChangeTiering {
        /// How.
        change: TieringChange,
        /// The leader's time.
        now: UnixMillis,
    },

    /// Creates an access key. Repeating the same command changes nothing.
    CreateAccessKey {
        /// The key.
        key: Box<AccessKey>,
    },
    /// Changes access keys or roles.
    ChangeKeys {
        /// The change.
        change: Box<KeyChange>,
        /// The leader's time.
        now: UnixMillis,
    },
    /// Deletes an access key.
    DeleteAccessKey {
        /// Which key.
        id: String,
    },
    /// Changes the settings that apply to all streams together.
    UpdateAccount {
        /// The changes.
        patch: AccountPatch,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Applies another command, unless the stream was deleted and created again since the caller saw it.
    OfIncarnation {
        /// Which stream.
        stream: StreamName,
        /// The incarnation that the caller means.
        id: StreamId,
        /// The command to apply.
        command: Box<Command>,
    },
    /// Applies a command only if the resource that it changes has this version.
    IfVersion(u64, Box<Command>),
    /// Applies all of these changes of settings, or none.
    Together(Vec<Command>),

    /// Starts a split or merge. The children are created in state Opening.
    PlanReshard {
        /// Which stream.
        stream: StreamName,
        /// The split or merge.
        kind: ReshardKind,
        /// What requested it.
        cause: ReshardCause,
        /// The nodes of each child; the first is the preferred leader. Two sets for a split, one for a merge.
        placement: Vec<Vec<NodeId>>,
        /// Whether the rules of Kinesis apply too.
        #[serde(default)]
        rules: Rules,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// The children can accept records, so the leaders of the parents may seal their logs. From here on
    /// the reshard cannot be aborted.
    SealParents {
        /// Which reshard.
        reshard: ReshardId,
    },
    /// Tells new shards of a topic where their parents have ended, before they are opened.
    InheritOffsets {
        /// Which stream.
        stream: StreamName,
        /// Its incarnation.
        id: StreamId,
        /// For each shard, the offset at which each of its partitions continues.
        inherited: Vec<(ShardId, Vec<u64>)>,
    },
    /// Creates a consumer group for Kafka's clients, unless it exists.
    CreateKafkaGroup {
        /// Which stream.
        stream: StreamName,
        /// Its name.
        group: String,
        /// The access key or role that is charged for it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        creator: Option<String>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Records which of Kafka's groups may have members of the consumer protocol.
    ChangeAssignedGroups(AssignedGroupChange),
    /// Closes the parents and opens the children, in one step. This is the only change of a reshard that
    /// clients see.
    FlipReshard {
        /// Which reshard.
        reshard: ReshardId,
        /// The sequence number at which each parent's log was sealed.
        endings: Vec<(ShardId, SequenceNumber)>,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Aborts a reshard whose parents have not started to seal.
    AbortReshard {
        /// Which reshard.
        reshard: ReshardId,
    },
    /// Starts a change of the number of open shards, towards equal ranges.
    StartScaling {
        /// Which stream.
        stream: StreamName,
        /// The wanted number of open shards.
        target: u32,
        /// Whether the rules of Kinesis apply too.
        #[serde(default)]
        rules: Rules,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Starts to add partitions to a topic, or to convert a stream into a topic.
    SetPartitions {
        /// Which stream.
        stream: StreamName,
        /// The wanted number of partitions.
        partitions: Partitions,
        /// The proposer's clock.
        now: UnixMillis,
    },
    /// Shows the new partitions to clients, if all open shards have them.
    FinishPartitions {
        /// Which stream.
        stream: StreamName,
    },
    /// Ends a scaling because it is complete, or because the operator stops it.
    EndScaling {
        /// Which stream.
        stream: StreamName,
    },

    /// Changes a shard's replicas, or only its preferred leader.
    SetReplicas {
        /// Which stream.
        stream: StreamName,
        /// Which shard.
        shard: ShardId,
        /// The wanted voters; the first is the preferred leader.
        replicas: Vec<NodeId>,
    },
    /// The group has the wanted voters: releases the previous ones.
    ReplicasSettled {
        /// Which stream.
        stream: StreamName,
        /// Which shard.
        shard: ShardId,
        /// The voters that the group's leader reports as committed.
        voters: Vec<NodeId>,
        /// The placement that led to these voters. It has to be the shard's current one. `None` in logs
        /// of versions without placement numbers.
        #[serde(default)]
        placement: Option<u64>,
    },
    /// Records in the event log what operators should know of a consumer group. The catalog does not change.
    NoteGroup {
        /// Its stream.
        stream: StreamName,
        /// Its name.
        group: String,
        /// What a node has noticed.
        trouble: GroupTrouble,
    },
    /// Deletes the records of a stream that arrived before a time.
    TrimStream {
        /// The stream.
        stream: StreamName,
        /// Its incarnation.
        id: StreamId,
        /// The time.
        before: UnixMillis,
        /// The limit that demands it, unless a user does. Nothing is deleted if the stream has another one by now.
        by_limit: Option<SizeLimit>,
    },
    /// Records in the event log what operators should know of a stream. The catalog does not change.
    NoteStream {
        /// The stream, which may be deleted already.
        stream: StreamName,
        /// What a node has noticed.
        note: StreamNote,
    },
    /// Records in the event log what a node has noticed. The catalog does not change.
    NoteIncident {
        /// What it is.
        incident: Incident,
    },
    /// Records in the event log that replicas are missing or complete again. The catalog does not
    /// change.
    NoteReplicas {
        /// The observed replicas.
        seen: ReplicasSeen,
    },
}

/// The direction in which a caller expects to change the retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetentionChange {
    /// Refused if the new retention is shorter.
    Increase,
    /// Refused if the new retention is longer.
    Decrease,
    /// Both directions are allowed.
    Set,
}
