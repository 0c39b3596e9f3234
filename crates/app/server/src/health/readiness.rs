//! The rule behind `/readyz`: when a node is ready. It is a pure function; [`super::checks`] collects the facts.
//!
//! Holds: readiness is about this node alone. States that may affect all nodes at once while they serve
//! never make a node unready: replicas that are rebuilt here, full disks, a controller without a leader,
//! a drain, elections however long they take, shards whose replicas are lost. After a start, ready means
//! that the replicas of this node follow their leaders again, so that the next node may be stopped.
//!
//! A node with a new disk also waits until no shard [lacks](Refill) a replica. It waits once: a disk that was complete never
//! waits again, and the founders of a cluster have nothing to wait for.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use thalweg_catalog::NodeState;
use thalweg_controller::{ClusterImage, Membership};
use thalweg_storage::Health;
use thalweg_types::{GroupId, NodeId};
use tokio::time::Instant;

use super::refill::Refill;
use super::start_keys::MissingKey;

/// A node that has reached too little of its cluster for this long is cut off.
pub(crate) const CUT_OFF_AFTER: Duration = Duration::from_secs(10);

/// The facts that the rule uses.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// The node is shutting down.
    pub(crate) stopping: bool,
    /// Whether its log takes writes.
    pub(crate) log: Health,
    /// Whether it belongs to a cluster.
    pub(crate) membership: Membership,
    /// Whether the cluster still lacks the access key of `access_key_file`.
    pub(crate) lacks_key: bool,
    /// The encryption key for which the node waits; `None` once the node has been ready.
    pub(crate) missing_key: Option<MissingKey>,
    /// What its replicas lack since the start; `None` once they have all followed their leaders.
    pub(crate) restoring: Option<Restoring>,
    /// What the cluster lacks since this node got a new disk; `None` once that was complete.
    pub(crate) refill: Option<Refill>,
    /// How much of the cluster the node reaches.
    pub(crate) reach: Reach,
    /// How long it has been without [`Contact`].
    pub(crate) cut_off_for: Duration,
}

/// Replicas that were on this node before the start and are not restored yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restoring {
    /// All replicas that were on this node.
    pub(crate) replicas: usize,
    /// Not open yet.
    pub(crate) closed: usize,
    /// Open, but without a vote until their peers have sent the entries that were lost here.
    pub(crate) fenced: usize,
    /// Far behind their leaders.
    pub(crate) behind: usize,
    /// Details about damaged entries, for the operator; may be empty.
    pub(crate) damage: String,
}

impl Restoring {
    /// Whether all replicas are restored.
    pub(crate) fn is_done(&self) -> bool {
        self.closed + self.fenced + self.behind == 0
    }
}

/// What a node reaches of its cluster, and so where it can forward its clients' requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reach {
    /// Open shards of the cluster.
    pub(crate) shards: usize,
    /// Those of them whose leader answers this node.
    pub(crate) led: usize,
    /// Those of them that have no leader for any node, because most of their replicas are on lost nodes.
    pub(crate) lost: usize,
    /// Whether the controller's leader answers this node.
    pub(crate) controller: bool,
    /// Nodes of the cluster with this one. Nodes that the controller has lost do not count while it answers.
    pub(crate) nodes: usize,
    /// Those of them that answer this node, and itself.
    pub(crate) nodes_up: usize,
}

impl Reach {
    /// The reach of the node `me`, which is connected to the nodes `up`. `leads` tells whether it leads a group.
    pub(crate) fn of(
        image: &ClusterImage,
        me: NodeId,
        up: &BTreeSet<NodeId>,
        leads: impl Fn(GroupId) -> bool,
    ) -> Reach {
        let controller = image.has_controller_quorum();
        let answers = |leader| if leader == me { None } else { Some(up.contains(&leader)) };
        let mut reach = Reach { controller, nodes: 1, nodes_up: 1, ..Reach::default() };
        for (_, shard) in image.catalog.shards().filter(|(_, shard)| shard.is_open()) {
            let leader = image.leader(shard.group);
            let is_led = leader.is_some_and(|leader| answers(leader).unwrap_or_else(|| leads(shard.group)));
            reach.shards += 1;
            reach.led += usize::from(is_led);
            reach.lost += usize::from(!is_led && controller && !image.has_quorum(shard));
        }
        let is_expected = |node: NodeId, state| match controller {
            true => image.connected.contains(&node),
            false => !matches!(state, NodeState::Dead { .. } | NodeState::Removed),
        };
        for node in image.catalog.nodes().filter(|node| node.id != me && is_expected(node.id, node.state)) {
            reach.nodes += 1;
            reach.nodes_up += usize::from(up.contains(&node.id));
        }
        reach
    }

    /// Whether most requests can be answered that any node could answer. Without such a shard, only the
    /// creation of streams counts, which needs the controller.
    pub(crate) fn is_enough(&self) -> bool {
        let shards = self.shards - self.lost;
        if shards == 0 { self.controller } else { 2 * self.led >= shards }
    }

