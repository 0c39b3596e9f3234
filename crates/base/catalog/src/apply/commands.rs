//! All commands, with what each needs and does: the versions that understand it, the room that it takes, the change of the
//! catalog, and the event for operators.
//!
//! Holds: each `match` lists every command, so that the compiler names what a new one lacks.

use thalweg_types::StreamName;
use thalweg_types::limits::SHARDS_PER_STREAM_MAX;

use crate::capacity::ShardDemand;
use crate::events::derive::{emptied, flipped, given_up, node_changed, open_shards, scaling_ended};
use crate::reshards::repartition;
use crate::revisions::encoding::SHARD_BYTES_MAX;
use crate::{
    Applied, Catalog, Command, EventKind, FeatureLevel, JobChange, KeyChange, Outcome, ReplicasSeen, ReshardCause,
    ReshardKind, StandbyChange, StreamDefinition, TieringChange, scale,
};

/// Most bytes that one command adds to an encoded catalog, apart from shards and from its own content.
const REST_BYTES_MAX: u64 = 2_048;
/// Most bytes that a restored shard adds after its loading, when it is closed and gets its other replicas.
const LOADED_SHARD_BYTES_MAX: u64 = 64;
/// Bytes that the replacement of a shard adds for good. Only a few of its reshards exist at a time.
const REPLACED_SHARD_BYTES: u64 = 640;

