//! Notices a statement that continues after its cancellation or its timeout.
//!
//! DataFusion cannot be interrupted within a batch, which takes minutes in some joins. So another thread watches, and
//! ends the process. A process runs one statement at a time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::SqlError;

const GRACE_SECONDS: u32 = 5;

/// When the running step should stop. `None` between steps, and `Some(None)` for a step without a deadline.
static DEADLINE: Mutex<Option<Option<Instant>>> = Mutex::new(None);

/// A step of a statement, until it is dropped.
pub(crate) struct Running(());

impl Running {
    pub(crate) fn until(deadline: Option<Instant>) -> Running {
        *DEADLINE.lock() = Some(deadline);
        Running(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        *DEADLINE.lock() = None;
    }
}

pub(crate) fn note_cancelled() {
    if let Some(deadline) = DEADLINE.lock().as_mut() {
        *deadline = Some(Instant::now());
    }
}

/// Resolves when a step has not stopped in time. It counts its own wake-ups, so a process that was stopped is not late.
pub(crate) async fn overdue() {
    let mut late_seconds = 0;
    while late_seconds <= GRACE_SECONDS {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let is_late = DEADLINE.lock().flatten().is_some_and(|deadline| deadline <= Instant::now());
        late_seconds = if is_late { late_seconds + 1 } else { 0 };
    }
}

pub(crate) fn refusal() -> SqlError {
    SqlError::Limit(format!(
        "the statement did not stop within {GRACE_SECONDS} s of its cancellation or timeout, so its connection is closed"
    ))
}
