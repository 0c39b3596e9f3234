//! One batch for one shard: packing it, reporting the positions of its records, unpacking it again. Pure.
//!
//! Holds: the bytes of a batch never change between its first attempt and its last, unless the cluster refuses its
//! attributes, or reports that it has some of its records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::origin::RequestId;
use thalweg_types::calls::{BatchCalls, BatchCallsBuilder};
use thalweg_types::{BatchBuilder, RecordBatch, RecordRef, SequenceNumber, ShardId};
use tokio::time::Instant;

use super::compression::LazyCompressed;
use super::headers::{self, Extras};
use super::limits::{ATTEMPT_GRACE, ProducerLimits};
use super::ticket::{Pending, Ticket};
use super::{ProduceError, RecordPosition};
use crate::internal::calls::RepeatedRecord;
use crate::transport::connect::SLOW_BYTES_PER_SECOND;

/// Largest frame of a record, without data, key and attributes.
const FRAME_BYTES: usize = 27;
/// Bytes of a batch's header.
const HEADER_BYTES: usize = 64;
/// Most request ids that travel with a batch. They serve the log of a failed batch, and a busy one has hundreds.
const REQUEST_IDS_MAX: usize = 8;

/// Whether a batch is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendState {
    /// To be sent.
    Waiting,
    /// Sent and not answered.
    Sent {
        /// The id of the attempt.
        request: u64,
        /// When it was sent.
        at: Instant,
        /// Whether it was the first batch of its shard and the only one in flight.
        alone: bool,
    },
}

/// Records that are sent together.
pub(super) struct Batch {
    /// Its number in the producer's sequence for this shard.
    pub(super) sequence: u64,
    pub(super) bytes: RecordBatch,
    /// What is sent instead of `bytes`.
    pub(super) compressed: Option<Arc<LazyCompressed>>,
    pub(super) calls: BatchCalls,
    tickets: Vec<Ticket>,
    /// The places of the records that got a trace, with what they had before.
    traced: Vec<(usize, Box<Extras>)>,
    /// Whether the application has given attributes to a record.
    pub(super) has_given_attributes: bool,
    pub(super) flight: SendState,
    /// Whether an earlier attempt is perhaps applied.
    pub(super) perhaps_applied: bool,
    /// The deadline of its first record.
    pub(super) deadline: Instant,
}

/// Packs a batch from the front of a queue; `None` if the queue is empty.
pub(super) fn pack(
    queue: &mut VecDeque<Pending>,
    queued_bytes: &mut usize,
    limits: &ProducerLimits,
    adds_traces: bool,
) -> Option<Batch> {
    let capacity = limits.batch_bytes.min(*queued_bytes + queue.len() * FRAME_BYTES + HEADER_BYTES);
    let mut builder = BatchBuilder::with_capacity(capacity);
    let mean_bytes = *queued_bytes / queue.len().max(1) + FRAME_BYTES;
    let mut tickets = Vec::with_capacity(queue.len().min(capacity.div_ceil(mean_bytes)));
    let mut traced = Vec::new();
    let mut calls = BatchCallsBuilder::default();
    let mut has_given_attributes = false;
    while let Some(next) = queue.front() {
        let given = next.whole();
        let with_trace = next.extras.as_ref().filter(|_| adds_traces).and_then(|extras| extras.traced());
        let record =
            with_trace.as_ref().map_or(given, |attributes| RecordRef { attributes: attributes.view(), ..given });
        let bytes = record.counted_bytes();
        let room = tickets.is_empty() || builder.byte_count() + bytes + FRAME_BYTES <= limits.batch_bytes;
        let call = next.ticket.call();
        if !room || tickets.len() >= limits.batch_records || call.is_some_and(|(attempt, _)| !calls.accepts(attempt)) {
            break;
        }
        let pushed = builder.push_ref(record, next.hash_key);
        has_given_attributes |= !given.attributes.is_empty();
        *queued_bytes -= given.counted_bytes();
        let Some(taken) = queue.pop_front() else { break };
        match pushed {
            Ok(()) => {
                traced.extend(with_trace.and(taken.extras).map(|extras| (tickets.len(), extras)));
                if let Some((attempt, place)) = call {
                    calls.push(tickets.len(), attempt, place);
                }
                tickets.push(taken.ticket);
            }
            // The size was checked when the record was sent. If it is wrong here, only this record fails.
            Err(_) => taken.ticket.resolve(Err(ProduceError::TooLarge { bytes, limit: limits.batch_bytes })),
        }
    }
    let deadline = tickets.iter().map(|ticket| ticket.deadline).min()?;
    let bytes = builder.finish()?;
    Some(Batch {
        sequence: 0,
        bytes,
        compressed: None,
        calls: calls.finish(),
        tickets,
        traced,
        has_given_attributes,
        flight: SendState::Waiting,
        perhaps_applied: false,
        deadline,
    })
}

