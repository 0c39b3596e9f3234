//! Restores a stream from a backup: its shards first get their records, then successors that take new ones.
//!
//! ```text
//!   RestoreStream ──► loading: each shard runs on one node,    ──► EndLoading ──► ShardsOpened
//!   (status Creating)  which only writes records into its log      │
//!                                          old shards are closed, and each without children gets one
//! ```
//! The restored shards never take another record. Consumers may have checkpoints of records that were
//! written after the backup. If new records went into the old shards, some would get sequence numbers
//! below such a checkpoint, and the consumer would skip them. The numbers of a successor are above all
//! numbers that its parent can ever have had, and [its id](crate::history_ids) differs from those of other restores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{GroupId, NodeId, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};

use super::reshards::successors;
use super::streams::check_settings;
use super::wrong_status;
use crate::encryption::stream_keys::RETIRED_KEYS_MAX;
use crate::groups::check_saved;
use crate::history_ids::first_shard_id;
use crate::jobs::Job;
use crate::streams::stream::Loading;
use crate::{
    Applied, Catalog, ConsumerGroup, FeatureLevel, Outcome, Refusal, Shard, ShardClosing, ShardDefinition, ShardState,
    Stream, StreamDefinition, StreamStatus, invariants,
};

/// Highest id of a restored shard, far from the end of the ids.
const SHARD_IDS_END: u32 = 1 << 31;
/// No cluster creates this many streams. A higher id in a damaged definition would leave no ids for other streams.
pub(super) const STREAM_IDS_END: StreamId = StreamId(1 << 40);
/// No stream changes its encryption key this often.
const KEY_EPOCHS_END: u64 = 1 << 40;

impl Catalog {
    pub(super) fn restore_stream(
        &mut self,
        definition: &StreamDefinition,
        source: &str,
        placement: &[Vec<NodeId>],
    ) -> Outcome {
        self.check_not_standby()?;
        if let Some(stream) = self.streams.get(&definition.name) {
            let continues = stream.loading.as_ref().is_some_and(|loading| loading.source == source);
            let exists = || Refusal::StreamExists { stream: definition.name.clone() };
            return if continues { Ok(Applied::Unchanged) } else { Err(exists()) };
        }
        let common = definition.as_new_stream();
        check_settings(&common)?;
        self.check_new_mode(None, common.settings.mode)?;
        self.check_quota(&definition.name, common.shard_count.max(crate::on_demand::warm_shards(&common.settings)))?;
        self.check_shard_limit(common.shard_count)?;
        self.check_placement(placement, definition.shards.len(), 1)?;
        let is_free = (self.next_stream..STREAM_IDS_END).contains(&definition.id);
        let id = if is_free { definition.id } else { self.next_stream };
        check_definition(definition)?;
        let groups = self.restored_groups(definition, |group| self.job_with_name(group).is_some());
        let places = placement.iter().cloned().zip((self.next_group.0..).map(GroupId));
        self.insert_loading(definition.loading(id, source, places, groups), definition, placement.len());
        self.next_stream = StreamId(id.0 + 1);
        Ok(Applied::StreamCreated { id })
    }

    /// Adds or replaces a loading stream that has so many new shards.
    pub(super) fn insert_loading(&mut self, mut stream: Stream, definition: &StreamDefinition, new_shards: usize) {
        // Nodes of an earlier release ignore the grace period and the end offsets in a definition.
        if self.feature_level() < FeatureLevel::OWNERSHIP {
            stream.tiering.grace = None;
            let mut shards =
                Vec::from_iter(stream.shards.iter().filter(|shard| !shard.offsets.saved_ends.is_empty()).cloned());
            shards.iter_mut().for_each(|shard| shard.offsets.saved_ends.clear());
            stream.shards.edit(|by_id| by_id.extend(shards.into_iter().map(|shard| (shard.id, Arc::new(shard)))));
        }
        stream.origin = self.inherited_origin(definition);
        // The generations of the jobs are revisions that no other change has.
        self.revision += definition.groups.iter().filter(|group| group.job.is_some()).count() as u64;
        self.next_group = GroupId(self.next_group.0 + new_shards as u64);
        self.streams.insert(stream);
    }

    /// The groups in a new generation, because generations are revisions of this catalog. Each job has one of its own,
    /// because nodes and shards tell queues apart by them. A job whose name is taken is left out.
    pub(super) fn restored_groups(
        &self,
        definition: &StreamDefinition,
        is_taken: impl Fn(&str) -> bool,
    ) -> BTreeMap<String, ConsumerGroup> {
        let generation = self.revision + 1;
        let group = |group: &ConsumerGroup| (group.name.clone(), group.in_generation(generation));
        let of_applications = definition.groups.iter().filter(|group| group.job.is_none()).map(group);
        let jobs = definition.groups.iter().filter(|group| group.job.is_some() && !is_taken(&group.name));
        let jobs = jobs.zip(generation + 1..).map(|(group, generation)| {
            // A copy of the stream must not work in place of the original before an operator says so.
            let job = group.job.as_deref().map(|job| Arc::new(Job { is_paused: true, ..job.clone() }));
            (group.name.clone(), ConsumerGroup { job, ..group.in_generation(generation) })
        });
        of_applications.chain(jobs).collect()
    }

    /// The job whose group has this name, with its stream. That stream may still wait for its records.
    pub(super) fn job_with_name(&self, group: &str) -> Option<(StreamName, ConsumerGroup)> {
        self.streams().find_map(|stream| {
            let groups = stream.loading.as_ref().map_or(&stream.groups, |loading| &loading.groups);
            groups.get(group).map(|found| (stream.name.clone(), found.clone()))
        })
    }

