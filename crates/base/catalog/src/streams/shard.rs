//! One shard: a hash key range, its replicas and its position in the stream's lineage.
//!
//! ```text
//!   Opening ───────► Open ──────► Sealing ──────► Closed ──(retention passed)──► deleted
//!   groups elect     written      parent of a     read only
//!   (invisible)                   running reshard
//! ```
//! Clients see Open and Sealing as *open*. A parent stays open until the single command that closes it
//! and opens its children, so the open ranges tile the hash space at every revision.

use serde::{Deserialize, Serialize};
use thalweg_types::{GroupId, HashRange, NodeId, SequenceNumber, ShardId, UnixMillis};

use crate::ShardOffsets;

/// A shard as the catalog holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// Its id in the stream; later shards have higher ids.
    pub id: ShardId,
    /// Its Raft group, which is never reused.
    pub group: GroupId,
    /// The hash keys whose records belong to this shard.
    pub range: HashRange,
    /// Empty, or the parent, or the parent and the adjacent parent. These may have been deleted already.
    pub parents: Vec<ShardId>,
    /// Its state.
    pub state: ShardState,
    /// Nodes that should vote in its group; the first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// Nodes that voted before the last change of the replicas. They serve until the new set is in place.
    pub previous: Vec<NodeId>,
    /// Whether the group is known to have the wanted voters.
    pub settled: bool,
    /// The revision of the catalog that last changed the wanted voters; 0 while these are the founders
    /// of the group. It is written to the group's log, so that no leader returns to an older placement.
    #[serde(default)]
    pub placement: u64,
    /// The node whose replica alone continues the group after a recovery. Set until the group has its voters again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered_on: Option<NodeId>,
    /// The Raft term in which that replica continues; 0 after a recovery below feature level 7.
    #[serde(default, skip_serializing_if = "crate::jobs::is_zero")]
    pub recovery_term: u64,
    /// Whether it accepts no more records, because lost ones may have had its next sequence numbers or offsets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sealed_by_recovery: bool,
    /// The members with which the group was initialised; never changes.
    pub initial_members: Vec<NodeId>,
    /// A whole second, later than its parents'. It is the top field of its sequence numbers.
    pub created_at: UnixMillis,
    /// When clients could first write to it; has no meaning while Opening.
    pub opened_at: UnixMillis,
    /// Where it begins to count, in a topic.
    #[serde(default, skip_serializing_if = "ShardOffsets::is_default")]
    pub offsets: ShardOffsets,
}

/// The state of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardState {
    /// Its group is being started; clients do not see it.
    Opening,
    /// It accepts records.
    Open,
    /// Open to clients. Its leader has to seal the log, because a running reshard needs its last
    /// sequence number.
    Sealing,
    /// It accepts no records, and stays readable until retention has passed.
    Closed {
        /// The highest sequence number it can hold.
        ending: SequenceNumber,
        /// When its children replaced it.
        at: UnixMillis,
    },
}

impl Shard {
    /// Whether clients may write to it.
    pub fn is_open(&self) -> bool {
        matches!(self.state, ShardState::Open | ShardState::Sealing)
    }

    /// Whether clients may see it.
    pub fn is_visible(&self) -> bool {
        self.state != ShardState::Opening
    }

    /// A sequence number below all its records and above all records of its parents.
    pub fn starting(&self) -> SequenceNumber {
        SequenceNumber::shard_start(self.created_at, self.id)
    }

    /// The highest sequence number it can hold, once it is closed.
    pub fn ending(&self) -> Option<SequenceNumber> {
        match self.state {
            ShardState::Closed { ending, .. } => Some(ending),
            _ => None,
        }
    }

    /// When its children replaced it, once it is closed.
    pub fn closed_at(&self) -> Option<UnixMillis> {
        match self.state {
            ShardState::Closed { at, .. } => Some(at),
            _ => None,
        }
    }

    /// The parent. After a merge, the one with the lower range.
    pub fn parent(&self) -> Option<ShardId> {
        self.parents.first().copied()
    }

    /// The upper of a merge's two parents.
    pub fn adjacent_parent(&self) -> Option<ShardId> {
        self.parents.get(1).copied()
    }

    /// The node that leads its group if nothing prevents it.
    pub fn preferred_leader(&self) -> Option<NodeId> {
        self.replicas.first().copied()
    }

    /// Every node that has to run a replica: the wanted ones and those not yet released.
    pub fn hosts(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.replicas.iter().chain(&self.previous).copied()
    }

    /// Whether the nodes that are up can form a quorum. While the shard moves, the catalog does not know who votes, so a
    /// majority of the wanted replicas or of the leaving ones suffices.
    pub fn has_quorum(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        let is_majority = |nodes: &[NodeId]| 2 * nodes.iter().filter(|node| is_up(**node)).count() > nodes.len();
        is_majority(&self.replicas) || is_majority(&self.previous)
    }

    /// Whether clients could write to it at `time`.
    pub fn was_open_at(&self, time: UnixMillis) -> bool {
        self.is_visible() && self.opened_at <= time && self.closed_at().is_none_or(|closed| closed > time)
    }

    /// Whether it is open, or was closed at `time` or later.
    pub(crate) fn was_open_since(&self, time: UnixMillis) -> bool {
        self.closed_at().is_none_or(|closed| closed >= time)
    }

    /// Whether it may have a record that arrived at `time` or later. The controller's clock has given the time of closing,
    /// and the clock of the shard's leader may have been ahead of it.
    pub(crate) fn may_have_records_since(&self, time: UnixMillis) -> bool {
        let last = self.ending().filter(|ending| *ending != SequenceNumber::shard_end(self.created_at, self.id));
        self.was_open_since(time) || last.is_some_and(|last| last.record_secs() >= time.secs())
    }
}
