//! Limits the unanswered records to what the network delivers in about a second. On a slow line, more would spend their
//! deadlines in the buffer, and delay the pings of their connection until it counts as broken.
//!
//! Holds: callers are admitted in their order. An outage is not a slow line, so after [`STALL`] the buffer is used.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, timeout};

/// The window before the first measurement, and the smallest one.
const WINDOW_BYTES_MIN: u64 = 64 * 1024;
/// How long a record may wait behind others, unless the cluster's own latency is higher.
const HORIZON: Duration = Duration::from_secs(1);
/// The most that one measurement multiplies the window by. Traffic shapers let a short burst pass at full speed.
const GROWTH_MAX: u32 = 4;
/// If a full window does not drain for this long, its records are waiting for an unavailable shard.
const STALL: Duration = Duration::from_secs(3);

/// The counts of bytes that the callers and the task of a producer share.
#[derive(Debug, Default)]
pub(super) struct Admission {
    admitted: AtomicU64,
    settled: AtomicU64,
    /// The part of the buffer that waits for shards without a quorum, and so puts no load on the network.
    exempt: AtomicU64,
    window: AtomicU64,
    /// The limit during a stall; 0 for none.
    stall_window: AtomicU64,
    /// Whether the window is stalled. Its lock is the queue of the callers.
    is_stalled: Mutex<bool>,
    changed: Notify,
}

impl Admission {
    pub(super) fn buffered_bytes(&self) -> u64 {
        self.admitted.load(Relaxed).saturating_sub(self.settled.load(Relaxed))
    }

    /// Waits until the window has space, and then counts the bytes.
    pub(super) async fn admit(&self, bytes: usize) {
        let mut is_stalled = self.is_stalled.lock().await;
        loop {
            let changed = pin!(self.changed.notified());
            let buffered = self.buffered_bytes().saturating_sub(self.exempt.load(Relaxed));
            if buffered < self.window.load(Relaxed).max(WINDOW_BYTES_MIN) {
                *is_stalled = false;
                break;
            }
            if *is_stalled && !(1..=buffered).contains(&self.stall_window.load(Relaxed)) {
                break;
            }
            *is_stalled |= timeout(STALL, changed).await.is_err();
        }
        self.add(bytes);
    }

    /// Counts bytes without waiting.
    pub(super) fn add(&self, bytes: usize) {
        self.admitted.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn set_exempt(&self, bytes: usize) {
        if self.exempt.swap(bytes as u64, Relaxed) < bytes as u64 {
            self.changed.notify_waiters();
        }
    }

    pub(super) fn settle(&self, bytes: usize) {
        self.settled.fetch_add(bytes as u64, Relaxed);
    }
}

/// Sets the window from the time that it takes to drain the buffer. Time is an argument.
pub(super) struct Gauge {
    deadline: Duration,
    /// The shortest measurement so far, but at most [`HORIZON`].
    latency: Duration,
    settled: u64,
    running: Option<Measurement>,
}

/// Ends when as many bytes are settled as had been admitted at its start.
struct Measurement {
    began: Instant,
    settled: u64,
    admitted: u64,
}

impl Gauge {
    pub(super) fn new(deadline: Duration) -> Gauge {
        Gauge { deadline, latency: HORIZON, settled: 0, running: None }
    }

    /// Measures, and wakes the next caller if records have got their outcomes.
    pub(super) fn advance(&mut self, admission: &Admission, now: Instant) {
        let settled = admission.settled.load(Relaxed);
        let admitted = admission.admitted.load(Relaxed).saturating_sub(admission.exempt.load(Relaxed));
        if let Some(ended) = self.running.take_if(|running| settled >= running.admitted) {
            self.resize(admission, settled - ended.settled, now - ended.began);
        }
        if admitted > settled {
            self.running.get_or_insert(Measurement { began: now, settled, admitted });
        }
        if std::mem::replace(&mut self.settled, settled) != settled {
            admission.changed.notify_waiters();
        }
    }

    fn resize(&mut self, admission: &Admission, bytes: u64, elapsed: Duration) {
        self.latency = self.latency.min(elapsed);
        let horizon = HORIZON.max(2 * self.latency);
        let quick = horizon / GROWTH_MAX;
        let delivered_in = |time: Duration| (bytes as f64 * time.div_duration_f64(elapsed.max(quick))) as u64;
        // A quick or small measurement shows only a lower bound of the rate.
        if elapsed > quick && bytes >= WINDOW_BYTES_MIN / 2 {
            admission.window.store(delivered_in(horizon), Relaxed);
            admission.stall_window.store(delivered_in(self.deadline / 3), Relaxed);
        } else if admission.window.fetch_max(delivered_in(horizon), Relaxed) < delivered_in(horizon) {
            admission.stall_window.store(0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after a producer has kept it full for some rounds.
    fn window_at(bytes_per_second: f64, latency: Duration) -> u64 {
        let admission = Admission::default();
        let mut gauge = Gauge::new(Duration::from_secs(30));
        let mut now = Instant::now();
        for _ in 0..12 {
            let bytes = admission.window.load(Relaxed).max(WINDOW_BYTES_MIN) as usize;
            admission.add(bytes);
            gauge.advance(&admission, now);
            now += latency.max(Duration::from_secs_f64(bytes as f64 / bytes_per_second));
            admission.settle(bytes);
            gauge.advance(&admission, now);
        }
        admission.window.load(Relaxed)
    }

    #[test]
    fn the_window_follows_the_rate_and_does_not_shrink_with_the_distance() {
        assert!((240_000..260_000).contains(&window_at(250e3, Duration::from_millis(5))));
        assert!(window_at(100e6, Duration::from_millis(5)) > 90_000_000);
        assert!(window_at(100e6, Duration::from_millis(900)) > 90_000_000);
    }

    #[tokio::test(start_paused = true)]
    async fn the_records_of_a_shard_without_a_quorum_do_not_fill_the_window() {
        let admission = Admission::default();
        let began = Instant::now();
        admission.add(1 << 20);
        futures::future::join(admission.admit(1), async { admission.set_exempt(1 << 20) }).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_delays_the_callers_only_once() {
        let admission = Admission::default();
        let began = Instant::now();
        for _ in 0..100 {
            admission.admit(WINDOW_BYTES_MIN as usize).await;
        }
        assert_eq!(began.elapsed(), STALL);
    }
}
