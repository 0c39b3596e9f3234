//! Reads that fail for a reason that may pass: the record store fails or is being reopened, or the process
//! lacks file descriptors.
//!
//! Holds: such a failure ends no running group. openraft would stop the group for good, although its log can go
//! on. So the read is repeated until it succeeds or the group is closed. A group that opens fails after a while
//! instead, and its owner opens it again. A leader that commits nothing because of the failure leaves the lead to
//! others.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::repair::{MissingEntryGuard, Need, Repairer, Repairs};

/// How long a group that opens waits for one read.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
/// A shorter failure is not logged.
const LOG_AFTER: Duration = Duration::from_secs(1);
/// A replica leaves the lead to others if for this long it could not read what it has to apply, or could not read what
/// it has to send and has committed nothing.
const STEP_ASIDE_AFTER: Duration = Duration::from_secs(10);
/// Between two attempts: at first, and at most.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How far the log of the group is applied, and where it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogProgress {
    pub(crate) applied: Option<u64>,
    pub(crate) last: Option<u64>,
}

/// A read that has failed and is repeated.
pub(crate) struct FailingRead<'a> {
    repairer: &'a Repairer,
    need: Need,
    began: Instant,
    progress: LogProgress,
    progress_at: Instant,
    pause: Duration,
    logged: Option<LoggedFailure>,
    missing: Option<MissingEntryGuard<'a>>,
}

impl<'a> FailingRead<'a> {
    pub(crate) fn new(repairer: &'a Repairer, need: Need) -> FailingRead<'a> {
        let (now, progress) = (Instant::now(), LogProgress::default());
        FailingRead {
            repairer,
            need,
            began: now,
            progress,
            progress_at: now,
            pause: PAUSE_MIN,
            logged: None,
            missing: None,
        }
    }

    /// Waits before the next attempt. Returns the error if there must be none.
    pub(crate) async fn wait(&mut self, error: io::Error, progress: LogProgress) -> io::Result<()> {
        let failing_for = self.began.elapsed();
        if progress.applied != self.progress.applied || progress.last <= progress.applied {
            self.progress_at = Instant::now();
        }
        self.progress = progress;
        if matches!(self.need, Need::Verify | Need::Open) && failing_for >= OPEN_TIMEOUT {
            return Err(error);
        }
        if failing_for >= LOG_AFTER {
            self.logged.get_or_insert_with(|| LoggedFailure::new(self.repairer.node_repairs(), &error));
        }
        let stuck_for = match self.need {
            Need::Apply => failing_for,
            Need::Send => self.progress_at.elapsed(),
            _ => Duration::ZERO,
        };
        if stuck_for >= STEP_ASIDE_AFTER {
            self.missing.get_or_insert_with(|| MissingEntryGuard::new(self.repairer, self.need));
        }
        if self.repairer.closes_within(self.pause).await {
            return Err(error);
        }
        self.pause = (2 * self.pause).min(PAUSE_MAX);
        Ok(())
    }
}

/// One of the reads that fail at present. Of all reads of a node, the first one logs that reads fail, and the last
/// one that they work again.
struct LoggedFailure(Arc<Repairs>);

impl LoggedFailure {
    fn new(repairs: Arc<Repairs>, error: &io::Error) -> LoggedFailure {
        let mut failing = repairs.failing_reads.lock();
        *failing += 1;
        if *failing == 1 {
            tracing::error!(%error, "entries cannot be read on this node; the groups that need them are blocked");
        }
        drop(failing);
        LoggedFailure(repairs)
    }
}

impl Drop for LoggedFailure {
    fn drop(&mut self) {
        let mut failing = self.0.failing_reads.lock();
        *failing -= 1;
        if *failing == 0 {
            tracing::info!("entries can be read on this node again");
        }
    }
}

#[cfg(test)]
#[path = "failing_read_test.rs"]
mod failing_read_test;
