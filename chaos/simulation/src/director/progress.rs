//! Checks the limits of [`crate::progress`] while a fault lasts.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_checker::progress::{RECOVERY_MS, STALL_MS};
use thalweg_raft::GroupStatus;
use thalweg_storage::{Health, StorageError};
use thalweg_types::{GroupId, NodeId};

use super::Director;
use crate::faults::{Aim, Event, FaultKind};
use crate::machine::Machine;
use crate::progress::{self, Probe};
use crate::workload::stream;

/// What the director remembers between two checks.
#[derive(Default)]
pub(super) struct Watch {
    /// The highest term of each group that has had a leader.
    terms: BTreeMap<GroupId, u64>,
    /// When each group was first seen with a leader.
    first_led_ms: BTreeMap<GroupId, u64>,
    /// Whether a node has had no room for any entry. Full disks are no longer equal then, and leaders may have to move.
    has_run_out_of_room: bool,
    /// The probes that were reported as late, with the number of the event.
    late: BTreeSet<(u32, Probe)>,
}

impl Director {
    /// The leader of the controller or of a shard, as the event's random number selects.
    pub(super) fn any_leader(&self, event: &Event) -> Option<u64> {
        let kind = [FaultKind::IsolateLeader, FaultKind::IsolateController][(event.dice >> 16) as usize % 2];
        self.leader(&Event { kind, ..*event })
    }

    pub(super) fn check_progress(&mut self) {
        if !self.world.plan.features.checks_progress {
            return;
        }
        let elections = self.new_terms();
        let Some(&(ends_ms, fault)) = self.running.iter().find(|(_, event)| event.aim == Aim::Leader) else { return };
        let is_alone = self.running.len() == 1;
        let now = self.now();
        let lasted_ms = now + fault.for_ms - ends_ms;
        let world = self.world.clone();
        let violated = |invariant, what: String| {
            world.violated(invariant, format!("{lasted_ms} ms into {} of node {}: {what}", fault.kind, fault.node));
        };
        let waiting = self.world.waiting_since_ms.lock().clone();
        for (probe, since_ms) in waiting {
            let waited_ms = (now - since_ms).min(lasted_ms);
            let is_late = progress::wait_ms_max(&fault, is_alone, lasted_ms, probe).is_some_and(|max| waited_ms >= max);
            if is_late && self.has_healthy_path(probe) && self.progress.late.insert((fault.id, probe)) {
                violated("progress", format!("{probe:?} has waited for {waited_ms} ms"));
            }
        }
        self.progress.has_run_out_of_room |= self.world.machines.iter().any(|machine| is_out_of_room(machine));
        if !elections.is_empty() && self.is_alike_on_all_nodes(fault.kind) {
            violated("steady leaders", format!("elections in {elections:?}, although all nodes have the fault"));
        }
        if progress::requires_hand_over(fault.kind) && is_alone && lasted_ms > RECOVERY_MS {
            // A replica can declare that it lacks a key only once it exists, so it may win the first election of a new shard.
            let is_old = |group| self.progress.first_led_ms.get(&group).is_some_and(|since| now >= since + STALL_MS);
            let is_unfit = |group| fault.kind != FaultKind::OldKeyFile || (self.needs_key(group) && is_old(group));
            let mut replicas = statuses(self.world.machine(fault.node), |_| true).into_iter();
            if let Some((group, _)) = replicas.find(|(group, status)| status.leading && is_unfit(*group)) {
                violated("hand-over", format!("the node leads group {group}"));
            }
        }
    }

    /// Whether the fault still affects all nodes equally. A node that has reclaimed space rightly takes over from a full one.
    fn is_alike_on_all_nodes(&self, kind: FaultKind) -> bool {
        let mut machines = (1..=self.world.plan.nodes).map(|node| self.world.machine(node));
        progress::affects_all(kind)
            && !self.progress.has_run_out_of_room
            && (kind != FaultKind::DiskFullAll || !machines.any(|machine| has_space(machine)))
    }

