//! The fault that outlasts all others. Healing everything before the check of liveness would hide a cluster that works only
//! while every node does.
//!
//! Holds: the fault begins only if the other nodes are a healthy majority of every group, and ends only when the
//! [clients](crate::workload) have been served or have reported that they were not.

use thalweg_types::{GroupId, NodeId};

use super::{Director, Power};
use crate::faults::Event;
use crate::world::Lasting;

/// Maximum time after the other faults in which the node must become dispensable. Otherwise the run has no lasting fault.
const BEGINS_WITHIN_MS: u64 = 10_000;
/// Longer than any run.
const FOR_EVER_MS: u64 = 1 << 40;

impl Director {
    /// Begins the lasting fault as soon as it can. Returns whether the load has to continue.
    pub(super) fn advance_lasting_fault(&mut self, calm_ms: u64) -> bool {
        let Some(event) = self.world.plan.lasting_fault else { return false };
        let state = *self.world.lasting.borrow();
        if state != Lasting::Awaited {
            return state == Lasting::Active;
        }
        let event = Event { id: u32::MAX, for_ms: FOR_EVER_MS, ..event };
        if self.is_up(event.node) && self.is_dispensable(event.node) && self.begin(event) {
            self.world.trace(format_args!("event {event:?} begins, and lasts"));
            self.running.push((u64::MAX, event));
            self.world.lasting.send_replace(Lasting::Active);
            return true;
        }
        calm_ms < BEGINS_WITHIN_MS
    }

    /// Whether every group has at least three voters, and none but this node's is missing or fenced.
    fn is_dispensable(&mut self, node: u64) -> bool {
        let Some(image) = self.world.newest_image() else { return false };
        let shards = image.catalog.shards().flat_map(|(_, shard)| shard.hosts().map(|host| (shard.group, host)));
        let controller = image.catalog.controller_voters().iter().map(|voter| (GroupId::CONTROLLER, *voter));
        let is_whole = |(group, host): (GroupId, NodeId)| {
            let replica = self.world.machine(host.0).view().and_then(|view| view.groups.get(group));
            host.0 == node || replica.is_some_and(|replica| !replica.status().borrow().fenced)
        };
        let others_are_whole = shards.chain(controller).all(is_whole);
        let has_lost_voter =
            self.voters_of_groups(|_| true).iter().flatten().any(|voter| self.power[&voter.0] == Power::Gone);
        others_are_whole && !has_lost_voter && !self.is_needed(node) && !self.needs_all_disks()
    }
}
