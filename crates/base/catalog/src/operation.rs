//! The requests of users, before the controller's leader adds the time and the placement.
//!
//! Any node may receive a request. It forwards it to the controller's leader as a [`CatalogOperation`]. The
//! leader turns it into a [`Command`], and returns its [`Outcome`](crate::Outcome).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_types::limits::SHARDS_PER_STREAM_MAX;
use thalweg_types::{HashKey, NodeId, Partitions, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};

use crate::{
    AccessKey, AccountPatch, AssignedGroupChange, Catalog, Command, ConsumerPatch, ConsumerRef, EncryptionChange,
    Function, GroupStart, GroupTrouble, HandledRecords, Incident, JobChange, KeyChange, MovementPatch, NewStream,
    NodeChange, OwnershipChange, Place, QuotaChange, Refusal, ReshardCause, ReshardKind, RetentionChange, Rules,
    ScheduleChange, Secret, SizeLimit, StandbyChange, StreamDefinition, StreamNote, StreamPatch, TableSchema,
    TieringChange, placement, scale,
};

/// A user's request, without time and placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of the command it becomes")]
pub enum CatalogOperation {
    /// Creates a stream.
    CreateStream(NewStream),
    /// Creates a stream from a backup, whose records are then written into its shards.
    RestoreStream { definition: Box<StreamDefinition>, source: String },
    /// Opens a restored stream, whose shards have all their records.
    EndLoading {
        stream: StreamName,
        id: StreamId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        offset_gap: Option<u64>,
    },
    /// Replaces every open shard, because all disks were rolled back to a snapshot.
    BeginRollback { request: u64, offset_gap: Option<u64> },
    /// Continues shards that have lost their majority, or discards the replicas that are set aside.
    ChangeRecovery { change: crate::RecoveryChange },
    /// Ends the time in which the cluster can return to an earlier version, because a recovery needs this level.
    RaiseFeatureLevel { to: crate::FeatureLevel },
    /// Changes the schedule of backups, or notes how they go.
    ChangeBackupSchedule { change: Box<ScheduleChange> },
    /// Changes what the cluster knows about its ownership.
    ChangeOwnership { change: OwnershipChange },
    /// Changes the standby that this cluster is, or one of its streams.
    ChangeStandby { change: Box<StandbyChange> },
    /// Deletes a stream and its data.
    DeleteStream {
        stream: StreamName,
        #[serde(default)]
        with_consumers: bool,
    },
    /// Splits a shard, in the middle unless a key is given.
    SplitShard {
        stream: StreamName,
        shard: ShardId,
        at: Option<HashKey>,
        #[serde(default)]
        rules: Rules,
    },
    /// Merges two adjacent shards; the second starts where the first ends.
    MergeShards {
        stream: StreamName,
        shard: ShardId,
        adjacent: ShardId,
        #[serde(default)]
        rules: Rules,
    },
    /// Changes the number of open shards, towards equal ranges.
    UpdateShardCount {
        stream: StreamName,
        target: u32,
        #[serde(default)]
        rules: Rules,
    },
    /// Adds partitions to a topic, or converts a stream into a topic.
    SetPartitions { stream: StreamName, partitions: Partitions },
    /// Stops a running change of the shard count at its current state.
    StopScaling { stream: StreamName },
    /// Records that an open shard of a compacted topic no longer needs its ancestors.
    ReleaseAncestors { stream: StreamName, id: StreamId, shard: ShardId },
    /// Changes the retention.
    SetRetention { stream: StreamName, hours: u32, change: RetentionChange },
    /// Moves all replicas off a node, or cancels that.
    DrainNode { node: NodeId, cancel: bool },
    /// Removes an empty node for good.
    RemoveNode { node: NodeId },
    /// Changes the preferred leader of a shard.
    TransferLeader { stream: StreamName, shard: ShardId, to: NodeId },
    /// Changes the limit of open shards.
    SetShardLimit { shards: u32 },
    /// Changes settings of a stream.
    UpdateStream { stream: StreamName, patch: Box<StreamPatch>, rules: Rules },
    /// Removes tags of a stream, then sets others.
    TagStream { stream: StreamName, set: BTreeMap<String, String>, remove: BTreeSet<String> },
    /// Registers a fan-out consumer.
    RegisterConsumer { stream: StreamName, consumer: String, tags: BTreeMap<String, String> },
    /// Removes a fan-out consumer.
    DeregisterConsumer { stream: StreamName, consumer: ConsumerRef },
    /// Changes the policy or the tags of a fan-out consumer.
    UpdateConsumer { stream: StreamName, consumer: ConsumerRef, patch: ConsumerPatch },
    /// Creates a consumer group.
    CreateGroup {
        stream: StreamName,
        group: String,
        start: GroupStart,
        #[serde(default, skip_serializing_if = "HandledRecords::is_empty")]
        handled: HandledRecords,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<String>,
    },
    /// Creates a consumer group for Kafka's clients, unless it exists.
    CreateKafkaGroup {
        stream: StreamName,
        group: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        creator: Option<String>,
    },
    /// Records which of Kafka's groups may have members of the consumer protocol.
    ChangeAssignedGroups(AssignedGroupChange),
    /// Moves a consumer group to another position.
    SeekGroup {
        stream: StreamName,
        group: String,
        start: GroupStart,
        #[serde(default, skip_serializing_if = "HandledRecords::is_empty")]
        handled: HandledRecords,
    },
    /// Moves a consumer group to another position in one shard.
    SeekGroupShard { stream: StreamName, group: String, shard: ShardId, after: SequenceNumber },
    /// Deletes a consumer group.
    DeleteGroup { stream: StreamName, group: String },
    /// Creates or changes a job.
    ChangeJob { stream: StreamName, group: String, change: Box<JobChange> },
    /// Creates a place outside the cluster, or replaces the one of the same name.
    PutPlace { place: Box<Place> },
    /// Deletes a place.
    DeletePlace { name: String },
    /// Creates a schema, or replaces the one of the same name.
    PutSchema { schema: Box<TableSchema> },
    /// Deletes a schema, if it exists.
    DeleteSchema { name: String },
    /// Creates a function, or replaces the one of the same name.
    PutFunction { function: Box<Function> },
    /// Deletes a function, if it exists.
    DeleteFunction { name: String },
    /// Sets or deletes a quota.
    ChangeQuota(QuotaChange),
    /// Pauses or resumes balancing, or sets the catch-up rate.
    UpdateMovement(MovementPatch),
    /// Changes the keys for encryption at rest, or which streams use them.
    ChangeEncryption(EncryptionChange),
    /// Changes the storage for tiered records, or the cluster's claim to it.
    ChangeTiering { change: TieringChange },
    /// Records in the event log what operators should know of a consumer group.
    NoteGroup { stream: StreamName, group: String, trouble: GroupTrouble },
    /// Deletes the records of a stream that arrived before a time, which is now at the latest.
    TrimStream { stream: StreamName, id: StreamId, before: UnixMillis, by_limit: Option<SizeLimit> },
    /// Records in the event log what operators should know of a stream.
    NoteStream { stream: StreamName, note: StreamNote },
    /// Records an incident in the event log.
    NoteIncident { incident: Incident },
    /// Creates an access key. The caller has drawn id and secret, so that it can repeat the request.
    CreateAccessKey {
        id: String,
        secret: Secret,
        description: String,
        #[serde(default)]
        allowed: Option<BTreeSet<String>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        streams: Option<BTreeSet<String>>,
    },
    /// Changes access keys or roles.
    ChangeKeys { change: Box<KeyChange> },
    /// Deletes an access key.
    DeleteAccessKey { id: String },
    /// Replaces the secret of the cluster. The caller has drawn it, so that it can repeat the request.
    ReplaceSecret { secret: Secret },
    /// Changes settings of all streams together.
    UpdateAccount { patch: AccountPatch },
    /// Any of these operations on one stream, unless the stream was deleted and created again in the meantime.
    OfIncarnation { stream: StreamName, id: StreamId, operation: Box<CatalogOperation> },
    /// See [`CatalogOperation::expecting`].
    IfVersion(u64, Box<CatalogOperation>),
    /// See [`CatalogOperation::together`].
    Together(Vec<CatalogOperation>),
}

