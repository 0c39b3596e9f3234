//! Lets other tasks run between handlers that never wait.
//!
//! During a backlog the next record is always ready, so a worker would keep its thread. On a runtime with one thread, no
//! acknowledgement or heartbeat would be sent.

use std::time::Duration;

use tokio::time::Instant;

const SLICE: Duration = Duration::from_millis(10);

/// The time since a loop last yielded.
#[derive(Debug)]
pub(crate) struct TimeSlice(Instant);

impl TimeSlice {
    pub(crate) fn begin() -> TimeSlice {
        TimeSlice(Instant::now())
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0.elapsed() >= SLICE
    }

    /// Yields if the slice is over, and begins the next one.
    pub(crate) async fn renew(&mut self) {
        if self.is_over() {
            // First, because a caller that polls once and drops the future must still make progress.
            *self = TimeSlice::begin();
            tokio::task::yield_now().await;
        }
    }
}
