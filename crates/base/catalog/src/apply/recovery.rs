//! The catalog with which the survivors continue after a majority of the nodes is lost for good.
//!
//! ```text
//!   a shard whose replicas                 becomes
//!   survive in their majority              what it was
//!   survive in a minority                  closed: it keeps the records of its most complete replica, and a new
//!                                          shard takes its range
//!   are all lost                           deleted; a new shard takes its range
//! ```
//! The lost nodes may have acknowledged records that no survivor has. If a shard went on after such a loss, it
//! would give their sequence numbers to other records. So it takes no record any more. The numbers of the shard
//! that takes its range begin with its creation time, and are above all that the old one can have given.
//!
//! Holds: this is no command, because there is no group that could agree on one. Ids that the lost nodes may have
//! given out since are skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{GroupId, NodeId, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};

use super::reshards::successors;
use crate::history_ids::first_shard_id;
use crate::revisions::summary::Summary;
use crate::{
    Catalog, FeatureLevel, FormerCluster, Node, NodeChange, NodeState, Refusal, Reshard, ReshardId, ReshardPhase,
    Shard, ShardOffsets, ShardState, Stream, StreamStatus, placement,
};

/// More revisions, groups, streams and reshards than the lost nodes can have created without the survivors.
const IDS_SKIPPED: u64 = 1 << 20;

/// What is left of a cluster.
#[derive(Clone, Debug)]
pub struct Survivors {
    /// The id under which the cluster continues, so that a lost node that returns is recognised.
    pub cluster_id: String,
    /// The node that becomes the only voter of the controller.
    pub founder: NodeId,
    /// All surviving nodes.
    pub nodes: BTreeSet<NodeId>,
    /// The survivors that have a replica of a group, the one with the most complete log first.
    pub holders: BTreeMap<GroupId, Vec<NodeId>>,
    /// Those of them whose replica is fenced, so that it helps to elect no leader.
    pub fenced: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The founder's clock.
    pub now: UnixMillis,
}

impl Survivors {
    /// The nodes of `catalog` that are not among the survivors, without removed ones.
    pub fn lost_nodes(&self, catalog: &Catalog) -> Vec<NodeId> {
        let lost = |node: &&Node| node.state != NodeState::Removed && !self.nodes.contains(&node.id);
        catalog.nodes().filter(lost).map(|node| node.id).collect()
    }
}

/// What a recovery gives up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Shards without a surviving replica: their records are lost.
    pub lost: Vec<(StreamName, ShardId)>,
    /// Shards that lost the majority of their replicas, or in which most are fenced: their newest records may be lost.
    pub uncertain: Vec<(StreamName, ShardId)>,
}

impl Catalog {
    /// The catalog with which the survivors continue, and what is lost.
    pub fn recovered(&self, survivors: &Survivors) -> Result<(Catalog, Losses), Refusal> {
        let (mut next, mut losses) = (self.clone(), Losses::default());
        next.skip_ids();
        next.feature_level = next.feature_level.max(FeatureLevel::NAMED_PEERS);
        next.controller_voters = vec![survivors.founder];
        if let Some(cluster) = &mut next.cluster {
            let id = std::mem::replace(&mut cluster.id, survivors.cluster_id.clone());
            cluster.former.push(FormerCluster { id, lost_nodes: survivors.lost_nodes(self) });
        }
        next.mark_lost_nodes(survivors);
        next.end_reshards(survivors.now)?;
        let names: Vec<StreamName> = next.streams.by_name().keys().cloned().collect();
        for name in &names {
            let has_clock_ids = next.feature_level >= FeatureLevel::OWNERSHIP;
            let stream = next.stream_mut(name)?;
            if has_clock_ids {
                stream.next_shard = first_shard_id(stream.next_shard, survivors.now);
            } else {
                stream.skip_shard_ids();
            }
        }
        next.summary = Summary::of(&next);
        for name in names {
            next.recover_stream(&name, survivors, &mut losses)?;
        }
        Ok((next, losses))
    }

    /// The shards whose groups continue with the replica of `node` alone.
    pub fn recovered_on(&self, node: NodeId) -> Vec<GroupId> {
        let is_here = |shard: &&Shard| shard.recovered_on == Some(node);
        self.shards().map(|(_, shard)| shard).filter(is_here).map(|shard| shard.group).collect()
    }

    fn skip_ids(&mut self) {
        self.revision += IDS_SKIPPED;
        self.next_stream = StreamId(self.next_stream.0 + IDS_SKIPPED);
        self.next_group = GroupId(self.next_group.0 + IDS_SKIPPED);
        self.next_reshard = ReshardId(self.next_reshard.0 + IDS_SKIPPED);
    }