impl CatalogOperation {
    /// The operation that creates this key. A controller that would ignore one of its settings cannot read it.
    pub fn create_key(key: AccessKey) -> CatalogOperation {
        if key.feature_level() >= crate::FeatureLevel::OWNERSHIP {
            return CatalogOperation::ChangeKeys { change: Box::new(KeyChange::Create { key }) };
        }
        let AccessKey { id, secret, description, allowed, streams, .. } = key;
        CatalogOperation::CreateAccessKey { id, secret, description, allowed, streams }
    }

    /// Whether it changes nothing and only serves to get a confirmed revision.
    pub fn only_confirms(&self) -> bool {
        matches!(self, CatalogOperation::UpdateAccount { patch } if *patch == AccountPatch::default())
    }

    /// Whether `catalog` already has the requested state, so that no command is needed.
    pub fn is_fulfilled(&self, catalog: &Catalog) -> bool {
        match self {
            CatalogOperation::UpdateShardCount { stream, target, rules } => {
                catalog.stream(stream).is_some_and(|stream| {
                    let allowed = *rules == Rules::Free || !stream.is_on_demand();
                    allowed && scale::is_needless(stream, *target)
                })
            }
            CatalogOperation::OfIncarnation { stream, id, operation } => {
                let meant = catalog.stream(stream).is_some_and(|stream| stream.id == *id);
                meant && operation.is_fulfilled(catalog)
            }
            _ => false,
        }
    }

