//! Fit to lead: whether a replica can do a leader's work, although its node answers pings.
//!
//! ```text
//!   disk, round trips, reads, commits ─► monitor ─► Condition ══ answers to pings ══► peers
//!                                                       └─► rule ─► handovers, order of candidates, placement
//! ```
//! Each node judges itself: its [`monitor`] compares its disk, its links and the [`results`] of its work with those of its
//! peers. Only [`absences`] are judged by the peers. The [`rule`] ranks the replicas of a group by the published
//! [`condition`]s, so all nodes arrive at the same order. [`tasks`] connects both with the running node.
//!
//! A node with a stalled disk cannot hand over, because stepping down needs a saved vote. Its replicas are *suspended*
//! instead: they neither lead nor campaign, and their peers treat them as down until the disk responds. A replica is not
//! suspended while its group has no majority without it.
//!
//! Holds: fitness only influences which replica leads, so a wrong judgement cannot lose a record. It needs neither the
//! controller nor a write to the disk.

mod absences;
pub(crate) mod condition;
pub(crate) mod monitor;
mod recent;
pub(crate) mod results;
pub(crate) mod rule;
mod sampler;
pub(crate) mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;

use crate::election::order_of_candidates;
use crate::group::core::RaftCore;
use crate::groups::node::NodeContext;
use crate::{Group, RaftGroups};
use condition::{Condition, Fitness};
use monitor::Findings;
use rule::Voter;

/// What this node knows of its own fitness.
#[derive(Default)]
pub(crate) struct OwnFitness {
    pub(crate) condition: watch::Sender<Arc<Condition>>,
    /// While the disk is stalled, the groups that need this node. Separate from the condition, because every replica
    /// watches it.
    pub(crate) stall: watch::Sender<Option<Vec<u64>>>,
    /// Whether reads from the disk hang, so that readers should not wait for them.
    pub(crate) reads_hang: watch::Sender<bool>,
    /// The bytes of the commands that this node has proposed since the last sample.
    pub(crate) proposed_bytes: AtomicU64,
    findings: Mutex<Findings>,
    declared: Mutex<Declared>,
}

/// The facts that the monitor does not measure itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declared {
    is_stopping: bool,
    rejects_clients: bool,
    refuses_connections: bool,
    closed_ports: BTreeSet<NodeId>,
    unfit_replicas: BTreeMap<GroupId, Fitness>,
    room_bytes: Option<u64>,
}

impl OwnFitness {
    /// Sets the free space to publish. The monitor must not ask the disk itself, because the disk may be stalled.
    pub(crate) fn set_room(&self, bytes: Option<u64>) {
        self.declared.lock().room_bytes = bytes;
    }
}

impl NodeContext {
    fn condition(&self, id: NodeId) -> Option<Arc<Condition>> {
        if id == self.id { Some(self.fitness.condition.borrow().clone()) } else { self.peers.condition(id) }
    }

    /// The fitness of a node, and of its replica of a group. Nodes of earlier releases report only a full disk.
    pub(crate) fn voter(&self, id: NodeId, group: GroupId) -> Voter {
        let condition = self.condition(id);
        let is_full = if id == self.id { self.is_full() } else { self.peers.is_full(id) };
        let (is_one_way, is_unsteady) = {
            let found = self.fitness.findings.lock();
            (found.one_way_peers.contains(&id), found.unsteady_peers.contains(&id))
        };
        let is_unsteady = is_unsteady || condition.as_ref().is_some_and(|condition| condition.is_unsteady);
        let observed = match is_full {
            true => Fitness::DiskFull,
            // A node that can call no peer does not know that they are running, and finds no fault with itself.
            false if is_one_way => Fitness::PartlyUnreachable,
            false if condition.is_none() && !self.peers.is_up(id) => Fitness::Down,
            false if is_unsteady => Fitness::Unsteady,
            false => Fitness::Fit,
        };
        let replica = match &condition {
            _ if id == self.id => self.fitness.declared.lock().unfit_replicas.get(&group).copied(),
            Some(condition) => condition.get_unfit_replicas(group.0),
            None => None,
        };
        let write_ms = condition.as_ref().and_then(|condition| condition.typical_write_ms).unwrap_or(0);
        let node = condition.map_or(observed, |condition| condition.fitness().max(observed));
        let has_slow_disk = node == Fitness::Slow && Duration::from_millis(write_ms) >= monitor::SLOW_FROM;
        Voter { id, node, replica: replica.unwrap_or(Fitness::Fit), has_slow_disk }
    }
}

impl RaftCore {
    /// Whether this replica stays out of Raft because its disk is stalled. A sole voter has no replacement, and continues.
    pub(crate) fn is_suspended(&self) -> bool {
        let is_dispensable = |needed_by: &Vec<u64>| needed_by.binary_search(&self.id.0).is_err();
        self.node.fitness.stall.borrow().as_ref().is_some_and(is_dispensable)
            && self.raft().voter_ids().any(|voter| voter != self.node.id.0)
    }

