//! Whether a replica is fenced, and how its fence is lifted. [`fence`] has the rules and their proof.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_marks::Point;
use thalweg_storage::GroupLog;
use tokio::sync::Notify;

use super::core::RaftCore;
use crate::adapter::codec::LogId;
use crate::recovery::fence;
use crate::recovery::repair::Repairer;

/// The fence of one replica.
pub(crate) struct ReplicaFence {
    pub(crate) core: Arc<RaftCore>,
    pub(crate) log: GroupLog,
    pub(crate) repairer: Arc<Repairer>,
    /// Whether acknowledged entries may be missing in the log.
    is_up: AtomicBool,
    /// Notified when no acknowledged entry is missing any more, so that the fence can be lifted.
    pub(super) liftable: Arc<Notify>,
}

impl ReplicaFence {
    pub(super) fn new(core: Arc<RaftCore>, log: GroupLog, repairer: Arc<Repairer>, is_up: bool) -> ReplicaFence {
        ReplicaFence { core, log, repairer, is_up: AtomicBool::new(is_up), liftable: Arc::default() }
    }

    /// Whether this replica may not vote, campaign, lead or confirm what the newest entry is. The reason
    /// is that its log lost acknowledged entries, or that an entry that it needs is damaged.
    pub(crate) fn is_fenced(&self) -> bool {
        self.lost_entries() || self.repairer.missing().borrow().blocks_leading()
    }

    pub(super) fn lost_entries(&self) -> bool {
        self.is_up.load(Ordering::Acquire)
    }

    /// Whether this replica may answer a candidate. A fenced replica may only if the candidate is
    /// `witnessed` for, which means that all [witnesses](fence::witnesses) have voted for it.
    pub(super) fn may_vote(&self, witnessed: bool) -> bool {
        !self.is_fenced() || (witnessed && !self.repairer.missing().borrow().blocks_leading())
    }

    /// Called after an append from the leader of `leader_term`, which this replica follows. Lifts the
    /// fence if the leader's commit index shows that nothing is missing here any more.
    pub(super) fn observe_commit(&self, leader_term: u64, committed: Option<LogId>) {
        if self.lost_entries() && fence::may_lift(leader_term, committed, |index| self.log.read_term(index)) {
            debug_assert!(
                committed.map(|id| id.index) <= self.log.last_written().map(|(index, _)| index),
                "the entries that lift a fence are written"
            );
            self.request_lift();
        }
    }

    /// Called when no acknowledged entry is missing any more.
    /// [`persist_lift`](Self::persist_lift) then lifts the fence, after it has recorded that
    /// on disk. If the fence were lifted in memory only, all voters could restart together, be fenced
    /// again, and never elect a leader.
    pub(crate) fn request_lift(&self) {
        self.liftable.notify_one();
    }

    /// Records on disk that the fence is lifted, and lifts it. Runs after
    /// [`request_lift`](Self::request_lift).
    pub(crate) async fn persist_lift(&self) {
        if !self.lost_entries() {
            return;
        }
        debug_assert!(!self.core.leads(), "group {}: a fenced replica leads", self.core.id);
        // Aborting this task does not interrupt it, so it could otherwise remove a fence that is written after the closing.
        let Ok(step) = self.repairer.applier().begin_step() else { return };
        self.log.lift_fence();
        drop(step);
        Point::FenceLiftable.pause().await;
        if let Err(error) = self.core.node.flush_store().await {
            return tracing::warn!(
                group = %self.core.id, %error, "cannot persist that the fence is lifted; the replica stays fenced"
            );
        }
        self.is_up.store(false, Ordering::Release);
        self.refresh();
        tracing::warn!(group = %self.core.id, "the replica has recovered all lost entries; the fence is lifted");
    }

    /// Publishes whether this replica is fenced, after that may have changed.
    pub(crate) fn refresh(&self) {
        let fenced = self.is_fenced();
        self.core.status.send_if_modified(|status| std::mem::replace(&mut status.fenced, fenced) != fenced);
    }
}
