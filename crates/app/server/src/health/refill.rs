//! What a node with a new disk waits for before it is ready. Pure.
//!
//! The node may replace a lost one. Its own replicas do not show that, because it has none yet. So it waits until no shard
//! lacks a replica, and the operator may then erase the next disk.
//!
//! Holds: only the catalog decides how many replicas a shard needs, and whether it is beyond repair. A node that does not
//! respond can therefore only delay the verdict, until the catalog declares it dead.

use std::collections::BTreeSet;
use std::fmt;

use thalweg_catalog::{Catalog, NodeState, Shard, StreamStatus};
use thalweg_controller::{ClusterImage, Presence};
use thalweg_types::{GroupId, NodeId};

/// What a node with a new disk knows besides its image.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Newcomer<'a> {
    pub(crate) id: NodeId,
    /// Groups from this one on are newer than the node's start, and do not delay it.
    pub(crate) new_from: GroupId,
    /// Whether its replica of the controller votes and follows the leader closely.
    pub(crate) votes: bool,
    /// The peers that respond to it. The controller considers a silent machine connected for a few more seconds.
    pub(crate) up: &'a BTreeSet<NodeId>,
}

/// What the cluster lacks while the disk of a node is new.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Refill {
    /// Shards that are older than this start of the node.
    pub(crate) shards: usize,
    /// Those of them that lack a replica that they could have.
    pub(crate) lacking: usize,
    /// The lacking shards that cannot be rebuilt unless a dead node returns.
    pub(crate) stalled: usize,
    /// Whether the controller lacks a voter that it could have, or has not reported to this node.
    pub(crate) controller: bool,
}

/// Whether the image is from a leader of the controller that counts the node `me` as running.
pub(crate) fn is_current(image: &ClusterImage, me: NodeId) -> bool {
    let is_alive = image.catalog.node(me).is_some_and(|node| node.is_alive());
    is_alive && image.controller_leader.is_some() && image.connected.contains(&me)
}

impl Refill {
    /// What is missing according to the image of a node.
    pub(crate) fn of(image: &ClusterImage, me: Newcomer<'_>) -> Refill {
        let catalog = &image.catalog;
        let responds = |node: &NodeId| image.connected.contains(node) && (*node == me.id || me.up.contains(node));
        let active = catalog.active_nodes().count();
        // A draining node keeps its replicas until there is a node to take them.
        let room = |members: &[NodeId]| active + count_in_state(catalog, members, |state| state == NodeState::Draining);
        let voters = catalog.controller_voters();
        let controller = !is_current(image, me.id)
            || voters.iter().copied().filter(responds).count() < voters.len().min(room(voters))
            || (voters.contains(&me.id) && !me.votes);
        let mut refill = Refill { controller, ..Refill::default() };
        let presence = Presence::new(image, &image.connected);
        let kept = catalog.shards().filter(|(stream, shard)| {
            let is_kept = stream.status != StreamStatus::Deleting && stream.loading.is_none();
            is_kept && shard.is_visible() && shard.group < me.new_from
        });
        for (stream, shard) in kept {
            // While the voters change, a replica that is built here does not vote yet.
            let counts = |node: &NodeId| responds(node) && (shard.settled || *node != me.id);
            let present = presence.nodes(shard).filter(counts).count();
            // Until a change is settled, the group may need a majority of its former voters.
            let has_all_voters = shard.settled || (!is_growing(shard) && shard.hosts().all(|host| responds(&host)));
            let is_whole = has_all_voters && present >= room(&shard.replicas).min(stream.replication as usize);
            refill.shards += 1;
            if !is_whole && !is_beyond_repair(catalog, shard, present) {
                let dead = count_in_state(catalog, &Vec::from_iter(shard.hosts()), is_dead);
                refill.lacking += 1;
                refill.stalled += usize::from(2 * dead >= shard.replicas.len() && 2 * present <= shard.replicas.len());
            }
        }
        refill
    }

    /// Whether the next node may be stopped.
    pub(crate) fn is_done(&self) -> bool {
        self.lacking == 0 && !self.controller
    }
}

/// Whether the shard is receiving additional replicas. The catalog does not say which of its replicas are the new ones.
fn is_growing(shard: &Shard) -> bool {
    !shard.settled && shard.previous.is_empty()
}

/// Whether waiting cannot help a shard, because it has no majority from which a replica could be rebuilt.
///
/// A dead node may only be restarting. If the shard could survive one loss, such a node therefore counts as lost only once
/// an operator has drained it.
fn is_beyond_repair(catalog: &Catalog, shard: &Shard, present: usize) -> bool {
    let hosts = Vec::from_iter(shard.hosts());
    let abandoned = count_in_state(catalog, &hosts, |state| matches!(state, NodeState::Dead { draining: true, .. }));
    let voters = shard.replicas.len();
    if is_growing(shard) {
        abandoned > 0
    } else if voters <= 2 {
        count_in_state(catalog, &hosts, is_dead) > 0
    } else {
        2 * abandoned >= voters && 2 * present <= voters
    }
}

fn is_dead(state: NodeState) -> bool {
    matches!(state, NodeState::Dead { .. })
}

fn count_in_state(catalog: &Catalog, nodes: &[NodeId], is_counted: impl Fn(NodeState) -> bool) -> usize {
    nodes.iter().filter_map(|node| catalog.node(*node)).filter(|node| is_counted(node.state)).count()
}

impl fmt::Display for Refill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refill { shards, lacking, stalled, .. } = *self;
        if lacking == 0 {
            return f.write_str("the controller lacks a voter; wait before you stop another node");
        }
        write!(f, "{lacking} of {shards} shards lack a replica; wait before you stop another node")?;
        if stalled > 0 {
            write!(
                f,
                ". {stalled} of them have no majority: start the nodes that `thalweg admin nodes` shows as dead, or, if \
                 their disks are lost, run `thalweg admin drain --no-wait` with their IDs"
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "refill_test.rs"]
mod tests;
