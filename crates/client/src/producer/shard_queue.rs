//! The records of a producer for one shard: their queue, their batches and the retry rules. Pure.
//!
//! ```text
//!   queue ──pack──► unacked: │ oldest … │ … newest │ ──answers──► tickets
//!                            └ sequence k, k+1, k+2 … ┘
//!   Open ──SHARD_CLOSED──► Sealed ──image says closed──► Retired ──settled──► records move to
//!                                                                             the children
//! ```
//! Holds: batches are sent in order. A batch is sent again only while no later one is in flight. After a
//! failure, and after a pause, the first batch is sent alone; otherwise a shard that does not know this
//! producer could accept the second batch without the first. A batch that is perhaps applied is sent only to
//! its own shard and with its own tag, until an answer settles it.
//!
//! Records that end without an answer (deadlines, deleted streams): [`ends`]. Records that another attempt of an SDK has
//! stored: [`repeats`].

mod ends;
mod repeats;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::AppendResponse;
use thalweg_types::calls::BatchCalls;
use thalweg_types::{HashRange, ProducerId, RecordBatch, SequenceNumber, ShardId, is_extended};
use tokio::time::Instant;

use super::batch::{Batch, SendState, pack};
use super::compression::{Compression, LazyCompressed};
use super::failure_kind::AppendFailureKind;
use super::headers;
use super::limits::{ATTRIBUTE_PATIENCE, ProducerLimits, SEALED_RETRY, TRACE_PAUSE};
use super::ticket::Pending;
use super::window::Window;
use super::{ProduceError, RECORD_OVERHEAD_BYTES};
use crate::transport::backoff::Backoff;

/// Whether the shard takes records, as far as this producer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Takes records.
    Open,
    /// The shard refused a batch as closed, but the image does not show it as closed yet.
    Sealed(Instant),
    /// The image shows the shard as closed. No new batch is packed.
    Retired,
}

/// A batch to send.
pub(super) struct BatchToSend {
    pub(super) batch: RecordBatch,
    pub(super) compressed: Option<Arc<LazyCompressed>>,
    pub(super) calls: BatchCalls,
    pub(super) tag: Option<(ProducerId, u64)>,
    /// The requests that the records belong to, if the sender's task worked for a request.
    pub(super) request_ids: Vec<String>,
}

/// The records for one shard.
pub(super) struct ShardQueue {
    pub(super) shard: ShardId,
    pub(super) range: HashRange,
    /// The node to send to, after it has answered or a refusal has named it as the leader.
    pub(super) address: Option<String>,
    /// Failures in a row after which another node was chosen.
    pub(super) turn: usize,
    identity: ProducerId,
    next_sequence: u64,
    unacked: VecDeque<Batch>,
    queue: VecDeque<Pending>,
    queued_bytes: usize,
    phase: Phase,
    compression: Arc<Mutex<Compression>>,
    window: Window,
    pipelining: bool,
    failing: bool,
    backoff: Backoff,
    resume_at: Instant,
    last_error: String,
    /// The last refusal, if the disk of the shard's leader was full or it could not use the encryption key.
    blocked_by: Option<WireError>,
    /// When the cluster has refused attributes for the first time, and for the last.
    attributes_refused: Option<Range<Instant>>,
}

impl ShardQueue {
    pub(super) fn new(shard: ShardId, range: HashRange, identity: ProducerId, seed: u64, now: Instant) -> ShardQueue {
        ShardQueue {
            shard,
            range,
            address: None,
            turn: 0,
            identity,
            next_sequence: 1,
            unacked: VecDeque::new(),
            queue: VecDeque::new(),
            queued_bytes: 0,
            phase: Phase::Open,
            compression: Arc::default(),
            window: Window::new(now),
            pipelining: false,
            failing: false,
            backoff: Backoff::seeded(seed),
            resume_at: now,
            last_error: "no response was received".to_owned(),
            blocked_by: None,
            attributes_refused: None,
        }
    }

    pub(super) fn push(&mut self, pending: Pending) {
        self.queued_bytes += pending.counted_bytes();
        self.queue.push_back(pending);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unacked.is_empty() && self.queue.is_empty()
    }

    /// At least what the records take in the buffer. The doubled overhead covers their traces.
    pub(super) fn buffered_bytes_max(&self) -> usize {
        let size = |bytes: usize, records: usize| bytes + 2 * RECORD_OVERHEAD_BYTES * records;
        let packed = self.unacked.iter().map(|batch| size(batch.bytes.bytes().len(), batch.bytes.record_count()));
        packed.sum::<usize>() + size(self.queued_bytes, self.queue.len())
    }

    fn in_flight(&self) -> usize {
        self.unacked.iter().filter(|batch| !batch.is_waiting()).count()
    }

