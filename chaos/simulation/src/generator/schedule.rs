//! Collects the events of a plan, and draws the faults that belong to no feature.

use std::ops::Range;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use thalweg_marks::Point;

use super::one_of;
use crate::faults::{Aim, Event, FaultKind};
use crate::plan::Plan;

/// The chance that a second fault begins together with a random one.
const PAIR_CHANCE: f64 = 0.2;

/// The events so far, in any order.
pub(super) struct Schedule {
    events: Vec<Event>,
    nodes: u64,
    load_ms: u64,
}

impl Schedule {
    pub(super) fn new(plan: &Plan) -> Schedule {
        Schedule { events: Vec::new(), nodes: plan.nodes, load_ms: plan.load_ms }
    }

    /// Adds an event of a random node, and returns it for further changes.
    pub(super) fn add(&mut self, random: &mut StdRng, kind: FaultKind, at_ms: u64, for_ms: Range<u64>) -> &mut Event {
        self.events.push_mut(Event {
            id: 0,
            kind,
            at_ms,
            for_ms: random.random_range(for_ms),
            node: random.random_range(1..=self.nodes),
            dice: random.random(),
            aim: Aim::Node,
        })
    }

    /// A time in the first two thirds of the load, which leaves time for the consequences of an event.
    pub(super) fn early_ms(&self, random: &mut StdRng) -> u64 {
        random.random_range(3_000..self.load_ms * 2 / 3)
    }

    /// Adds an early event of each kind with its chance.
    pub(super) fn add_perhaps(&mut self, random: &mut StdRng, kinds: &[(FaultKind, f64)], for_ms: Range<u64>) {
        for &(kind, chance) in kinds {
            if random.random_bool(chance) {
                let at_ms = self.early_ms(random);
                self.add(random, kind, at_ms, for_ms.clone());
            }
        }
    }

    /// Adds a short fault that hits the next node to reach a point.
    pub(super) fn add_aimed(&mut self, random: &mut StdRng, point: Point, at_ms: u64) {
        use FaultKind::*;
        let kinds =
            [Kill, PowerCut, PowerCutAll, Isolate, CutOffFromPeers, Reset, Reset, SyncStall, DiskFull, Split, Merge];
        let kind = one_of(random, &kinds);
        self.add(random, kind, at_ms, 200..3_000).aim = Aim::Point(point);
    }

    /// Adds faults of the `wanted` kinds, or else of a random share of all kinds, throughout the load.
    pub(super) fn add_swarm(&mut self, random: &mut StdRng, wanted: &[FaultKind]) {
        let share = random.random_range(0.1..0.6);
        let drawn = FaultKind::all().filter(|kind| weight(*kind) > 0 && random.random_bool(share)).collect();
        let kinds = if wanted.is_empty() { drawn } else { wanted.to_vec() };
        let pause_ms_max = one_of(random, &[2_000, 5_000, 12_000]);
        let lasts_ms_max = one_of(random, &[1_000, 4_000, 12_000]);
        let mut at_ms = random.random_range(0..3_000);
        while at_ms < self.load_ms {
            let Ok(&kind) = kinds.choose_weighted(random, |kind| weight(*kind).max(1)) else { return };
            match kind {
                FaultKind::Flap => self.add_flapping(random, at_ms),
                // Only a long black hole outlasts the timeouts of all clients.
                FaultKind::BlackHole => _ = self.add(random, kind, at_ms, 100..40_000),
                _ => _ = self.add(random, kind, at_ms, 100..lasts_ms_max),
            }
            if !random.random_bool(PAIR_CHANCE) {
                at_ms += random.random_range(100..pause_ms_max);
            }
        }
    }

    /// Adds a link of a node, or all of them, that fails and recovers repeatedly.
    fn add_flapping(&mut self, random: &mut StdRng, at_ms: u64) {
        let mut flap = *self.add(random, FaultKind::Flap, at_ms, 20..600);
        for _ in 0..random.random_range(5..20) {
            flap.at_ms += flap.for_ms + random.random_range(20..800);
            flap.for_ms = random.random_range(20..600);
            self.events.push(flap);
        }
    }

    /// The events that begin during the load, numbered in the order of their times.
    pub(super) fn into_events(mut self) -> Vec<Event> {
        self.events.retain(|event| event.at_ms < self.load_ms);
        self.events.sort_by_key(|event| event.at_ms);
        (0..).zip(self.events).map(|(id, event)| Event { id, ..event }).collect()
    }
}

/// How often a kind occurs among the random faults; 0 if only a feature or the check of progress adds it.
fn weight(kind: FaultKind) -> u32 {
    use FaultKind::*;
    match kind {
        TimePasses | ClockJumpAll | Trim | RollingRestart | RollingReplacement => 0,
        OldDisk | OldDiskAlone | CopiedNode | CopiedCluster | MovedCluster | LostFences => 0,
        OldKeyFile | FarNode => 0,
        KillAll | PowerCutAll | SlowDiskAll | DiskFullAll | ReplaceNode | ReturnEmpty | AddNode | ClockJumpFar
        | Flap => 1,
        Drain | Retention | OtherStream | Scale | SplitTwice | BlackHole | Overload | ZoneOutage | ZoneSplit => 2,
        _ => 4,
    }
}
