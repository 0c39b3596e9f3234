//! What a node knows of the cluster: the newest catalog it received, and the leaders of all groups.
//!
//! The data path reads nothing else about the cluster. The catalog is the committed state of some
//! revision. Leaders and connections are what nodes last reported, and may be slightly out of date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use thalweg_catalog::{Catalog, Node, NodeKeyFiles, NodeKeys, Shard, Stream};
use thalweg_types::{GroupId, NodeId};

use crate::replicas::Presence;

/// The leader of a group. Of two values, the greater is the newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leader {
    /// The Raft term in which it leads.
    pub term: u64,
    /// The node that leads.
    pub node: NodeId,
}

/// For each group the nodes whose replicas lead it or follow closely, in order of their ids.
pub type Followers = OrdMap<GroupId, Arc<[NodeId]>>;

/// The problems that nodes report about themselves, in texts for operators.
pub type NodeProblems = BTreeMap<NodeId, Vec<crate::Problem>>;

/// An immutable view of the cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterImage {
    /// The newest catalog. Its revision never falls.
    pub catalog: Arc<Catalog>,
    /// The leader of each shard's group, where one is known.
    pub leaders: OrdMap<GroupId, Leader>,
    /// Replicas that follow their leaders closely. `None` if the controller's leader does not report them.
    pub followers: Option<Arc<Followers>>,
    /// Nodes that are connected to the controller's leader.
    pub connected: BTreeSet<NodeId>,
    /// The problems of connected nodes.
    pub problems: NodeProblems,
    /// The fingerprints of the encryption keys of connected nodes.
    pub key_files: NodeKeyFiles,
    /// The last known version and client settings of each node.
    pub profiles: BTreeMap<NodeId, crate::NodeProfile>,
    /// The node that leads the controller, where known.
    pub controller_leader: Option<NodeId>,
    /// See [`Options::fixed_nodes`](crate::Options::fixed_nodes).
    pub fixed_nodes: Option<u32>,
}

