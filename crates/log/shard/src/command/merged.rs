//! The list of producer batches whose records one log entry contains. Pure.
//!
//! ```text
//! [producer u128 │ sequence u64 │ record count u32] …
//! ```
//! Holds: the list is not empty, is sorted by producer and sequence, and names no batch twice. The head of an entry
//! has room for it.

use bytes::{Buf, BufMut, BytesMut};
use thalweg_types::ProducerId;
use thalweg_types::limits::BATCH_RECORDS_MAX;

use super::{Numbering, ProducerTag};

const BATCHES_MAX: usize = 1_024;
const BATCH_BYTES: usize = 28;

/// One batch of a producer whose sequences rise with gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergedBatch {
    /// The producer.
    pub producer: ProducerId,
    /// The sequence that the batch would have in an entry of its own.
    pub sequence: u64,
    /// How many records of the entry belong to the batch.
    pub record_count: u32,
}

impl MergedBatch {
    /// The tag under which the shard remembers the batch. Batches are merged only in their first attempt.
    pub fn tag(&self) -> ProducerTag {
        ProducerTag {
            producer: self.producer,
            sequence: self.sequence,
            numbering: Numbering::Rising { is_retry: false },
        }
    }
}

/// The batches of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedBatches(Vec<MergedBatch>);

impl MergedBatches {
    /// Returns `None` if a batch is listed twice or has no records, or if the number of batches or records is out of range.
    pub fn new(mut batches: Vec<MergedBatch>) -> Option<MergedBatches> {
        batches.sort_unstable_by_key(|batch| (batch.producer, batch.sequence));
        let records: u64 = batches.iter().map(|batch| u64::from(batch.record_count)).sum();
        let is_valid = (1..=BATCHES_MAX).contains(&batches.len())
            && records <= BATCH_RECORDS_MAX as u64
            && batches.iter().all(|batch| batch.record_count > 0)
            && batches.windows(2).all(|pair| pair[0].tag() != pair[1].tag());
        is_valid.then_some(MergedBatches(batches))
    }

    /// The batches, by producer and sequence.
    pub fn as_slice(&self) -> &[MergedBatch] {
        &self.0
    }

    /// The records of all batches.
    pub fn record_count(&self) -> u32 {
        self.0.iter().map(|batch| batch.record_count).sum()
    }

    pub(super) fn encode(&self, to: &mut BytesMut) {
        to.reserve(self.0.len() * BATCH_BYTES);
        for batch in &self.0 {
            to.put_u128_le(batch.producer.0);
            to.put_u64_le(batch.sequence);
            to.put_u32_le(batch.record_count);
        }
    }

    pub(super) fn decode(mut from: &[u8]) -> Option<MergedBatches> {
        let mut batches = Vec::with_capacity(from.len() / BATCH_BYTES);
        while !from.is_empty() {
            let producer = ProducerId(from.try_get_u128_le().ok()?);
            let sequence = from.try_get_u64_le().ok()?;
            let record_count = from.try_get_u32_le().ok()?;
            batches.push(MergedBatch { producer, sequence, record_count });
        }
        MergedBatches::new(batches)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use thalweg_catalog::FeatureLevel;
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::command::ShardCommand;

    fn batch(producer: u128, sequence: u64, record_count: u32) -> MergedBatch {
        MergedBatch { producer: ProducerId(producer), sequence, record_count }
    }

    proptest! {
        #[test]
        fn the_command_reads_back_and_needs_level_5(
            batches in prop::collection::btree_map((0u128..4, any::<u64>()), 1u32..100, 1..20),
        ) {
            let batches = batches.into_iter().map(|((producer, sequence), count)| batch(producer, sequence, count));
            let batches = MergedBatches::new(batches.collect()).unwrap();
            let command = ShardCommand::AppendMerged { arrived: UnixMillis(7), batches };
            prop_assert!(command.to_payload(Bytes::new(), FeatureLevel::MANAGED_JOBS).is_err());
            let head = command.to_payload(Bytes::new(), FeatureLevel::OWNERSHIP).unwrap().head;
            prop_assert_eq!(ShardCommand::decode(&head), Ok(command));
        }
    }

    #[test]
    fn a_list_that_no_replica_could_apply_is_refused() {
        let many = |count: usize| Vec::from_iter((0..count as u64).map(|sequence| batch(1, sequence, 1)));
        let repeated = vec![batch(1, 5, 1), batch(2, 5, 1), batch(1, 5, 2)];
        let overflowing = vec![batch(1, 5, u32::MAX), batch(1, 6, 2)];
        for invalid in [Vec::new(), vec![batch(1, 5, 0)], repeated, overflowing, many(BATCHES_MAX + 1)] {
            assert_eq!(MergedBatches::new(invalid), None);
        }
        let batches = MergedBatches::new(many(BATCHES_MAX)).unwrap();
        let longest = ShardCommand::AppendMerged { arrived: UnixMillis(7), batches };
        let head = longest.to_payload(Bytes::new(), FeatureLevel::CURRENT).unwrap().head;
        assert!(head.len() < thalweg_storage::HEAD_BYTES_MAX);
    }
}
