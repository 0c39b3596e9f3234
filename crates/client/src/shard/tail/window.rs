//! Sizes the flow-control window of a tail by its measured rate and the network's delay.
//!
//! A tail receives at most one window per round trip. The window is a setting of its connection, so a tail changes it by
//! reopening, and does so only for a large difference.
//!
//! Holds: each tail has 1 MiB, and all tails of a client together borrow at most [`BUDGET_MIB`] more.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::client::Client;
use crate::routing::Routing;

const MIB: u32 = 1024 * 1024;
const WINDOW_MIB_MAX: u32 = 16;
const BUDGET_MIB: usize = 64;
/// A window holds the bytes of this many round trips, so that a rate that it limits can grow.
const HEADROOM: u32 = 4;
/// The bytes per second that are assumed before the first measurement.
pub(super) const INITIAL_RATE: f64 = 32e6;
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter delay cannot be told from a node's processing time.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(5);

/// The delay to a distant cluster. A node has no memory budget for larger windows, so its own client is never distant.
pub(crate) fn long_round_trip(client: &Client, routing: &Routing) -> Option<Duration> {
    Some(routing.round_trip()).filter(|delay| *delay >= ROUND_TRIP_MIN && client.home_address().is_none())
}

/// The mebibytes that the tails of a client can still borrow.
pub(super) struct WindowBudget(Arc<Semaphore>);

impl Default for WindowBudget {
    fn default() -> WindowBudget {
        WindowBudget(Arc::new(Semaphore::new(BUDGET_MIB)))
    }
}

impl WindowBudget {
    /// The window for this rate, or the largest that is available.
    pub(super) fn reserve(&self, rate: f64, round_trip: Duration) -> Window {
        let mut sizes = (0..=wanted_mib(rate, round_trip).ilog2()).rev().map(|bits| 1 << bits);
        let borrowed = sizes.find_map(|mib: u32| self.0.clone().try_acquire_many_owned(mib - 1).ok());
        let borrowed = borrowed.expect("the smallest window borrows nothing");
        Window { borrowed, round_trip, measured_since: Instant::now(), received_bytes: 0 }
    }
}

pub(super) struct Window {
    borrowed: OwnedSemaphorePermit,
    round_trip: Duration,
    measured_since: Instant,
    received_bytes: usize,
}

impl Window {
    pub(super) fn bytes(&self) -> u32 {
        (self.borrowed.num_permits() as u32 + 1) * MIB
    }

    /// Counts a page. Returns the measured rate if the tail should reopen with a window for that rate.
    pub(super) fn on_page(&mut self, bytes: usize, is_backlog: bool, now: Instant) -> Option<f64> {
        self.received_bytes += bytes;
        let elapsed = Some(now - self.measured_since).filter(|elapsed| *elapsed >= MEASURE_INTERVAL)?;
        let rate = std::mem::take(&mut self.received_bytes) as f64 / elapsed.as_secs_f64();
        self.measured_since = now;
        let current = self.bytes() / MIB;
        let wanted = wanted_mib(rate, self.round_trip);
        let available = self.borrowed.semaphore().available_permits() as u32;
        let grows = wanted.min(current + available) >= HEADROOM * current;
        // Reopening during a backlog would discard a full window.
        let shrinks = !is_backlog && HEADROOM * wanted <= current && available < WINDOW_MIB_MAX;
        (grows || shrinks).then_some(rate)
    }
}

/// A power of two, so that tails share a few connections.
fn wanted_mib(rate: f64, round_trip: Duration) -> u32 {
    let mib = rate * (HEADROOM * round_trip).as_secs_f64() / f64::from(MIB);
    (mib.ceil() as u32).clamp(1, WINDOW_MIB_MAX).next_power_of_two()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_tails_return_their_windows_to_a_tail_that_its_window_limits() {
        let far = Duration::from_millis(50);
        let budget = WindowBudget::default();
        assert_eq!(budget.reserve(1e10, Duration::ZERO).bytes(), MIB);
        let mut others = Vec::from_iter((0..10).map(|_| budget.reserve(INITIAL_RATE, far)));
        let mut busy = budget.reserve(INITIAL_RATE, far);
        assert_eq!([&others[8], &others[9], &busy].map(|window| window.bytes() / MIB), [8, 2, 1]);
        let later = busy.measured_since + MEASURE_INTERVAL;
        assert_eq!(busy.on_page(17_000_000, true, later), None, "the budget is exhausted");
        assert_eq!(others[0].on_page(1_000, true, later), None, "a slow reader keeps what it has received");
        assert!(others.remove(1).on_page(0, false, later).is_some());
        let rate = busy.on_page(17_000_000, true, later + MEASURE_INTERVAL).unwrap();
        assert_eq!(budget.reserve(rate, far).bytes(), 4 * MIB);
    }
}
