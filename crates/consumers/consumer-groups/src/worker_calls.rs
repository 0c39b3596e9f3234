//! The open calls of workers at a node. Before the node stops, they end in order: the workers finish the records that they
//! have, so that none of them comes again at the next node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// More calls than a node can have.
const CALLS_MAX: u32 = u32::MAX >> 4;

/// Shared by a node and its calls. Cheap to clone.
#[derive(Clone, Debug)]
pub struct WorkerCalls {
    is_ending: watch::Sender<bool>,
    open: Arc<Semaphore>,
}

impl Default for WorkerCalls {
    fn default() -> Self {
        WorkerCalls { is_ending: watch::Sender::new(false), open: Arc::new(Semaphore::new(CALLS_MAX as usize)) }
    }
}

impl WorkerCalls {
    /// Ends the calls. Returns when all have ended, or after `timeout`.
    pub async fn end(&self, timeout: Duration) {
        self.is_ending.send_replace(true);
        // This is the room of all calls, so it is there when none is open.
        let _ = tokio::time::timeout(timeout, self.open.acquire_many(CALLS_MAX)).await;
    }

    /// Counts a call until the result is dropped. `None` if no more calls begin.
    pub(crate) fn begin(&self) -> Option<OwnedSemaphorePermit> {
        self.open.clone().try_acquire_owned().ok().filter(|_| !*self.is_ending.borrow())
    }

    /// True when the calls have to end.
    pub(crate) fn ending(&self) -> watch::Receiver<bool> {
        self.is_ending.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_end_waits_for_open_calls_and_not_for_ever() {
        let (calls, second) = (WorkerCalls::default(), Duration::from_secs(1));
        let open = calls.begin().unwrap();
        let began = Instant::now();
        calls.end(second).await;
        assert_eq!(began.elapsed(), second);
        assert!(*calls.ending().borrow() && calls.begin().is_none());
        drop(open);
        calls.end(second).await;
        assert_eq!(began.elapsed(), second);
    }
}
