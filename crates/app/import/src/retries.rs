//! Pauses between the attempts of a step, for a limited time.

use std::time::Duration;

use thalweg_types::Backoff;
use tokio::time::Instant;

use crate::ImportError;
use crate::progress::Progress;

/// How long one side may fail without interruption while an import runs.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(15 * 60);
/// A throttled shard recovers within five seconds.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));
/// Single failures are normal, so they are not shown.
const FAILURES_UNREPORTED: u32 = 2;

/// A series of failures.
pub(crate) struct Retries<'p> {
    progress: &'p Progress,
    patience: Duration,
    failures: u32,
    since: Option<Instant>,
}

impl<'p> Retries<'p> {
    pub(crate) fn new(progress: &'p Progress, patience: Duration) -> Retries<'p> {
        Retries { progress, patience, failures: 0, since: None }
    }

    /// Ends the series.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
        self.since = None;
    }

    /// Waits until the next attempt is due, or returns the error if the series has lasted too long.
    pub(crate) async fn pause(&mut self, error: ImportError) -> Result<(), ImportError> {
        if self.since.get_or_insert_with(Instant::now).elapsed() >= self.patience {
            return Err(error);
        }
        if self.failures >= FAILURES_UNREPORTED {
            self.progress.note_trouble(&error.to_string());
        }
        tokio::time::sleep(BACKOFF.pause(self.failures)).await;
        self.failures += 1;
        Ok(())
    }

    /// As [`Retries::pause`], but returns a permanent error at once.
    pub(crate) async fn pause_if_transient(&mut self, error: ImportError) -> Result<(), ImportError> {
        if error.is_transient() { self.pause(error).await } else { Err(error) }
    }
}