    /// Whether a repetition has the same effect, so that a caller without an answer may ask again.
    pub fn is_idempotent(&self) -> bool {
        match self {
            CatalogOperation::SetRetention { .. }
            | CatalogOperation::DrainNode { .. }
            | CatalogOperation::RemoveNode { .. }
            | CatalogOperation::TransferLeader { .. }
            | CatalogOperation::SetShardLimit { .. }
            | CatalogOperation::SetPartitions { .. }
            | CatalogOperation::TagStream { .. }
            | CatalogOperation::UpdateConsumer { .. }
            | CatalogOperation::CreateGroup { .. }
            | CatalogOperation::CreateKafkaGroup { .. }
            | CatalogOperation::ChangeAssignedGroups(_)
            | CatalogOperation::ReleaseAncestors { .. }
            | CatalogOperation::NoteGroup { .. }
            | CatalogOperation::TrimStream { .. }
            | CatalogOperation::NoteStream { .. }
            | CatalogOperation::PutPlace { .. }
            | CatalogOperation::PutSchema { .. }
            | CatalogOperation::DeleteSchema { .. }
            | CatalogOperation::PutFunction { .. }
            | CatalogOperation::DeleteFunction { .. }
            | CatalogOperation::ChangeQuota(_)
            | CatalogOperation::UpdateMovement(_)
            | CatalogOperation::ChangeEncryption(_)
            | CatalogOperation::ChangeTiering { .. }
            | CatalogOperation::CreateAccessKey { .. }
            | CatalogOperation::ChangeKeys { .. }
            | CatalogOperation::ReplaceSecret { .. }
            | CatalogOperation::RestoreStream { .. }
            | CatalogOperation::EndLoading { .. }
            | CatalogOperation::BeginRollback { .. }
            | CatalogOperation::RaiseFeatureLevel { .. }
            | CatalogOperation::ChangeBackupSchedule { .. }
            | CatalogOperation::ChangeOwnership { .. }
            | CatalogOperation::ChangeStandby { .. }
            | CatalogOperation::UpdateAccount { .. } => true,
            CatalogOperation::UpdateStream { patch, .. } => patch.is_idempotent(),
            CatalogOperation::ChangeJob { change, .. } => {
                !matches!(**change, JobChange::Define { .. } | JobChange::Report(_))
            }
            CatalogOperation::OfIncarnation { operation, .. } | CatalogOperation::IfVersion(_, operation) => {
                operation.is_idempotent()
            }
            CatalogOperation::Together(steps) => steps.iter().all(CatalogOperation::is_idempotent),
            CatalogOperation::CreateStream(_)
            | CatalogOperation::ChangeRecovery { .. }
            | CatalogOperation::DeleteStream { .. }
            | CatalogOperation::SplitShard { .. }
            | CatalogOperation::MergeShards { .. }
            | CatalogOperation::UpdateShardCount { .. }
            | CatalogOperation::StopScaling { .. }
            | CatalogOperation::RegisterConsumer { .. }
            | CatalogOperation::DeregisterConsumer { .. }
            | CatalogOperation::SeekGroup { .. }
            | CatalogOperation::SeekGroupShard { .. }
            | CatalogOperation::DeleteGroup { .. }
            | CatalogOperation::DeletePlace { .. }
            | CatalogOperation::NoteIncident { .. }
            | CatalogOperation::DeleteAccessKey { .. } => false,
        }
    }

