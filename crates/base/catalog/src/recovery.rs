//! Continues the shards that have lost the majority of their replicas for good, at an operator's request.
//!
//! ```text
//!   surviving logs ──► a plan ──► one change of the catalog ──► the most complete replica continues alone
//!                                                                  │ if records may be lost
//!                                                                  └─► it is sealed, and a child replaces it
//! ```
//! The same steps serve a cluster whose controller survives and one whose controller is recovered too.
//!
//! The lost nodes may have acknowledged records that no survivor has. If the shard accepted new records, it would give them
//! the sequence numbers and offsets of those. So it is sealed first, and is then replaced like a shard that a
//! [rollback] has made stale. A shard without any replica continues with an empty log, so that the
//! lineage of its stream stays complete.
//!
//! Holds: no record is deleted. A surviving replica stays a replica of its shard, or is [set aside](SetAsideReplica).

pub(crate) mod plan;

use serde::{Deserialize, Serialize};
use thalweg_types::{GroupId, NodeId, StreamId, UnixMillis};

use crate::{
    Catalog, Command, EventKind, Observations, ReshardPhase, Shard, ShardState, Stream, StreamStatus, rollback,
};

/// More revisions, groups, streams and reshards than the lost nodes can have created without the survivors.
pub(crate) const IDS_SKIPPED: u64 = 1 << 20;

/// How long no record expires after the controller is recovered, so that an operator can repeat a lost increase of a
/// retention. A stream with the shortest retention grows by a quarter meanwhile.
pub const EXPIRY_PAUSE_HOURS: u64 = 6;

/// A step of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryChange {
    /// Carries out a plan that an operator has confirmed.
    Recover(RecoveryPlan),
    /// The log of this open shard is sealed, by a reshard that a recovered catalog does not know.
    NoteSealed(GroupId),
    /// Lets the nodes delete the replicas that are set aside.
    DiscardSetAside,
}

/// What a recovery changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// The nodes that can never rejoin with their data.
    pub lost_nodes: Vec<NodeId>,
    /// A Raft term above those of the survivors and of the lost nodes.
    pub term: u64,
    /// The shards that cannot elect a leader.
    pub shards: Vec<ShardRecovery>,
    /// The surviving replicas that no shard can use.
    pub set_aside: Vec<SetAsideReplica>,
}

/// How one shard continues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRecovery {
    /// The shard's group.
    pub group: GroupId,
    /// The shard's state when the plan was made. The plan is refused if the shard has changed since.
    pub state: ShardState,
    /// The same for its placement.
    pub placement: u64,
    /// The nodes that keep a replica. The group continues with the log of the first one.
    pub hosts: Vec<NodeId>,
    /// Which acknowledged records that log may lack.
    pub loss: ShardLoss,
}

/// Which acknowledged records a recovered shard may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardLoss {
    /// The surviving replicas prove that none is missing.
    None,
    /// Those after the end of its most complete replica.
    Recent,
    /// No replica has survived.
    All,
}

/// A replica that stays on its node's disk, closed, until an operator discards it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SetAsideReplica {
    /// Its node.
    pub node: NodeId,
    /// Its group.
    pub group: GroupId,
}

impl RecoveryPlan {
    pub(crate) fn may_lose_records(&self) -> bool {
        self.shards.iter().any(|shard| shard.loss != ShardLoss::None)
    }

    /// The groups of the shards with this loss.
    pub fn groups_with(&self, loss: ShardLoss) -> impl Iterator<Item = GroupId> {
        self.shards.iter().filter(move |shard| shard.loss == loss).map(|shard| shard.group)
    }
}

impl RecoveryChange {
    pub(crate) fn event(&self, before: &Catalog) -> Option<EventKind> {
        match self {
            RecoveryChange::Recover(plan) => Some(EventKind::ShardsRecovered {
                lost_nodes: plan.lost_nodes.clone(),
                shards: plan.shards.len() as u32,
                shards_lost: plan.groups_with(ShardLoss::All).count() as u32,
                shards_uncertain: plan.groups_with(ShardLoss::Recent).count() as u32,
            }),
            RecoveryChange::NoteSealed(group) => {
                let (stream, shard) = before.shard_of_group(*group)?;
                Some(EventKind::SealedShardFound { stream: stream.name.clone(), shard: shard.id })
            }
            RecoveryChange::DiscardSetAside => {
                Some(EventKind::SetAsideDiscarded { replicas: before.set_aside.len() as u32 })
            }
        }
    }
}

impl Stream {
    /// Whether a recovery looks after its shards. An unfinished restore has its records in the backup, and can begin again.
    pub fn is_recoverable(&self) -> bool {
        self.status != StreamStatus::Deleting && self.loading.is_none()
    }
}

impl Catalog {
    /// The replicas that recoveries have set aside, by node and group.
    pub fn set_aside(&self) -> impl Iterator<Item = SetAsideReplica> {
        self.set_aside.iter().copied()
    }

    /// Whether a recovery has set this node's replica of a group aside.
    pub fn is_set_aside(&self, node: NodeId, group: GroupId) -> bool {
        self.set_aside.contains(&SetAsideReplica { node, group })
    }

    /// Whether nodes that a recovery has given up may have created a stream with this id.
    pub fn may_have_lost_stream(&self, id: StreamId) -> bool {
        let mut firsts = self.cluster.iter().flat_map(|it| &it.former).filter_map(|it| it.first_unknown_stream);
        firsts.any(|first| (first.0..first.0 + IDS_SKIPPED).contains(&id.0))
    }

    /// Whether no reshard of this catalog has asked for the seal of a shard that clients may write to.
    pub(crate) fn expects_no_seal(&self, stream: &Stream, shard: &Shard) -> bool {
        let reshard = self.reshard_of(stream, shard.id).and_then(|id| self.reshard(id));
        shard.state == ShardState::Open
            && !shard.is_sealed_by_recovery
            && stream.status != StreamStatus::Deleting
            && reshard.is_none_or(|reshard| reshard.phase == ReshardPhase::Opening)
    }
}

/// The commands that replace the open shards of a stream that can accept no more records. `seed` varies the placement.
pub fn next_commands(
    catalog: &Catalog,
    stream: &Stream,
    observed: &Observations,
    seed: u64,
    now: UnixMillis,
) -> Vec<Command> {
    let is_sealed = |shard: &&Shard| observed.get(&shard.group).is_some_and(|group| group.sealed_at.is_some());
    let unexpected = stream.open_shards().filter(is_sealed).filter(|shard| catalog.expects_no_seal(stream, shard));
    let noted =
        unexpected.map(|shard| Command::ChangeRecovery { change: RecoveryChange::NoteSealed(shard.group), now });
    let stale = stream.open_shards().filter(|shard| shard.is_sealed_by_recovery).map(|shard| (stream, shard));
    noted.chain(rollback::replacements(catalog, stale, seed, now)).collect()
}