    /// Whether another node is up, and its replica of this group is not suspended.
    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.node.peers.is_up(node) && !self.node.peers.suspends(node, self.id)
    }

    /// Whether this replica votes with others, and those cannot store records with a majority of their own.
    fn is_needed(&self) -> bool {
        let voters = self.voters();
        let others = Vec::from_iter(voters.iter().filter(|voter| voter.id != self.node.id));
        let able = Vec::from_iter(others.iter().filter(|voter| voter.node < Fitness::DiskFull).map(|voter| voter.id));
        let reaches = |from, to| from == to || self.node.condition(from).is_none_or(|condition| condition.reaches(to));
        let could_lead = |leader: &NodeId| {
            2 * able.iter().filter(|other| reaches(*leader, **other) && reaches(**other, *leader)).count()
                > voters.len()
        };
        (1..voters.len()).contains(&others.len()) && !able.iter().any(could_lead)
    }

    /// Whether a slow commit is this node's fault. While the voters change, a commit needs more than one majority.
    fn has_fit_majority(&self) -> bool {
        let behind = {
            let metrics = self.raft().metrics();
            let now = metrics.borrow_watched();
            if now.membership_config != now.committed_membership_config {
                return false;
            }
            let behind = now.replication.iter().flatten().filter(|(_, matched)| **matched < now.last_applied);
            BTreeSet::from_iter(behind.map(|(node, _)| NodeId(*node)))
        };
        rule::has_fit_majority(self.node.id, &self.voters(), &behind)
    }

    /// The voters in the order of the group's candidates, which spreads the groups of one node over all others.
    fn voters(&self) -> Vec<Voter> {
        let voters = self.status.borrow().voters.iter().copied().collect();
        order_of_candidates(voters, self.id).into_iter().map(|id| self.node.voter(id, self.id)).collect()
    }

    fn own_voter(&self) -> Voter {
        self.node.voter(self.node.id, self.id)
    }
}

impl Group {
    /// Sets what keeps this replica from leading, apart from the condition of its node.
    pub fn set_fitness(&self, fitness: Fitness) {
        let unfit = &mut self.replica().core.node.fitness.declared.lock().unfit_replicas;
        match fitness {
            Fitness::Fit => unfit.remove(&self.id()),
            _ => unfit.insert(self.id(), fitness),
        };
    }

    /// Whether the replica of any voter has declared this fitness, whatever the condition of its node.
    pub fn has_voter(&self, fitness: Fitness) -> bool {
        self.replica().core.voters().iter().any(|voter| voter.replica == fitness)
    }

    /// The voters to which this replica should hand over, the best first. Empty if it should continue to lead.
    pub fn successors(&self) -> Vec<NodeId> {
        let core = &self.replica().core;
        rule::successors(core.own_voter(), &core.voters())
    }

    /// Whether another voter's node is running and can read its disk.
    pub(crate) fn has_other_reader(&self) -> bool {
        let core = &self.replica().core;
        let can_read = |voter: &Voter| voter.node < Fitness::Stopping && voter.node != Fitness::OldRecordsUnreadable;
        core.voters().iter().any(|voter| voter.id != core.node.id && can_read(voter))
    }

    /// Whether readers fare better at `leader` than at this replica. Only the leader knows how long its entries are queued
    /// before this replica sees them.
    pub(crate) fn is_less_fit_than(&self, leader: NodeId) -> bool {
        let core = &self.replica().core;
        let own = core.own_voter().node;
        let of_leader = core.node.voter(leader, core.id).fitness();
        let is_late = core.node.condition(leader).is_some_and(|leader| leader.blames_for_delay(core.node.id));
        let is_impaired = matches!(own, Fitness::Slow | Fitness::OldRecordsUnreadable);
        (is_late && of_leader < Fitness::Slow) || (is_impaired && of_leader < own)
    }

    /// Whether this replica may hand over to `node` merely to balance the load.
    pub fn may_balance_to(&self, node: NodeId) -> bool {
        let core = &self.replica().core;
        let own = core.own_voter();
        // The election would have to wait for this replica's vote, which a failing disk saves late.
        let is_risky = own.node != Fitness::Fit && core.voters().len() > 2 && core.is_needed();
        // Such a node may be about to count as slow, and a handover away from it takes seconds.
        let is_congested = core.node.condition(node).is_some_and(|it| it.late.len() > 1 && it.is_congested());
        !is_risky && !is_congested && rule::may_balance(own, core.node.voter(node, core.id))
    }
}

impl RaftGroups {
    /// The fitness of a node's replica of a group. That of the controller's group is the fitness of the node itself.
    pub fn fitness(&self, node: NodeId, group: GroupId) -> Fitness {
        self.node().voter(node, group).fitness()
    }

    /// How long the disk of a node has been stalled or unreadable. `None` if it works, or the node does not respond.
    pub fn disk_failure(&self, node: NodeId) -> Option<Duration> {
        self.node().condition(node)?.disk_failed_ms.map(Duration::from_millis)
    }

    /// What this node has found wrong with its disk, its links and its work.
    pub fn findings(&self) -> Findings {
        self.node().fitness.findings.lock().clone()
    }

    /// Sets the peers whose port for clients this node cannot reach.
    pub fn set_closed_ports(&self, nodes: BTreeSet<NodeId>) {
        self.node().fitness.declared.lock().closed_ports = nodes;
    }

    /// Sets whether this node's settings reject clients that most nodes accept.
    pub fn set_rejects_clients(&self, rejects_clients: bool) {
        self.node().fitness.declared.lock().rejects_clients = rejects_clients;
    }

    /// Sets whether this node closes the new connections of clients.
    pub fn set_refuses_connections(&self, refuses_connections: bool) {
        self.node().fitness.declared.lock().refuses_connections = refuses_connections;
    }

    /// Announces that this node is about to stop. Its replicas get no more leadership, and have
    /// [successors](Group::successors) to which the caller can hand over.
    pub fn announce_stop(&self) {
        let own = &self.node().fitness;
        own.condition.send_modify(|condition| {
            own.declared.lock().is_stopping = true;
            let fitness = condition.fitness().max(Fitness::Stopping);
            Arc::make_mut(condition).set_fitness(fitness);
        });
    }
}
