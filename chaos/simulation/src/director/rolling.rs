//! An operator who restarts or replaces one node after the other, and judges only by `/readyz`, as Kubernetes does.
//!
//! If a node reports that it is ready too early, the next step costs a majority or the last copy of a record. The checks of
//! progress, liveness and durability then fail.

use std::sync::atomic::Ordering::Relaxed;

use super::{Director, Power};
use crate::faults::{Event, FaultKind};

/// A rollout in progress.
pub(super) struct Rollout {
    event: Event,
    /// The nodes whose turn has not come yet, the next one last.
    left: Vec<u64>,
    /// The node that must become ready, and how often it had started before.
    awaited: (u64, u64),
}

impl Director {
    /// Takes the first step of a rollout. Returns `false` if that is impossible now.
    pub(super) fn begin_rollout(&mut self, event: &Event) -> bool {
        let is_restart = event.kind == FaultKind::RollingRestart;
        // The victim goes first, so that no other fault damages a disk while one is missing.
        let first = if is_restart { event.node } else { self.world.plan.victim };
        if self.rollout.is_some() || !self.is_up(first) {
            return false;
        }
        let mut left = self.nodes_up();
        left.retain(|node| *node != first);
        if !is_restart {
            // Two lost disks are enough to lose a majority, and the clients still know a node that exists.
            left = Vec::from_iter(left.get(event.dice as usize % left.len().max(1)).copied());
        }
        let may_begin = is_restart || !self.is_needed(first);
        let awaited = may_begin.then(|| self.take_step(event, first)).flatten();
        self.rollout = awaited.map(|awaited| Rollout { event: *event, left, awaited });
        self.rollout.is_some()
    }

    pub(super) fn end_rollout(&mut self, event: &Event) {
        self.rollout.take_if(|rollout| rollout.event.id == event.id);
    }

    pub(super) fn advance_rollout(&mut self) {
        let world = self.world.clone();
        let is_ready = |rollout: &mut Rollout| {
            let (node, boots) = rollout.awaited;
            world.machine(node).boots.load(Relaxed) > boots && world.machine(node).is_ready.load(Relaxed)
        };
        let Some(Rollout { event, mut left, awaited }) = self.rollout.take_if(is_ready) else { return };
        world.trace(format_args!("rollout: node-{} is ready", awaited.0));
        left.retain(|node| self.power[node] != Power::Gone);
        let Some(awaited) = left.pop().and_then(|next| self.take_step(&event, next)) else { return };
        world.cover(format!("rolling: next node of a {}", event.kind));
        self.rollout = Some(Rollout { event, left, awaited });
    }

    /// Restarts or replaces a node. Returns what to wait for.
    fn take_step(&mut self, event: &Event, node: u64) -> Option<(u64, u64)> {
        if event.kind == FaultKind::RollingReplacement {
            let may_lose = !self.has_too_few_replicas(node) && !self.needs_all_disks();
            return may_lose.then(|| self.replace(event, node)).flatten().map(|spare| (spare, 0));
        }
        let machine = self.world.machine(node);
        if self.is_up(node) {
            machine.stop.notify_one();
        }
        Some((node, machine.boots.load(Relaxed)))
    }
}