    /// Whether the node is on the larger side of any cut. If it reaches too few leaders even so, no other node
    /// reaches more.
    fn has_most_nodes(&self) -> bool {
        2 * self.nodes_up > self.nodes
    }
}

/// Whether a node has contact with its cluster, or since when it has not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has not reached enough since its start.
    #[default]
    NotYet,
    /// It has contact.
    Made,
    /// It had contact until this time.
    Lost(Instant),
}

impl Contact {
    /// The state after another check. Contact is made when the node [reaches enough](Reach::is_enough), and kept
    /// as long as most nodes answer it, because leaders that are missing then are missing for all nodes.
    pub(crate) fn after(self, reach: Reach, now: Instant) -> Contact {
        match self {
            _ if reach.is_enough() => Contact::Made,
            Contact::Made | Contact::Lost(_) if reach.has_most_nodes() => Contact::Made,
            Contact::Made => Contact::Lost(now),
            Contact::NotYet | Contact::Lost(_) => self,
        }
    }

    /// How long the node has been cut off. A node that has not been in contact since its start gets no
    /// grace period.
    pub(crate) fn lost_for(self, now: Instant) -> Duration {
        match self {
            Contact::NotYet => Duration::MAX,
            Contact::Made => Duration::ZERO,
            Contact::Lost(since) => now.saturating_duration_since(since),
        }
    }
}

/// Why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotReady {
    Stopping,
    LogFailed(String),
    Refused(String),
    Joining(String),
    KeyPending,
    KeyMissing(MissingKey),
    Restoring(Restoring),
    Refilling(Refill),
    CutOff(Reach),
}

/// Whether a node can serve clients, and else why not.
pub(crate) fn judge(facts: Facts) -> Result<(), NotReady> {
    if facts.stopping {
        return Err(NotReady::Stopping);
    }
    // A full disk accepts no records, but reads, deletions and shards with leaders on other nodes still work.
    if let Health::Failed(reason) = facts.log {
        return Err(NotReady::LogFailed(reason));
    }
    match facts.membership {
        Membership::Joined => {}
        Membership::Refused { reason } => return Err(NotReady::Refused(reason)),
        Membership::Waiting { reason } => return Err(NotReady::Joining(reason)),
    }
    if facts.lacks_key {
        return Err(NotReady::KeyPending);
    }
    if let Some(missing) = facts.missing_key {
        return Err(NotReady::KeyMissing(missing));
    }
    if let Some(restoring) = facts.restoring.filter(|restoring| !restoring.is_done()) {
        return Err(NotReady::Restoring(restoring));
    }
    if facts.cut_off_for >= CUT_OFF_AFTER {
        return Err(NotReady::CutOff(facts.reach));
    }
    if let Some(refill) = facts.refill.filter(|refill| !refill.is_done()) {
        return Err(NotReady::Refilling(refill));
    }
    Ok(())
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotReady::Stopping => f.write_str("stopping"),
            NotReady::LogFailed(reason) => write!(f, "storage failed: {reason}; restart the node"),
            NotReady::Refused(reason) => write!(f, "refused by the cluster: {reason}"),
            NotReady::Joining(reason) => write!(f, "not a member yet: {reason}"),
            NotReady::KeyPending => f.write_str("the access key from `access_key_file` has not been created yet"),
            NotReady::KeyMissing(MissingKey { key, holder: Some(holder) }) => write!(
                f,
                "encryption key {key} is missing, although node {holder} has it; add its line to \
                 `encryption_key_file`, and do not restart another node until then"
            ),
            NotReady::KeyMissing(MissingKey { key, holder: None }) => {
                write!(f, "encryption key {key} is missing; waiting for the other nodes to report their keys")
            }
            NotReady::Restoring(restoring) => restoring.fmt(f),
            NotReady::Refilling(refill) => refill.fmt(f),
            NotReady::CutOff(Reach { shards: 0, .. }) => {
                f.write_str("cut off: the controller's leader is not responding")
            }
            NotReady::CutOff(Reach { shards, led, .. }) => {
                write!(
                    f,
                    "cut off: only {led} of {shards} open shards have a reachable leader; check that a majority of the \
                     nodes is running"
                )
            }
        }
    }
}

impl fmt::Display for Restoring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Restoring { replicas, closed, fenced, behind, damage } = self;
        if *closed > 0 {
            write!(f, "{closed} of {replicas} replicas are not open yet{damage}")
        } else if *fenced > 0 {
            write!(
                f,
                "{fenced} replicas are fenced: they lost acknowledged data and are waiting to recover it from their \
                 peers{damage}"
            )
        } else {
            write!(f, "{behind} replicas have not caught up with their leaders yet")
        }
    }
}

#[cfg(test)]
#[path = "readiness_test.rs"]
mod tests;
