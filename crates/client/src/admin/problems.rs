//! What is wrong with the nodes of a cluster, in the same words for commands and the console. Pure.

use crate::{ClusterDescription, NodeDescription, NodeState};

impl NodeDescription {
    /// Whether the node was drained completely and has stopped since, as after a scale-down. The cluster does not need it.
    pub fn is_retired(&self) -> bool {
        self.state == NodeState::Draining && !self.connected && self.replica_count == 0 && !self.controller_voter
    }
}

impl ClusterDescription {
    /// All that is wrong, each with its remedy.
    pub fn problems(&self) -> Vec<String> {
        self.problems_with_links(true)
    }

    /// The nodes that the cluster needs.
    pub(crate) fn members(&self) -> impl Iterator<Item = &NodeDescription> {
        self.nodes.iter().filter(|node| node.state != NodeState::Removed && !node.is_retired())
    }

    /// Whether the answering node is in contact with at most half of the controller's voters.
    pub(crate) fn lacks_majority(&self) -> bool {
        let voters = || self.members().filter(|node| node.controller_voter);
        2 * voters().filter(|node| !node.connected).count() >= voters().count().max(1)
    }

    /// A leader needs some seconds to notice that it has lost its majority.
    pub(crate) fn is_leaderless(&self) -> bool {
        self.controller_leader.is_none() || self.lacks_majority()
    }

    pub(crate) fn problems_with_links(&self, do_links_work: bool) -> Vec<String> {
        let nodes = || self.members();
        let is_leaderless = self.is_leaderless();
        // Only the controller's leader lets one node replace another.
        let successors: &[NodeDescription] = if is_leaderless { &[] } else { &self.nodes };
        let of_nodes = nodes().flat_map(|node| absence(node, successors).into_iter().chain(reported_by(node)));
        if is_leaderless {
            let first = "the controller has no leader, so nothing can be created or changed, and this node's view of \
                         the other nodes may be out of date";
            let all = std::iter::once(first.to_owned()).chain(self.no_leader.iter().cloned());
            return all.chain(of_nodes).collect();
        }
        let mut problems: Vec<_> = of_nodes.collect();
        let outlook = match do_links_work {
            true => "Replicas on running nodes catch up automatically, unless their disk is full or failing",
            false => "A replica cannot keep up while its link to the leader is broken or slow",
        };
        // On one node, no shard can have the three replicas that streams get by default.
        if let Some(shards) = self.under_replicated_shards.filter(|shards| *shards > 0 && nodes().count() > 1) {
            problems.push(format!(
                "replicas are missing in {shards} shard{}. {outlook}; `thalweg stream check` lists the streams",
                if shards == 1 { "" } else { "s" }
            ));
        }
        problems
    }
}

fn reported_by(node: &NodeDescription) -> impl Iterator<Item = String> {
    node.problems.iter().map(|problem| format!("node {}: {problem}", node.id))
}

/// The node that runs at the peer address of a node that is out of contact, as after the replacement of a disk.
pub fn successor_of<'n>(
    node: &NodeDescription,
    nodes: impl IntoIterator<Item = &'n NodeDescription>,
) -> Option<&'n NodeDescription> {
    nodes.into_iter().find(|other| !node.connected && other.connected && other.peer_address == node.peer_address)
}

fn absence(node: &NodeDescription, successors: &[NodeDescription]) -> Option<String> {
    let NodeDescription { id, state, connected, .. } = node;
    // The controller reports a problem of an absent node only if the usual advice would not help.
    if !connected && !node.problems.is_empty() {
        return Some(format!("node {id} is out of contact"));
    }
    if let Some(successor) = successor_of(node, successors) {
        return (node.replica_count > 0 || node.controller_voter).then(|| {
            format!(
                "node {id} has been replaced by node {} at the same address. The cluster rebuilds its replicas and \
                 then removes it; do not stop any other node in the meantime",
                successor.id
            )
        });
    }
    match (state, connected) {
        (NodeState::Dead, _) if node.replica_count == 0 => {
            Some(format!("node {id} is dead, and has no replicas left. Restart it, or run `thalweg admin remove {id}`"))
        }
        (NodeState::Dead, _) => Some(format!(
            "node {id} has been out of contact for too long, so the cluster rebuilds its replicas on other nodes, \
             unless repairs are paused. Restart the node or, if its disk is lost, run `thalweg admin remove {id}`. If a \
             shard is being repaired or its replicas disagree, it waits for the node; then run `thalweg admin drain \
             --no-wait {id}` before the removal"
        )),
        (_, false) => Some(format!(
            "node {id} is out of contact. Check that it is running and that its peer port is reachable, and do not \
             stop any other node in the meantime"
        )),
        _ => None,
    }
}
