//! Counts the replicas that shards have and those that their streams want.
//!
//! A replica counts as present if its node is connected and it follows its leader closely. Both are in
//! the image. While the controller has no leader, nodes that this node cannot reach itself count as
//! lost.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::{Shard, Stream, StreamStatus};
use thalweg_types::NodeId;

use crate::{ClusterImage, Problem};

/// Which replicas are present at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Presence<'i> {
    image: &'i ClusterImage,
    alive: &'i BTreeSet<NodeId>,
}

/// The replicas of several shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCounts {
    /// Nodes assigned to the shard that has the fewest of them.
    pub placed: u32,
    /// Present replicas of the shard that has the fewest of them.
    pub present: u32,
    /// Shards with fewer present replicas than wanted.
    pub under_replicated: u32,
}

impl<'i> Presence<'i> {
    /// Uses the image. While the controller has no leader, uses the `reached` nodes instead of the
    /// image's connections; they include this node.
    pub fn new(image: &'i ClusterImage, reached: &'i BTreeSet<NodeId>) -> Presence<'i> {
        let alive = if image.controller_leader.is_some() { &image.connected } else { reached };
        Presence { image, alive }
    }

    /// Whether a node is in contact.
    pub(crate) fn is_alive(self, node: NodeId) -> bool {
        self.alive.contains(&node)
    }

    /// Nodes whose replica of the shard is present. While the shard moves, its previous hosts count as well.
    pub fn nodes(self, shard: &Shard) -> impl Iterator<Item = NodeId> {
        let followers = self.image.followers.as_ref().map(|all| all.get(&shard.group).map_or(&[][..], |nodes| nodes));
        let follows = move |node: &NodeId| followers.is_none_or(|followers| followers.contains(node));
        shard.hosts().filter(move |node| self.alive.contains(node) && follows(node))
    }

    /// The counts of a stream. Shards that are still being opened do not count.
    pub fn counts(self, stream: &Stream) -> ReplicaCounts {
        let mut counts = ReplicaCounts { placed: u32::MAX, present: u32::MAX, under_replicated: 0 };
        for shard in counted(stream) {
            let present = self.nodes(shard).count() as u32;
            counts.placed = counts.placed.min(shard.replicas.len() as u32);
            counts.present = counts.present.min(present.min(stream.replication));
            counts.under_replicated += u32::from(present < expected(stream, self.image.fixed_nodes));
        }
        match counts.placed {
            u32::MAX => ReplicaCounts::default(),
            _ => counts,
        }
    }

    /// Shards of all streams with fewer present replicas than wanted.
    pub fn under_replicated(self) -> u32 {
        self.image.catalog.streams().map(|stream| self.counts(stream).under_replicated).sum()
    }

    /// The number of present replicas on each node that has any.
    pub fn by_node(self) -> BTreeMap<NodeId, u32> {
        let mut counts = BTreeMap::new();
        let shards = self.image.catalog.streams().flat_map(|stream| counted(stream));
        shards.flat_map(|shard| self.nodes(shard)).for_each(|node| *counts.entry(node).or_default() += 1);
        counts
    }
}

/// What would lose its quorum if a node stopped now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dependents {
    /// The number of shards. The controller counts as one.
    pub shards: u32,
    /// The nodes whose replicas of those shards could not take over.
    pub lacking: BTreeSet<NodeId>,
}

impl Presence<'_> {
    /// The nodes that must not stop now, because shards or the controller have no quorum without them. A group of fewer than
    /// three never has, so it holds up no stop.
    pub fn dependents(self) -> BTreeMap<NodeId, Dependents> {
        let faulty = self.image.problems.iter().filter(|(_, problems)| problems.iter().any(Problem::impairs_replicas));
        let faulty = BTreeSet::from_iter(faulty.map(|(node, _)| *node));
        let mut dependents: BTreeMap<NodeId, Dependents> = BTreeMap::new();
        let mut note = |voters: &[NodeId], present: Vec<NodeId>| {
            let able = Vec::from_iter(present.iter().copied().filter(|node| !faulty.contains(node)));
            let quorum = voters.len() / 2 + 1;
            // A faulty node still acknowledges writes, so it is needed if no other replica is left.
            let needed = if present.len() == quorum { &present } else { &able };
            if voters.len() >= 3 && present.len() >= quorum && needed.len() <= quorum {
                for node in needed {
                    let of_node = dependents.entry(*node).or_default();
                    of_node.shards += 1;
                    of_node.lacking.extend(voters.iter().filter(|voter| *voter != node && !able.contains(voter)));
                }
            }
        };
        let voters = self.image.catalog.controller_voters();
        note(voters, voters.iter().copied().filter(|voter| self.is_alive(*voter)).collect());
        for shard in self.image.catalog.streams().flat_map(|stream| counted(stream)) {
            note(&shard.replicas, self.nodes(shard).collect());
        }
        dependents
    }
}

