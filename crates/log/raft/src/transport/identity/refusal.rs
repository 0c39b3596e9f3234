//! The reasons for which a node refuses another one.

use thalweg_types::NodeId;

use super::Run;

/// Why one node refuses the other.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerRefusal {
    /// It does not say which node it is.
    #[error("the other node did not send its node id and cluster id; upgrade it to a version that does")]
    Unnamed,
    /// The two belong to different clusters.
    #[error(
        "node {other} of cluster {theirs} and node {me} of cluster {mine} connected to each other: an address \
         configured in one cluster points to a node of the other"
    )]
    OtherCluster {
        /// This node.
        me: NodeId,
        /// Its cluster.
        mine: String,
        /// The other node.
        other: NodeId,
        /// Its cluster.
        theirs: String,
    },
    /// The address belongs to another node of the cluster.
    #[error("the address of node {meant} points to node {reached}")]
    OtherNode {
        /// The node that the caller wanted.
        meant: NodeId,
        /// The node that it reached.
        reached: NodeId,
    },
    /// Another run of the node answers at its address.
    #[error(
        "a process (run {this}) connected as node {node}, but another process (run {answering}) responds at that \
         node's registered address: the caller is running from a copy of the node's data, or has moved and has not \
         been accepted yet"
    )]
    Elsewhere {
        /// The node.
        node: NodeId,
        /// The run that calls.
        this: Run,
        /// The run that answers at the node's address.
        answering: Run,
    },
    /// No process answers at the address of the node.
    #[error("node {node} connected, but does not respond at its registered address")]
    Unreached {
        /// The node.
        node: NodeId,
    },
    /// The node has not finished its start.
    #[error("node {node} is starting")]
    Starting {
        /// The node that was called.
        node: NodeId,
    },
    /// This node has never had a run that the other one has worked with.
    #[error("node {node} has seen run {run} of this node, but this node's data has no record of that run")]
    Outdated {
        /// The other node.
        node: NodeId,
        /// The missing run.
        run: Run,
    },
    /// The run of the other node cannot be saved.
    #[error("cannot persist that node {node} has restarted: {reason}")]
    Unsaved {
        /// The other node.
        node: NodeId,
        /// Why.
        reason: String,
    },
}

impl PeerRefusal {
    /// Whether the reason passes by itself while nodes start, so that it is no fault to report.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self, PeerRefusal::Unreached { .. } | PeerRefusal::Starting { .. } | PeerRefusal::Outdated { .. })
    }
}
