//! Nodes whose data is not what it seems: a copy that starts beside the original, and a disk that was put back
//! from a snapshot.
//!
//! Both are recognised by the other nodes, which have to be reachable for that. So no other event begins from the
//! end of the trial's own time until [`AFTER_MS`] after its start, and it starts [`CALM_MS`] after the last fault.

use std::sync::Arc;

use super::{Director, Power, RESTART_MS};
use crate::faults::{Event, FaultKind};
use crate::machine::{Machine, Snapshot};

/// Time without a fault before a trial: all nodes have heard of each other's logs.
const CALM_MS: u64 = 5_000;
/// Time after it in which no fault begins: a copy waits for the original to end before it gives up.
const AFTER_MS: u64 = 10_000;

/// A trial that waits for its time.
struct Waiting {
    event: Event,
    from: u64,
    /// What was on the victim's disk when the trial was announced.
    before: Option<Snapshot>,
}

#[derive(Default)]
pub(super) struct Trials {
    waiting: Vec<Waiting>,
    /// Since when there has been no fault.
    calm_from: Option<u64>,
    /// No event begins before this time.
    calm_until: u64,
    copies: Vec<Arc<Machine>>,
}

impl Director {
    /// Announces a trial. For [`FaultKind::OldDisk`], the victim's disk is copied while the node restarts.
    pub(super) fn begin_trial(&mut self, event: &Event) -> bool {
        let victim = self.world.plan.victim;
        if !self.is_up(victim) {
            return false;
        }
        let mut before = None;
        if event.kind == FaultKind::OldDisk {
            self.kill(victim, Some(self.now()));
            before = Some(self.world.machine(victim).snapshot());
        }
        self.trials.waiting.push(Waiting { event: *event, from: self.now() + event.for_ms, before });
        true
    }

    /// Whether no event may begin at the moment.
    pub(super) fn wants_calm(&self) -> bool {
        let now = self.now();
        now < self.trials.calm_until || self.trials.waiting.iter().any(|trial| now >= trial.from)
    }

    pub(super) fn advance_trials(&mut self) {
        self.end_copies();
        if self.calm_from.is_some() {
            self.trials.waiting.clear();
        }
        let now = self.now();
        let trials = [FaultKind::OldDisk, FaultKind::CopiedNode, FaultKind::OldDiskAlone];
        let others = |event: &Event| !trials.contains(&event.kind);
        let is_calm = self.nodes_down() == 0 && !self.running.iter().any(|(_, event)| others(event));
        self.trials.calm_from = self.trials.calm_from.filter(|_| is_calm).or(is_calm.then_some(now));
        let is_long_calm = self.trials.calm_from.is_some_and(|from| now >= from + CALM_MS);
        let due = self.trials.waiting.iter().position(|trial| now >= trial.from);
        let Some(due) = due.filter(|_| is_long_calm && now >= self.trials.calm_until) else { return };
        let Waiting { event, before, .. } = self.trials.waiting.remove(due);
        self.trials.calm_until = now + AFTER_MS;
        let victim = self.world.plan.victim;
        match before {
            _ if self.power[&victim] != Power::Up => {}
            _ if event.kind == FaultKind::OldDiskAlone => self.trials.calm_until = self.put_back_alone(&event),
            Some(before) => self.put_back(victim, &before),
            None => self.start_copy(&event),
        }
    }

    /// Restarts a node with an older state of its disk. The others know that something is missing.
    pub(super) fn put_back(&mut self, node: u64, before: &Snapshot) {
        let now = self.now();
        if self.is_up(node) {
            self.kill(node, Some(now + RESTART_MS));
        }
        let machine = self.world.machine(node);
        machine.lose(now);
        machine.put_back(before);
        self.world.trace(format_args!("the disk of node-{node} is put back"));
        self.world.cover("accident: disk put back");
    }

    /// Starts a copy of a node on a machine of its own. It has to end with the reason.
    fn start_copy(&mut self, event: &Event) {
        let Event { id, node, dice, .. } = *event;
        if !self.is_up(node) {
            return;
        }
        // A running node's data is copied as it is after a loss of power.
        let name = format!("copy-{id}-of-node-{node}");
        let copy = Arc::new(self.world.machine(node).copy(name.clone(), dice));
        copy.disk.crash();
        self.world.trace(format_args!("{name} is started"));
        self.host(&copy);
        self.trials.copies.push(copy);
    }

    /// Removes copies that have ended, and checks why they did.
    fn end_copies(&mut self) {
        let ended = |copy: &Arc<Machine>| copy.ended.lock().take().map(|why| (copy.name.clone(), why));
        let over: Vec<(String, String)> = self.trials.copies.iter().filter_map(ended).collect();
        for (name, why) in over {
            self.sim.crash(name.as_str());
            self.trials.copies.retain(|copy| copy.name != name);
            if why.contains("is a copy") {
                self.world.cover("accident: copy of a node refused");
            } else {
                self.world.violated("identity", format!("{name} ended for another reason: {why}"));
            }
        }
    }

    /// A copy that has not ended yet.
    pub(super) fn running_copy(&self) -> Option<&str> {
        self.trials.copies.first().map(|copy| copy.name.as_str())
    }
}