/// Packs what remains of a batch, which may have been packed under wider limits.
fn repack(mut records: VecDeque<Pending>, limits: &ProducerLimits) -> Option<Batch> {
    let mut bytes = records.iter().map(Pending::counted_bytes).sum();
    pack(
        &mut records,
        &mut bytes,
        &ProducerLimits { batch_bytes: usize::MAX, batch_records: usize::MAX, ..*limits },
        false,
    )
}

impl Batch {
    /// How long the client waits for a response. The node's own timeout begins only when the batch has arrived.
    pub(super) fn attempt_timeout(&self, limits: &ProducerLimits) -> Duration {
        let transfer = Duration::from_secs(self.bytes.bytes().len() as u64 / SLOW_BYTES_PER_SECOND);
        transfer + limits.attempt_timeout + ATTEMPT_GRACE
    }

    /// Its size in full batches.
    pub(super) fn size(&self, limits: &ProducerLimits) -> f64 {
        let by_bytes = self.bytes.bytes().len() as f64 / limits.batch_bytes as f64;
        by_bytes.max(self.tickets.len() as f64 / limits.batch_records as f64)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.flight == SendState::Waiting
    }

    pub(super) fn is_request(&self, id: u64) -> bool {
        matches!(self.flight, SendState::Sent { request, .. } if request == id)
    }

    /// The requests that its records belong to, without repetition; at most [`REQUEST_IDS_MAX`].
    pub(super) fn request_ids(&self) -> Vec<String> {
        let mut ids: Vec<&RequestId> = Vec::new();
        for id in self.tickets.iter().filter_map(Ticket::request_id) {
            if ids.len() == REQUEST_IDS_MAX {
                break;
            }
            // The records of one request are next to each other.
            if ids.last().is_none_or(|last| !last.is_same(id)) {
                ids.push(id);
            }
        }
        ids.into_iter().map(RequestId::to_string).collect()
    }

    /// Reports its position to every record.
    pub(super) fn resolve_at(self, shard: ShardId, first: SequenceNumber, is_encrypted: bool) {
        for (place, ticket) in (0u32..).zip(self.tickets) {
            let sequence_number = first.later_in_batch(place);
            ticket.resolve_stored(Ok(RecordPosition { shard, sequence_number }), is_encrypted);
        }
    }

    pub(super) fn fail(self, error: &ProduceError) {
        self.tickets.into_iter().for_each(|ticket| ticket.resolve(Err(error.clone())));
    }

    /// The records in order, to pack them for other shards.
    pub(super) fn unpack(self) -> impl Iterator<Item = Pending> {
        let mut traced = self.traced.into_iter().peekable();
        let records = self.bytes.records().with_attributes().zip(self.tickets).enumerate();
        records.map(move |(place, ((record, attributes), ticket))| {
            let before = traced.next_if(|(at, _)| *at == place).map(|(_, extras)| extras);
            let extras = before.or_else(|| Extras::of(attributes, None));
            Pending { hash_key: record.hash_key(), record, extras, ticket }
        })
    }

    /// Resolves the records that are stored already, and returns a batch of the others, if there are any.
    pub(super) fn without_repeated(self, repeated: &[RepeatedRecord], limits: &ProducerLimits) -> Option<Batch> {
        let Batch { sequence, perhaps_applied, .. } = self;
        let mut repeated = repeated.iter().peekable();
        let mut kept = VecDeque::new();
        for (record, pending) in self.unpack().enumerate() {
            match repeated.next_if(|repeated| repeated.record == record) {
                Some(repeated) => pending.ticket.resolve_repeated(repeated),
                None => kept.push_back(pending),
            }
        }
        Some(Batch { sequence, perhaps_applied, ..repack(kept, limits)? })
    }

    /// The same batch without traces. The records that need the batch's format fail; `None` if no other one is left.
    pub(super) fn without_attributes(self, limits: &ProducerLimits) -> Option<Batch> {
        let Batch { sequence, perhaps_applied, .. } = self;
        let format = self.bytes.format();
        let (kept, refused): (VecDeque<_>, VecDeque<_>) =
            self.unpack().partition(|pending| pending.whole().attributes.format() < format);
        refused.into_iter().for_each(|pending| pending.ticket.resolve(Err(headers::refusal(format))));
        Some(Batch { sequence, perhaps_applied, ..repack(kept, limits)? })
    }
}
