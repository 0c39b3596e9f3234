//! What must hold at every moment, over all nodes at once. Each invariant has a file of its own.
//!
//! Holds: a check changes nothing on any node.

pub mod admitted;
pub mod alarms;
pub mod committed;
pub mod durable;
pub mod encrypted;
pub mod fence;
pub mod kept;
pub mod leaders;
pub mod lineage;
pub mod members;
pub mod nodes;
pub mod positions;
pub mod states;
pub mod tiered;
pub mod tiling;
pub mod trims;
pub mod votes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use thalweg_raft::{Group, GroupStatus};
use thalweg_storage::GroupState;
use thalweg_types::GroupId;

use crate::machine::{Machine, View};
use crate::world::World;

/// All invariants, with their state.
#[derive(Default)]
pub struct Invariants {
    leaders: leaders::Leaders,
    committed: committed::Committed,
    states: states::States,
    encrypted: encrypted::Encrypted,
    votes: votes::Votes,
    tiling: tiling::Tiling,
    fences: fence::Fences,
    members: members::Members,
    nodes: nodes::Nodes,
    trims: trims::Trims,
    voters: durable::Voters,
    tiered: tiered::Tiered,
}

/// A running node as the invariants see it.
pub(crate) struct Seen<'a> {
    pub(crate) machine: &'a Arc<Machine>,
    pub(crate) view: View,
    pub(crate) boot: u64,
    /// Its open groups.
    pub(crate) groups: BTreeMap<GroupId, Replica>,
}

/// An open group and its state after this step. It is read once for all invariants.
pub(crate) struct Replica {
    pub(crate) group: Group,
    pub(crate) status: GroupStatus,
    pub(crate) log: GroupState,
    pub(crate) applied: u64,
}

impl Invariants {
    /// Checks all invariants. `faults` says whether any fault is active.
    pub fn check(&mut self, world: &World, faults: bool) {
        let seen: Vec<Seen<'_>> = world.machines.iter().filter_map(see).collect();
        self.trims.check(world);
        self.voters.note(world);
        self.leaders.check(world, &seen);
        self.encrypted.note(world, &seen);
        self.committed.check(world, &seen, &mut self.encrypted);
        self.states.check(world, &seen);
        alarms::check(world, &seen);
        self.votes.check(world);
        self.tiling.check(world, &seen);
        positions::check(world, &seen);
        self.fences.check(world, &seen);
        self.members.check(world, &seen);
        self.nodes.check(world, &seen, faults);
        self.tiered.check(world, &seen);
        world.store.catch_up(world);
    }

    /// Compares all entries of all replicas again, because a repair may have changed entries that
    /// were equal before.
    pub fn compare_again(&mut self, world: &World) {
        self.committed.forget_compared();
        self.check(world, false);
    }
}

fn see(machine: &Arc<Machine>) -> Option<Seen<'_>> {
    let view = machine.view()?;
    let groups = view.log.groups().into_iter().filter_map(|id| Some((id, look(view.groups.get(id)?)))).collect();
    Some(Seen { machine, boot: machine.boots.load(Ordering::Relaxed), groups, view })
}

fn look(group: Group) -> Replica {
    let (status, applied) = (group.status().borrow().clone(), *group.applied().borrow());
    Replica { status, applied, log: group.log().state(), group }
}
