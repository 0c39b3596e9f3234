//! A time in which the record store refuses writes. The log keeps what the store does not take, and the
//! mover tries the store again.
//!
//! Holds: the start and the end of an outage are logged once each. The mover waits between two attempts,
//! twice as long after each, up to [`BACKOFF_MAX`].

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{StorageError, StoreError};

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct StoreOutage {
    /// The store's error; none if it takes writes.
    pub(crate) reason: watch::Sender<Option<String>>,
    attempts: Mutex<Option<Attempts>>,
}

#[derive(Clone, Copy, Debug)]
struct Attempts {
    since: Instant,
    next: Instant,
    backoff: Duration,
}

impl Default for StoreOutage {
    fn default() -> StoreOutage {
        StoreOutage { reason: watch::Sender::new(None), attempts: Mutex::new(None) }
    }
}

impl StoreOutage {
    /// The store refused a write.
    pub(crate) fn on_refusal(&self, error: &StoreError) -> StorageError {
        let (now, reason) = (Instant::now(), error.to_string());
        let mut attempts = self.attempts.lock();
        let backoff = attempts.map_or(BACKOFF_MIN, |last| (2 * last.backoff).min(BACKOFF_MAX));
        if attempts.is_none() {
            tracing::error!(
                %reason,
                "the record store is rejecting writes; the write-ahead log accepts records until it is full"
            );
        }
        let since = attempts.map_or(now, |last| last.since);
        *attempts = Some(Attempts { since, next: now + backoff, backoff });
        self.reason.send_if_modified(|known| known.replace(reason.clone()).as_ref() != Some(&reason));
        StorageError::StoreRefuses { reason }
    }

    /// The store took a write.
    pub(crate) fn on_success(&self) {
        let attempts = self.attempts.lock().take();
        if let Some(attempts) = attempts {
            tracing::info!(after = ?attempts.since.elapsed(), "the record store accepts writes again");
            self.reason.send_replace(None);
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.attempts.lock().is_some()
    }

    /// Whether it is too early for the next attempt.
    pub(crate) fn is_backing_off(&self) -> bool {
        self.attempts.lock().is_some_and(|attempts| Instant::now() < attempts.next)
    }
}
