//! Batches in flight, and how their outcome reaches the callers that wait for it.
//!
//! Holds: a batch is followed to its outcome even if its caller has stopped waiting, and all callers that
//! wait for one batch get the same outcome.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::ReplicaSpec;
use thalweg_marks::{Branch, Point};
use thalweg_raft::{Proposal, ProposeError};
use thalweg_types::Partition;
use tokio::sync::watch;
use tokio::time::Instant;

use super::appender::InFlightPermits;
use super::in_flight::{InFlight, OutcomeReceiver};
use super::leader_hint::LeaderHint;
use super::{AppendError, Appended};
use crate::command::{EntryFacts, MergedBatches, ProducerTag};
use crate::metrics::Metrics;
use crate::replica::machine::SharedState;
use crate::replica::spec::ReplicaRules;
use crate::replica::traffic::WriteCounters;
use crate::state::ApplyOutcome;

/// Why merged batches were refused.
pub(super) const NOT_ALL_NEW: &str = "it has another attempt of one of the merged batches, or lacks a predecessor";

/// A batch that is in flight, or waits for the seal of its shard, or whose outcome was known at once.
#[derive(Debug)]
pub struct SubmittedAppend {
    pub(super) outcome: OutcomeReceiver,
    pub(super) duplicate: bool,
    /// Names the leader if the batch is refused because this replica does not lead.
    pub(super) leader_hint: Option<Arc<LeaderHint>>,
}

impl SubmittedAppend {
    /// A batch that was written before.
    pub(super) fn known(appended: Appended) -> SubmittedAppend {
        SubmittedAppend { outcome: watch::channel(Some(Ok(appended))).1, duplicate: true, leader_hint: None }
    }

    /// A batch that was refused before it was proposed, so it is in no log.
    pub(super) fn refused(refused: AppendError, leader_hint: Arc<LeaderHint>) -> SubmittedAppend {
        SubmittedAppend {
            outcome: watch::channel(Some(Err(refused))).1,
            duplicate: false,
            leader_hint: Some(leader_hint),
        }
    }

    /// A batch whose answer has to be waited for, outside of the shard's queue.
    pub(super) fn later(
        answer: impl Future<Output = Result<Appended, AppendError>> + Send + 'static,
    ) -> SubmittedAppend {
        let (sender, outcome) = watch::channel(None);
        tokio::spawn(async move { sender.send_replace(Some(answer.await)) });
        SubmittedAppend { outcome, duplicate: false, leader_hint: None }
    }

    /// Waits until the batch is durable, or refused, or `timeout` ends.
    pub async fn outcome(mut self, timeout: Duration) -> Result<Appended, AppendError> {
        let began = Instant::now();
        let known = tokio::time::timeout(timeout, self.outcome.wait_for(Option::is_some)).await;
        let outcome = known.map_err(|_| AppendError::Timeout { waited: timeout })?;
        let lost = || AppendError::OutcomeUnknown { reason: "the replica stopped".to_owned() };
        let outcome = outcome.map_err(|_| lost())?.clone().ok_or_else(lost)?;
        match (outcome, self.leader_hint) {
            (Ok(appended), _) => Ok(Appended { duplicate: appended.duplicate || self.duplicate, ..appended }),
            (Err(refused), Some(leader_hint)) => {
                Err(leader_hint.add_leader(refused, timeout.saturating_sub(began.elapsed())).await)
            }
            (Err(error), None) => Err(error),
        }
    }
}

/// A batch between proposal and outcome. When this is dropped, for whatever reason, the waiting callers
/// are woken.
pub(super) struct PendingAppend {
    pub(super) term: u64,
    pub(super) tag: Option<ProducerTag>,
    /// Set instead of `tag` in a merged entry.
    pub(super) merged: Option<MergedBatches>,
    pub(super) facts: EntryFacts,
    /// Set in a topic.
    pub(super) first_offset: Option<(Partition, u64)>,
    /// Its number for the [`Stamper`](crate::topic::stamp::Stamper), until it is settled.
    pub(super) stamp: Option<u64>,
    pub(super) bytes: usize,
    pub(super) since: Instant,
    pub(super) applied: watch::Receiver<u64>,
    pub(super) in_flight: Arc<Mutex<InFlight>>,
    pub(super) state: Arc<SharedState>,
    pub(super) written: Arc<WriteCounters>,
    pub(super) written_to_stream: Arc<WriteCounters>,
    /// Its data and keys, without headers.
    pub(super) counted_bytes: usize,
    pub(super) sender: watch::Sender<Option<Result<Appended, AppendError>>>,
    /// Its share of the bounds of shard and node.
    pub(super) permits: Option<InFlightPermits>,
    /// After this time, no caller waits for it any more.
    pub(super) node_permit_until: Instant,
}