    /// Whether the time of the command decides which records are deleted. If so, it must not come from a
    /// clock that may be wrong.
    pub fn gives_up_by_time(&self) -> bool {
        match self {
            CatalogOperation::SetRetention { .. } => true,
            CatalogOperation::UpdateStream { patch, .. } => patch.retention_hours().is_some(),
            CatalogOperation::OfIncarnation { operation, .. } | CatalogOperation::IfVersion(_, operation) => {
                operation.gives_up_by_time()
            }
            CatalogOperation::Together(steps) => steps.iter().any(CatalogOperation::gives_up_by_time),
            _ => false,
        }
    }

    /// Returns the command for this operation, with a placement for the current catalog. Most checks
    /// happen when it is applied. `seed` varies the placement among equal choices.
    pub fn command(&self, catalog: &Catalog, now: UnixMillis, seed: u64) -> Result<Command, Refusal> {
        self.check_new(catalog, now)?;
        Ok(match self.clone() {
            CatalogOperation::CreateStream(wanted) => {
                let wanted = NewStream { rules: Rules::Free, ..wanted };
                // Above this limit the command is refused, so it needs no placement.
                let places = if wanted.shard_count > SHARDS_PER_STREAM_MAX { 0 } else { wanted.shard_count as usize };
                let placement = placement::place(catalog, places, wanted.replication, seed);
                Command::CreateStream { wanted, placement, now }
            }
            CatalogOperation::RestoreStream { definition, source } => {
                // A loading shard has one replica. The cluster adds the others when the records are there.
                let placement = placement::place(catalog, definition.shards.len(), 1, seed);
                Command::RestoreStream { definition, source, placement }
            }
            CatalogOperation::EndLoading { stream, id, offset_gap } => {
                // If the stream does not exist, the command is refused, so its placement does not matter.
                let restored = catalog.stream(&stream);
                let (count, replication) = restored.map_or((0, 1), |found| (found.leaves().len(), found.replication));
                let placement = placement::place(catalog, count, replication, seed);
                Command::EndLoading { stream, id, offset_gap, placement, now }
            }
            CatalogOperation::BeginRollback { request, offset_gap } => {
                Command::BeginRollback { request, offset_gap, now }
            }
            CatalogOperation::ChangeRecovery { change } => Command::ChangeRecovery { change, now },
            CatalogOperation::RaiseFeatureLevel { to } => Command::RaiseFeatureLevel { to },
            CatalogOperation::ChangeBackupSchedule { change } => Command::ChangeBackupSchedule { change, now },
            CatalogOperation::ChangeOwnership { change } => Command::ChangeOwnership { change, now },
            CatalogOperation::ChangeStandby { change } => {
                Command::ChangeStandby { placement: change.placement(catalog, seed), change, now }
            }
            CatalogOperation::DeleteStream { stream, with_consumers } => {
                Command::DeleteStream { stream, with_consumers }
            }
            CatalogOperation::SplitShard { stream, shard, at, rules } => {
                requested(catalog, stream, ReshardKind::Split { shard, at }, rules, now, seed)
            }
            CatalogOperation::MergeShards { stream, shard, adjacent, rules } => {
                requested(catalog, stream, ReshardKind::Merge { shard, adjacent }, rules, now, seed)
            }
            CatalogOperation::UpdateShardCount { stream, target, rules } => {
                Command::StartScaling { stream, target, rules, now }
            }
            CatalogOperation::SetPartitions { stream, partitions } => {
                Command::SetPartitions { stream, partitions, now }
            }
            CatalogOperation::StopScaling { stream } => Command::EndScaling { stream },
            CatalogOperation::SetRetention { stream, hours, change } => {
                Command::SetRetention { stream, hours, change, now }
            }
            CatalogOperation::DrainNode { node, cancel } => {
                let change = if cancel { NodeChange::Undrain } else { NodeChange::Drain };
                Command::ChangeNode { node, change, now }
            }
            CatalogOperation::RemoveNode { node } => Command::RemoveNode { node },
            CatalogOperation::TransferLeader { stream, shard, to } => {
                let replicas = led_by(catalog, &stream, shard, to)?;
                Command::SetReplicas { stream, shard, replicas }
            }
            CatalogOperation::SetShardLimit { shards } => Command::SetShardLimit { shards },
            CatalogOperation::UpdateStream { stream, patch, rules } => {
                Command::UpdateStream { stream, patch, rules, now }
            }
            CatalogOperation::TagStream { stream, set, remove } => Command::TagStream { stream, set, remove },
            CatalogOperation::RegisterConsumer { stream, consumer, tags } => {
                Command::RegisterConsumer { stream, consumer, tags, now }
            }
            CatalogOperation::DeregisterConsumer { stream, consumer } => {
                Command::DeregisterConsumer { stream, consumer }
            }
            CatalogOperation::UpdateConsumer { stream, consumer, patch } => {
                Command::UpdateConsumer { stream, consumer, patch }
            }
            CatalogOperation::CreateGroup { stream, group, start, handled, filter } => {
                Command::CreateGroup { stream, group, start, handled, filter, now }
            }
            CatalogOperation::ReleaseAncestors { stream, id, shard } => Command::ReleaseAncestors { stream, id, shard },
            CatalogOperation::CreateKafkaGroup { stream, group, creator } => {
                let creator = creator.filter(|_| catalog.feature_level() >= crate::FeatureLevel::CREATORS);
                Command::CreateKafkaGroup { stream, group, creator, now }
            }
            CatalogOperation::ChangeAssignedGroups(change) => Command::ChangeAssignedGroups(change),
            CatalogOperation::SeekGroup { stream, group, start, handled } => {
                Command::SeekGroup { stream, group, start, handled, now }
            }
            CatalogOperation::SeekGroupShard { stream, group, shard, after } => {
                Command::SeekGroupShard { stream, group, shard, after }
            }
            CatalogOperation::DeleteGroup { stream, group } => Command::DeleteGroup { stream, group },
            CatalogOperation::ChangeJob { stream, group, change } => Command::ChangeJob { stream, group, change, now },
            CatalogOperation::PutPlace { place } => {
                Command::PutPlace { place: Box::new(Place { changed_at: now, ..*place }) }
            }
            CatalogOperation::DeletePlace { name } => Command::DeletePlace { name },
            CatalogOperation::PutSchema { schema } => {
                Command::PutSchema { schema: Box::new(TableSchema { changed_at: now, ..*schema }) }
            }
            CatalogOperation::DeleteSchema { name } => Command::DeleteSchema { name },
            CatalogOperation::PutFunction { function } => {
                Command::PutFunction { function: Box::new(Function { changed_at: now, ..*function }) }
            }
            CatalogOperation::DeleteFunction { name } => Command::DeleteFunction { name },
            CatalogOperation::ChangeQuota(change) => Command::ChangeQuota(change),
            CatalogOperation::UpdateMovement(patch) => Command::UpdateMovement(patch),
            CatalogOperation::ChangeEncryption(change) => Command::ChangeEncryption(change),
            CatalogOperation::ChangeTiering { change } => Command::ChangeTiering { change, now },
            CatalogOperation::NoteGroup { stream, group, trouble } => Command::NoteGroup { stream, group, trouble },
            CatalogOperation::TrimStream { stream, id, before, by_limit } => {
                Command::TrimStream { stream, id, before: before.min(now), by_limit }
            }
            CatalogOperation::NoteStream { stream, note } => Command::NoteStream { stream, note },
            CatalogOperation::NoteIncident { incident } => Command::NoteIncident { incident },
            CatalogOperation::CreateAccessKey { id, secret, description, allowed, streams } => {
                Command::CreateAccessKey {
                    key: Box::new(AccessKey {
                        id,
                        secret,
                        description,
                        created_at: now,
                        allowed,
                        streams,
                        ..AccessKey::default()
                    }),
                }
            }
            CatalogOperation::ChangeKeys { change } => Command::ChangeKeys { change, now },
            CatalogOperation::DeleteAccessKey { id } => Command::DeleteAccessKey { id },
            CatalogOperation::ReplaceSecret { secret } => Command::ReplaceSecret { secret, now },
            CatalogOperation::UpdateAccount { patch } => Command::UpdateAccount { patch, now },
            CatalogOperation::IfVersion(version, operation) => {
                Command::IfVersion(version, Box::new(operation.command(catalog, now, seed)?))
            }
            CatalogOperation::Together(steps) => {
                Command::Together(steps.iter().map(|step| step.command(catalog, now, seed)).collect::<Result<_, _>>()?)
            }
            CatalogOperation::OfIncarnation { stream, id, operation } => {
                let command = Box::new(operation.command(catalog, now, seed)?);
                Command::OfIncarnation { stream, id, command }
            }
        })
    }
}

