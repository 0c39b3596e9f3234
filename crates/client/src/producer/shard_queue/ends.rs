//! How records end without an answer: by their deadline, a silent leader or a deleted shard. Pure.
//!
//! Holds: a record whose batch is perhaps applied is reported as unknown, never as failed.

use tokio::time::Instant;

use super::super::ProduceError;
use super::super::batch::{Batch, SendState};
use super::super::limits::{DISK_FULL_MARGIN, ProducerLimits, SEALED_RETRY};
use super::{Phase, ShardQueue, unknown};

impl ShardQueue {
    /// Gives up overdue records, and treats attempts without an answer as lost.
    pub(in crate::producer) fn expire(&mut self, now: Instant, limits: &ProducerLimits) {
        let hung = |batch: &Batch| match batch.flight {
            SendState::Sent { request, at, .. } if now >= at + batch.attempt_timeout(limits) => Some(request),
            _ => None,
        };
        let hung: Vec<u64> = self.unacked.iter().filter_map(hung).collect();
        hung.into_iter().for_each(|request| self.lost(request, true, "the request timed out", now, limits));
        // A retry that is in flight at the deadline would turn the definite "disk full" into an unknown outcome.
        let margin = DISK_FULL_MARGIN.min(limits.delivery_deadline / 4);
        let cutoff = if self.blocked_by.is_some() { now + margin } else { now };
        let is_overdue = |batch: &Batch| batch.deadline <= if is_doubtful(batch) { now } else { cutoff };
        while let Some(at) = self.first_unacked(is_overdue) {
            let error = if is_doubtful(&self.unacked[at]) { unknown(&self.last_error) } else { self.overdue(limits) };
            self.give_up(at, &error);
        }
        while self.queue.front().is_some_and(|pending| pending.ticket.deadline <= cutoff) {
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
        self.blocked_by = None;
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

    /// The error for records that no attempt has written. A full disk or an unavailable key is named as such, so that
    /// an operator can help.
    fn overdue(&self, limits: &ProducerLimits) -> ProduceError {
        match &self.blocked_by {
            Some(refusal) => ProduceError::Refused(refusal.clone()),
            None => ProduceError::DeadlineExceeded { waited: limits.delivery_deadline, last: self.last_error.clone() },
        }
    }

    /// When to look again if no event comes before.
    pub(in crate::producer) fn wake_at(&self, limits: &ProducerLimits) -> Option<Instant> {
        let flight = |batch: &Batch| match batch.flight {
            SendState::Sent { at, .. } => batch.deadline.min(at + batch.attempt_timeout(limits)),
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
            let doubtful = is_doubtful(&batch);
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

/// Whether an earlier attempt, or the one in flight, is perhaps applied.
fn is_doubtful(batch: &Batch) -> bool {
    batch.perhaps_applied || !batch.is_waiting()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use thalweg_proto::errors::{Reason, WireError};
    use thalweg_types::{HashRange, ProducerId, Record, ShardId};
    use tokio::sync::oneshot;

    use super::*;
    use crate::producer::failure_kind::AppendFailureKind;
    use crate::producer::ticket::{DeliveryResult, Pending, Ticket};

    const LIMITS: ProducerLimits = ProducerLimits {
        batch_bytes: 10_000,
        batch_records: 1,
        in_flight: 1,
        adaptive: false,
        idempotent: true,
        compressed: false,
        attempt_timeout: Duration::from_secs(10),
        delivery_deadline: Duration::from_secs(8),
    };

    fn disk_full() -> ProduceError {
        ProduceError::Refused(WireError::new(Reason::DiskFull, "the disk is full"))
    }

    /// The outcomes of a record and of one that is queued behind it, if each refusal takes `latency`.
    fn outcomes_with_full_disk(latency: Duration) -> [DeliveryResult; 2] {
        let mut now = Instant::now();
        let mut queue = ShardQueue::new(ShardId(0), HashRange::FULL, ProducerId(1), 1, now);
        let outcomes = ["first", "second"].map(|data| {
            let (reply, outcome) = oneshot::channel::<DeliveryResult>();
            let ticket = Ticket::new(reply, now + LIMITS.delivery_deadline, None, Arc::default());
            let record = Record::new("k", data);
            queue.push(Pending { hash_key: record.hash_key(), record, extras: None, ticket });
            outcome
        });
        while !queue.is_empty() {
            if let Some(at) = queue.next_batch(now, &LIMITS) {
                queue.send(at, 1, now, &LIMITS);
            }
            now += Duration::from_millis(10);
            if queue.oldest_sent().is_some_and(|(_, at)| now >= at + latency) {
                queue.failed(1, &AppendFailureKind::Later, disk_full(), now, &LIMITS, || ProducerId(2));
            }
            queue.expire(now, &LIMITS);
        }
        outcomes.map(|mut outcome| outcome.try_recv().unwrap())
    }

    #[test]
    fn a_full_disk_is_named_wherever_the_deadline_falls_between_retries() {
        for latency in (10..2_000).step_by(30).map(Duration::from_millis) {
            for outcome in outcomes_with_full_disk(latency) {
                assert_eq!(outcome.err(), Some(disk_full()), "{latency:?}");
            }
        }
    }

    #[test]
    fn a_retry_without_an_answer_stays_unknown_although_the_disk_was_full() {
        let [sent, queued] = outcomes_with_full_disk(Duration::from_secs(5));
        assert!(matches!(sent, Err(ProduceError::OutcomeUnknown { .. })));
        assert_eq!(queued.err(), Some(disk_full()));
    }
}
