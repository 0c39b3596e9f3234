//! Removes the records from a batch that another attempt of their call has stored. Pure.
//!
//! Holds: while a copy of a batch may still arrive at the shard, its tag is used only for a subset of its records.
//! Otherwise the shard would acknowledge new records as a duplicate of that copy, without storing them.

use thalweg_types::ProducerId;

use super::ShardQueue;
use crate::internal::calls::RepeatedRecord;
use crate::producer::batch::Batch;
use crate::producer::limits::ProducerLimits;

impl ShardQueue {
    /// The shard has not appended a batch, because it has these records. `fresh` draws a new producer id.
    pub(in crate::producer) fn repeated(
        &mut self,
        request: u64,
        repeated: &[RepeatedRecord],
        limits: &ProducerLimits,
        fresh: impl FnOnce() -> ProducerId,
    ) {
        let Some(at) = self.find(request) else { return };
        let Some(batch) = self.unacked.remove(at) else { return };
        let Batch { sequence, perhaps_applied, .. } = batch;
        self.pipelining = false;
        match batch.without_repeated(repeated, limits) {
            Some(rest) => self.unacked.insert(at, self.with_compression(rest, limits)),
            // A new id for each retry would evict real producers from the shard's table.
            None if !perhaps_applied && sequence + 1 == self.next_sequence => self.next_sequence = sequence,
            None if self.unacked.is_empty() => {
                self.identity = fresh();
                self.next_sequence = 1;
            }
            // The next batch leaves a gap: see `forgotten_by_shard`.
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use thalweg_proto::v1::AppendResponse;
    use thalweg_types::calls::CallAttempt;
    use thalweg_types::{HashRange, Record, SequenceNumber, ShardId, UnixMillis};
    use tokio::sync::oneshot;
    use tokio::time::Instant;

    use super::*;
    use crate::RecordPosition;
    use crate::internal::WrittenAtRest;
    use crate::internal::calls::SentCall;
    use crate::producer::shard_queue::BatchToSend;
    use crate::producer::ticket::{DeliveryGroup, Pending, Ticket};

    const LIMITS: ProducerLimits = ProducerLimits {
        batch_bytes: 10_000,
        batch_records: 100,
        in_flight: 4,
        adaptive: false,
        idempotent: true,
        compressed: false,
        attempt_timeout: Duration::from_secs(10),
        delivery_deadline: Duration::from_secs(8),
    };

    fn new_queue() -> ShardQueue {
        ShardQueue::new(ShardId(0), HashRange::FULL, ProducerId(1), 1, Instant::now())
    }

    fn put(queue: &mut ShardQueue, call_id: u128, number: u8) -> oneshot::Receiver<WrittenAtRest> {
        let (reply, written) = oneshot::channel();
        let mut group = DeliveryGroup::new((1, 0), reply, None, Arc::default());
        group.call = Some(SentCall { attempt: CallAttempt { call_id, number, nonce: 0 }, places: vec![0] });
        let ticket = Ticket::of(Arc::new(group), 0, 0, Instant::now());
        let record = Record::new("k", "data");
        queue.push(Pending { hash_key: record.hash_key(), record, extras: None, ticket });
        written
    }

    fn send(queue: &mut ShardQueue) -> BatchToSend {
        let later = Instant::now() + Duration::from_secs(5);
        let at = queue.next_batch(later, &LIMITS).unwrap();
        queue.send(at, 1, later, &LIMITS)
    }

    fn at(index: u64) -> RecordPosition {
        let sequence_number = SequenceNumber::new(UnixMillis(0), ShardId(0), index, 0, UnixMillis(0));
        RecordPosition { shard: ShardId(0), sequence_number }
    }

    fn repeat_first(queue: &mut ShardQueue) {
        let repeated = RepeatedRecord { record: 0, position: at(3), is_encrypted: false };
        queue.repeated(1, &[repeated], &LIMITS, || ProducerId(2));
    }

    #[test]
    fn calls_share_a_batch_but_attempts_of_one_call_do_not() {
        let mut queue = new_queue();
        let _written = [(7, 1), (8, 1), (7, 2)].map(|(call_id, number)| put(&mut queue, call_id, number));
        assert_eq!(send(&mut queue).batch.record_count(), 2);
    }

    #[test]
    fn the_rest_of_a_batch_never_takes_the_positions_of_a_delayed_copy() {
        for (record_count, expected) in [(1, Some(at(9))), (2, None)] {
            let mut queue = new_queue();
            let mut retry = put(&mut queue, 7, 2);
            let mut other = put(&mut queue, 8, 1);
            let tag = send(&mut queue).tag;
            repeat_first(&mut queue);
            assert_eq!(retry.try_recv().unwrap().outcomes, [Ok(at(3))]);
            assert_eq!(send(&mut queue).tag, tag);
            let answer = AppendResponse { record_count, duplicate: true, ..AppendResponse::default() };
            queue.appended(1, at(9).sequence_number, &answer, Instant::now(), &LIMITS);
            assert_eq!(other.try_recv().unwrap().outcomes.remove(0).ok(), expected);
        }
    }

    #[test]
    fn a_tag_is_reused_only_if_no_copy_of_its_batch_can_arrive() {
        for (was_lost, producer) in [(false, ProducerId(1)), (true, ProducerId(2))] {
            let mut queue = new_queue();
            let _retry = put(&mut queue, 7, 2);
            send(&mut queue);
            if was_lost {
                queue.lost(1, true, "timeout", Instant::now(), &LIMITS);
                send(&mut queue);
            }
            repeat_first(&mut queue);
            let _next = put(&mut queue, 8, 1);
            assert_eq!(send(&mut queue).tag, Some((producer, 1)));
        }
    }
}
