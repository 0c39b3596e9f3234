//! The replicas that a node has to run, derived from the catalog.
//!
//! A node compares this list with the replicas it runs. It opens the missing ones, and deletes each
//! replica that is not listed, including its data. While a shard moves, its previous replicas stay
//! listed until the group has its new voters.
//!
//! [`desired_changes`] returns the difference between two revisions. Its cost depends on what changed in the
//! catalog, and not on what the catalog holds.
//!
//! Holds: a group may only be initialised while `bootstrap` is set. A node that left a group and returns
//! to it has lost its votes, so initialising the group again could elect a second leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{
    GroupId, HashRange, KeyVersion, NodeId, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis,
};

use crate::changed;
use crate::streams::shards::ById;
use crate::streams::stream::{expired_until, expiry_time};
use crate::{
    Catalog, CompactionPolicy, Durability, LostObject, ReshardId, RetentionGrace, RetentionHold, Shard, ShardState,
    SizeLimit, Stream, StreamStatus, TopicShard,
};

/// One replica that a node has to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSpec {
    /// The shard's Raft group.
    pub group: GroupId,
    /// The incarnation of the stream.
    pub stream_id: StreamId,
    /// The stream's name.
    pub stream: StreamName,
    /// The shard.
    pub shard: ShardId,
    /// The hash keys whose records belong to the shard.
    pub range: HashRange,
    /// The top field of its sequence numbers.
    pub created_at: UnixMillis,
    /// The members with which the group is initialised while `bootstrap` is set.
    pub initial_members: Vec<NodeId>,
    /// Whether an empty replica may initialise the group. Otherwise it waits until the group adds it.
    pub bootstrap: bool,
    /// Whether the records of a backup are being written into its log. Until they are there, its group is not opened.
    pub loading: bool,
    /// The wanted voters. The group's leader changes the membership accordingly.
    pub replicas: Vec<NodeId>,
    /// Whether the controller knows that the group has these voters.
    pub settled: bool,
    /// The number of the shard's placement; later ones have higher numbers.
    pub placement: u64,
    /// The node that leads the group if nothing prevents it.
    pub preferred_leader: Option<NodeId>,
    /// Whether clients may write.
    pub writable: bool,
    /// The reshard for which the leader has to seal the log, so that no entry follows.
    pub seal: Option<ReshardId>,
    /// Whether a recovery has asked for the seal. No append may precede it, unlike the seal of a reshard.
    pub is_sealed_by_recovery: bool,
    /// Set while a recovery continues the group with one replica.
    pub continuation: Option<Continuation>,
    /// Whether a reshard has closed the shard, so that it is read only.
    pub closed: bool,
    /// The shards that took over its range, once it is closed.
    pub children: Vec<ShardId>,
    /// Its highest sequence number, once it is closed.
    pub ending: Option<SequenceNumber>,
    /// How long records stay readable.
    pub retention_hours: u32,
    /// Records older than this are deleted, even if the current retention would keep them.
    pub trimmed_until: UnixMillis,
    /// Records older than this are deleted, even if a job holds them.
    pub dropped_until: Option<UnixMillis>,
    /// See [`Stream::expiry_resumes_at`].
    pub expiry_resumes_at: Option<UnixMillis>,
    /// Set after the retention of a tiered stream was lowered.
    pub retention_grace: Option<RetentionGrace>,
    /// The abandoned objects of the shard, by log index. Readers skip them.
    pub gaps: Vec<LostObject>,
    /// How many bytes all shards of the stream may hold together.
    pub size_limit: Option<SizeLimit>,
    /// The jobs for which retention waits.
    pub holds: Vec<RetentionHold>,
    /// When a write is acknowledged.
    pub durability: Durability,
    /// Largest record, data and partition key together.
    pub record_bytes_max: u32,
    /// Its partitions, if the stream is a topic.
    pub topic: Option<TopicShard>,
    /// Set if the stream is a compacted topic.
    pub compaction: Option<CompactionPolicy>,
    /// The key with which the leader encrypts new batches.
    pub encryption_key: Option<KeyVersion>,
    /// Rises with each change of that key. It is 0 for a stream that was never encrypted.
    pub key_epoch: u64,
}

/// The replica that becomes the only voter of a group that has lost its majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Continuation {
    /// Its node.
    pub node: NodeId,
    /// The Raft term in which it continues.
    pub term: u64,
}

impl ReplicaSpec {
    /// Records that arrived before this time are past retention.
    pub fn expired_until(&self, now: UnixMillis) -> UnixMillis {
        expired_until(self.retention_hours, self.trimmed_until, expiry_time(self.expiry_resumes_at, now))
    }

    /// The grace period of a lower retention, unless it has ended.
    pub fn running_grace(&self, now: UnixMillis) -> Option<RetentionGrace> {
        self.retention_grace.filter(|grace| grace.runs_at(now))
    }

    /// Records that arrived before this time have expired, and no change of the retention brings them back.
    pub fn deletable_until(&self, now: UnixMillis) -> UnixMillis {
        let hours = self.running_grace(now).map_or(self.retention_hours, |grace| grace.previous_hours);
        expired_until(hours, self.trimmed_until, expiry_time(self.expiry_resumes_at, now))
    }

    /// The abandoned object that had this log index.
    pub fn gap_at(&self, index: u64) -> Option<&LostObject> {
        self.gaps.iter().find(|gap| gap.indexes().contains(&index))
    }

    /// The first log index from `index` on that is in no gap.
    pub fn after_gaps(&self, index: u64) -> u64 {
        self.gaps.iter().fold(index, |index, gap| if gap.indexes().contains(&index) { gap.next_index } else { index })
    }
}

