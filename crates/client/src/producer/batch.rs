//! One batch for one shard: packing it, reporting the positions of its records, unpacking it again. Pure.
//!
//! Holds: the bytes of a batch never change between its first attempt and its last.

use std::collections::VecDeque;

use thalweg_proto::origin::RequestId;
use thalweg_types::{BatchBuilder, Record, RecordBatch, SequenceNumber, ShardId};
use tokio::time::Instant;

use super::limits::ProducerLimits;
use super::ticket::{Pending, Ticket};
use super::{ProduceError, RecordPosition};

/// Largest frame of a record, without data and key.
const FRAME_BYTES: usize = 23;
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
    tickets: Vec<Ticket>,
    pub(super) flight: SendState,
    /// Whether an earlier attempt is perhaps applied.
    pub(super) perhaps_applied: bool,
    /// The deadline of its first record.
    pub(super) deadline: Instant,
}

/// Packs a batch from the front of a queue; `None` if the queue is empty.
pub(super) fn pack(queue: &mut VecDeque<Pending>, queued_bytes: &mut usize, limits: &ProducerLimits) -> Option<Batch> {
    let capacity = limits.batch_bytes.min(*queued_bytes + queue.len() * FRAME_BYTES + HEADER_BYTES);
    let mut builder = BatchBuilder::with_capacity(capacity);
    let mean_bytes = *queued_bytes / queue.len().max(1) + FRAME_BYTES;
    let mut tickets = Vec::with_capacity(queue.len().min(capacity.div_ceil(mean_bytes)));
    while let Some(next) = queue.front() {
        let bytes = next.record.counted_bytes();
        let room = tickets.is_empty() || builder.byte_count() + bytes + FRAME_BYTES <= limits.batch_bytes;
        if !room || tickets.len() >= limits.batch_records {
            break;
        }
        let pushed = builder.push_hashed(&next.record, next.hash_key);
        let Some(taken) = queue.pop_front() else { break };
        *queued_bytes -= bytes;
        match pushed {
            Ok(()) => tickets.push(taken.ticket),
            // The size was checked when the record was sent. If it is wrong here, only this record fails.
            Err(_) => taken.ticket.resolve(Err(ProduceError::TooLarge { bytes, limit: limits.batch_bytes })),
        }
    }
    let deadline = tickets.iter().map(|ticket| ticket.deadline).min()?;
    let bytes = builder.finish()?;
    Some(Batch { sequence: 0, bytes, tickets, flight: SendState::Waiting, perhaps_applied: false, deadline })
}

impl Batch {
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
    pub(super) fn resolve_at(self, shard: ShardId, first: SequenceNumber) {
        for (place, ticket) in (0u32..).zip(self.tickets) {
            let sequence_number = first.later_in_batch(place);
            ticket.resolve(Ok(RecordPosition { shard, sequence_number }));
        }
    }

    pub(super) fn fail(self, error: &ProduceError) {
        self.tickets.into_iter().for_each(|ticket| ticket.resolve(Err(error.clone())));
    }

    /// The records in order, to pack them for other shards.
    pub(super) fn unpack(self) -> impl Iterator<Item = Pending> {
        let records: Vec<Record> = self.bytes.records().collect();
        records.into_iter().zip(self.tickets).map(|(record, ticket)| {
            let hash_key = record.hash_key();
            Pending { record, hash_key, ticket }
        })
    }
}