fn requested(
    catalog: &Catalog,
    stream: StreamName,
    kind: ReshardKind,
    rules: Rules,
    now: UnixMillis,
    seed: u64,
) -> Command {
    // If the stream does not exist, the command is refused, so its placement does not matter.
    let replication = catalog.stream(&stream).map_or(1, |stream| stream.replication);
    let placement = placement::place(catalog, kind.child_count(), replication, seed);
    Command::PlanReshard { stream, kind, cause: ReshardCause::Requested, placement, rules, now }
}

/// The shard's replicas, with `leader` first.
fn led_by(catalog: &Catalog, name: &StreamName, id: ShardId, leader: NodeId) -> Result<Vec<NodeId>, Refusal> {
    let stream = catalog.stream(name).ok_or_else(|| Refusal::StreamUnknown { stream: name.clone() })?;
    let unknown = || Refusal::ShardUnknown { stream: name.clone(), shard: id };
    let shard = stream.visible_shard(id).ok_or_else(unknown)?;
    if !shard.replicas.contains(&leader) {
        catalog.node(leader).ok_or(Refusal::NodeUnknown { node: leader })?;
        return Err(Refusal::NotReplica { shard: id, node: leader, replicas: shard.replicas.clone() });
    }
    let rest = shard.replicas.iter().copied().filter(|node| *node != leader);
    Ok(std::iter::once(leader).chain(rest).collect())
}