    /// Chooses the batch to send now. Packs a new one if it is due.
    pub(super) fn next_batch(&mut self, now: Instant, limits: &ProducerLimits) -> Option<usize> {
        let widened = self.window.widen(limits);
        let limit = if self.pipelining { widened.in_flight } else { 1 };
        if now < self.resume_at || self.in_flight() >= limit {
            return None;
        }
        if let Phase::Sealed(since) = self.phase
            && now >= since + SEALED_RETRY
        {
            self.phase = Phase::Open;
        }
        let open = self.phase == Phase::Open;
        let next = self.unacked.iter().position(|batch| batch.is_waiting() && (open || batch.perhaps_applied));
        match next {
            Some(at) => self.unacked.range(at..).all(Batch::is_waiting).then_some(at),
            None if open && self.may_pack(limits) => self.pack(now, &widened),
            None => None,
        }
    }

    /// A batch that is not full waits until the previous one is answered. The wait is never longer than that
    /// answer, and batches grow with the load.
    fn may_pack(&self, limits: &ProducerLimits) -> bool {
        let idle = self.unacked.is_empty();
        let full = self.queued_bytes >= limits.batch_bytes || self.queue.len() >= limits.batch_records;
        idle || full
    }

    fn pack(&mut self, now: Instant, limits: &ProducerLimits) -> Option<usize> {
        let adds_traces = self.attributes_refused.as_ref().is_none_or(|refused| now >= refused.end + TRACE_PAUSE);
        let mut batch = pack(&mut self.queue, &mut self.queued_bytes, limits, adds_traces)?;
        batch.sequence = self.next_sequence;
        self.next_sequence += 1;
        self.unacked.push_back(self.with_compression(batch, limits));
        Some(self.unacked.len() - 1)
    }

    fn with_compression(&self, mut batch: Batch, limits: &ProducerLimits) -> Batch {
        let lazy = || Arc::new(LazyCompressed::new(batch.bytes.clone(), self.compression.clone()));
        batch.compressed = limits.compressed.then(lazy);
        batch
    }

    /// Marks the batch as sent.
    pub(super) fn send(&mut self, at: usize, request: u64, now: Instant, limits: &ProducerLimits) -> BatchToSend {
        let alone = at == 0 && self.in_flight() == 0;
        let batch = &mut self.unacked[at];
        batch.flight = SendState::Sent { request, at: now, alone };
        self.failing = false;
        let tag = limits.idempotent.then_some((self.identity, batch.sequence));
        BatchToSend {
            batch: batch.bytes.clone(),
            compressed: batch.compressed.clone(),
            calls: batch.calls.clone(),
            tag,
            request_ids: batch.request_ids(),
        }
    }

    fn find(&self, request: u64) -> Option<usize> {
        self.unacked.iter().position(|batch| batch.is_request(request))
    }

    /// The shard has appended a batch.
    pub(super) fn appended(
        &mut self,
        request: u64,
        first: SequenceNumber,
        answer: &AppendResponse,
        now: Instant,
        limits: &ProducerLimits,
    ) {
        let Some(batch) = self.find(request).and_then(|at| self.unacked.remove(at)) else { return };
        if let SendState::Sent { at: sent, .. } = batch.flight {
            self.window.delivered(batch.size(limits), sent, now);
        }
        if answer.duplicate && answer.record_count as usize > batch.bytes.record_count() {
            batch.fail(&unknown("the shard has stored a delayed copy of the batch, which had more records"));
        } else {
            batch.resolve_at(self.shard, first, answer.encrypted);
        }
        self.pipelining = !self.is_empty();
        self.blocked_by = None;
        self.backoff.reset();
        self.turn = 0;
    }

    /// An attempt failed. `fresh` draws a new producer id, if one is needed.
    pub(super) fn failed(
        &mut self,
        request: u64,
        failure_kind: &AppendFailureKind,
        error: ProduceError,
        now: Instant,
        limits: &ProducerLimits,
        fresh: impl FnOnce() -> ProducerId,
    ) {
        let Some(at) = self.find(request) else { return };
        self.last_error = reason_text(&error);
        self.blocked_by = match &error {
            ProduceError::Refused(refusal) if matches!(refusal.reason, Reason::DiskFull | Reason::KeyUnavailable) => {
                Some(refusal.clone())
            }
            _ => None,
        };
        self.pipelining = false;
        let batch = &mut self.unacked[at];
        let alone = matches!(batch.flight, SendState::Sent { alone: true, .. });
        batch.flight = SendState::Waiting;
        match failure_kind {
            _ if is_extended(batch.bytes.bytes()) && headers::is_too_new(&error) => {
                self.leave_out_attributes(at, now, limits);
            }
            AppendFailureKind::Elsewhere(hint) => self.switch_node(hint.as_deref(), now),
            AppendFailureKind::Later => match &error {
                ProduceError::Refused(refusal) => self.pause_as_told(refusal, now),
                _ => self.pause(now),
            },
            AppendFailureKind::Closed => self.seal(at, now),
            AppendFailureKind::Gap if alone => self.forgotten_by_shard(at, now, fresh),
            AppendFailureKind::Gap => self.pause(now),
            AppendFailureKind::Unknown if limits.idempotent => {
                batch.perhaps_applied = true;
                self.pause(now);
            }
            AppendFailureKind::Refused if !batch.perhaps_applied => self.give_up(at, &error),
            // The refusal is about this attempt. An earlier one may have been applied.
            AppendFailureKind::Unknown | AppendFailureKind::Forgotten | AppendFailureKind::Refused => {
                self.give_up(at, &unknown(&self.last_error))
            }
        }
    }