impl PendingAppend {
    /// Waits for the outcome and publishes it. If the group has lost its majority, that may take days. So
    /// the permits of the node are returned earlier, or a few such groups would leave none for the others.
    /// The permits of the shard are kept, which bounds what waits in its log.
    pub(super) async fn follow(mut self, proposal: Proposal, spec: Arc<ReplicaSpec>, metrics: Arc<Metrics>) {
        let mut outcome = pin!(proposal.outcome());
        let mut permits = self.permits.take();
        let outcome = match tokio::time::timeout_at(self.node_permit_until, &mut outcome).await {
            Ok(outcome) => outcome,
            Err(_) => {
                if let Some(permits) = &mut permits {
                    permits.release_node();
                }
                outcome.await
            }
        };
        Point::BatchDecided.pause().await;
        let outcome = match outcome {
            Ok(applied) => {
                self.facts.index = applied.index;
                // Readers see entries up to the applied index, and must be able to read a write that was
                // acknowledged.
                let _ = self.applied.wait_for(|index| *index >= applied.index).await;
                let result =
                    to_append_result(ApplyOutcome::decode(&applied.response), Some(self.facts), self.tag, &spec);
                result.map(|it| Appended { first_offset: self.first_offset.filter(|_| !it.duplicate), ..it })
            }
            Err(error) => Err(to_append_error(error)),
        };
        self.settle(outcome.as_ref().is_ok_and(|appended| !appended.duplicate));
        if outcome.is_ok() {
            self.written.add(self.bytes as u64, u64::from(self.facts.record_count));
            self.written_to_stream.add(self.counted_bytes as u64, u64::from(self.facts.record_count));
            metrics.append_records.add(u64::from(self.facts.record_count));
            metrics.append_bytes.add(self.bytes as u64);
            metrics.commit_latency.record(self.since.elapsed());
        }
        // No later batch of the producer may overtake this one.
        if let Some(tag) = self.tag.take_if(|_| outcome.as_ref().is_err_and(AppendError::is_temporary)) {
            let mut in_flight = self.in_flight.lock();
            self.state.with(|state| in_flight.refuse(self.term, tag, state));
        }
        // Return the permits first, because the caller may send its next batch as soon as it has the
        // outcome.
        drop(permits);
        self.sender.send_replace(Some(outcome));
    }

    fn settle(&mut self, is_written: bool) {
        let Some(number) = self.stamp.take() else { return };
        let mut in_flight = self.in_flight.lock();
        if in_flight.is_of(self.term) {
            in_flight.offsets.settle(number, is_written);
        }
    }
}

impl Drop for PendingAppend {
    fn drop(&mut self) {
        self.settle(false);
        if let Some(tag) = self.tag {
            self.in_flight.lock().remove(self.term, tag);
        }
        if let Some(batches) = &self.merged {
            self.in_flight.lock().remove_merged(self.term, batches);
        }
    }
}

/// Turns the outcome of an append into the answer for its caller. `facts` are those of the entry, if it
/// was proposed.
pub(super) fn to_append_result(
    outcome: ApplyOutcome,
    facts: Option<EntryFacts>,
    tag: Option<ProducerTag>,
    spec: &ReplicaSpec,
) -> Result<Appended, AppendError> {
    let sequence = tag.map_or(0, |tag| tag.sequence);
    let appended = |facts: EntryFacts, duplicate| Appended {
        first: spec.sequence_number(facts, 0),
        record_count: facts.record_count,
        arrived: facts.arrived,
        duplicate,
        first_offset: None,
        is_encrypted: spec.encryption_key.is_some(),
    };
    let unavailable = |reason: &str| Err(AppendError::Unavailable { reason: reason.to_owned() });
    match (outcome, facts) {
        (ApplyOutcome::Done, Some(facts)) => Ok(appended(facts, false)),
        (ApplyOutcome::Done, None) => unavailable("it returned no result"),
        (ApplyOutcome::Duplicate(original), _) => Ok(appended(original, true)),
        (ApplyOutcome::Closed, _) => Err(AppendError::Closed),
        (ApplyOutcome::Gap { expected }, _) => Err(AppendError::OutOfOrder { sequence, expected }),
        (ApplyOutcome::Forgotten, _) => Err(AppendError::TooOld { sequence }),
        (ApplyOutcome::Stale, _) => unavailable("its leader was being replaced"),
        (ApplyOutcome::Superseded, _) => unavailable(NOT_ALL_NEW),
        (ApplyOutcome::NotUnderstood, _) => unavailable("a replica did not understand the command"),
    }
}

/// Why a command was not applied, or was perhaps applied.
pub(crate) fn to_append_error(error: ProposeError) -> AppendError {
    match error {
        ProposeError::NotLeader { leader } => AppendError::NotLeader { leader },
        ProposeError::Unavailable { reason } => AppendError::Unavailable { reason },
        ProposeError::DiskFull => AppendError::DiskFull,
        ProposeError::OutcomeUnknown { reason } => AppendError::OutcomeUnknown { reason },
        ProposeError::Discarded => {
            Branch::ProposalDiscarded.mark();
            AppendError::OutcomeUnknown { reason: "its leader was replaced".to_owned() }
        }
    }
}
