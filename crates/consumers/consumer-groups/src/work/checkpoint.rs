//! Saves the acknowledgements of one lease at the leader of its shard, and decides when the lease has ended.
//!
//! Holds: a lease ends only after its acknowledgements are replicated, unless the shard can no longer accept them. That is
//! the case when it has another owner, when the group was moved, and when the shard was deleted.

use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{Committed, Revoking};
use thalweg_types::SequenceNumber;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::outbox::Outbox;
use super::progress::{Due, Progress, Stop};
use crate::save::{RETRY_PAUSE, SaveError};

/// How long a client may take to finish the records that it has when its lease is revoked.
pub(super) const REVOKE_TIMEOUT: Duration = Duration::from_secs(30);
/// How soon a lease checks whether its acknowledgements are replicated.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(3);
/// How often an idle lease checks that its member still owns the shard. The adviser and the next acknowledgement both
/// detect another owner much sooner.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// How a lease ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LeaseEnd {
    /// It never began. The shard may be claimed again.
    NotBegun,
    /// It never began, because the claim failed with this error.
    Unclaimed(String),
    /// It never began, because the group has finished the shard.
    NotNeeded,
    /// All records of the closed shard are done.
    Finished,
    /// The shard was released, for this reason.
    Released(String),
    /// The shard has another owner or was deleted, so the last acknowledgements were not saved.
    Lost(String),
    /// The call has ended.
    Over,
}

/// The parts of a lease that its checkpoints depend on.
pub(super) struct Checkpointer<'l> {
    pub(super) lease: u64,
    pub(super) progress: &'l Mutex<Progress>,
    /// Notified when `progress` has changed.
    pub(super) changed: &'l Notify,
    pub(super) outbox: &'l Outbox,
}

/// The position that a majority of the shard's replicas has stored, or why a save failed.
pub(super) type Saved = Result<Option<SequenceNumber>, SaveError>;

impl Checkpointer<'_> {
    /// Runs a lease that begins after `done`. `delivering` resolves with a reason if the shard cannot be read.
    pub(super) async fn run<F: Future<Output = Saved>>(
        &self,
        done: Option<SequenceNumber>,
        delivering: impl Future<Output = String>,
        save: impl Fn(Due) -> F,
    ) -> LeaseEnd {
        let mut saving = pin!(self.save_until_end(done, save));
        let reason = tokio::select! {
            end = &mut saving => return end,
            reason = delivering => reason,
        };
        self.stop(Stop::Revoked { until: Instant::now() + REVOKE_TIMEOUT });
        // The session claims the shard again as soon as the lease has ended, and the read may fail again at once.
        let (end, ()) = tokio::join!(saving, tokio::time::sleep(RETRY_PAUSE));
        match end {
            LeaseEnd::Released(_) => LeaseEnd::Released(reason),
            end => end,
        }
    }

    /// Stops the delivery, and notifies the client of a revocation.
    pub(super) fn stop(&self, stop: Stop) {
        let mut progress = self.progress.lock();
        if let Stop::Revoked { until } = stop {
            if progress.stopped().is_some() {
                return;
            }
            let deadline_ms = until.duration_since(Instant::now()).as_millis() as u64;
            self.outbox.send(What::Revoking(Revoking { lease: self.lease, deadline_ms }));
        }
        progress.stop(stop);
        self.changed.notify_one();
    }

    async fn save_until_end<F: Future<Output = Saved>>(
        &self,
        mut committed: Option<SequenceNumber>,
        save: impl Fn(Due) -> F,
    ) -> LeaseEnd {
        let mut sent = committed;
        let mut confirm_at = Instant::now() + IDLE_INTERVAL;
        while let Some(due) = self.next_due(sent, confirm_at).await {
            let saved = tokio::select! {
                saved = save(due.clone()) => saved,
                // The final save includes this position.
                () = self.until_ending(), if !due.is_ending() => continue,
            };
            let replicated = match saved {
                Ok(replicated) => replicated,
                Err(SaveError::Permanent(error)) => return LeaseEnd::Lost(error.to_string()),
                Err(SaveError::Transient(_)) if due.is_over && committed >= due.done => break,
                Err(SaveError::Transient(_)) => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            if let Some(up_to) = replicated.filter(|_| replicated != committed) {
                self.outbox.send(What::Committed(Committed { lease: self.lease, up_to: up_to.to_string() }));
            }
            committed = replicated;
            let is_replicated = committed >= due.done;
            match due {
                Due { finish: true, .. } => return LeaseEnd::Finished,
                Due { release: true, .. } => return LeaseEnd::Released("the shard was released".to_owned()),
                Due { is_over: true, .. } if is_replicated => break,
                Due { is_over: true, .. } => tokio::time::sleep(RETRY_PAUSE).await,
                _ => {}
            }
            sent = due.done;
            confirm_at = Instant::now() + if is_replicated { IDLE_INTERVAL } else { CONFIRM_INTERVAL };
        }
        LeaseEnd::Over
    }

    /// Waits until there is more to save than `sent`, or until `confirm_at`. Returns `None` if the group was moved.
    async fn next_due(&self, sent: Option<SequenceNumber>, confirm_at: Instant) -> Option<Due> {
        loop {
            let (due, deadline) = {
                let progress = self.progress.lock();
                if matches!(progress.stopped(), Some(Stop::Void)) {
                    return None;
                }
                (progress.due(Instant::now()), progress.deadline())
            };
            if due.done != sent || due.is_ending() || Instant::now() >= confirm_at {
                return Some(due);
            }
            let wake_at = deadline.map_or(confirm_at, |deadline| deadline.min(confirm_at));
            let _ = tokio::time::timeout_at(wake_at, self.changed.notified()).await;
        }
    }

    /// Resolves when the lease has to end.
    async fn until_ending(&self) {
        while !self.progress.lock().due(Instant::now()).is_ending() {
            self.changed.notified().await;
        }
    }
}

#[cfg(test)]
mod checkpoint_test;
