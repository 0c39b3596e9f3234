//! How records end without an answer: by their deadline, a silent leader or a deleted shard. Pure.
//!
//! Holds: a record whose batch is perhaps applied is reported as unknown, never as failed.

use tokio::time::Instant;

use super::super::ProduceError;
use super::super::batch::{Batch, SendState};
use super::super::limits::{ATTEMPT_GRACE, ProducerLimits, SEALED_RETRY};
use super::{Phase, ShardQueue, unknown};

impl ShardQueue {
    /// Gives up overdue records, and treats attempts without an answer as lost.
    pub(in crate::producer) fn expire(&mut self, now: Instant, limits: &ProducerLimits) {
        let timeout = limits.attempt_timeout + ATTEMPT_GRACE;
        let hung = |batch: &Batch| match batch.flight {
            SendState::Sent { request, at, .. } if now >= at + timeout => Some(request),
            _ => None,
        };
        let hung: Vec<u64> = self.unacked.iter().filter_map(hung).collect();
        hung.into_iter().for_each(|request| self.lost(request, true, "the request timed out", now, limits));
        while let Some(at) = self.first_unacked(|batch| batch.deadline <= now) {
            let batch = &self.unacked[at];
            let doubtful = batch.perhaps_applied || !batch.is_waiting();
            let error = if doubtful { unknown(&self.last_error) } else { self.overdue(limits) };
            self.give_up(at, &error);
        }
        while self.queue.front().is_some_and(|pending| pending.ticket.deadline <= now) {
            let error = self.overdue(limits);
            let Some(pending) = self.queue.pop_front() else { break };
            self.queued_bytes -= pending.counted_bytes();
            pending.ticket.resolve(Err(error));
        }
    }

    /// The oldest unanswered request, and when it was sent.
    pub(in crate::producer) fn oldest_sent(&self) -> Option<(u64, Instant)> {
        self.unacked.iter().find_map(|batch| match batch.flight {
            SendState::Sent { request, at, .. } => Some((request, at)),
            SendState::Waiting => None,
        })
    }

    /// Prepares to send all sent batches again, to `leader`. Returns the requests whose answers no longer count.
    pub(in crate::producer) fn leave_for(&mut self, leader: String) -> Vec<u64> {
        "the shard's leader did not respond, and has been replaced".clone_into(&mut self.last_error);
        self.disk_full = None;
        self.pipelining = false;
        self.address = Some(leader);
        let leave = |batch: &mut Batch| match std::mem::replace(&mut batch.flight, SendState::Waiting) {
            SendState::Sent { request, .. } => {
                batch.perhaps_applied = true;
                Some(request)
            }
            SendState::Waiting => None,
        };
        self.unacked.iter_mut().filter_map(leave).collect()
    }

    /// The error for records that no attempt has written. A full disk is named as such, because only an operator can
    /// help.
    fn overdue(&self, limits: &ProducerLimits) -> ProduceError {
        match &self.disk_full {
            Some(refusal) => ProduceError::Refused(refusal.clone()),
            None => ProduceError::DeadlineExceeded { waited: limits.delivery_deadline, last: self.last_error.clone() },
        }
    }

    /// When to look again if no event comes before.
    pub(in crate::producer) fn wake_at(&self, limits: &ProducerLimits) -> Option<Instant> {
        let timeout = limits.attempt_timeout + ATTEMPT_GRACE;
        let flight = |batch: &Batch| match batch.flight {
            SendState::Sent { at, .. } => batch.deadline.min(at + timeout),
            SendState::Waiting => batch.deadline,
        };
        let queued = self.queue.front().map(|pending| pending.ticket.deadline);
        let due = self.unacked.iter().map(flight).chain(queued).min()?;
        let retry = match self.phase {
            Phase::Sealed(since) if !self.any_perhaps_applied() => Some(since + SEALED_RETRY),
            _ => (self.in_flight() == 0).then_some(self.resume_at),
        };
        Some(retry.map_or(due, |retry| retry.min(due)))
    }

    /// Fails all records, because the stream or the shard is deleted.
    pub(in crate::producer) fn abandon(self, error: &ProduceError) {
        for batch in self.unacked {
            let doubtful = batch.perhaps_applied || !batch.is_waiting();
            batch.fail(&if doubtful { unknown(&self.last_error) } else { error.clone() });
        }
        self.queue.into_iter().for_each(|pending| pending.ticket.resolve(Err(error.clone())));
    }

    /// Gives up the batches that are perhaps applied, because the shard can no longer be asked.
    pub(in crate::producer) fn give_up_doubtful(&mut self) {
        while let Some(at) = self.first_unacked(|batch| batch.perhaps_applied) {
            self.give_up(at, &unknown("the shard no longer exists"));
        }
    }

    fn first_unacked(&self, is_wanted: impl FnMut(&Batch) -> bool) -> Option<usize> {
        self.unacked.iter().position(is_wanted)
    }
}
