//! How long the writer takes for its batches, so that a node can notice a slow or stalled disk.
//!
//! Holds: the time that a job spends behind other batches is not measured. A quorum does not wait for its slowest
//! member, so under overload one of several equal disks always has the longest queue.

use std::time::Duration;

use tokio::time::Instant;

/// The speed of the writer since it was last measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WritePace {
    /// The longest time for a batch. `None` if the writer has completed none.
    pub slowest: Option<Duration>,
    /// How long the writer has had jobs without completing any.
    pub waiting: Duration,
}

#[derive(Debug, Default)]
pub(super) struct PaceMeter {
    waiting_since: Option<Instant>,
    slowest: Option<Duration>,
}

impl PaceMeter {
    pub(super) fn on_job(&mut self) {
        self.waiting_since.get_or_insert_with(Instant::now);
    }

    pub(super) fn on_batch_done(&mut self, has_more: bool) {
        self.slowest = self.slowest.max(self.waiting_since.map(|since| since.elapsed()));
        self.waiting_since = has_more.then(Instant::now);
    }

    pub(super) fn take(&mut self) -> WritePace {
        let waiting = self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed());
        WritePace { slowest: self.slowest.take(), waiting }
    }
}