    fn mark_lost_nodes(&mut self, survivors: &Survivors) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in ids {
            let survives = survivors.nodes.contains(&id);
            let change = if survives { NodeChange::MarkAlive } else { NodeChange::MarkDead };
            if let Some(node) = self.nodes.get_mut(&id) {
                node.state = node.state.after(change, survivors.now).unwrap_or(node.state);
            }
        }
    }

    /// Ends all splits and merges. The children of a reshard that was sealing its parents may have records already,
    /// because the lost nodes may have opened them.
    fn end_reshards(&mut self, now: UnixMillis) -> Result<(), Refusal> {
        for reshard in std::mem::take(&mut self.reshards).values() {
            let stream = self.stream_mut(&reshard.stream)?;
            match reshard.phase {
                ReshardPhase::Opening => {
                    stream.shards.edit(|by_id| reshard.children.iter().for_each(|child| drop(by_id.remove(child))));
                }
                ReshardPhase::Sealing => flip(stream, reshard, now),
            }
            stream.reshards.clear();
            stream.refresh_status();
        }
        Ok(())
    }

    fn recover_stream(&mut self, name: &StreamName, survivors: &Survivors, losses: &mut Losses) -> Result<(), Refusal> {
        let (before, stream) = (self.clone(), self.known_stream(name)?.clone());
        // An unfinished restore has its records in the backup, and can be begun again.
        if stream.status == StreamStatus::Deleting || stream.loading.is_some() {
            return Ok(());
        }
        let broken: Vec<Shard> = stream.shards.iter().filter(|shard| !survives(shard, survivors)).cloned().collect();
        if broken.is_empty() {
            return Ok(());
        }
        // Lease tables have no sequence numbers, so their shard stays open if a replica is left.
        let is_held = |shard: &Shard| survivors.holders.get(&shard.group).is_some_and(|holders| !holders.is_empty());
        let stays_open = |shard: &Shard| name.is_internal() && is_held(shard);
        let mut replaced: Vec<&Shard> =
            broken.iter().filter(|shard| shard.closed_at().is_none() && !stays_open(shard)).collect();
        replaced.sort_by_key(|shard| shard.range.start());
        let sets = placement::place(self, replaced.len(), stream.replication, stream.id.0);
        let at = |parent: &Shard| survivors.now.max(parent.opened_at);
        let successors = successors(&stream, &replaced, &sets, self.next_group, None, at);
        self.next_group = GroupId(self.next_group.0 + successors.len() as u64);
        let revision = self.revision;
        let stream = self.stream_mut(name)?;
        stream.next_shard = ShardId(stream.next_shard.0 + successors.len() as u32);
        stream.shards.edit(|by_id| {
            by_id.extend(successors.into_iter().map(|shard| (shard.id, Arc::new(shard))));
            for shard in &broken {
                let holders = survivors.holders.get(&shard.group).map_or(&[][..], Vec::as_slice);
                let place = (name.clone(), shard.id);
                match holders.first() {
                    Some(_) => {
                        losses.uncertain.push(place);
                        let closed = continued(shard, holders, revision, survivors.now);
                        let state = if stays_open(shard) { ShardState::Open } else { closed.state };
                        by_id.insert(shard.id, Arc::new(Shard { state, ..closed }));
                    }
                    None => {
                        losses.lost.extend(shard.is_visible().then_some(place));
                        by_id.remove(&shard.id);
                    }
                }
            }
        });
        // It opens again like a restored stream: when all its groups have a leader, and the closed ones are sealed.
        stream.scaling = None;
        stream.status = StreamStatus::Creating;
        self.summary = Summary::after(&before, self);
        Ok(())
    }
}

/// Whether the group can go on by itself. While its voters change, it may need a majority of the old ones or of the
/// new ones, and the catalog does not know of which.
fn survives(shard: &Shard, survivors: &Survivors) -> bool {
    let is_fenced = |host: &NodeId| survivors.fenced.get(&shard.group).is_some_and(|fenced| fenced.contains(host));
    let lost = shard.hosts().filter(|host| !survivors.nodes.contains(host) || is_fenced(host)).count();
    if shard.settled { lost * 2 < shard.replicas.len() } else { lost == 0 }
}

/// The shard, closed, with the most complete of its replicas as the only voter. The others follow it, unless they may
/// still have a majority of their own.
fn continued(shard: &Shard, holders: &[NodeId], placement: u64, now: UnixMillis) -> Shard {
    let closed = ShardState::Closed {
        ending: SequenceNumber::shard_end(shard.created_at, shard.id),
        at: now.max(shard.opened_at),
    };
    let wanted = |holder: &&NodeId| shard.replicas.contains(holder) || Some(*holder) == holders.first();
    let followers = if shard.settled { holders.len() } else { 1 };
    Shard {
        state: if shard.closed_at().is_some() { shard.state } else { closed },
        replicas: holders.iter().filter(wanted).take(followers).copied().collect(),
        previous: Vec::new(),
        settled: false,
        placement,
        recovered_on: holders.first().copied(),
        ..shard.clone()
    }
}

/// Closes the parents of a reshard and opens its children.
fn flip(stream: &mut Stream, reshard: &Reshard, now: UnixMillis) {
    let parents = reshard.parents.iter().filter_map(|id| stream.shards.get(*id));
    let at = parents.map(|parent| parent.opened_at).fold(now, UnixMillis::max);
    // The ends of the parents may not be known. The children go on from a floor, which is above any end.
    let child = reshard.children.first().and_then(|id| stream.shards.get(*id));
    let floor = child.map_or(0, |child| ShardOffsets::after_loss(stream, child.offsets.layout, at, None).floor);
    stream.shards.edit(|by_id| {
        for id in &reshard.parents {
            if let Some(shard) = by_id.get_mut(id).map(Arc::make_mut) {
                let ending = SequenceNumber::shard_end(shard.created_at, shard.id);
                shard.state = ShardState::Closed { ending, at };
            }
        }
        for id in &reshard.children {
            if let Some(shard) = by_id.get_mut(id).map(Arc::make_mut) {
                (shard.state, shard.opened_at) = (ShardState::Open, at);
                if shard.offsets.inherited.is_empty() {
                    shard.offsets.floor = floor;
                }
            }
        }
    });
}
