//! The placement of new replicas: first spread over zones, then on the nodes with the least load.
//!
//! Holds: a set contains no node twice. It consists of active nodes. If there are too few of them,
//! draining nodes take part but never lead, because a set of two would not survive the loss of one. A
//! set spans as many zones as possible. Equal catalogs and seeds give equal results. The first node of a
//! set is the preferred leader.
//!
//! This uses the catalog alone, as a recovery must. Before the controller's leader proposes a command, its planner replaces
//! the members of each set, because it also knows the disks and the connections.

use std::collections::BTreeMap;

use thalweg_types::NodeId;

use crate::{Catalog, Node, NodeState};

/// The load of each node, as far as placement considers it.
#[derive(Clone, Debug, Default)]
pub struct NodeLoads {
    replicas: BTreeMap<NodeId, u32>,
    leaders: BTreeMap<NodeId, u32>,
}

impl NodeLoads {
    /// The load according to the catalog. Leaders are counted for open and opening shards.
    pub fn of(catalog: &Catalog) -> NodeLoads {
        let loads = || catalog.summary.loads();
        let replicas = loads().map(|(node, load)| (node, load.replicas)).collect();
        NodeLoads { replicas, leaders: loads().map(|(node, load)| (node, load.leaders)).collect() }
    }

    /// Replicas on a node.
    pub fn replicas(&self, node: NodeId) -> u32 {
        self.replicas.get(&node).copied().unwrap_or(0)
    }

    /// Shards that a node should lead.
    pub fn leaders(&self, node: NodeId) -> u32 {
        self.leaders.get(&node).copied().unwrap_or(0)
    }

    fn add_replica(&mut self, node: NodeId) {
        *self.replicas.entry(node).or_default() += 1;
    }

    fn add_leader(&mut self, node: NodeId) {
        *self.leaders.entry(node).or_default() += 1;
    }
}

/// Returns the nodes for `shards` new shards, each with as many replicas as possible at the moment.
pub fn place(catalog: &Catalog, shards: usize, replication: u32, seed: u64) -> Vec<Vec<NodeId>> {
    let wanted = catalog.replicas_of_new_shards(replication);
    let mut load = NodeLoads::of(catalog);
    (0..shards as u64).map(|shard| place_one(catalog, wanted, &mut load, mix(seed ^ mix(shard)))).collect()
}

fn place_one(catalog: &Catalog, wanted: usize, load: &mut NodeLoads, seed: u64) -> Vec<NodeId> {
    let mut members = Vec::with_capacity(wanted);
    while let Some(node) = best_or_draining(catalog, &members, load, seed).filter(|_| members.len() < wanted) {
        load.add_replica(node);
        members.push(node);
    }
    let by_leading = |node: &NodeId| (should_be_left(catalog, *node), load.leaders(*node), mix(seed ^ node.0));
    members.sort_by_cached_key(by_leading);
    if let Some(leader) = members.first() {
        load.add_leader(*leader);
    }
    members
}

/// The active node that suits `members` best: from the zone with the fewest of them, then with the
/// fewest replicas, then by the seed.
fn best_addition(catalog: &Catalog, members: &[NodeId], load: &NodeLoads, seed: u64) -> Option<NodeId> {
    best_of(catalog.active_nodes(), catalog, members, load, seed)
}

/// As [`best_addition`], but falls back to draining nodes.
fn best_or_draining(catalog: &Catalog, members: &[NodeId], load: &NodeLoads, seed: u64) -> Option<NodeId> {
    let draining = catalog.nodes().filter(|node| node.state == NodeState::Draining);
    best_addition(catalog, members, load, seed).or_else(|| best_of(draining, catalog, members, load, seed))
}

/// The one of `nodes` that suits `members` best, by the rule of [`best_addition`].
fn best_of<'a>(
    nodes: impl Iterator<Item = &'a Node>,
    catalog: &Catalog,
    members: &[NodeId],
    load: &NodeLoads,
    seed: u64,
) -> Option<NodeId> {
    let candidates = nodes.filter(|node| !members.contains(&node.id));
    let cost = |node: &&Node| (zone_use(catalog, members, &node.zone), load.replicas(node.id), mix(seed ^ node.id.0));
    candidates.min_by_key(cost).map(|node| node.id)
}

/// Whether replicas on a node should move to other nodes, and none should lead there.
fn should_be_left(catalog: &Catalog, id: NodeId) -> bool {
    catalog.node(id).is_none_or(Node::should_be_left)
}

/// Number of members in a zone.
pub fn zone_use(catalog: &Catalog, members: &[NodeId], zone: &str) -> usize {
    members.iter().filter_map(|id| catalog.node(*id)).filter(|node| node.zone == zone).count()
}

/// A controller that has had this many voters never has fewer, because it would not survive the loss of one.
pub const VOTERS_MIN: usize = 3;

/// The wanted voters of the controller: `wanted` of them (3 or 5), or fewer in a small cluster, but
/// always an odd number. Active voters stay. Dead and draining ones are replaced by active nodes that
/// `may_join`, spread over zones. Voters without a replacement stay, because fewer voters would not be
/// safer, unless drains leave fewer nodes than there are voters.
pub fn controller_voters(catalog: &Catalog, wanted: usize, may_join: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let keeps = |id: &NodeId| catalog.node(*id).is_none_or(|node| !node.should_be_left());
    let present = catalog.controller_voters();
    let (mut voters, mut left): (Vec<NodeId>, Vec<NodeId>) = present.iter().partition(|id| keeps(id));
    let fit: Vec<&Node> =
        catalog.active_nodes().filter(|node| voters.contains(&node.id) || may_join(node.id)).collect();
    let odd = |count: usize| count.saturating_sub(1) / 2 * 2 + 1;
    let is_staying = |node: &&Node| matches!(node.state, NodeState::Active | NodeState::Dead { draining: false, .. });
    let unregistered = present.iter().filter(|id| catalog.node(**id).is_none()).count();
    let staying = catalog.nodes().filter(is_staying).count() + unregistered;
    let kept = if staying < present.len() { odd(staying).max(VOTERS_MIN).min(present.len()) } else { present.len() };
    let size = odd(fit.len().min(wanted)).max(kept);
    while voters.len() > size {
        let crowding = |id: &NodeId| catalog.node(*id).map_or(0, |node| zone_use(catalog, &voters, &node.zone));
        let surplus = voters.iter().copied().max_by_key(|id| (!may_join(*id), crowding(id), *id));
        voters.retain(|id| Some(*id) != surplus);
    }
    let none = NodeLoads::default();
    while voters.len() < size {
        let Some(node) = best_of(fit.iter().copied(), catalog, &voters, &none, 0) else { break };
        voters.push(node);
    }
    if size < present.len() {
        left.sort_by_key(|id| !may_join(*id));
    }
    voters.extend(left.iter().take(size - voters.len()));
    voters
}

/// The voters of a controller that shrinks because a dead voter will not return, and has no replacement. A node that is only
/// dead keeps its vote, so that an outage does not leave the controller smaller.
pub fn fewer_voters_without(catalog: &Catalog, gone: NodeId, may_join: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    let mut drained = catalog.clone();
    let node = drained.nodes.get_mut(&gone)?;
    let NodeState::Dead { since, .. } = node.state else { return None };
    node.state = NodeState::Dead { since, draining: true };
    let present = catalog.controller_voters().len();
    Some(controller_voters(&drained, present, may_join))
        .filter(|voters| voters.len() < present && !voters.contains(&gone))
}

/// Mixes the bits of a number (splitmix64). So ties are broken evenly, and in the same way on every node.
pub fn mix(seed: u64) -> u64 {
    let z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
