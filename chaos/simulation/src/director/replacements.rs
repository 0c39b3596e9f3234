//! Nodes that join, and nodes whose disks are lost for good.

use std::sync::atomic::Ordering::Relaxed;

use thalweg_types::{GroupId, NodeId};

use super::progress::statuses;
use super::{Director, Power};
use crate::faults::{Event, FaultKind};
use crate::workload::stream;

impl Director {
    /// Starts a spare machine, and returns its node.
    pub(super) fn add_node(&mut self) -> Option<u64> {
        let spare = self.power.iter().find(|(_, power)| **power == Power::Spare).map(|(id, _)| *id)?;
        self.start(spare);
        Some(spare)
    }

    /// Replaces the victim, unless the cluster cannot survive that.
    pub(super) fn replace_node(&mut self, event: &Event) -> bool {
        let victim = self.world.plan.victim;
        let may_lose = self.power[&victim] != Power::Gone && !self.is_needed(victim) && !self.needs_all_disks();
        may_lose && self.replace(event, victim).is_some()
    }

    /// Restarts the victim with an empty disk under its old node id. The cluster must refuse it: another
    /// machine joins, and the node is removed.
    pub(super) fn return_empty(&mut self, event: &Event) -> bool {
        let victim = self.world.plan.victim;
        if !self.replace_node(event) {
            return false;
        }
        self.world.machine(victim).wipe(self.now());
        self.start(victim);
        true
    }

    /// The disk of a node is lost for good. Another machine joins, and the node is removed. Returns the new node.
    pub(super) fn replace(&mut self, event: &Event, node: u64) -> Option<u64> {
        let spare = self.add_node()?;
        if self.is_up(node) {
            self.cut_power(event.id, node, None);
        }
        self.power.insert(node, Power::Gone);
        self.world.machine(node).lose(self.now());
        self.world.machine(node).removed.store(true, Relaxed);
        self.operate(&Event { kind: FaultKind::ReplaceNode, ..*event }, node, false);
        Some(spare)
    }

    /// Whether a group would lose its majority without the node, because it has fewer than three voters.
    pub(super) fn is_needed(&self, node: u64) -> bool {
        self.has_too_few_replicas(node)
            || self.voters_of_groups(|_| true).iter().any(|voters| is_among_few(voters, node))
    }

    /// Whether the catalog gives a shard of this node fewer than three replicas, which it does while nodes are dead or
    /// draining. It also lists the groups whose replicas are all down. If no node has a catalog, that has to be assumed.
    pub(super) fn has_too_few_replicas(&self, node: u64) -> bool {
        let image = self.world.newest_image().filter(|image| image.catalog.stream(&stream()).is_some());
        image.is_none_or(|image| {
            let mut shards = image.catalog.shards();
            shards.any(|(_, shard)| is_among_few(&shard.replicas, node) || is_among_few(&shard.previous, node))
        })
    }

    /// The voters of each selected group, as each of its running replicas sees them.
    pub(super) fn voters_of_groups(&self, is_selected: impl Fn(GroupId) -> bool) -> Vec<Vec<NodeId>> {
        let replicas = self.world.machines.iter().flat_map(|machine| statuses(machine, &is_selected));
        replicas.map(|(_, status)| Vec::from_iter(status.voters)).collect()
    }
}

fn is_among_few(nodes: &[NodeId], node: u64) -> bool {
    nodes.len() < 3 && nodes.contains(&NodeId(node))
}
