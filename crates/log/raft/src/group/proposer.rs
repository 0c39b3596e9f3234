//! Which commands a leader accepts, and in which order.
//!
//! Holds: a full disk refuses records before they reach openraft, which would stop the group for good.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use openraft::impls::ProgressResponder;
use thalweg_storage::GroupLog;
use tokio::sync::MutexGuard;

use super::activity::Activity;
use super::core::RaftCore;
use super::fencing::ReplicaFence;
use super::propose::{Proposal, ProposeError};
use crate::adapter::codec::committed_term;
use crate::{Group, Payload};

/// Proposes the commands of this node.
pub(crate) struct Proposer {
    pub(super) core: Arc<RaftCore>,
    pub(super) log: GroupLog,
    pub(super) activity: Arc<Activity>,
    pub(super) fence: Arc<ReplicaFence>,
    /// Held while a command is queued.
    pub(super) order: tokio::sync::Mutex<()>,
}

/// While this exists, the commands of all other callers wait. Raft's own entries do not.
pub struct Pause<'g> {
    proposer: &'g Proposer,
    _order: MutexGuard<'g, ()>,
}

impl Group {
    /// Holds back other commands, so that the caller can propose one that depends on the whole state.
    pub async fn pause(&self) -> Pause<'_> {
        let proposer = &self.replica().proposer;
        Pause { proposer, _order: proposer.order.lock().await }
    }
}

impl Pause<'_> {
    /// As [`Group::propose_in`].
    pub async fn propose_in(&self, term: u64, payload: Payload) -> Result<Proposal, ProposeError> {
        self.proposer.check(&payload)?;
        self.proposer.queue_in_order(payload, Some(term)).await
    }

    /// Waits until all earlier commands are applied here, and returns the index of the last entry. All nodes must know
    /// [markers](crate::compare).
    pub async fn drain(&self, term: u64) -> Result<u64, ProposeError> {
        Ok(self.propose_in(term, crate::compare::marker()).await?.outcome().await?.index)
    }
}

impl Proposer {
    /// Queues a command, if this replica leads in `term` when the command's turn comes. `None` stands for any term.
    pub(super) async fn queue(&self, payload: Payload, term: Option<u64>) -> Result<Proposal, ProposeError> {
        self.check(&payload)?;
        let _in_order = self.order.lock().await;
        self.queue_in_order(payload, term).await
    }

    fn check(&self, payload: &Payload) -> Result<(), ProposeError> {
        if !self.can_store(payload) {
            return Err(ProposeError::DiskFull);
        }
        if self.fence.is_fenced() && self.core.leads() {
            return Err(ProposeError::Unavailable { reason: "a log entry cannot be read on this node".to_owned() });
        }
        Ok(())
    }

    async fn queue_in_order(&self, payload: Payload, term: Option<u64>) -> Result<Proposal, ProposeError> {
        self.prepare_to_propose().await?;
        self.activity.note_proposal();
        self.core.node.fitness.proposed_bytes.fetch_add(payload.body.len() as u64, Relaxed);
        let (responder, receiver) = ProgressResponder::complete_only();
        let write = self.core.raft().write(payload).responder(responder);
        let queued = match term {
            Some(term) => write.with_leader(committed_term(term)).into_future().await,
            None => write.into_future().await,
        };
        queued.map_err(|fatal| ProposeError::Unavailable { reason: fatal.to_string() })?;
        Ok(Proposal { receiver, status: self.core.status.subscribe() })
    }

    /// Makes sure that this replica may take a command. A leader that slept has no leader lease, so a majority
    /// must confirm it first. That also holds if a read has woken it: only the next heartbeat would renew the lease.
    async fn prepare_to_propose(&self) -> Result<(), ProposeError> {
        if !self.activity.take_leader_sleep() && self.activity.is_awake() {
            self.activity.note_activity();
            return Ok(());
        }
        let status = self.core.status.borrow().clone();
        if status.leader != Some(self.core.node.id) {
            return Err(ProposeError::NotLeader { leader: status.leader });
        }
        self.activity.wake();
        self.core.confirm_leadership().await
    }

    /// Whether the disk has room for a command. A full disk takes only commands without records, because
    /// trims and the controller's deletions free the space.
    fn can_store(&self, command: &Payload) -> bool {
        let contains_records = self.core.contains_records(command);
        if self.core.node.is_full() {
            return !contains_records && self.log.admits(&[]).is_ok();
        }
        !contains_records || (self.log.takes_records() && !self.core.is_blocked_by_full_disks())
    }
}
