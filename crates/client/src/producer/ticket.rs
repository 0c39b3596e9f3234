//! A record that was sent, and the channel on which its outcome is reported.
//!
//! Holds: a ticket is resolved once. Resolving it releases the buffer space of its record.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_proto::origin::{Origin, RequestId};
use thalweg_types::calls::CallAttempt;
use thalweg_types::{AttributeView, HashKey, Record, RecordRef, ShardId};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use super::admission::Admission;
use super::headers::Extras;
use super::{CloseReport, ProduceError, RecordPosition};
use crate::Stats;
use crate::internal::WrittenAtRest;
use crate::internal::calls::{RepeatedRecord, SentCall};

/// The outcome of one record.
pub(super) type DeliveryResult = Result<RecordPosition, ProduceError>;

/// A record that is not in a batch yet.
pub(super) struct Pending {
    pub(super) record: Record,
    pub(super) extras: Option<Box<Extras>>,
    pub(super) hash_key: HashKey,
    pub(super) ticket: Ticket,
}

impl Pending {
    /// The record with its attributes.
    pub(super) fn whole(&self) -> RecordRef<'_> {
        let attributes = self.extras.as_ref().map_or_else(AttributeView::default, |extras| extras.attributes.view());
        RecordRef::of(&self.record, attributes)
    }

    pub(super) fn counted_bytes(&self) -> usize {
        self.whole().counted_bytes()
    }
}

/// Where to report the outcome of a record, and its deadline.
pub(super) struct Ticket {
    reply: Reply,
    pub(super) deadline: Instant,
}

enum Reply {
    One {
        reply: oneshot::Sender<DeliveryResult>,
        room: Option<OwnedSemaphorePermit>,
        counters: Arc<Counters>,
        request_id: Option<RequestId>,
    },
    Part {
        group: Arc<DeliveryGroup>,
        place: usize,
        bytes: u32,
    },
}

impl Ticket {
    /// For a record that was sent alone.
    pub(super) fn new(
        reply: oneshot::Sender<DeliveryResult>,
        deadline: Instant,
        room: Option<OwnedSemaphorePermit>,
        counters: Arc<Counters>,
    ) -> Ticket {
        let request_id = Origin::current().request_id;
        Ticket { reply: Reply::One { reply, room, counters, request_id }, deadline }
    }

    /// For record number `place` of a group. `bytes` is its share of the group's buffer space.
    pub(super) fn of(group: Arc<DeliveryGroup>, place: usize, bytes: u32, deadline: Instant) -> Ticket {
        Ticket { reply: Reply::Part { group, place, bytes }, deadline }
    }

    /// The request that the record belongs to, if its sender's task worked for one.
    pub(super) fn request_id(&self) -> Option<&RequestId> {
        match &self.reply {
            Reply::One { request_id, .. } => request_id.as_ref(),
            Reply::Part { group, .. } => group.request_id.as_ref(),
        }
    }

    /// The attempt of an SDK's call that contains the record, and the record's place in it.
    pub(super) fn call(&self) -> Option<(CallAttempt, u16)> {
        let Reply::Part { group, place, .. } = &self.reply else { return None };
        let call = group.call.as_ref()?;
        Some((call.attempt, *call.places.get(*place)?))
    }

    pub(super) fn resolve_repeated(self, repeated: &RepeatedRecord) {
        if let Reply::Part { group, place, .. } = &self.reply {
            group.state.lock().repeated.push(*place);
        }
        self.resolve_stored(Ok(repeated.position), repeated.is_encrypted);
    }

    pub(super) fn resolve(self, outcome: DeliveryResult) {
        self.resolve_stored(outcome, false);
    }

    /// As [`Self::resolve`], for a record that may be stored encrypted.
    pub(super) fn resolve_stored(self, outcome: DeliveryResult, is_encrypted: bool) {
        match self.reply {
            Reply::One { reply, counters, room, .. } => {
                counters.count(&outcome, room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
                // The receiver is gone if the caller dropped the delivery.
                let _ = reply.send(outcome);
            }
            Reply::Part { group, place, bytes } => group.note(place, bytes, outcome, is_encrypted),
        }
    }
}

/// Records that were sent together, with one reservation of buffer space. When the last ticket is gone, resolved
/// or not, all outcomes are reported at once.
///
/// The space is released in up to [`PARTS`] parts. A shard that takes nothing must not hold the space of records
/// that other shards have taken, and a wake-up for every record would cost too much.
pub(super) struct DeliveryGroup {
    state: Mutex<DeliveryGroupState>,
    reply: Option<oneshot::Sender<WrittenAtRest>>,
    part_bytes: usize,
    pub(super) call: Option<SentCall>,
    counters: Arc<Counters>,
    request_id: Option<RequestId>,
}

struct DeliveryGroupState {
    outcomes: Vec<Option<DeliveryResult>>,
    room: Option<OwnedSemaphorePermit>,
    /// Buffer space of the records without an outcome.
    open_bytes: usize,
    encrypted_records: usize,
    repeated: Vec<usize>,
}

/// Most parts in which the space is released.
const PARTS: usize = 8;

impl DeliveryGroup {
    pub(super) fn new(
        (records, open_bytes): (usize, usize),
        reply: oneshot::Sender<WrittenAtRest>,
        room: Option<OwnedSemaphorePermit>,
        counters: Arc<Counters>,
    ) -> DeliveryGroup {
        let part_bytes = room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits).div_ceil(PARTS);
        let outcomes = (0..records).map(|_| None).collect();
        let state =
            Mutex::new(DeliveryGroupState { outcomes, room, open_bytes, encrypted_records: 0, repeated: Vec::new() });
        DeliveryGroup {
            state,
            reply: Some(reply),
            part_bytes,
            call: None,
            counters,
            request_id: Origin::current().request_id,
        }
    }

