//! How much a producer sends to one shard before it waits for a response. Pure: time is an argument.
//!
//! The window is twice the product of the measured rate and the shortest latency. It doubles while it limits the rate, and
//! stops growing when more data only lengthens a queue. So a distant leader or a slow disk gets a large window, and a slow
//! line keeps a small one. The producer's buffer bounds the windows of all shards together.

use std::time::Duration;

use tokio::time::Instant;

use super::limits::{IN_FLIGHT_MAX, ProducerLimits};

/// A shard remembers only a few batches of each producer, so a large window needs batches of up to this many times the
/// usual size.
const BATCH_SCALE_MAX: usize = 4;
/// A measurement of the rate lasts at least this many latencies, because responses arrive in bursts.
const MEASURED_LATENCIES: u32 = 2;
/// The shortest latency is measured again after this time, because the leader may have moved.
const LATENCY_AGE_MAX: Duration = Duration::from_secs(30);

/// The window of one shard. Sizes are in full batches of the usual size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    batches: usize,
    latency: Duration,
    latency_since: Instant,
    delivered: f64,
    delivered_since: Instant,
}

impl Window {
    pub(super) fn new(now: Instant) -> Window {
        Window { batches: 0, latency: Duration::MAX, latency_since: now, delivered: 0.0, delivered_since: now }
    }

    /// Notes that the shard has acknowledged a batch of this size.
    pub(super) fn delivered(&mut self, size: f64, sent: Instant, now: Instant) {
        self.latency = self.latency.min(now - sent);
        self.delivered += size;
        let elapsed = now - self.delivered_since;
        if elapsed <= self.latency * MEASURED_LATENCIES {
            return;
        }
        if now - self.latency_since > LATENCY_AGE_MAX {
            // The window shrinks too, or the new latency would include its own queue.
            *self = Window::new(now);
            return;
        }
        self.batches = (2.0 * self.delivered * self.latency.div_duration_f64(elapsed)).ceil() as usize;
        self.delivered = 0.0;
        self.delivered_since = now;
    }

    /// The limits that fill this window. They are never below `limits`.
    pub(super) fn widen(&self, limits: &ProducerLimits) -> ProducerLimits {
        if !limits.adaptive {
            return limits.clone();
        }
        let scale = self.batches.div_ceil(IN_FLIGHT_MAX).clamp(1, BATCH_SCALE_MAX);
        ProducerLimits {
            in_flight: self.batches.div_ceil(scale).clamp(limits.in_flight, IN_FLIGHT_MAX),
            batch_bytes: limits.batch_bytes * scale,
            batch_records: limits.batch_records * scale,
            ..*limits
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    const LIMITS: ProducerLimits = ProducerLimits {
        batch_bytes: 250_000,
        batch_records: 1,
        in_flight: 4,
        adaptive: true,
        idempotent: true,
        compressed: false,
        attempt_timeout: Duration::from_secs(10),
        delivery_deadline: Duration::from_secs(120),
    };
    const RUN: Duration = Duration::from_secs(100);

    /// The MB/s that a saturated producer reaches on a line, and its largest window in MB.
    fn saturate(limits: &ProducerLimits, line_mb_per_s: f64, round_trip: Duration) -> (f64, f64) {
        let began = Instant::now();
        let mut now = began;
        let mut line_free = began;
        let mut window = Window::new(began);
        let mut in_flight = VecDeque::new();
        let mut delivered_mb = 0.0;
        let mut window_mb_max = 0.0_f64;
        while now < began + RUN {
            let widened = window.widen(limits);
            let mb = widened.batch_bytes as f64 / 1e6;
            window_mb_max = window_mb_max.max(mb * widened.in_flight as f64);
            while in_flight.len() < widened.in_flight {
                line_free = line_free.max(now) + Duration::from_secs_f64(mb / line_mb_per_s);
                in_flight.push_back((mb, now, line_free + round_trip));
            }
            let (mb, sent, answered) = in_flight.pop_front().unwrap();
            now = answered;
            delivered_mb += mb;
            window.delivered(mb * 1e6 / limits.batch_bytes as f64, sent, now);
        }
        (delivered_mb / RUN.as_secs_f64(), window_mb_max)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn the_window_fills_the_line_without_a_long_queue(line in 0.5..75.0, round_trip_ms in 1..80u64) {
            let round_trip = Duration::from_millis(round_trip_ms);
            let (reached, window_mb) = saturate(&LIMITS, line, round_trip);
            prop_assert!(reached > 0.9 * line, "{reached} MB/s");
            prop_assert!(window_mb <= 2.0 + 4.0 * line * round_trip.as_secs_f64(), "{window_mb} MB");
        }
    }

    #[test]
    fn limits_that_the_application_has_set_stay() {
        let fixed = ProducerLimits { adaptive: false, ..LIMITS };
        assert_eq!(saturate(&fixed, 75.0, Duration::from_millis(50)).1, 1.0);
    }
}
