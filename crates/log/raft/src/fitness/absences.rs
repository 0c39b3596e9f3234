//! Which peers keep disappearing. Pure.
//!
//! A node that is frozen, cut off or restarted cannot judge that itself, so each of its peers does.
//!
//! Holds: an absence counts only if this node stayed in contact with another peer that missed the absent one too. The first
//! absence and an orderly shutdown cost nothing, so that leaders return at once after a restart.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::NodeId;
use tokio::time::Instant;

use super::condition::Fitness;
use super::monitor::Sample;
use super::recent::{FORGIVEN_AFTER, Recovery};

/// A peer is absent if it was missed in so many consecutive samples.
const ABSENT_SAMPLES: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeId, History>);

#[derive(Debug)]
struct History {
    seen_at: Instant,
    was_stopping: bool,
    missed_samples: u32,
    /// When the peer returned from its last absence.
    returned_at: Option<Instant>,
    recovery: Recovery,
}

impl Absences {
    /// Adds a sample, and returns the peers that get no leaders yet. A peer is among them while it is still absent, because it
    /// could receive leaders between its return and the next sample.
    pub(super) fn unsteady(&mut self, sample: &Sample, now: Instant) -> BTreeSet<NodeId> {
        self.0.retain(|_, history| now < history.seen_at + 2 * FORGIVEN_AFTER);
        let mut unsteady = BTreeSet::new();
        for (node, history) in &mut self.0 {
            let mut witnesses = sample.conditions().peekable();
            let is_missed = !sample.peers.contains_key(node)
                && witnesses.peek().is_some()
                && witnesses.all(|(_, peer)| !peer.reaches(*node));
            history.missed_samples += u32::from(is_missed && !history.was_stopping);
            let is_repeated = history.missed_samples >= ABSENT_SAMPLES
                && history.returned_at.is_some_and(|at| now < at + FORGIVEN_AFTER);
            if history.recovery.note(is_repeated, now) {
                unsteady.insert(*node);
            }
        }
        for (node, link) in &sample.peers {
            let history = self.0.entry(*node).or_insert_with(|| History::new(now));
            if std::mem::take(&mut history.missed_samples) >= ABSENT_SAMPLES {
                history.returned_at = Some(now);
            }
            history.seen_at = now;
            history.was_stopping = link.condition.as_ref().is_some_and(|peer| peer.fitness() == Fitness::Stopping);
        }
        unsteady
    }
}

impl History {
    fn new(seen_at: Instant) -> History {
        History { seen_at, was_stopping: false, missed_samples: 0, returned_at: None, recovery: Recovery::default() }
    }
}
