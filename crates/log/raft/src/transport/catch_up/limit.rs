//! The operator's limit on the backlog that a node sends to all its peers together.
//!
//! The size of a page is known only after it is read. So a page is charged afterwards, and the next one waits until that
//! debt is paid off.

use std::num::NonZeroU64;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// A waiting page notices a new limit within this time. Unused allowance is kept for equally long.
const RECHECK: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct CatchUpLimit {
    /// `None` without a limit.
    debt: Mutex<Option<Debt>>,
    /// The links that wait, first come first served.
    queue: tokio::sync::Mutex<()>,
    pub(crate) sent_bytes: AtomicU64,
}

struct Debt {
    bytes_per_s: f64,
    bytes: f64,
    at: Instant,
}

impl Debt {
    fn update(&mut self) -> f64 {
        let paid = std::mem::replace(&mut self.at, Instant::now()).elapsed().as_secs_f64() * self.bytes_per_s;
        self.bytes = (self.bytes - paid).max(-RECHECK.as_secs_f64() * self.bytes_per_s);
        self.bytes
    }
}

impl CatchUpLimit {
    pub(crate) fn set(&self, bytes_per_s: Option<NonZeroU64>) {
        let mut debt = self.debt.lock();
        let bytes = debt.as_mut().map_or(0.0, Debt::update);
        *debt = bytes_per_s.map(|rate| Debt { bytes_per_s: rate.get() as f64, bytes, at: Instant::now() });
    }

    pub(super) fn bytes_per_s(&self) -> Option<f64> {
        self.debt.lock().as_ref().map(|debt| debt.bytes_per_s)
    }

    pub(super) fn charge(&self, bytes: usize) {
        self.debt.lock().iter_mut().for_each(|debt| debt.bytes = debt.update() + bytes as f64);
    }

    pub(super) async fn wait(&self) {
        let _first_in_queue = self.queue.lock().await;
        while let Some(left) = self.time_in_debt() {
            sleep(left.clamp(Duration::from_millis(1), RECHECK)).await;
        }
    }

    fn time_in_debt(&self) -> Option<Duration> {
        let seconds = self.debt.lock().as_mut().map(|debt| debt.update() / debt.bytes_per_s)?;
        (seconds > 0.0).then(|| Duration::from_secs_f64(seconds))
    }
}