    /// Records the outcome of record number `place`, which used `bytes` of the space.
    pub(super) fn note(&self, place: usize, bytes: u32, outcome: DeliveryResult, is_encrypted: bool) {
        self.counters.count(&outcome, bytes as usize);
        let mut state = self.state.lock();
        state.outcomes[place] = Some(outcome);
        state.encrypted_records += usize::from(is_encrypted);
        state.open_bytes = state.open_bytes.saturating_sub(bytes as usize);
        let needed = state.open_bytes;
        let spare = state.room.as_mut().and_then(|room| {
            let spare = room.num_permits().saturating_sub(needed);
            // The last part is released with the group: a caller that waits for all space waits for all outcomes.
            (needed > 0 && spare >= self.part_bytes).then(|| room.split(spare)).flatten()
        });
        drop(state);
        drop(spare);
    }
}

impl Drop for DeliveryGroup {
    fn drop(&mut self) {
        let outcomes = std::mem::take(&mut self.state.get_mut().outcomes);
        let outcomes = outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(|| Err(ProduceError::task_ended())));
        let written = WrittenAtRest {
            outcomes: outcomes.collect(),
            encrypted_records: self.state.get_mut().encrypted_records,
            repeated: std::mem::take(&mut self.state.get_mut().repeated),
        };
        // The receiver is gone if the caller dropped the deliveries.
        let _ = self.reply.take().map(|reply| reply.send(written));
    }
}

/// Counts the outcomes of all records.
#[derive(Debug, Default)]
pub(super) struct Counters {
    delivered: AtomicU64,
    failed: AtomicU64,
    unknown: AtomicU64,
    pub(super) admission: Admission,
    /// The part of the statistics that the producer's task maintains.
    pub(super) attempts: Mutex<Stats>,
    pub(super) oldest_request: Mutex<Option<(ShardId, Instant)>>,
}

impl Counters {
    fn count(&self, outcome: &DeliveryResult, bytes: usize) {
        self.admission.settle(bytes);
        let counter = match outcome {
            Ok(_) => &self.delivered,
            Err(error) if error.perhaps_applied() => &self.unknown,
            Err(_) => &self.failed,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn report(&self) -> CloseReport {
        CloseReport {
            delivered: self.delivered.load(Ordering::Relaxed),
            failed: self.failed.load(Ordering::Relaxed),
            unknown: self.unknown.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

    use super::*;

    #[test]
    fn a_record_without_outcome_keeps_little_more_than_its_own_room() {
        let all = Arc::new(tokio::sync::Semaphore::new(1_000));
        let room = all.clone().try_acquire_many_owned(1_000).unwrap();
        let group = Arc::new(DeliveryGroup::new((100, 1_000), oneshot::channel().0, Some(room), Arc::default()));
        let mut tickets: Vec<Ticket> =
            (0..100).map(|place| Ticket::of(group.clone(), place, 10, Instant::now())).collect();
        drop(group);
        let last = tickets.pop().unwrap();
        tickets.into_iter().for_each(|ticket| ticket.resolve(at(1)));
        assert!(all.available_permits() >= 1_000 - 1_000 / PARTS - 10, "{}", all.available_permits());
        last.resolve(at(2));
        assert_eq!(all.available_permits(), 1_000);
    }

    fn group(records: usize) -> (Vec<Ticket>, oneshot::Receiver<WrittenAtRest>, Arc<Counters>) {
        let (reply, outcomes) = oneshot::channel();
        let counters = Arc::new(Counters::default());
        let group = Arc::new(DeliveryGroup::new((records, 0), reply, None, counters.clone()));
        let tickets = (0..records).map(|place| Ticket::of(group.clone(), place, 0, Instant::now())).collect();
        (tickets, outcomes, counters)
    }

    fn at(index: u64) -> DeliveryResult {
        let (shard, then) = (ShardId(1), UnixMillis(1_000));
        Ok(RecordPosition { shard, sequence_number: SequenceNumber::new(then, shard, index, 0, then) })
    }

    #[test]
    fn a_group_is_told_in_its_own_order_when_its_last_record_has_an_outcome() {
        let (mut tickets, mut outcomes, counters) = group(3);
        tickets.remove(2).resolve(at(2));
        tickets.remove(0).resolve(Err(ProduceError::Closed));
        assert!(outcomes.try_recv().is_err(), "one record has no outcome yet");
        tickets.remove(0).resolve(at(1));
        assert_eq!(outcomes.try_recv().unwrap().outcomes, [Err(ProduceError::Closed), at(1), at(2)]);
        assert_eq!(counters.report(), CloseReport { delivered: 2, failed: 1, unknown: 0 });
    }

    #[test]
    fn a_record_whose_ticket_is_lost_is_told_as_unknown() {
        let (mut tickets, mut outcomes, _) = group(2);
        tickets.remove(0).resolve(at(5));
        drop(tickets);
        let outcomes = outcomes.try_recv().unwrap().outcomes;
        assert_eq!(outcomes[0], at(5));
        assert!(outcomes[1].as_ref().is_err_and(ProduceError::perhaps_applied));
    }
}
