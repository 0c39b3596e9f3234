//! The nodes of the cluster, and their states.
//!
//! ```text
//!   register ──► Active ◄──► Draining          Removed is final: a node id belongs to one data
//!                   │            │              directory for ever, so it is kept as a tombstone.
//!                   └──► Dead ◄──┘ ──► Removed
//! ```

use serde::{Deserialize, Serialize};
use thalweg_types::{Incarnation, NodeId, UnixMillis};

/// What a node registers when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRegistration {
    /// Chosen by the operator, 1 or above.
    pub id: NodeId,
    /// Distinguishes its data directory from any other.
    pub incarnation: Incarnation,
    /// `host:port` that other nodes dial.
    pub peer_address: String,
    /// `host:port` that clients dial.
    pub public_address: String,
    /// `host:port` of health and metrics.
    pub admin_address: String,
    /// Failure domain: replicas of a shard are spread over zones.
    pub zone: String,
}

impl NodeRegistration {
    /// A node without addresses, in the unnamed zone.
    pub fn new(id: NodeId, incarnation: Incarnation) -> NodeRegistration {
        let (peer_address, public_address, admin_address) = Default::default();
        NodeRegistration { id, incarnation, peer_address, public_address, admin_address, zone: String::new() }
    }
}

/// A registered node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The node's id; never given to another data directory.
    pub id: NodeId,
    /// The data directory that registered under this id.
    pub incarnation: Incarnation,
    /// `host:port` that other nodes dial.
    pub peer_address: String,
    /// `host:port` that clients dial.
    pub public_address: String,
    /// `host:port` of health and metrics.
    pub admin_address: String,
    /// Failure domain.
    pub zone: String,
    /// Its state, which decides whether it gets, keeps or loses replicas.
    pub state: NodeState,
    /// When it first registered.
    pub registered_at: UnixMillis,
    /// Whether a recovery has given it up. It stays dead until it is removed, because shards have continued without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_excluded: bool,
}

impl Node {
    pub(crate) fn registered(given: &NodeRegistration, now: UnixMillis) -> Node {
        Node {
            id: given.id,
            incarnation: given.incarnation,
            peer_address: given.peer_address.clone(),
            public_address: given.public_address.clone(),
            admin_address: given.admin_address.clone(),
            zone: given.zone.clone(),
            state: NodeState::Active,
            registered_at: now,
            is_excluded: false,
        }
    }

    /// The node after a restart, perhaps with other addresses. It is alive, and still draining if it was
    /// before.
    pub(crate) fn registered_again(&self, given: &NodeRegistration) -> Node {
        let state = self.state.after(NodeChange::MarkAlive, UnixMillis(0)).unwrap_or(self.state);
        Node { state, ..Node::registered(given, self.registered_at) }
    }

    /// Whether the node may get new replicas.
    pub fn may_receive(&self) -> bool {
        self.state == NodeState::Active
    }

    /// Whether it is expected to run.
    pub fn is_alive(&self) -> bool {
        matches!(self.state, NodeState::Active | NodeState::Draining)
    }

    /// Whether it can never rejoin with its data.
    pub fn is_gone(&self) -> bool {
        self.is_excluded || self.state == NodeState::Removed
    }

    /// Whether its replicas should move to other nodes.
    pub fn should_be_left(&self) -> bool {
        !self.may_receive()
    }
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// Gets and serves replicas.
    Active,
    /// Serves its replicas but gets no new ones; its replicas move to other nodes.
    Draining,
    /// Out of contact for so long that its replicas are replaced.
    Dead {
        /// When it was marked dead.
        since: UnixMillis,
        /// Whether it was draining. If so, it continues to drain when it returns.
        draining: bool,
    },
    /// Removed from the cluster for good.
    Removed,
}

/// A change of a node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeChange {
    /// Move all replicas off the node (requested by an operator).
    Drain,
    /// Cancel a drain.
    Undrain,
    /// The node has been out of contact for too long.
    MarkDead,
    /// The node is connected again.
    MarkAlive,
}

impl NodeState {
    /// The state after `change`; `None` if the change is not possible.
    pub(crate) fn after(self, change: NodeChange, now: UnixMillis) -> Option<NodeState> {
        use NodeChange::{Drain, MarkAlive, MarkDead, Undrain};
        use NodeState::{Active, Dead, Draining, Removed};
        match (self, change) {
            (Removed, _) => None,
            (Active | Draining, Drain) => Some(Draining),
            (Active | Draining, Undrain) => Some(Active),
            (Dead { since, .. }, Drain) => Some(Dead { since, draining: true }),
            (Dead { since, .. }, Undrain) => Some(Dead { since, draining: false }),
            (Active, MarkDead) => Some(Dead { since: now, draining: false }),
            (Draining, MarkDead) => Some(Dead { since: now, draining: true }),
            (Dead { draining: true, .. }, MarkAlive) => Some(Draining),
            (Dead { draining: false, .. }, MarkAlive) => Some(Active),
            (Dead { .. }, MarkDead) | (Active | Draining, MarkAlive) => Some(self),
        }
    }
}