    /// The controller and the shard of the lease tables are never encrypted.
    fn needs_key(&self, group: GroupId) -> bool {
        let image = self.world.newest_image();
        let shard = image.as_ref().and_then(|image| image.catalog.shard_of_group(group));
        group != GroupId::CONTROLLER && shard.is_none_or(|(stream, _)| !stream.name.is_internal())
    }

    /// Whether the probe's node is ready, and its shard and the controller have a majority of nodes that are not disabled,
    /// and a majority whose disks are not slow.
    fn has_healthy_path(&self, probe: Probe) -> bool {
        let has = |node: u64, is_kind: fn(FaultKind) -> bool| {
            self.running.iter().any(|(_, event)| event.node == node && is_kind(event.kind))
        };
        let has_majority = |nodes: &[NodeId]| {
            let are_few = |is_kind| 2 * nodes.iter().filter(|node| has(node.0, is_kind)).count() < nodes.len();
            are_few(progress::disables) && are_few(|kind| kind == FaultKind::SlowDisk)
        };
        let Some(image) = self.world.newest_image() else { return true };
        let shard = image.catalog.shard(&stream(), probe.shard);
        !probe.via.is_some_and(|node| has(node, progress::makes_unready))
            && has_majority(image.catalog.controller_voters())
            && shard.is_none_or(|shard| {
                let known = || self.voters_of_groups(|group| group == shard.group);
                needed_majorities(&shard.replicas, shard.settled, known).iter().all(|voters| has_majority(voters))
            })
    }

    /// The groups whose term has risen since the last call.
    fn new_terms(&mut self) -> Vec<GroupId> {
        let now = self.now();
        let mut risen = Vec::new();
        for (group, status) in self.world.machines.iter().flat_map(|machine| statuses(machine, |_| true)) {
            if status.leading {
                self.progress.terms.entry(group).or_insert(status.term);
                self.progress.first_led_ms.entry(group).or_insert(now);
            }
            if let Some(term) = self.progress.terms.get_mut(&group).filter(|term| status.term > **term) {
                *term = status.term;
                risen.push(group);
            }
        }
        risen
    }
}

/// The sets of nodes of which a shard needs a majority. The catalog names the `wanted` voters as soon as a move is decided,
/// but until the move `is_settled`, the shard still depends on the voters that are `known` to its replicas.
fn needed_majorities(wanted: &[NodeId], is_settled: bool, known: impl Fn() -> Vec<Vec<NodeId>>) -> Vec<Vec<NodeId>> {
    let mut needed = vec![wanted.to_vec()];
    if !is_settled {
        // A new replica knows no voters yet.
        needed.extend(known().into_iter().filter(|voters| !voters.is_empty()));
    }
    needed
}

fn has_space(machine: &Machine) -> bool {
    machine.view().is_some_and(|view| matches!(*view.log.health().borrow(), Health::Ok))
}

/// This happens when the log's segment ends, on a disk that has no space for another one.
fn is_out_of_room(machine: &Machine) -> bool {
    let log = machine.view().and_then(|view| view.log.known_group(*view.log.groups().first()?));
    log.is_some_and(|log| matches!(log.admits(&[]), Err(StorageError::Full { .. })))
}

pub(super) fn statuses(machine: &Machine, is_selected: impl Fn(GroupId) -> bool) -> Vec<(GroupId, GroupStatus)> {
    let Some(view) = machine.view() else { return Vec::new() };
    let status = |group| Some((group, view.groups.get(group)?.status().borrow().clone()));
    view.log.groups().into_iter().filter(|group| is_selected(*group)).filter_map(status).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_depends_on_its_old_voters_until_its_move_is_settled() {
        let (old, wanted) = ([1, 2, 3].map(NodeId), [1, 4, 3].map(NodeId));
        let known = || vec![old.to_vec(), Vec::new()];
        assert_eq!(needed_majorities(&wanted, false, known), [wanted, old]);
        assert_eq!(needed_majorities(&wanted, true, known), [wanted]);
    }
}