/// What an encoded catalog may grow by.
enum CatalogGrowth<'c> {
    /// By nothing. Commands that keep the cluster running must work in a full catalog.
    Nothing,
    /// By the content of the command.
    Content,
    /// By this number of shards, and the content.
    Shards(u32),
    /// By the restored stream as it is, and by a successor for each open shard.
    Restore(&'c StreamDefinition),
    /// By the shards that the stream lacks, and the content.
    Scaling { stream: &'c StreamName, target: u32 },
    /// By the shards of a change of this stream's partitions.
    Partitions(&'c StreamName),
    /// By a child for each open shard of the cluster.
    Rollback,
    /// By what a trial on a copy of the catalog adds.
    Measured,
    /// By what each of its steps adds.
    Steps,
}

impl Command {
    /// The level from which on all nodes understand the command, and the room that it takes.
    fn needs(&self) -> (FeatureLevel, CatalogGrowth<'_>) {
        const FIRST: FeatureLevel = FeatureLevel::FIRST;
        const NAMED_PEERS: FeatureLevel = FeatureLevel::NAMED_PEERS;
        match self {
            Command::FormCluster { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::ReplaceSecret { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::RetireSecret { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::RegisterNode { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::ChangeNode { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::RaiseFeatureLevel { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::SetDemands { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::RemoveNode { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::SetControllerVoters { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::SetShardLimit { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::CreateStream { wanted, .. } if wanted.name.is_internal() => {
                (FeatureLevel::JOBS, CatalogGrowth::Shards(1))
            }
            Command::CreateStream { wanted, .. } => {
                let level = wanted.settings.feature_level_with(wanted.retention_hours);
                (level, CatalogGrowth::Shards(wanted.shard_count.min(SHARDS_PER_STREAM_MAX)))
            }
            Command::ShardsOpened { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::RestoreStream { definition, .. } => {
                let is_plain =
                    definition.groups.iter().all(|group| group.shard_starts.is_empty() && group.filter.is_none());
                let level = if is_plain { NAMED_PEERS } else { FeatureLevel::INCIDENTS };
                let has_jobs = definition.groups.iter().any(|group| group.job.is_some());
                let level = if has_jobs { FeatureLevel::MANAGED_JOBS } else { level };
                let level = level.max(definition.settings.feature_level_with(definition.retention_hours));
                (level.max(contents_level(definition)), CatalogGrowth::Restore(definition))
            }
            Command::EndLoading { offset_gap: None, .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::EndLoading { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::BeginRollback { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Rollback),
            Command::EndRollback { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::ChangeRecovery { .. } => (FeatureLevel::RECOVERY, CatalogGrowth::Nothing),
            Command::ChangeBackupSchedule { change, .. } => (change.feature_level(), CatalogGrowth::Nothing),
            Command::ChangeOwnership { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::ChangeStandby { change, .. } => match &**change {
                StandbyChange::Define { definition, .. } => {
                    let level = definition.settings.feature_level_with(definition.retention_hours);
                    let level = level.max(change.feature_level()).max(contents_level(definition));
                    (level, CatalogGrowth::Restore(definition))
                }
                _ => (change.feature_level(), CatalogGrowth::Nothing),
            },
            Command::DeleteStream { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::FinishDelete { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::SetRetention { hours, .. } => (crate::retention_level(*hours), CatalogGrowth::Nothing),
            Command::TrimStream { .. } | Command::NoteStream { .. } => {
                (FeatureLevel::MANAGED_JOBS, CatalogGrowth::Nothing)
            }
            Command::ReleaseAncestors { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::ExpireShards { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::UpdateStream { patch, .. } => (patch.feature_level(), CatalogGrowth::Content),
            Command::TagStream { .. } => (FIRST, CatalogGrowth::Content),
            Command::RegisterConsumer { .. } => (FIRST, CatalogGrowth::Content),
            Command::DeregisterConsumer { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::UpdateConsumer { .. } => (FIRST, CatalogGrowth::Content),
            Command::CreateGroup { handled, filter: None, .. } if handled.is_empty() => {
                (NAMED_PEERS, CatalogGrowth::Content)
            }
            Command::SeekGroup { handled, .. } if handled.is_empty() => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::CreateGroup { .. } | Command::SeekGroup { .. } | Command::SeekGroupShard { .. } => {
                (FeatureLevel::INCIDENTS, CatalogGrowth::Content)
            }
            Command::DeleteGroup { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::ChangeJob { change, .. } if matches!(**change, JobChange::Report(_)) => {
                (FeatureLevel::OWNERSHIP, CatalogGrowth::Content)
            }
            Command::ChangeJob { change, .. } if change.needs_managed_jobs() => {
                (FeatureLevel::MANAGED_JOBS, CatalogGrowth::Content)
            }
            Command::ChangeJob { change, .. } if !change.needs_room() => (FeatureLevel::JOBS, CatalogGrowth::Nothing),
            Command::ChangeJob { .. } => (FeatureLevel::JOBS, CatalogGrowth::Content),
            Command::PutPlace { place } => (place.feature_level(), CatalogGrowth::Content),
            Command::PutSchema { .. } => (FeatureLevel::JOBS, CatalogGrowth::Content),
            Command::DeleteSchema { .. } => (FeatureLevel::JOBS, CatalogGrowth::Nothing),
            Command::PutFunction { function } if function.lacks_secret => {
                (FeatureLevel::OWNERSHIP, CatalogGrowth::Content)
            }
            Command::PutFunction { .. } => (FeatureLevel::JOBS, CatalogGrowth::Content),
            Command::DeleteFunction { .. } => (FeatureLevel::JOBS, CatalogGrowth::Nothing),
            // Quotas are few and small, and must be able to stop a team that has filled the catalog.
            Command::ChangeQuota(_) => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::ChangeEncryption(change) if change.binds_streams() => {
                (FeatureLevel::OWNERSHIP, CatalogGrowth::Measured)
            }
            Command::ChangeEncryption(_) => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::DeletePlace { .. } => (FeatureLevel::JOBS, CatalogGrowth::Nothing),
            Command::ChangeTiering {
                change:
                    change @ (TieringChange::Store { .. } | TieringChange::Move { .. } | TieringChange::Stream { .. }),
                ..
            } => (change.feature_level(), CatalogGrowth::Content),
            Command::ChangeTiering { change, .. } => (change.feature_level(), CatalogGrowth::Nothing),
            Command::CreateAccessKey { key } => (key.feature_level(), CatalogGrowth::Content),
            Command::ChangeKeys { change, .. } if change.needs_room() => {
                (FeatureLevel::OWNERSHIP, CatalogGrowth::Content)
            }
            Command::ChangeKeys { change, .. } if matches!(**change, KeyChange::LogOut { .. }) => {
                (FeatureLevel::LOGOUTS, CatalogGrowth::Nothing)
            }
            Command::ChangeKeys { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::DeleteAccessKey { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::UpdateAccount { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::OfIncarnation { command, .. } => command.needs(),
            Command::IfVersion(..) | Command::Together(_) => {
                let levels = self.steps().iter().map(Command::feature_level);
                (levels.fold(FeatureLevel::TRANSACTIONS, Ord::max), CatalogGrowth::Steps)
            }
            // The steps of a rollback and of a scaling were counted when it started.
            Command::PlanReshard { kind: ReshardKind::Replace { .. }, .. } => {
                (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing)
            }
            Command::PlanReshard { cause: ReshardCause::Scaling, .. } => (FIRST, CatalogGrowth::Nothing),
            Command::PlanReshard { kind, .. } => (FIRST, CatalogGrowth::Shards(kind.child_count() as u32)),
            Command::SealParents { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::InheritOffsets { .. } => (FeatureLevel::MANAGED_JOBS, CatalogGrowth::Nothing),
            Command::CreateKafkaGroup { creator: Some(_), .. } => (FeatureLevel::CREATORS, CatalogGrowth::Content),
            Command::CreateKafkaGroup { group, .. } => (crate::kafka_group_level(group), CatalogGrowth::Content),
            // Consumers must be able to join in a full catalog, and the number of these groups has its own limit.
            Command::ChangeAssignedGroups(_) => (FeatureLevel::TOPIC_IDS, CatalogGrowth::Nothing),
            Command::FlipReshard { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::AbortReshard { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::StartScaling { stream, target, .. } => (FIRST, CatalogGrowth::Scaling { stream, target: *target }),
            Command::SetPartitions { stream, .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Partitions(stream)),
            Command::FinishPartitions { .. } => (FeatureLevel::OWNERSHIP, CatalogGrowth::Nothing),
            Command::EndScaling { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::UpdateMovement(patch) if !patch.repairs_paused_until.keeps() => {
                (FeatureLevel::PAUSED_REPAIRS, CatalogGrowth::Nothing)
            }
            Command::UpdateMovement(_) => (FeatureLevel::BALANCING, CatalogGrowth::Nothing),
            Command::SetReplicas { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::ReplicasSettled { .. } => (FIRST, CatalogGrowth::Nothing),
            Command::NoteGroup { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
            Command::NoteIncident { incident } => (incident.kind.feature_level(), CatalogGrowth::Nothing),
            Command::NoteReplicas { .. } => (NAMED_PEERS, CatalogGrowth::Nothing),
        }
    }

    /// The level from which on all nodes understand the command.
    pub fn feature_level(&self) -> FeatureLevel {
        self.needs().0
    }

    /// The most by which this command may raise [`Catalog::bytes`].
    pub fn bytes_added_max(&self, catalog: &Catalog) -> u64 {
        let shards = match self.needs().1 {
            CatalogGrowth::Nothing => return 0,
            CatalogGrowth::Content => 0,
            CatalogGrowth::Steps => return self.steps().iter().map(|step| step.bytes_added_max(catalog)).sum(),
            CatalogGrowth::Measured => {
                let mut trial = catalog.clone();
                return trial.apply(self).map_or(0, |_| trial.bytes().saturating_sub(catalog.bytes()));
            }
            CatalogGrowth::Shards(shards) => shards as usize,
            CatalogGrowth::Restore(definition) => return self.restored_bytes_max(definition, catalog),
            CatalogGrowth::Rollback => {
                return u64::from(catalog.open_shard_count()) * REPLACED_SHARD_BYTES + REST_BYTES_MAX;
            }
            CatalogGrowth::Partitions(stream) => {
                catalog.stream(stream).map_or(0, |stream| repartition::shards_max(catalog, stream))
            }
            CatalogGrowth::Scaling { stream, target } => {
                let target = target.min(SHARDS_PER_STREAM_MAX);
                catalog.stream(stream).map_or(0, |stream| scale::shards_to_come(stream, target))
            }
        };
        shards as u64 * SHARD_BYTES_MAX + self.encode().len() as u64 + REST_BYTES_MAX
    }

    /// `None` if the memory of the nodes is no reason to refuse the command.
    pub(crate) fn shard_demand(&self, catalog: &Catalog) -> Option<ShardDemand> {
        match (self, self.needs().1) {
            (Command::OfIncarnation { command, .. }, _) => command.shard_demand(catalog),
            (_, CatalogGrowth::Steps) => self.steps().iter().find_map(|step| step.shard_demand(catalog)),
            (
                _,
                CatalogGrowth::Nothing | CatalogGrowth::Content | CatalogGrowth::Rollback | CatalogGrowth::Measured,
            ) => None,
            (Command::PlanReshard { cause: ReshardCause::Rollback, .. }, _) => None,
            (Command::CreateStream { wanted, .. }, _) if wanted.name.is_internal() => None,
            (Command::PlanReshard { cause: ReshardCause::OnDemand(_), .. }, CatalogGrowth::Shards(1)) => {
                Some(ShardDemand::AutomaticMerge)
            }
            (Command::PlanReshard { .. }, CatalogGrowth::Shards(1)) | (_, CatalogGrowth::Restore(_)) => {
                Some(ShardDemand::Replacing)
            }
            (_, CatalogGrowth::Scaling { stream, target }) => {
                let shrinks = (target as usize) < catalog.stream(stream)?.shards.open_count();
                Some(if shrinks { ShardDemand::Replacing } else { ShardDemand::Additional })
            }
            (_, CatalogGrowth::Shards(_) | CatalogGrowth::Partitions(_)) => Some(ShardDemand::Additional),
        }
    }

    /// Measures the stream. With [`SHARD_BYTES_MAX`] for each closed shard, a stream that fills a third of a catalog
    /// would not fit into an empty one.
    fn restored_bytes_max(&self, definition: &StreamDefinition, catalog: &Catalog) -> u64 {
        let mut restored = catalog.clone();
        let loading = match restored.apply(self) {
            Ok(_) => restored.bytes().saturating_sub(catalog.bytes()),
            // A command in flight may remove the obstacle.
            Err(_) => definition.shards.len() as u64 * SHARD_BYTES_MAX + self.encode().len() as u64,
        };
        let successors = definition.leaves().count() as u64 * SHARD_BYTES_MAX;
        loading + definition.shards.len() as u64 * LOADED_SHARD_BYTES_MAX + successors + REST_BYTES_MAX
    }

    /// The event that the command caused when it was applied, if there is one.
    pub(crate) fn event(&self, before: &Catalog, after: &Catalog, applied: &Applied) -> Option<EventKind> {
        if let Command::NoteReplicas { seen: ReplicasSeen { node, missing, silent, wanted, present } } = *self {
            let back = missing == 0;
            let missing = EventKind::ReplicasMissing { node, shards: missing, silent, wanted, present };
            return Some(if back { EventKind::ReplicasBack { node } } else { missing });
        }
        if let Command::NoteStream { stream, note } = self {
            return Some(EventKind::StreamNoted { stream: stream.clone(), note: note.clone() });
        }
        if let Command::NoteIncident { incident } = self {
            return Some(EventKind::Incident { incident: incident.clone() });
        }
        if let Command::NoteGroup { stream, group, trouble } = self {
            let (stream, group, trouble) = (stream.clone(), group.clone(), trouble.clone());
            return Some(EventKind::GroupInTrouble { stream, group, trouble });
        }
        if *applied == Applied::Unchanged {
            return None;
        }
        match self {
            Command::OfIncarnation { command, .. } => command.event(before, after, applied),
            // Each step has its own event.
            Command::IfVersion(..) | Command::Together(_) => None,
            Command::RegisterNode { node, .. } => {
                before.node(node.id).is_none().then_some(EventKind::NodeJoined { node: node.id })
            }
            Command::ChangeNode { node, change, .. } => Some(node_changed(before, *node, *change)),
            Command::RemoveNode { node } => Some(EventKind::NodeRemoved { node: *node }),
            Command::RaiseFeatureLevel { to } => Some(EventKind::FeatureLevelRaised { to: *to }),
            Command::SetDemands { demands } => {
                let (now, before): (Vec<_>, Vec<_>) = (demands.iter().collect(), before.demands().iter().collect());
                (now != before).then_some(EventKind::DemandsChanged { demands: now })
            }
            Command::SetControllerVoters { voters } => Some(EventKind::VotersChanged { voters: voters.clone() }),
            Command::CreateStream { wanted, .. } => Some(EventKind::StreamCreated {
                stream: wanted.name.clone(),
                shards: wanted.shard_count,
                mode: wanted.settings.mode,
            }),
            Command::RestoreStream { definition, .. } => Some(EventKind::StreamCreated {
                stream: definition.name.clone(),
                shards: definition.leaves().count() as u32,
                mode: definition.settings.mode,
            }),
            Command::ChangeBackupSchedule { change, .. } => change.event(before),
            Command::ChangeOwnership { change, .. } => change.event(),
            Command::ChangeStandby { change, .. } => change.event(before),
            Command::DeleteStream { stream, .. } => Some(EventKind::StreamDeleted { stream: stream.clone() }),
            Command::TrimStream { stream, before, by_limit, .. } => Some(EventKind::StreamTrimmed {
                stream: stream.clone(),
                before: *before,
                limit_bytes: by_limit.map(|limit| limit.bytes),
            }),
            Command::SetRetention { stream, hours, .. } => Some(EventKind::RetentionChanged {
                stream: stream.clone(),
                from_hours: before.stream(stream)?.asked_retention_hours(),
                to_hours: *hours,
            }),
            Command::UpdateStream { stream, patch, .. } => {
                Some(EventKind::StreamChanged { stream: stream.clone(), settings: patch.changed_settings() })
            }
            Command::RegisterConsumer { stream, consumer, .. } => {
                Some(EventKind::ConsumerRegistered { stream: stream.clone(), consumer: consumer.clone() })
            }
            Command::DeregisterConsumer { stream, consumer } => {
                Some(EventKind::ConsumerDeregistered { stream: stream.clone(), consumer: consumer.name.clone() })
            }
            Command::CreateAccessKey { key } => Some(EventKind::AccessKeyCreated { id: key.id.clone() }),
            Command::ChangeKeys { change, .. } => change.event(before, after),
            Command::DeleteAccessKey { id } => Some(EventKind::AccessKeyDeleted { id: id.clone() }),
            Command::ReplaceSecret { .. } => Some(EventKind::SecretReplaced),
            Command::RetireSecret { .. } => Some(EventKind::SecretRetired),
            Command::UpdateAccount { .. } | Command::SetShardLimit { .. } => Some(EventKind::AccountChanged),
            Command::ChangeTiering { change, .. } => change.event(after),
            Command::UpdateMovement(_) => Some(EventKind::BalancingChanged { movement: after.movement() }),
            Command::ChangeQuota(change) => Some(change.event()),
            Command::ChangeEncryption(change) => change.event(),
            Command::BeginRollback { offset_gap, .. } => {
                Some(EventKind::RolledBack { shards: after.stale_shards().count() as u32, offset_gap: *offset_gap })
            }
            Command::ChangeRecovery { change, .. } => change.event(before),
            Command::EndRollback { .. } => Some(EventKind::RollbackCompleted),
            Command::FlipReshard { reshard, .. } => flipped(before, after, *reshard),
            Command::AbortReshard { reshard } => given_up(before, *reshard),
            Command::StartScaling { stream, target, .. } => Some(EventKind::ScalingStarted {
                stream: stream.clone(),
                from: open_shards(before, stream),
                target: *target,
            }),
            Command::FinishPartitions { stream } => {
                Some(EventKind::StreamChanged { stream: stream.clone(), settings: vec!["partitions".to_owned()] })
            }
            Command::EndScaling { stream } => scaling_ended(before, after, stream),
            Command::ReplicasSettled { stream, shard, .. } => {
                let released = before.shard(stream, *shard)?.previous.clone();
                released.into_iter().find_map(|node| emptied(before, after, node))
            }
            // These are intermediate steps of other events, or changes that operators do not need to see.
            Command::FormCluster { .. }
            | Command::ShardsOpened { .. }
            | Command::EndLoading { .. }
            | Command::FinishDelete { .. }
            | Command::ExpireShards { .. }
            | Command::ReleaseAncestors { .. }
            | Command::TagStream { .. }
            | Command::UpdateConsumer { .. }
            | Command::CreateGroup { .. }
            | Command::SeekGroup { .. }
            | Command::SeekGroupShard { .. }
            | Command::DeleteGroup { .. }
            | Command::ChangeJob { .. }
            | Command::PutPlace { .. }
            | Command::DeletePlace { .. }
            | Command::PutSchema { .. }
            | Command::DeleteSchema { .. }
            | Command::PutFunction { .. }
            | Command::DeleteFunction { .. }
            | Command::PlanReshard { .. }
            | Command::InheritOffsets { .. }
            | Command::CreateKafkaGroup { .. }
            | Command::ChangeAssignedGroups(_)
            | Command::SealParents { .. }
            | Command::SetPartitions { .. }
            | Command::SetReplicas { .. }
            | Command::NoteReplicas { .. }
            | Command::NoteIncident { .. }
            | Command::NoteStream { .. }
            | Command::NoteGroup { .. } => None,
        }
    }
}

/// The level from which on all nodes understand the keys, the offsets and the jobs of this stream.
fn contents_level(definition: &StreamDefinition) -> FeatureLevel {
    let has_gap = definition.shards.iter().any(|shard| shard.offsets.gap.is_some() || !shard.offsets.floors.is_empty());
    let jobs = definition.groups.iter().filter_map(|group| group.job.as_ref());
    let jobs_level = jobs.map(|job| job.feature_level()).max().unwrap_or(FeatureLevel::FIRST);
    if definition.groups.iter().any(|group| group.creator.is_some()) {
        jobs_level.max(FeatureLevel::CREATORS)
    } else if jobs_level >= FeatureLevel::OWNERSHIP {
        jobs_level
    } else if has_gap
        || !definition.encryption.is_default()
        || definition.has_changed_partitions()
        || crate::groups::exceed_former_limits(&definition.groups)
    {
        FeatureLevel::OWNERSHIP
    } else {
        FeatureLevel::FIRST
    }
}

impl Catalog {
    /// Checks a command and changes the catalog.
    pub(super) fn carry_out(&mut self, command: &Command) -> Outcome {
        match command {
            Command::FormCluster { cluster_id, token_secret, voters, now } => {
                self.form_cluster(cluster_id, token_secret, voters, *now)
            }
            Command::ReplaceSecret { secret, now } => self.replace_secret(secret, *now),
            Command::RetireSecret { replaced_at } => Ok(self.retire_secret(*replaced_at)),
            Command::RegisterNode { node, now } => self.register_node(node, *now),
            Command::ChangeNode { node, change, now } => self.change_node(*node, *change, *now),
            Command::RemoveNode { node } => self.remove_node(*node),
            Command::RaiseFeatureLevel { to } => Ok(self.raise_feature_level(*to)),
            Command::SetDemands { demands } => Ok(self.set_demands(demands)),
            Command::SetControllerVoters { voters } => self.set_controller_voters(voters),
            Command::SetShardLimit { shards } => self.set_shard_limit(*shards),
            Command::CreateStream { wanted, placement, now } => self.create_stream(wanted, placement, *now),
            Command::ShardsOpened { stream, id } => self.shards_opened(stream, *id),
            Command::RestoreStream { definition, source, placement } => {
                self.restore_stream(definition, source, placement)
            }
            Command::EndLoading { stream, id, offset_gap, placement, now } => {
                self.check_not_standby()?;
                self.end_loading(stream, *id, *offset_gap, placement, *now)
            }
            Command::BeginRollback { request, offset_gap, now } => self.begin_rollback(*request, *offset_gap, *now),
            Command::EndRollback { request } => Ok(self.end_rollback(*request)),
            Command::ChangeBackupSchedule { change, now } => self.change_backup_schedule(change, *now),
            Command::ChangeOwnership { change, now } => self.change_ownership(change, *now),
            Command::ChangeStandby { change, placement, now } => self.change_standby(change, placement, *now),
            Command::DeleteStream { stream, with_consumers } => {
                self.check_not_followed(stream)?;
                self.delete_stream(stream, *with_consumers)
            }
            Command::FinishDelete { stream, id } => self.finish_delete(stream, *id),
            Command::SetRetention { stream, hours, change, now } => self.set_retention(stream, *hours, *change, *now),
            Command::TrimStream { stream, id, before, by_limit } => self.trim_stream(stream, *id, *before, *by_limit),
            Command::NoteStream { .. } => Ok(Applied::Unchanged),
            Command::ReleaseAncestors { stream, id, shard } => self.release_ancestors(stream, *id, *shard),
            Command::ExpireShards { stream, shards, now } => self.expire_shards(stream, shards, *now),
            Command::PlanReshard { stream, kind, cause, placement, rules, now } => {
                if *cause != ReshardCause::Rollback {
                    self.check_reshard_rules(stream, *rules)?;
                }
                self.plan_reshard(stream, kind, *cause, placement, *now)
            }
            Command::ChangeRecovery { change, now } => self.change_recovery(change, *now),
            Command::SealParents { reshard } => self.seal_parents(*reshard),
            Command::InheritOffsets { stream, id, inherited } => self.inherit_offsets(stream, *id, inherited),
            Command::CreateKafkaGroup { stream, group, creator, now } => {
                self.create_kafka_group(stream, group, creator.clone(), *now)
            }
            Command::ChangeAssignedGroups(change) => self.change_assigned_groups(change),
            Command::FlipReshard { reshard, endings, now } => self.flip_reshard(*reshard, endings, *now),
            Command::AbortReshard { reshard } => self.abort_reshard(*reshard),
            Command::StartScaling { stream, target, rules, now } => self.start_scaling(stream, *target, *rules, *now),
            Command::SetPartitions { stream, partitions, now } => self.set_partitions(stream, *partitions, *now),
            Command::FinishPartitions { stream } => self.finish_partitions(stream),
            Command::EndScaling { stream } => self.end_scaling(stream),
            Command::SetReplicas { stream, shard, replicas } => self.set_replicas(stream, *shard, replicas),
            Command::ReplicasSettled { stream, shard, voters, placement } => {
                self.replicas_settled(stream, *shard, voters, *placement)
            }
            Command::NoteReplicas { .. } | Command::NoteIncident { .. } => Ok(Applied::Unchanged),
            Command::NoteGroup { stream, group, .. } => self.known_group(stream, group).map(|_| Applied::Unchanged),
            Command::UpdateStream { stream, patch, rules, now } => self.update_stream(stream, patch, *rules, *now),
            Command::TagStream { stream, set, remove } => self.tag_stream(stream, set, remove),
            Command::RegisterConsumer { stream, consumer, tags, now } => {
                self.register_consumer(stream, consumer, tags, *now)
            }
            Command::DeregisterConsumer { stream, consumer } => self.deregister_consumer(stream, consumer),
            Command::UpdateConsumer { stream, consumer, patch } => self.update_consumer(stream, consumer, patch),
            Command::CreateGroup { stream, group, start, handled, filter, now } => {
                self.create_group(stream, group, (*start, handled), filter.clone(), *now)
            }
            Command::SeekGroup { stream, group, start, handled, now } => {
                self.seek_group(stream, group, (*start, handled), *now)
            }
            Command::SeekGroupShard { stream, group, shard, after } => {
                self.seek_group_shard(stream, group, *shard, *after)
            }
            Command::DeleteGroup { stream, group } => self.delete_group(stream, group),
            Command::ChangeJob { stream, group, change, now } => {
                self.with_firehose_mark(stream, |catalog| catalog.change_job(stream, group, change, *now))
            }
            Command::PutPlace { place } => self.put_place(place),
            Command::DeletePlace { name } => self.delete_place(name),
            Command::PutSchema { schema } => self.put_schema(schema),
            Command::UpdateMovement(patch) => Ok(self.update_movement(patch)),
            Command::ChangeQuota(change) => self.change_quota(change),
            Command::ChangeEncryption(change) => self.change_encryption(change),
            Command::DeleteSchema { name } => Ok(self.delete_schema(name)),
            Command::PutFunction { function } => self.put_function(function),
            Command::DeleteFunction { name } => Ok(self.delete_function(name)),
            Command::ChangeTiering { change, now } => self.change_tiering(change, *now),
            Command::CreateAccessKey { key } => self.create_access_key(key),
            Command::ChangeKeys { change, now } => self.change_keys(change, *now),
            Command::DeleteAccessKey { id } => self.delete_access_key(id),
            Command::UpdateAccount { patch, now } => self.update_account(patch, *now),
            Command::IfVersion(version, command) => self.apply_if_version(*version, command),
            Command::Together(steps) => self.apply_together(steps),
            Command::OfIncarnation { stream, id, command } => {
                self.check_incarnation(stream, *id)?;
                self.carry_out(command)
            }
        }
    }
}
