//! When the replicas of this node compare, audit and repair. One task does this for all of them.
//!
//! Holds: a shard that is slow to answer delays others only while [`RUNNING_MAX`] of them are slow together.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::FeatureLevel;
use thalweg_types::Backoff;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::AgreementError;
use crate::host::Host;
use crate::host::scan::Scan;
use crate::replica::Replica;
use crate::replica::machine::SharedState;

const RUNNING_MAX: usize = 16;
/// After a failure, an incomplete comparison or a dispute. No pause is longer than the interval of comparisons.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Elections and restarts make single attempts fail.
const FAILURES_SHOWN: u32 = 3;

/// What one replica remembers of its own comparisons. None of it is replicated or stored.
pub(crate) struct AgreementKeeper {
    /// One comparison or repair at a time.
    pub(super) turn: tokio::sync::Mutex<()>,
    progress: Mutex<Progress>,
}

struct Progress {
    /// When the next ordinary comparison is due.
    compare_at: Instant,
    /// Nothing is attempted before this.
    retry_at: Instant,
    is_running: bool,
    failures: u32,
    error: Option<String>,
    /// The index of the last comparison in which a majority has agreed, and no replica has differed.
    agreed_through: u64,
}

impl AgreementKeeper {
    pub(crate) fn new(state: &SharedState, interval: Duration) -> AgreementKeeper {
        // A recovery restarts the nodes, and can leave replicas different only if some started from a snapshot.
        let now = Instant::now();
        let compare_at = if state.is_trimmed() { now } else { now + interval };
        let progress =
            Progress { compare_at, retry_at: now, is_running: false, failures: 0, error: None, agreed_through: 0 };
        AgreementKeeper { turn: tokio::sync::Mutex::default(), progress: Mutex::new(progress) }
    }

    pub(super) fn agreed_through(&self) -> u64 {
        self.progress.lock().agreed_through
    }

    pub(super) fn note_agreement(&self, index: u64) {
        self.progress.lock().agreed_through = index;
    }

    pub(super) fn lasting_error(&self) -> Option<String> {
        let progress = self.progress.lock();
        progress.error.clone().filter(|_| progress.failures >= FAILURES_SHOWN)
    }

    /// Ends an attempt. `Ok(false)` means that it has to be repeated soon although nothing failed.
    fn finish(&self, is_done: Result<bool, AgreementError>, interval: Duration) {
        let mut progress = self.progress.lock();
        progress.is_running = false;
        if is_done == Ok(true) {
            progress.failures = 0;
        } else {
            progress.retry_at = Instant::now() + RETRIES.pause(progress.failures).min(interval);
            progress.failures = progress.failures.saturating_add(1);
        }
        progress.error = is_done.err().map(|error| error.to_string());
    }
}

/// What a replica has to do.
#[derive(Clone, Copy)]
enum Work {
    Compare,
    AuditOwnLog,
}

pub(crate) async fn run(host: Arc<Host>) {
    let mut running = JoinSet::new();
    let mut scan = Scan::default();
    loop {
        sleep(host.node.options.sweep_interval).await;
        while running.try_join_next().is_some() {}
        for replica in scan.pass(&host) {
            if replica.agreement_keeper.progress.lock().failures > 0 {
                scan.repeat(replica.group().id());
            }
            let Some(work) = replica.begin_due_work() else { continue };
            if running.len() >= RUNNING_MAX {
                running.join_next().await;
            }
            running.spawn(async move { replica.perform(work).await });
        }
    }
}

impl Replica {
    fn begin_due_work(&self) -> Option<Work> {
        let now = Instant::now();
        let (is_time_to_compare, has_failed) = {
            let progress = self.agreement_keeper.progress.lock();
            if progress.is_running || now < progress.retry_at {
                return None;
            }
            (now >= progress.compare_at, progress.failures > 0)
        };
        let is_judge = self.is_leading() && self.node().feature_level() >= FeatureLevel::AGREEMENT;
        // The repair makes the leader's own audit unnecessary, unless it fails.
        let work = if (!is_judge || has_failed) && self.state().needs_own_audit() {
            Work::AuditOwnLog
        } else if is_judge && (is_time_to_compare || self.has_open_findings()) {
            Work::Compare
        } else {
            return None;
        };
        self.agreement_keeper.progress.lock().is_running = true;
        Some(work)
    }

    fn has_open_findings(&self) -> bool {
        let is_open =
            self.state().with(|state| state.agreement().dispute.is_some() || !state.agreement().copies.is_empty());
        is_open || self.state().awaits_repair()
    }

    async fn perform(&self, work: Work) {
        let interval = self.node().options.compare_interval;
        let began = Instant::now();
        let is_done = match work {
            Work::AuditOwnLog => self.audit_own_log().await.map(|()| true),
            Work::Compare => self.compare().await.map(|it| it.unanswered.is_empty() && !self.has_open_findings()),
        };
        match (&is_done, work) {
            (Ok(true), Work::Compare) => self.agreement_keeper.progress.lock().compare_at = began + interval,
            (Err(error), _) => tracing::debug!(group = %self.spec().group, %error, "cannot check the replicas yet"),
            (Ok(_), _) => {}
        }
        let is_news = matches!(work, Work::AuditOwnLog) || is_done != Ok(true);
        self.agreement_keeper.finish(is_done, interval);
        if is_news {
            self.node().active.note(self.group().id());
        }
    }
}
