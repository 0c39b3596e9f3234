//! Decides which shards a recovery continues, from which replica, and what they may lack. Pure.
//!
//! The logs decide, and not the catalog: the voters of a group may have changed since the catalog that survived, and a
//! replica that the catalog lists may be empty or still catching up.
//!
//! Holds: a shard has [`ShardLoss::None`] only if every majority of its voters contains a surviving replica that has lost
//! nothing. The most complete log then has every committed entry, by the argument that makes Raft's elections safe. That
//! argument also needs the current catalog, because an earlier recovery may have continued the shard without the survivors.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{GroupId, NodeId};

use super::{RecoveryPlan, SetAsideReplica, ShardLoss, ShardRecovery};
use crate::{Catalog, Durability, Node, NodeState, Shard, ShardState, Stream};

/// More elections than the lost nodes can have held without the survivors.
const TERMS_SKIPPED: u64 = 1 << 20;

/// What the surviving nodes have.
#[derive(Clone, Debug, Default)]
pub struct Survivors {
    /// The nodes.
    pub nodes: BTreeSet<NodeId>,
    /// Their replicas of each group that have entries, the most complete log first.
    pub replicas: BTreeMap<GroupId, Vec<SurvivingReplica>>,
    /// The highest Raft term that any of them knows.
    pub term_max: u64,
}

/// One replica on a surviving node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingReplica {
    /// Its node.
    pub node: NodeId,
    /// Whether it has everything that it has acknowledged.
    pub integrity: LogIntegrity,
    /// The voters at the end of its log: one set, or two during a change. Empty if the log cannot be read.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The index up to which its log is trimmed.
    pub trimmed_index: u64,
}

/// Whether a replica has everything that it has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogIntegrity {
    /// It has.
    Intact,
    /// It cannot prove that.
    InDoubt,
    /// It has lost entries.
    Gap,
}

/// Whether the catalog from which a recovery starts is known to be the newest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Age {
    Current,
    Unknown,
}

/// The surviving replicas of one group, the most complete first.
#[derive(Clone, Copy)]
pub(crate) struct GroupSurvivors<'s>(&'s [SurvivingReplica]);

impl Survivors {
    pub(crate) fn of(&self, group: GroupId) -> GroupSurvivors<'_> {
        GroupSurvivors(self.replicas.get(&group).map_or(&[], Vec::as_slice))
    }

    /// A leader would overwrite a replica that is set aside, so such a replica is used only if its shard has no other.
    pub(crate) fn without_set_aside(&self, catalog: &Catalog) -> Survivors {
        let mut usable = self.clone();
        for (group, replicas) in &mut usable.replicas {
            let is_usable = |replica: &SurvivingReplica| !catalog.is_set_aside(replica.node, *group);
            if replicas.iter().any(is_usable) {
                replicas.retain(is_usable);
            }
        }
        usable
    }

    /// The node that keeps the empty log of a shard without a surviving replica.
    fn any_node(&self, catalog: &Catalog, group: GroupId) -> Option<NodeId> {
        let is_draining = |node: NodeId| catalog.node(node).is_some_and(|node| node.state == NodeState::Draining);
        let order = |node: &NodeId| {
            (catalog.is_set_aside(*node, group), is_draining(*node), crate::placement::mix(node.0 ^ (group.0 << 32)))
        };
        self.nodes.iter().copied().min_by_key(order)
    }
}

impl<'s> GroupSurvivors<'s> {
    pub(crate) fn nodes(self) -> impl Iterator<Item = NodeId> {
        self.0.iter().map(|replica| replica.node)
    }

    /// The newest voters that a survivor knows.
    pub(crate) fn voters(self) -> &'s [BTreeSet<NodeId>] {
        self.0.iter().map(|replica| &*replica.voters).find(|voters| !voters.is_empty()).unwrap_or_default()
    }

    fn count(self, voters: &BTreeSet<NodeId>, integrity: LogIntegrity) -> usize {
        self.0.iter().filter(|replica| voters.contains(&replica.node) && replica.integrity == integrity).count()
    }

    fn holds_for_all_voters(self, holds: impl Fn(&BTreeSet<NodeId>) -> bool) -> bool {
        !self.voters().is_empty() && self.voters().iter().all(holds)
    }

    /// An election needs a majority of intact replicas. Failing that, the voters compare their logs if all of them survive,
    /// and accept the most complete one unless it has a gap, or two others have.
    fn can_elect(self) -> bool {
        let has_candidate = self.0.first().is_some_and(|best| best.integrity != LogIntegrity::Gap);
        self.holds_for_all_voters(|voters| {
            let all_survive = voters.iter().all(|voter| self.nodes().any(|node| node == *voter));
            let can_compare = all_survive && has_candidate && self.count(voters, LogIntegrity::Gap) <= 1;
            2 * self.count(voters, LogIntegrity::Intact) > voters.len() || can_compare
        })
    }

    fn loss(self, can_prove: bool) -> ShardLoss {
        let meets_every_majority =
            |voters: &BTreeSet<NodeId>| 2 * self.count(voters, LogIntegrity::Intact) >= voters.len();
        if self.0.is_empty() {
            ShardLoss::All
        } else if can_prove && self.holds_for_all_voters(meets_every_majority) {
            ShardLoss::None
        } else {
            ShardLoss::Recent
        }
    }
}

