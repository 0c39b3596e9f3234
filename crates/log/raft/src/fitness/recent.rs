//! Short histories, with which the [monitor](super::monitor) tells a lasting fault from a spike. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_types::{Backoff, NodeId};
use tokio::time::Instant;

/// How long a measurement is remembered.
const MEMORY: Duration = Duration::from_secs(15);
/// A delay is sustained if it has lasted this long, and for this many measurements.
pub(super) const SUSTAINED_FOR: Duration = Duration::from_secs(5);
const SUSTAINED_SAMPLES: usize = 5;
/// How long a node gets no leaders after its first fault, and after repeated ones.
const RECOVERY: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_secs(8 * 60));
/// After a node has been fit for this long, its next fault counts as the first.
pub(super) const FORGIVEN_AFTER: Duration = Duration::from_secs(10 * 60);

/// The recent measurements of one delay, the newest first.
#[derive(Debug, Default)]
pub(super) struct Delays(VecDeque<(Instant, Duration)>);

impl Delays {
    pub(super) fn record(&mut self, delay: Option<Duration>, now: Instant) {
        if let Some(delay) = delay {
            self.0.push_front((now, delay));
        }
        self.0.retain(|(at, _)| now - *at < MEMORY);
    }

    pub(super) fn peak(&self) -> Option<Duration> {
        self.0.iter().map(|(_, delay)| *delay).max()
    }

    /// The delay below which no measurement has been for a while.
    pub(super) fn sustained(&self) -> Option<Duration> {
        self.lasting()?.first().copied()
    }

    /// The delay that three quarters of those measurements have reached.
    pub(super) fn mostly_sustained(&self) -> Option<Duration> {
        self.lasting().map(|delays| delays[delays.len() / 4])
    }

    /// The delay that half of those measurements have reached.
    pub(super) fn half_sustained(&self) -> Option<Duration> {
        self.lasting().map(|delays| delays[(delays.len() - 1) / 2])
    }

    /// The measurements that a sustained delay needs, the shortest first. `None` if there are too few.
    fn lasting(&self) -> Option<Vec<Duration>> {
        let count = (self.newest().count() + 1).max(SUSTAINED_SAMPLES);
        let mut delays = Vec::from_iter(self.0.iter().take(count).map(|(_, delay)| *delay));
        delays.sort_unstable();
        (delays.len() == count).then_some(delays)
    }

    /// When a delay rises, this follows in half the time that [`Self::sustained`] needs.
    pub(super) fn typical(&self) -> Option<Duration> {
        lower_median(self.newest())
    }

    fn newest(&self) -> impl Iterator<Item = Duration> {
        self.0.iter().take_while(|(at, _)| self.0[0].0 - *at < SUSTAINED_FOR).map(|(_, delay)| *delay)
    }
}

pub(super) fn lower_median(delays: impl Iterator<Item = Duration>) -> Option<Duration> {
    let mut delays = Vec::from_iter(delays);
    delays.sort_unstable();
    delays.get(delays.len().saturating_sub(1) / 2).copied()
}

/// For each node, the number of consecutive samples in which it was suspect. Samples are counted instead of time, so
/// that a pause of this process proves nothing.
#[derive(Debug, Default)]
pub(super) struct Streaks(BTreeMap<NodeId, u32>);

impl Streaks {
    /// Adds a sample, and returns the nodes that were suspect in the last `samples`.
    pub(super) fn lasting(&mut self, suspects: impl Iterator<Item = NodeId>, samples: u32) -> BTreeSet<NodeId> {
        self.0 = suspects.map(|node| (node, self.0.get(&node).map_or(1, |count| count.saturating_add(1)))).collect();
        self.0.iter().filter(|(_, count)| **count >= samples).map(|(node, _)| *node).collect()
    }
}

/// The wait after a node's faults, which doubles with each relapse.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    relapses: u32,
    until: Option<Instant>,
}

impl Recovery {
    /// Adds a sample, and returns whether the node has a fault or is waiting after one.
    pub(super) fn note(&mut self, has_fault: bool, now: Instant) -> bool {
        if has_fault && !self.lasts(now) {
            let is_relapse = self.until.is_some_and(|until| now < until + FORGIVEN_AFTER);
            self.relapses = if is_relapse { self.relapses.saturating_add(1) } else { 0 };
        }
        if has_fault {
            self.until = Some(now + RECOVERY.pause(self.relapses));
        }
        self.lasts(now)
    }

    fn lasts(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}
