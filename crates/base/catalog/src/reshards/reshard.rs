//! Splits and merges, as a workflow that any leader of the controller can continue.
//!
//! ```text
//!  PlanReshard ─► Opening ── parents and children ─► SealParents ─► Sealing ── last sequence number
//!                    │       can accept records                        │        of every parent known
//!                AbortReshard (a shard lost its majority)        FlipReshard: parents Closed,
//!                                                                children Open, in one change
//! ```
//! The whole state is in the catalog, and [`next_step`] compares it with what is observed. Proposing a
//! step twice is harmless: the second command is refused or changes nothing.

use std::fmt;

use serde::{Deserialize, Serialize};
use thalweg_types::{GroupId, NodeId, SequenceNumber, ShardId, StreamName, UnixMillis};

use crate::streams::topic;
use crate::{Catalog, Command, Observations, Observed, ReshardCause, ReshardKind, Shard, Step, Stream};

/// Identifies one split or merge; never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReshardId(pub u64);

impl fmt::Display for ReshardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "reshard {}", self.0)
    }
}

/// A running split or merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reshard {
    /// Its id.
    pub id: ReshardId,
    /// The stream of its shards.
    pub stream: StreamName,
    /// The split or merge.
    pub kind: ReshardKind,
    /// What requested it.
    pub cause: ReshardCause,
    /// The shards it closes, by rising range.
    pub parents: Vec<ShardId>,
    /// The shards it opens, by rising range.
    pub children: Vec<ShardId>,
    /// Its phase.
    pub phase: ReshardPhase,
    /// When it started.
    pub planned_at: UnixMillis,
}

/// The phase of a reshard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReshardPhase {
    /// The children's groups are being started, and the parents accept records. The reshard can still be
    /// aborted.
    Opening,
    /// The parents' leaders seal their logs. The reshard can no longer be aborted.
    Sealing,
}

impl Reshard {
    /// Whether it closes or opens this shard.
    pub fn touches(&self, shard: ShardId) -> bool {
        self.parents.contains(&shard) || self.children.contains(&shard)
    }
}

/// The next step of a running reshard. While it is in phase Opening, the caller must leave out of
/// `observed` the groups whose leaders have lost their majority: such a leader still reports that it
/// leads and seems able to accept records.
pub fn next_step(catalog: &Catalog, reshard: &Reshard, observed: &Observations, now: UnixMillis) -> Step {
    match reshard.phase {
        ReshardPhase::Opening => prepare(catalog, reshard, observed),
        ReshardPhase::Sealing => seal_parents(catalog, reshard, observed, now),
    }
}

/// Waits for the parents as well as for the children. A parent without a majority can never be sealed,
/// and meanwhile the other parent, already sealed, would accept no records.
fn prepare(catalog: &Catalog, reshard: &Reshard, observed: &Observations) -> Step {
    let mut shards = shards_of(catalog, reshard, &reshard.parents);
    shards.extend(shards_of(catalog, reshard, &reshard.children));
    let waiting = groups_not_serving(shards.iter().copied(), observed);
    if waiting.is_empty() {
        return Step::Propose(Command::SealParents { reshard: reshard.id });
    }
    let lost = shards.iter().any(|shard| waiting.contains(&shard.group) && !majority_lives(catalog, shard));
    if lost { Step::Propose(Command::AbortReshard { reshard: reshard.id }) } else { Step::Wait(waiting) }
}

fn seal_parents(catalog: &Catalog, reshard: &Reshard, observed: &Observations, now: UnixMillis) -> Step {
    let parents = shards_of(catalog, reshard, &reshard.parents);
    let sealed_at = |shard: &Shard| observed.get(&shard.group).and_then(|group| group.sealed_at);
    let endings: Vec<(ShardId, SequenceNumber)> =
        parents.iter().filter_map(|shard| Some((shard.id, sealed_at(shard)?))).collect();
    if endings.len() == reshard.parents.len() {
        let children = shards_of(catalog, reshard, &reshard.children).into_iter();
        let inheritance =
            catalog.stream(&reshard.stream).and_then(|stream| topic::inheritance(stream, children, observed));
        return inheritance.unwrap_or(Step::Propose(Command::FlipReshard { reshard: reshard.id, endings, now }));
    }
    Step::Wait(parents.iter().filter(|shard| sealed_at(shard).is_none()).map(|shard| shard.group).collect())
}

fn shards_of<'c>(catalog: &'c Catalog, reshard: &Reshard, ids: &[ShardId]) -> Vec<&'c Shard> {
    ids.iter().filter_map(|id| catalog.shard(&reshard.stream, *id)).collect()
}

/// Groups that cannot accept records yet.
pub(crate) fn groups_not_serving<'s>(shards: impl Iterator<Item = &'s Shard>, observed: &Observations) -> Vec<GroupId> {
    let serves = |shard: &Shard| observed.get(&shard.group).is_some_and(Observed::can_serve);
    shards.filter(|shard| !serves(shard)).map(|shard| shard.group).collect()
}

/// Whether a split or merge of this shard can start and complete.
pub(crate) fn can_begin(catalog: &Catalog, stream: &Stream, shard: &Shard) -> bool {
    is_available(catalog, stream, shard) && !catalog.is_stale(stream, shard)
}

/// Whether no reshard uses the shard, and it has not lost its majority.
pub(crate) fn is_available(catalog: &Catalog, stream: &Stream, shard: &Shard) -> bool {
    catalog.reshard_of(stream, shard.id).is_none() && majority_lives(catalog, shard)
}

/// Whether enough replicas of the shard are alive to elect a leader. Until a move is settled, the
/// previous replicas may still be the voters, so they count as well. If in doubt the result is false,
/// because an aborted reshard can be tried again.
fn majority_lives(catalog: &Catalog, shard: &Shard) -> bool {
    let alive = |node: &NodeId| catalog.node(*node).is_some_and(|node| node.is_alive());
    shard.hosts().filter(alive).count() > shard.hosts().count() / 2
}