impl Catalog {
    /// The plan for a cluster whose controller has survived with this catalog. If no record can be lost, it gives up only
    /// the nodes of the shards that it continues. Otherwise any silent node may have an outdated replica with the last copy of
    /// some records, which it would delete if it returned.
    pub fn plan_shard_recovery(&self, survivors: &Survivors) -> RecoveryPlan {
        let survivors = &survivors.without_set_aside(self);
        let is_lost = |node: &NodeId| !survivors.nodes.contains(node);
        let is_being_created = |shard: &Shard| {
            let has_fence = survivors.of(shard.group).0.iter().any(|it| it.integrity != LogIntegrity::Intact);
            shard.state == ShardState::Opening && !has_fence && !shard.hosts().any(|host| is_lost(&host))
        };
        let mut plan = self.plan_shards(survivors, Age::Current, |shard| !is_being_created(shard));
        // No client has seen such a shard, so it has no records.
        let unopened = plan.shards.iter_mut().filter(|shard| shard.state == ShardState::Opening);
        unopened.for_each(|shard| shard.loss = ShardLoss::None);
        let shards = plan.shards.iter().filter_map(|shard| self.shard_of_group(shard.group));
        let others = self.nodes().filter(|node| plan.may_lose_records() && !node.is_gone()).map(|node| node.id);
        let lost_nodes = BTreeSet::from_iter(shards.flat_map(|(_, shard)| shard.hosts()).chain(others).filter(is_lost));
        RecoveryPlan { lost_nodes: lost_nodes.into_iter().collect(), ..plan }
    }

    /// The plan for a cluster that continues from this catalog, although the lost nodes may have had a newer one.
    pub(crate) fn plan_cluster_recovery(&self, survivors: &Survivors) -> RecoveryPlan {
        let mut plan = self.plan_shards(survivors, Age::Unknown, |_| true);
        for (group, replicas) in survivors.replicas.range(self.next_group..) {
            plan.set_aside.extend(replicas.iter().map(|replica| SetAsideReplica { node: replica.node, group: *group }));
        }
        plan.set_aside.sort();
        let is_lost = |node: &&Node| node.state != NodeState::Removed && !survivors.nodes.contains(&node.id);
        RecoveryPlan { lost_nodes: self.nodes().filter(is_lost).map(|node| node.id).collect(), ..plan }
    }

    pub(crate) fn recoverable_shards(&self) -> impl Iterator<Item = (&Stream, &Shard)> {
        self.shards().filter(|(stream, _)| stream.is_recoverable())
    }

    fn plan_shards(&self, survivors: &Survivors, age: Age, is_meant: impl Fn(&Shard) -> bool) -> RecoveryPlan {
        let mut plan = RecoveryPlan { term: survivors.term_max.saturating_add(TERMS_SKIPPED), ..Default::default() };
        for (stream, shard) in self.recoverable_shards().filter(|(_, shard)| is_meant(shard)) {
            let (group, surviving) = (shard.group, survivors.of(shard.group));
            if surviving.can_elect() {
                continue;
            }
            let loss = surviving.loss(age == Age::Current && stream.durability == Durability::Fsync);
            // The most complete log may lack the result of a compaction, whose input another replica still has.
            let may_lack_base = loss == ShardLoss::Recent && stream.settings.compaction().is_some();
            let best_trimmed_index = surviving.0.first().map_or(0, |best| best.trimmed_index);
            let (aside, kept): (Vec<_>, Vec<_>) =
                surviving.0.iter().partition(|replica| may_lack_base && replica.trimmed_index < best_trimmed_index);
            plan.set_aside.extend(aside.iter().map(|replica| SetAsideReplica { node: replica.node, group }));
            let mut hosts = Vec::from_iter(kept.iter().map(|replica| replica.node));
            if hosts.is_empty() {
                hosts.extend(survivors.any_node(self, group));
            }
            plan.shards.push(ShardRecovery { group, state: shard.state, placement: shard.placement, hosts, loss });
        }
        plan
    }
}