    /// The cluster does not know attributes. A batch that is perhaps applied must keep all its records.
    fn leave_out_attributes(&mut self, at: usize, now: Instant, limits: &ProducerLimits) {
        let since = self.attributes_refused.as_ref().map_or(now, |refused| refused.start);
        self.attributes_refused = Some(since..now);
        let Batch { has_given_attributes, perhaps_applied, .. } = self.unacked[at];
        match has_given_attributes {
            true if now < since + ATTRIBUTE_PATIENCE => {}
            true if perhaps_applied => self.give_up(at, &unknown(&self.last_error)),
            _ => {
                if let Some(batch) = self.unacked.remove(at).and_then(|batch| batch.without_attributes(limits)) {
                    self.unacked.insert(at, batch);
                }
            }
        }
        self.pause(now);
    }

    /// The connection of an attempt is lost. `sent` says whether the request may have arrived.
    pub(super) fn lost(&mut self, request: u64, sent: bool, why: &str, now: Instant, limits: &ProducerLimits) {
        let Some(at) = self.find(request) else { return };
        why.clone_into(&mut self.last_error);
        self.blocked_by = None;
        self.pipelining = false;
        let batch = &mut self.unacked[at];
        batch.flight = SendState::Waiting;
        if sent && !limits.idempotent {
            self.give_up(at, &unknown(why));
        } else {
            batch.perhaps_applied |= sent;
        }
        self.switch_node(None, now);
    }

    fn switch_node(&mut self, hint: Option<&str>, now: Instant) {
        if hint.is_some() || !self.failing {
            self.address = hint.map(str::to_owned);
        }
        if !self.failing {
            self.turn += 1;
            let delay = self.backoff.next_for_other_node();
            self.delay(delay, now);
        }
    }

    fn pause(&mut self, now: Instant) {
        if !self.failing {
            let delay = self.backoff.next();
            self.delay(delay, now);
        }
    }

    /// Obeys the delay of a quota. The backoff only adds jitter: if it grew, the shard that has waited longest would
    /// always come last.
    fn pause_as_told(&mut self, refusal: &WireError, now: Instant) {
        let Some(told) = refusal.retry_after() else { return self.pause(now) };
        self.backoff.reset();
        let delay = told + self.backoff.next();
        self.delay(delay, now);
    }

    /// Batches in flight together fail together. Only the first failure counts.
    fn delay(&mut self, delay: Duration, now: Instant) {
        self.failing = true;
        self.resume_at = now + delay;
    }

    /// The shard is closed and does not know this batch, so no attempt of it was or will be applied.
    fn seal(&mut self, at: usize, now: Instant) {
        self.unacked[at].perhaps_applied = false;
        if self.phase == Phase::Open {
            self.phase = Phase::Sealed(now);
        }
    }

    /// The first batch, sent alone, was refused because an earlier one is missing. Either the shard has forgotten
    /// this producer, or the earlier batch was given up. If no attempt is perhaps applied, all batches are sent
    /// again under a new producer id. Otherwise that could write the batch twice.
    fn forgotten_by_shard(&mut self, at: usize, now: Instant, fresh: impl FnOnce() -> ProducerId) {
        if self.unacked[at].perhaps_applied {
            return self.give_up(at, &unknown("the shard no longer has deduplication state for this producer"));
        }
        self.identity = fresh();
        for (sequence, batch) in (1..).zip(&mut self.unacked) {
            batch.sequence = sequence;
            batch.perhaps_applied = false;
        }
        self.next_sequence = self.unacked.len() as u64 + 1;
        self.pause(now);
    }

    /// If the shard never received the batch, the next one leaves a gap: see `forgotten_by_shard`.
    fn give_up(&mut self, at: usize, error: &ProduceError) {
        if let Some(batch) = self.unacked.remove(at) {
            batch.fail(error);
        }
    }

    fn any_perhaps_applied(&self) -> bool {
        self.unacked.iter().any(|batch| batch.perhaps_applied)
    }

    /// The image shows the shard as closed.
    pub(super) fn retire(&mut self) {
        self.phase = Phase::Retired;
    }

    /// Whether the records of a closed shard may move to its children: no batch is in flight or perhaps applied.
    pub(super) fn is_settled(&self) -> bool {
        self.phase == Phase::Retired && self.in_flight() == 0 && !self.any_perhaps_applied()
    }

    /// All remaining records, oldest first.
    pub(super) fn into_records(self) -> impl Iterator<Item = Pending> {
        self.unacked.into_iter().flat_map(Batch::unpack).chain(self.queue)
    }
}

fn unknown(last: &str) -> ProduceError {
    ProduceError::OutcomeUnknown { last: last.to_owned() }
}

fn reason_text(error: &ProduceError) -> String {
    match error {
        ProduceError::Refused(error) => format!("{}: {}", error.reason, error.message),
        other => other.to_string(),
    }
}
