//! Finds a smaller plan that still violates the same invariant.
//!
//! It leaves out one feature after the other. Then it leaves out halves, quarters and so on of the events (delta
//! debugging), and ends the load soon after the last one. The other events keep their numbers and times.

use crate::plan::Plan;
use crate::process;
use crate::recorded::Recorded;

/// Maximum number of runs.
const RUNS_MAX: usize = 200;
/// Duration of the load after the last event.
const AFTERMATH_MS: u64 = 10_000;

/// Each leaves out one part of a plan.
const REMOVALS: &[fn(&mut Plan)] = &[
    |plan| plan.features.failover = None,
    |plan| plan.features.backs_up = false,
    |plan| plan.features.compaction = None,
    |plan| plan.features.has_kafka = false,
    |plan| plan.features.changes_topic = false,
    |plan| plan.features.seeks_kafka_group = false,
    |plan| plan.features.has_kafka_members = false,
    |plan| plan.features.tiering = None,
    |plan| plan.features.encryption = None,
    |plan| plan.features.tables = None,
    |plan| plan.features.delivery = None,
    |plan| plan.features.trigger = None,
    |plan| plan.features.queue = None,
    |plan| plan.features.workers = 0,
    |plan| plan.features.sdk_producers = 0,
    |plan| plan.features.pipelined_producers = 0,
    |plan| plan.features.plain_producers = 0,
    |plan| plan.features.has_zones = false,
    |plan| plan.lasting_fault = None,
    |plan| plan.delays.clear(),
    |plan| plan.events.clear(),
];

struct Shrinking {
    /// The smallest plan that is known to fail, and how it fails.
    smallest: Recorded,
    invariant: String,
    runs: usize,
}

/// Shrinks a plan, and prints the progress to stderr. Returns `None` if the plan does not fail.
pub fn run(plan: Plan) -> Option<Recorded> {
    let result = process::run(&plan);
    let first = result.violations.first()?;
    eprintln!("the plan violates `{}` with {} events", first.invariant, result.events.len());
    let smallest = Recorded { cause: first.to_string(), plan };
    let mut shrinking = Shrinking { smallest, invariant: first.invariant.clone(), runs: 0 };
    shrinking.attempt(|plan| plan.events.retain(|event| result.events.contains(&event.id)));
    for removal in REMOVALS {
        shrinking.attempt(removal);
    }
    shrinking.remove_events();
    shrinking.attempt(|plan| {
        let last_ms = plan.events.iter().map(|event| event.at_ms).max().unwrap_or(0);
        plan.load_ms = plan.load_ms.min(last_ms + AFTERMATH_MS);
    });
    Some(shrinking.smallest)
}

impl Shrinking {
    /// Keeps a change if the plan still fails with it. Returns whether it does.
    fn attempt(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        let mut plan = self.smallest.plan.clone();
        change(&mut plan);
        if self.runs >= RUNS_MAX || format!("{plan:?}") == format!("{:?}", self.smallest.plan) {
            return false;
        }
        self.runs += 1;
        let found = process::run(&plan).violations.into_iter().find(|found| found.invariant == self.invariant);
        let outcome = if found.is_some() { "fails" } else { "passes" };
        eprintln!("  {:>3}: {} events: {outcome}", self.runs, plan.events.len());
        found.map(|found| self.smallest = Recorded { cause: found.to_string(), plan }).is_some()
    }

    fn remove_events(&mut self) {
        let mut size = self.smallest.plan.events.len().div_ceil(2);
        while size > 0 {
            let mut at = 0;
            while at < self.smallest.plan.events.len() {
                if !self.attempt(|plan| drop(plan.events.drain(at..plan.events.len().min(at + size)))) {
                    at += size;
                }
            }
            size /= 2;
        }
    }
}