/// All replicas that `node` has to run, by stream and shard.
pub fn desired_replicas(catalog: &Catalog, node: NodeId) -> Vec<ReplicaSpec> {
    let kept = catalog.shards().filter(|(stream, _)| stream.status != StreamStatus::Deleting);
    let mine = kept.filter(|(_, shard)| shard.hosts().any(|host| host == node));
    mine.map(|(stream, shard)| ReplicaSpec::of(catalog, stream, shard)).collect()
}

/// The replicas that `node` has to run by `after` and not by `before`, by group; `None` for replicas that it has
/// to delete. Some of the replicas may be the same in both.
pub fn desired_changes(before: &Catalog, after: &Catalog, node: NodeId) -> BTreeMap<GroupId, Option<ReplicaSpec>> {
    let (mut changes, none) = (BTreeMap::new(), ById::new());
    let is_kept = |stream: &&Arc<Stream>| stream.status != StreamStatus::Deleting;
    let runs_here = |shard: &&Shard| shard.hosts().any(|host| host == node);
    for (_, old, new) in changed(before.streams.by_name(), after.streams.by_name()) {
        let (old, new) = (old.filter(is_kept), new.filter(is_kept));
        let shards = |stream: Option<&Arc<Stream>>| stream.map_or(none.clone(), |stream| stream.shards.by_id().clone());
        let (known, wanted) = (shards(old), shards(new));
        let gone: Vec<&Shard> = changed(&known, &wanted).filter_map(|(_, shard, _)| shard.map(AsRef::as_ref)).collect();
        changes.extend(gone.iter().copied().filter(runs_here).map(|shard| (shard.group, None)));
        let Some(stream) = new else { continue };
        // Some settings of the stream are part of the specs of all its shards.
        let alike = old.is_some_and(|old| common_terms(old) == common_terms(stream));
        let news: Vec<&Shard> = match alike {
            true => changed(&known, &wanted).filter_map(|(_, _, shard)| shard.map(AsRef::as_ref)).collect(),
            false => stream.shards.iter().collect(),
        };
        // The spec of a closed parent lists its children, so it changes with them.
        let parents = news.iter().chain(&gone).flat_map(|shard| &shard.parents).filter_map(|id| stream.shards.get(*id));
        let told = news.iter().copied().chain(parents).filter(runs_here);
        changes.extend(told.map(|shard| (shard.group, Some(ReplicaSpec::of(after, stream, shard)))));
    }
    changes
}

/// What the specs of all replicas of a stream have in common.
fn common_terms(stream: &Stream) -> impl PartialEq {
    let (loading, holds) = (stream.loading.is_some(), stream.holds());
    (
        holds,
        stream.id,
        stream.retention_hours,
        stream.trimmed_until,
        (stream.dropped_until, stream.expiry_resumes_at),
        stream.tiering.clone(),
        stream.settings.size_limit,
        stream.settings.compaction(),
        stream.durability,
        stream.record_bytes_max,
        loading,
        (stream.encryption.key.clone(), stream.encryption.epoch),
    )
}

impl ReplicaSpec {
    /// The replica of this shard, as every host of the shard has to run it.
    pub fn of(catalog: &Catalog, stream: &Stream, shard: &Shard) -> ReplicaSpec {
        let is_closed = shard.closed_at().is_some();
        // An open shard has no visible children, and looking for them would walk over all later shards.
        let children = if is_closed { stream.children_of(shard.id) } else { Vec::new() };
        // A recovery below feature level 7 closed its shards at once, and their logs need a last entry too.
        let is_sealed_by_recovery =
            (shard.is_sealed_by_recovery && shard.is_visible()) || (shard.recovered_on.is_some() && is_closed);
        let after_loss = is_sealed_by_recovery.then_some(ReshardId(0));
        let continuation = shard.recovered_on.map(|node| Continuation { node, term: shard.recovery_term });
        ReplicaSpec {
            group: shard.group,
            stream_id: stream.id,
            stream: stream.name.clone(),
            shard: shard.id,
            range: shard.range,
            created_at: shard.created_at,
            initial_members: shard.initial_members.clone(),
            bootstrap: shard.state == ShardState::Opening && stream.loading.is_none() && shard.placement == 0,
            loading: stream.loading.is_some(),
            replicas: shard.replicas.clone(),
            settled: shard.settled,
            placement: shard.placement,
            preferred_leader: shard.preferred_leader(),
            writable: shard.is_open() && !stream.name.is_internal() && !is_sealed_by_recovery,
            seal: catalog.reshard_of(stream, shard.id).filter(|_| shard.state == ShardState::Sealing).or(after_loss),
            is_sealed_by_recovery,
            continuation: continuation.filter(|continuation| continuation.term > 0),
            closed: is_closed,
            children: children.into_iter().map(|child| child.id).collect(),
            ending: shard.ending(),
            retention_hours: stream.retention_hours,
            trimmed_until: stream.trimmed_until,
            dropped_until: stream.dropped_until,
            expiry_resumes_at: stream.expiry_resumes_at,
            retention_grace: stream.tiering.grace,
            gaps: stream.tiering.gaps(shard.id).cloned().collect(),
            size_limit: stream.settings.size_limit,
            holds: stream.holds(),
            durability: stream.durability,
            record_bytes_max: stream.record_bytes_max,
            topic: stream.topic_shard(shard),
            compaction: stream.settings.compaction(),
            encryption_key: stream.encryption.key.clone(),
            key_epoch: stream.encryption.epoch,
        }
    }
}
