//! Fit to lead: whether a replica can do a leader's work, although its node answers pings.
//!
//! ```text
//!   disk, round trips ─► monitor ─► Condition ══ answers to pings ══► peers
//!                                       └─► rule ─► handovers, order of candidates, placement
//! ```
//! Each node judges itself: its [`monitor`] compares its disk and its links with those of its peers. The [`rule`] ranks
//! the replicas of a group by the published [`condition`]s, so all nodes arrive at the same order. [`tasks`] connects both
//! with the running node.
//!
//! A node with a stalled disk cannot hand over, because stepping down needs a saved vote. Its replicas are *suspended*
//! instead: they neither lead nor campaign, and its peers treat the node as down until the disk responds.
//!
//! Holds: fitness only influences which replica leads, so a wrong judgement cannot lose a record. It needs neither the
//! controller nor a write to the disk.

pub(crate) mod condition;
pub(crate) mod monitor;
mod recent;
pub(crate) mod rule;
pub(crate) mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
    /// Separate from the condition, because every replica watches it.
    pub(crate) is_stalled: watch::Sender<bool>,
    findings: Mutex<Findings>,
    declared: Mutex<Declared>,
}

/// The facts that the monitor does not measure itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declared {
    is_stopping: bool,
    rejects_clients: bool,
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
    /// The fitness of a node, and of its replica of a group. Nodes of earlier releases report only a full disk.
    pub(crate) fn voter(&self, id: NodeId, group: GroupId) -> Voter {
        let (condition, is_full) = if id == self.id {
            (Some(self.fitness.condition.borrow().clone()), self.is_full())
        } else {
            (self.peers.condition(id), self.peers.is_full(id))
        };
        let observed = match is_full {
            true => Fitness::DiskFull,
            // A node that can call no peer does not know that they are running, and finds no fault with itself.
            false if self.fitness.findings.lock().one_way_peers.contains(&id) => Fitness::PartlyUnreachable,
            false if condition.is_some() || self.peers.is_up(id) => Fitness::Fit,
            false => Fitness::Down,
        };
        let replica = match &condition {
            _ if id == self.id => self.fitness.declared.lock().unfit_replicas.get(&group).copied(),
            Some(condition) => condition.get_unfit_replicas(group.0),
            None => None,
        };
        let node = condition.map_or(observed, |condition| condition.fitness().max(observed));
        Voter { id, node, replica: replica.unwrap_or(Fitness::Fit) }
    }
}

impl RaftCore {
    /// Whether this replica stays out of Raft because its disk is stalled. A sole voter has no replacement, and continues.
    pub(crate) fn is_suspended(&self) -> bool {
        let is_stalled = *self.node.fitness.is_stalled.borrow();
        is_stalled && self.raft().voter_ids().any(|voter| voter != self.node.id.0)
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

    /// Whether this replica may hand over to `node` merely to balance the load.
    pub fn may_balance_to(&self, node: NodeId) -> bool {
        let core = &self.replica().core;
        rule::may_balance(core.own_voter(), core.node.voter(node, core.id))
    }
}

impl RaftGroups {
    /// The fitness of a node's replica of a group. That of the controller's group is the fitness of the node itself.
    pub fn fitness(&self, node: NodeId, group: GroupId) -> Fitness {
        self.node().voter(node, group).fitness()
    }

    /// What this node has found wrong with its disk and its links.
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
