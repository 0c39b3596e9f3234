//! How fast a backlog is sent to one peer. Pure.
//!
//! The rate rises until a queue forms, and then falls by a quarter in each round until the queue drains. It then rises
//! slowly, so the path has no queue most of the time. A busy node or a jittery link delays some probes, whereas a queue
//! delays all of them. So a round shows a queue only if its *fastest* probe is slower than the *slowest* of a quiet round.
//!
//! Holds: the rate stays above the write rate of the lagging groups, whatever the delay and the operator's limit are.

use std::collections::VecDeque;
use std::time::Duration;

/// A lagging replica is sent at least this many bytes for each byte that is written to its group.
pub(crate) const GAIN: f64 = 1.25;

/// Low enough that the first rounds measure a path without a queue.
const BYTES_PER_S_FIRST: f64 = 500e3;
const BYTES_PER_S_MIN: f64 = 250e3;
const BYTES_PER_S_MAX: f64 = 1e10;
/// A shorter delay is not a queue. Nor is one below an eighth of the usual round trip.
const QUEUE_MIN: Duration = Duration::from_millis(2);
/// The rounds from which the usual delay is derived.
const ROUNDS_KEPT: usize = 64;
const DECREASE: f64 = 0.75;
/// The growth per round after a decrease, for somewhat more rounds than it takes to undo that decrease. If no queue has
/// formed by then, more bandwidth has become free, and the growth accelerates.
const GROWTH_MIN: f64 = 0.01;
const SLOW_ROUNDS: u32 = 36;
const GROWTH_MAX: f64 = 0.5;
/// Jitter is sometimes mistaken for a queue, and hides short queues anyway. So the growth rises with it, up to this jitter.
const JITTER_OF_GROWTH_MAX: Duration = Duration::from_millis(200);
/// The rate may exceed the operator's limit by this factor, so that the limit is reached.
const LIMIT_HEADROOM: f64 = 1.25;
/// The write rate is averaged over about this time.
const WRITES_AVERAGED: Duration = Duration::from_secs(1);

/// What one round of probes has measured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    pub(super) took: Duration,
    /// After this time, the link stopped sending at the present rate.
    pub(super) allowed: Duration,
    pub(super) fastest: Duration,
    pub(super) slowest: Duration,
    /// How late this node's timers were at worst. A lack of CPU time delays probes without any queue.
    pub(super) late: Duration,
    /// Whether the later probes were faster than the earlier ones.
    pub(super) is_draining: bool,
    /// For how long the rate was the limiting factor.
    pub(super) busy_time: Duration,
    /// Bytes that were appended to the logs of the lagging groups.
    pub(super) written_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Pace {
    bytes_per_s: f64,
    written_per_s: f64,
    growth: f64,
    slow_rounds_left: u32,
    /// The newest first.
    rounds: VecDeque<Round>,
}

impl Default for Pace {
    fn default() -> Pace {
        let rounds = VecDeque::new();
        Pace { bytes_per_s: BYTES_PER_S_FIRST, written_per_s: 0.0, growth: GROWTH_MAX, slow_rounds_left: 0, rounds }
    }
}

impl Pace {
    pub(super) fn bytes_per_s(&self) -> u64 {
        self.bytes_per_s as u64
    }

    pub(super) fn adjust(&mut self, round: Round, limit: Option<f64>) {
        // A queue that is left over from an earlier rate says nothing about the present one.
        if !round.is_draining {
            let has_queue = self.tolerated_delay().is_some_and(|tolerated| round.fastest > tolerated + 2 * round.late);
            if has_queue && !round.busy_time.is_zero() {
                self.decrease(round);
            } else if round.busy_time >= round.took.min(round.allowed) * 2 / 3 {
                self.increase();
            }
            self.rounds.push_front(round);
            self.rounds.truncate(ROUNDS_KEPT);
        }
        let written = self.written_per_s * WRITES_AVERAGED.as_secs_f64() + round.written_bytes as f64;
        self.written_per_s = written / (WRITES_AVERAGED + round.took).as_secs_f64();
        let floor = self.floor();
        let ceiling = floor + LIMIT_HEADROOM * limit.unwrap_or(BYTES_PER_S_MAX);
        self.bytes_per_s = self.bytes_per_s.clamp(floor, ceiling);
    }

    pub(super) fn floor(&self) -> f64 {
        BYTES_PER_S_MIN + GAIN * self.written_per_s
    }

    /// The slowest probe of a quiet round, and by how much it exceeds the fastest of all probes. On a busy node, that
    /// jitter is at least twice the recent lateness of its timers.
    fn usual_delay_and_jitter(&self) -> Option<(Duration, Duration)> {
        let fastest = self.rounds.iter().map(|round| round.fastest).min()?;
        let mut slowest = Vec::from_iter(self.rounds.iter().map(|round| round.slowest));
        slowest.sort_unstable();
        let usual = slowest[slowest.len() / 4];
        let mut late = Vec::from_iter(self.rounds.iter().take(ROUNDS_KEPT / 8).map(|round| round.late));
        late.sort_unstable();
        Some((usual, (usual - fastest).max(2 * late[late.len() / 2])))
    }

    /// A longer delay of all probes is a queue.
    pub(super) fn tolerated_delay(&self) -> Option<Duration> {
        self.usual_delay_and_jitter().map(|(usual, jitter)| usual + QUEUE_MIN.max(usual / 8).max(2 * jitter))
    }

    fn decrease(&mut self, round: Round) {
        self.bytes_per_s *= round.allowed.div_duration_f64(round.took).clamp(DECREASE / 2.0, DECREASE);
        self.growth = GROWTH_MIN;
        self.slow_rounds_left = SLOW_ROUNDS;
    }

    fn increase(&mut self) {
        let (_, jitter) = self.usual_delay_and_jitter().unwrap_or_default();
        let for_jitter = GROWTH_MAX * jitter.div_duration_f64(JITTER_OF_GROWTH_MAX).min(1.0);
        self.bytes_per_s *= 1.0 + self.growth.max(for_jitter);
        match self.slow_rounds_left.checked_sub(1) {
            Some(left) => self.slow_rounds_left = left,
            None => self.growth = (self.growth * 1.25).min(GROWTH_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn round(fastest_ms: u64, slowest_ms: u64, written_bytes: u64) -> Round {
        let [took, fastest, slowest] = [100, fastest_ms, slowest_ms].map(Duration::from_millis);
        Round {
            took,
            allowed: took,
            fastest,
            slowest,
            late: Duration::ZERO,
            is_draining: false,
            busy_time: took,
            written_bytes,
        }
    }

    proptest! {
        #[test]
        fn jitter_does_not_lower_the_rate(delays in prop::collection::vec((0_u64..20, 20_u64..900), 1..20)) {
            let mut pace = Pace::default();
            for (fastest_ms, slowest_ms) in delays {
                let before = pace.bytes_per_s();
                pace.adjust(round(fastest_ms, slowest_ms, 0), None);
                prop_assert!(pace.bytes_per_s() > before);
            }
        }

        #[test]
        fn a_growing_queue_lowers_the_rate_to_just_above_the_write_rate(
            written_per_s in 0_u64..500_000_000,
            limit in prop::option::of(1.0..1e9),
        ) {
            let mut pace = Pace::default();
            (0..40).for_each(|number| pace.adjust(round(10 * number, 10 * number, written_per_s / 10), limit));
            prop_assert!(pace.bytes_per_s() > written_per_s);
            prop_assert!(pace.bytes_per_s <= BYTES_PER_S_MIN + GAIN * written_per_s as f64);
        }
    }
}