    /// The id of the first shard that a loading stream creates when it opens at `now`.
    pub(super) fn first_own_shard(&self, stream: &Stream, now: UnixMillis) -> ShardId {
        // Log entries of lower levels must have the result that nodes of those levels have computed.
        if self.feature_level < FeatureLevel::OWNERSHIP {
            return stream.next_shard;
        }
        // `next_shard` has skipped to the next million, which the clock may not reach for days.
        let unused = stream.shards.iter().map(|shard| shard.id.0.saturating_add(1)).max().unwrap_or(0);
        first_shard_id(ShardId(unused), now)
    }

    /// All records of a restored stream are in its shards: creates the successors that take new records.
    pub(super) fn end_loading(
        &mut self,
        name: &StreamName,
        id: StreamId,
        offset_gap: Option<u64>,
        placement: &[Vec<NodeId>],
        now: UnixMillis,
    ) -> Outcome {
        let stream = self.observed_stream(name, id)?;
        let Some(loading) = stream.loading.clone() else {
            let deleted = stream.status == StreamStatus::Deleting;
            return if deleted { Err(wrong_status(stream, "CREATING")) } else { Ok(Applied::Unchanged) };
        };
        let mut leaves = stream.leaves();
        leaves.sort_by_key(|shard| shard.range.start());
        self.check_placement(placement, leaves.len(), stream.replication)?;
        let at = leaves.iter().map(|shard| shard.opened_at).fold(now, UnixMillis::max);
        let first_shard = self.first_own_shard(stream, now);
        let continued = Stream { next_shard: first_shard, ..Stream::clone(stream) };
        let successors = successors(&continued, &leaves, placement, self.next_group, offset_gap, |_| at);
        self.next_group = GroupId(self.next_group.0 + successors.len() as u64);
        let stream = self.stream_mut(name)?;
        stream.next_shard = ShardId(first_shard.0 + successors.len() as u32);
        // A shard that was open may have had more records than the backup contains, so it ends at the last number
        // that it could have given.
        let closing = |shard: &Shard| {
            let open = || ShardClosing { ending: SequenceNumber::shard_end(shard.created_at, shard.id), at };
            loading.closed.get(&shard.id).copied().unwrap_or_else(open)
        };
        let closed_now = stream.shards.iter().map(|shard| {
            let ShardClosing { ending, at } = closing(shard);
            Shard { state: ShardState::Closed { ending, at }, ..shard.clone() }
        });
        let changed: Vec<Arc<Shard>> = closed_now.chain(successors).map(Arc::new).collect();
        stream.shards.edit(|by_id| by_id.extend(changed.into_iter().map(|shard| (shard.id, shard))));
        stream.consumers = loading.consumers.into_iter().map(|consumer| (consumer.name.clone(), consumer)).collect();
        stream.groups = loading.groups;
        stream.loading = None;
        self.rebind(name);
        // Only the successors accept records, and their replicas never see an earlier key.
        self.stream_mut(name)?.encryption.is_changing = false;
        Ok(Applied::Changed)
    }
}

impl StreamDefinition {
    /// The stream while it waits for its records, with the node and the group of each shard.
    pub(super) fn loading(
        &self,
        id: StreamId,
        source: &str,
        places: impl Iterator<Item = (Vec<NodeId>, GroupId)>,
        groups: BTreeMap<String, ConsumerGroup>,
    ) -> Stream {
        let shards =
            self.shards.iter().zip(places).map(|(shard, (members, group))| loading_shard(shard, members, group));
        let closed = self.shards.iter().filter_map(|shard| Some((shard.id, shard.closed?))).collect();
        let loading = Loading { source: source.to_owned(), consumers: self.consumers.clone(), groups, closed };
        let mut stream = self.as_stream();
        // The old cluster may have split shards after the backup.
        stream.skip_shard_ids();
        stream.shards.edit(|by_id| by_id.extend(shards.map(|shard| (shard.id, Arc::new(shard)))));
        Stream { id, status: StreamStatus::Creating, consumers: BTreeMap::new(), loading: Some(loading), ..stream }
    }
}

/// Checks what the catalog relies on: a definition comes from a file.
pub(super) fn check_definition(definition: &StreamDefinition) -> Result<(), Refusal> {
    let refuse = |problem: &str| Err(Refusal::Definition { problem: problem.to_owned() });
    let ids: BTreeSet<ShardId> = definition.shards.iter().map(|shard| shard.id).collect();
    if ids.len() != definition.shards.len() || ids.last().is_some_and(|last| last.0 > SHARD_IDS_END) {
        return refuse("its shard ids are duplicated or out of range");
    }
    let leaves: BTreeSet<ShardId> = definition.leaves().map(|shard| shard.id).collect();
    if definition.shards.iter().any(|shard| shard.closed.is_none() != leaves.contains(&shard.id)) {
        return refuse("an open shard has children, or a closed shard has none");
    }
    let encryption = &definition.encryption;
    if encryption.retired.len() > RETIRED_KEYS_MAX
        || encryption.epoch > KEY_EPOCHS_END
        || encryption.is_used() && encryption.epoch == 0
    {
        return refuse("its list of encryption keys is invalid");
    }
    check_saved(&definition.groups)?;
    let as_it_was = definition.as_stream();
    invariants::check_stream(&as_it_was).map_err(|broken| Refusal::Definition { problem: broken.to_string() })
}

/// A shard that waits for its records. Clients do not see it.
fn loading_shard(shard: &ShardDefinition, members: Vec<NodeId>, group: GroupId) -> Shard {
    Shard { group, replicas: members.clone(), initial_members: members, state: ShardState::Opening, ..shard.as_shard() }
}
