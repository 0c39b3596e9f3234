//! Finds the nodes of a cluster after their data directories or addresses were swapped.
//!
//! Only the controller's leader gives nodes their new addresses (`relocation`), and a swap of two voters may leave no
//! leader. So a node without a leader asks which node answers where, and goes by that until the catalog agrees.
//!
//! Holds: a node is looked for elsewhere only if another node of this cluster answers at its address. A silent address
//! proves nothing: the node may be under maintenance, and the process elsewhere a copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_types::NodeId;
use tokio::time::sleep;

use crate::agent::find;
use crate::node::Node;
use crate::{Problems, Topic};

/// Time between two rounds of questions.
const ASK_INTERVAL: Duration = Duration::from_millis(500);

/// The node of this cluster that answers at each address. Empty while no nodes are swapped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sightings(BTreeMap<String, NodeId>);

impl Sightings {
    /// Where `node` answers, if another node has taken its `stored` address.
    pub(crate) fn elsewhere(&self, node: NodeId, stored: &str) -> Option<&str> {
        self.0.get(stored).filter(|other| **other != node)?;
        self.0.iter().find(|(_, seen)| **seen == node).map(|(address, _)| address.as_str())
    }

    fn problem(&self, node: NodeId, stored: &str) -> Option<String> {
        let (address, other) = (self.elsewhere(node, stored)?, self.0.get(stored)?);
        Some(format!(
            "the data directories or addresses of nodes {node} and {other} are swapped: node {node} responds at \
             {address}, and node {other} at {stored}. If they do not become ready, stop both and swap them back"
        ))
    }
}

/// Keeps the sightings of this node and their problem up to date.
pub(crate) async fn watch(node: Arc<Node>, problems: Problems) {
    loop {
        sleep(ASK_INTERVAL).await;
        let has_leader = node.image.borrow().controller_leader.is_some();
        let cluster_id = node.keeper.cluster_id();
        if cluster_id.is_empty() || has_leader && node.sightings.borrow().0.is_empty() {
            continue;
        }
        let seen = ask_all(&node, &cluster_id).await;
        // The transport uses the addresses of the identity until this node has an image.
        let saved = node.keeper.get().members().find_map(|member| seen.problem(member.node, &member.peer_address));
        let problem = saved.or_else(|| seen.0.values().find_map(|id| seen.problem(*id, &node.stored_address(*id)?)));
        let seen = if problem.is_some() { seen } else { Sightings::default() };
        node.sightings.send_if_modified(|before| std::mem::replace(before, seen) != *before);
        problems.set(Topic::SwappedNodes, problem);
    }
}

async fn ask_all(node: &Node, cluster_id: &str) -> Sightings {
    let answers = join_all(find::candidates(node).into_iter().map(|address| find::ask(&node.dialer, address))).await;
    // A name for several nodes is the address of none of them.
    let others = answers
        .into_iter()
        .flatten()
        .filter(|(address, answer)| answer.cluster_id == cluster_id && answer.peer_address == *address)
        .map(|(address, answer)| (address, NodeId(answer.node_id)));
    Sightings(others.chain([(node.options.advertised.peer_address.clone(), node.id())]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_looked_for_elsewhere_only_if_another_one_answers_at_its_address() {
        let seen = Sightings([("a", 1), ("b", 3), ("c", 2)].map(|(at, node)| (at.to_owned(), NodeId(node))).into());
        assert_eq!(seen.elsewhere(NodeId(1), "a"), None);
        assert_eq!(seen.elsewhere(NodeId(2), "b"), Some("c"));
        assert_eq!(seen.elsewhere(NodeId(2), "silent"), None, "perhaps a copy");
        assert_eq!(seen.elsewhere(NodeId(4), "a"), None, "a node that was replaced");
        assert!(seen.problem(NodeId(2), "b").unwrap().contains("nodes 2 and 3 are swapped"));
    }
}