/// A shard with fewer replicas than this is under-replicated.
pub(crate) fn expected(stream: &Stream, fixed_nodes: Option<u32>) -> u32 {
    stream.replication.min(fixed_nodes.unwrap_or(u32::MAX))
}

fn counted(stream: &Stream) -> impl Iterator<Item = &Shard> {
    let counts = stream.status != StreamStatus::Deleting;
    stream.shards.iter().filter(move |shard| counts && shard.is_visible())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::{all_follow, with_orders};

    /// A cluster with the stream `orders`, which wants three replicas of each of its two shards. All
    /// replicas follow their leaders.
    fn image(nodes: u64) -> ClusterImage {
        let catalog = with_orders(nodes, 2);
        ClusterImage {
            connected: (1..=nodes).map(NodeId).collect(),
            followers: Some(all_follow(&catalog)),
            catalog: Arc::new(catalog),
            controller_leader: Some(NodeId(1)),
            ..ClusterImage::default()
        }
    }

    fn counts(image: &ClusterImage, reached: &[u64]) -> (u32, u32, u32) {
        let reached = reached.iter().copied().map(NodeId).collect();
        let presence = Presence::new(image, &reached);
        let ReplicaCounts { placed, present, under_replicated } =
            presence.counts(image.catalog.streams().next().unwrap());
        assert_eq!(presence.under_replicated(), under_replicated);
        (placed, present, under_replicated)
    }

    #[test]
    fn replicas_that_are_placed_and_those_that_are_there_are_counted_beside_those_wanted() {
        assert_eq!(counts(&image(3), &[]), (3, 3, 0));
        assert_eq!(counts(&image(1), &[]), (1, 1, 2), "too few nodes for three replicas");
        let mut dead = image(3);
        dead.connected.remove(&NodeId(2));
        assert_eq!(counts(&dead, &[]), (3, 2, 2));
        let mut behind = image(3);
        let group = behind.catalog.shards().next().unwrap().1.group;
        Arc::make_mut(behind.followers.as_mut().unwrap()).insert(group, [NodeId(1), NodeId(3)].into());
        assert_eq!(counts(&behind, &[]), (3, 2, 1));
        let by_node = Presence::new(&behind, &BTreeSet::new()).by_node();
        assert_eq!(by_node, [(NodeId(1), 2), (NodeId(2), 1), (NodeId(3), 2)].into());
    }

    #[test]
    fn a_node_may_stop_unless_a_quorum_of_a_shard_or_of_the_controller_needs_it() {
        let needed = |image: &ClusterImage| -> Vec<(u64, u32)> {
            let dependents = Presence::new(image, &BTreeSet::new()).dependents();
            dependents.into_iter().map(|(node, dependents)| (node.0, dependents.shards)).collect()
        };
        assert_eq!(needed(&image(3)), []);
        assert_eq!(needed(&image(1)), [], "a restart cannot wait for replicas that will never exist");
        let mut behind = image(3);
        let group = behind.catalog.shards().next().unwrap().1.group;
        Arc::make_mut(behind.followers.as_mut().unwrap()).insert(group, [NodeId(1), NodeId(3)].into());
        assert_eq!(needed(&behind), [(1, 1), (3, 1)]);
        let problems = crate::Problems::default();
        problems.set(crate::Topic::Disk, Some("the disk is stalled".to_owned()));
        let stalled = problems.watch().borrow().values().flatten().cloned().collect();
        let mut stalled = ClusterImage { problems: [(NodeId(3), stalled)].into(), ..image(3) };
        assert_eq!(needed(&stalled), [(1, 3), (2, 3)]);
        stalled.connected.remove(&NodeId(2));
        assert_eq!(needed(&stalled), [(1, 3), (3, 3)]);
    }

    #[test]
    fn what_a_controller_does_not_tell_is_not_taken_for_a_loss() {
        let silent = ClusterImage { followers: None, ..image(3) };
        assert_eq!(counts(&silent, &[]), (3, 3, 0));
    }

    #[test]
    fn while_no_controller_answers_only_nodes_that_are_reached_from_here_count() {
        let cut_off = ClusterImage { controller_leader: None, ..image(3) };
        assert_eq!(counts(&cut_off, &[3]), (3, 1, 2));
    }
}