impl ClusterImage {
    /// The catalog together with the encryption keys that the nodes have.
    pub fn node_keys(&self) -> NodeKeys<'_> {
        NodeKeys { catalog: &self.catalog, connected: &self.connected, files: &self.key_files }
    }

    /// Whether this node follows a leader that most voters are connected to. A leader without them may not have noticed.
    pub fn has_controller_quorum(&self) -> bool {
        let voters = self.catalog.controller_voters();
        let connected = voters.iter().filter(|voter| self.connected.contains(voter)).count();
        self.controller_leader.is_some() && 2 * connected > voters.len()
    }

    /// `host:port` at which clients reach a node.
    pub fn public_address(&self, node: NodeId) -> Option<&str> {
        self.catalog.node(node).map(|node| node.public_address.as_str())
    }

    /// The address at which other nodes reach each node. `None` for removed nodes, and for silent ones whose address leads
    /// to another node now, as when a machine got a new disk: a connection would reach that other node, and be refused.
    pub fn peer_addresses(&self) -> impl Iterator<Item = (NodeId, Option<&str>)> {
        let is_connected = |node: &Node| self.connected.contains(&node.id);
        let connected = self.catalog.nodes().filter(move |node| is_connected(node));
        let taken: BTreeSet<&str> = connected.map(|node| node.peer_address.as_str()).collect();
        self.catalog.nodes().map(move |node| {
            let is_replaced = !is_connected(node) && taken.contains(node.peer_address.as_str());
            let is_gone = is_replaced || node.is_gone();
            (node.id, (!is_gone).then_some(node.peer_address.as_str()))
        })
    }

    /// The node that leads a group, where known.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.leaders.get(&group).map(|leader| leader.node)
    }

    /// Whether enough nodes of a shard are connected to the controller for a quorum.
    pub fn has_quorum(&self, shard: &Shard) -> bool {
        shard.has_quorum(|node| self.connected.contains(&node))
    }

    /// Whether the controller knows that a shard has no leader or no quorum.
    pub fn is_unavailable(&self, shard: &Shard) -> bool {
        let is_led = self.leader(shard.group).is_some_and(|leader| self.connected.contains(&leader));
        self.controller_leader.is_some() && !(is_led && self.has_quorum(shard))
    }

    /// Whether a recovery may need an outdated replica of a group: at least half of its shard's replicas are not present.
    pub fn may_need_recovery(&self, group: GroupId) -> bool {
        let shard = self.catalog.shard_of_group(group).filter(|(stream, _)| stream.is_recoverable());
        let presence = Presence::new(self, &self.connected);
        shard.is_some_and(|(_, shard)| 2 * presence.nodes(shard).count() <= shard.replicas.len())
    }

    /// For each node that is out of contact, a text for operators if shards have lost their majority with it. A node that is
    /// `reached` from here may only have yet to connect to a new leader of the controller.
    pub(crate) fn lost_majorities(&self, reached: &BTreeSet<NodeId>) -> BTreeMap<NodeId, String> {
        let mut counts: BTreeMap<NodeId, (u32, BTreeSet<NodeId>)> = BTreeMap::new();
        if self.catalog.nodes().all(|node| self.connected.contains(&node.id) || self.catalog.replicas_on(node.id) == 0)
        {
            return BTreeMap::new();
        }
        for (_, shard) in self.catalog.shards().filter(|(stream, _)| stream.is_recoverable()) {
            let absent = || shard.hosts().filter(|host| !self.connected.contains(host) && !reached.contains(host));
            if absent().next().is_some() && self.lacks_majority(shard, absent().count()) {
                for node in absent() {
                    let (shards, nodes) = counts.entry(node).or_default();
                    *shards += 1;
                    nodes.extend(absent());
                }
            }
        }
        let text = |(shards, nodes): (u32, BTreeSet<NodeId>)| {
            let shards =
                if shards == 1 { "1 of its shards has".to_owned() } else { format!("{shards} of its shards have") };
            let nodes = Vec::from_iter(nodes.iter().map(|node| format!("node {node}"))).join(" or ");
            format!(
                "{shards} no majority of replicas, without which there are no writes and no rebuild. Start {nodes} \
                 with its disk. If the disks are permanently lost, run `thalweg admin recover`"
            )
        };
        counts.into_iter().map(|(node, count)| (node, text(count))).collect()
    }

    /// While a shard moves, a connected host may be a learner, whose vote does not count.
    fn lacks_majority(&self, shard: &Shard, absent_hosts: usize) -> bool {
        let following = Presence::new(self, &self.connected).nodes(shard).count();
        let lacks_voters = !shard.settled && 2 * following <= shard.replicas.len();
        let is_led = self.controller_leader.is_some();
        is_led && 2 * absent_hosts >= shard.hosts().count() && (self.is_unavailable(shard) || lacks_voters)
    }

    /// Whether `leader` is newer than the known leader of the group.
    pub(crate) fn is_news(&self, group: GroupId, leader: Leader) -> bool {
        self.leaders.get(&group).is_none_or(|known| *known < leader)
    }

    /// Whether each open shard of a stream has a known leader.
    pub fn is_led(&self, stream: &Stream) -> bool {
        stream.open_shards().all(|shard| self.leaders.contains_key(&shard.group))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Command, NodeRegistration};
    use thalweg_types::{Incarnation, UnixMillis};

    use super::*;

    #[test]
    fn a_lost_node_is_not_looked_for_at_the_address_that_its_successor_has() {
        let mut catalog = Catalog::new();
        for (id, peer_address) in [(1, "a:1"), (2, "b:1"), (3, "c:1"), (4, "b:1")] {
            let node = NodeRegistration::new(NodeId(id), Incarnation(id));
            let node = NodeRegistration { peer_address: peer_address.to_owned(), ..node };
            catalog.apply(&Command::RegisterNode { node, now: UnixMillis(id) }).unwrap();
        }
        let catalog = Arc::new(catalog);
        let given_up = |connected: &[u64]| -> Vec<u64> {
            let connected = connected.iter().copied().map(NodeId).collect();
            let image = ClusterImage { catalog: catalog.clone(), connected, ..ClusterImage::default() };
            image.peer_addresses().filter(|(_, address)| address.is_none()).map(|(node, _)| node.0).collect()
        };
        assert_eq!(given_up(&[1, 4]), [2], "node 3 is only silent");
        assert_eq!(given_up(&[1, 2]), [4], "whichever of them answers there");
        assert_eq!(given_up(&[]), [0; 0], "nothing is known of any node");
    }
}
