//! Notices a statement whose parsing or planning does not end.
//!
//! Some steps of DataFusion take exponential time, and none can be interrupted. So another thread watches, and ends the
//! process. A process plans one statement at a time. Waiting for the cluster does not count.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::SqlError;

const SECONDS_MAX: u64 = 30;

/// 0 between steps; otherwise 1, plus the seconds that the current step has taken.
static STEP: AtomicU64 = AtomicU64::new(0);

/// A step of planning, until it is dropped.
pub(crate) struct Step {
    is_outermost: bool,
}

impl Step {
    pub(crate) fn begin() -> Step {
        Step { is_outermost: STEP.fetch_max(1, Ordering::Relaxed) == 0 }
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        if self.is_outermost {
            STEP.store(0, Ordering::Relaxed);
        }
    }
}

/// Runs a future, each of whose polls is a step.
pub(crate) fn watched<T>(planning: impl Future<Output = T>) -> impl Future<Output = T> {
    let mut planning = Box::pin(planning);
    poll_fn(move |context| {
        let _step = Step::begin();
        planning.as_mut().poll(context)
    })
}

/// Resolves when a step has taken too long. It counts its own wake-ups, so a process that was stopped is not late.
pub(crate) async fn overdue() {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let seen = STEP.load(Ordering::Relaxed);
        if seen > SECONDS_MAX {
            return;
        }
        if seen > 0 {
            let _ = STEP.compare_exchange(seen, seen + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

pub(crate) fn refusal() -> SqlError {
    SqlError::Limit(format!(
        "the statement takes too long to plan: the limit is {SECONDS_MAX} s; use fewer subqueries and shorter expressions"
    ))
}
