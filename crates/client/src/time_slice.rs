//! Lets other tasks run between handlers that never wait.
//!
//! During a backlog the next record is always ready, so a worker would keep its thread. On a runtime with one thread, no
//! acknowledgement or heartbeat would be sent.

use std::time::Duration;

use tokio::time::Instant;

const SLICE: Duration = Duration::from_millis(10);

/// The time since a loop last yielded.
#[derive(Debug)]
pub(crate) struct TimeSlice {
    began: Instant,
    /// Stays set if the caller drops the future during the yield.
    is_yielding: bool,
}

impl TimeSlice {
    pub(crate) fn begin() -> TimeSlice {
        TimeSlice { began: Instant::now(), is_yielding: false }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.began.elapsed() >= SLICE
    }

    /// Yields if the slice is over, and begins the next one.
    pub(crate) async fn renew(&mut self) {
        if self.is_over() {
            // A caller that polls once and drops the future must still make progress, however rarely it polls.
            if !std::mem::replace(&mut self.is_yielding, true) {
                tokio::task::yield_now().await;
            }
            *self = TimeSlice::begin();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_polls_once_after_each_pause_passes_every_second_time() {
        let (mut slice, mut passed) = (TimeSlice::begin(), Vec::new());
        for _ in 0..4 {
            tokio::time::sleep(2 * SLICE).await;
            passed.push(slice.renew().now_or_never().is_some());
        }
        assert_eq!(passed, [false, true, false, true]);
    }
}
