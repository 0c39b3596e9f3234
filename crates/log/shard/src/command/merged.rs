//! The list of producer batches whose records one log entry contains. Pure.
//!
//! ```text
//! [producer u128 │ sequence u64 │ record count u32 [│ follows u64]] …
//! ```
//! The highest bit of the record count says whether `follows` is present.
//!
//! Holds: the list is not empty, is sorted by producer and sequence, and names no batch twice. The head of an entry
//! has room for it.

use bytes::{Buf, BufMut, BytesMut};
use thalweg_types::ProducerId;
use thalweg_types::limits::BATCH_RECORDS_MAX;

use super::{Numbering, ProducerTag};

const BATCHES_MAX: usize = 1_024;
const BATCH_BYTES: usize = 28;
const HAS_FOLLOWS: u32 = 1 << 31;

/// One batch of a producer whose sequences rise with gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergedBatch {
    /// The producer.
    pub producer: ProducerId,
    /// The sequence that the batch would have in an entry of its own.
    pub sequence: u64,
    /// How many records of the entry belong to the batch.
    pub record_count: u32,
    /// The sequence of a batch in an earlier entry, without which this entry is not stored.
    pub follows: Option<u64>,
}

impl MergedBatch {
    /// The tag under which the shard remembers the batch. Batches are merged only in their first attempt.
    pub fn tag(&self) -> ProducerTag {
        ProducerTag {
            producer: self.producer,
            sequence: self.sequence,
            numbering: self
                .follows
                .map_or(Numbering::Rising { is_retry: false }, |previous| Numbering::After { previous }),
        }
    }
}

/// The batches of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedBatches(Vec<MergedBatch>);

impl MergedBatches {
    /// Returns `None` if a batch is listed twice or has no records, or if the number of batches or records is out of range.
    pub fn new(mut batches: Vec<MergedBatch>) -> Option<MergedBatches> {
        let key = |batch: &MergedBatch| (batch.producer, batch.sequence);
        batches.sort_unstable_by_key(key);
        let records: u64 = batches.iter().map(|batch| u64::from(batch.record_count)).sum();
        let is_valid = (1..=BATCHES_MAX).contains(&batches.len())
            && records <= BATCH_RECORDS_MAX as u64
            && batches.iter().all(|batch| batch.record_count > 0)
            && batches.windows(2).all(|pair| key(&pair[0]) != key(&pair[1]));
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

    /// The same batches, none of which names a predecessor.
    pub(crate) fn without_predecessors(mut self) -> MergedBatches {
        self.0.iter_mut().for_each(|batch| batch.follows = None);
        self
    }

    pub(super) fn is_pipelined(&self) -> bool {
        self.0.iter().any(|batch| batch.follows.is_some())
    }

    pub(super) fn encode(&self, to: &mut BytesMut) {
        to.reserve(self.0.len() * BATCH_BYTES);
        for batch in &self.0 {
            to.put_u128_le(batch.producer.0);
            to.put_u64_le(batch.sequence);
            to.put_u32_le(batch.record_count | batch.follows.map_or(0, |_| HAS_FOLLOWS));
            if let Some(follows) = batch.follows {
                to.put_u64_le(follows);
            }
        }
    }

    pub(super) fn decode(mut from: &[u8]) -> Option<MergedBatches> {
        let mut batches = Vec::with_capacity(from.len() / BATCH_BYTES);
        while !from.is_empty() {
            let producer = ProducerId(from.try_get_u128_le().ok()?);
            let sequence = from.try_get_u64_le().ok()?;
            let record_count = from.try_get_u32_le().ok()?;
            let follows = if record_count & HAS_FOLLOWS == 0 { None } else { Some(from.try_get_u64_le().ok()?) };
            batches.push(MergedBatch { producer, sequence, record_count: record_count & !HAS_FOLLOWS, follows });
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
        MergedBatch { producer: ProducerId(producer), sequence, record_count, follows: None }
    }

    proptest! {
        #[test]
        fn the_command_reads_back_and_needs_level_5_or_6_if_pipelined(
            batches in prop::collection::btree_map((0u128..4, any::<u64>()), 1u32..100, 1..20),
            follows: Option<u64>,
        ) {
            let batches = batches.into_iter().map(|((producer, sequence), count)| batch(producer, sequence, count));
            let batches = MergedBatches::new(batches.chain([MergedBatch { follows, ..batch(2, 0, 1) }]).collect()).unwrap();
            let command = ShardCommand::AppendMerged { arrived: UnixMillis(7), batches };
            let level = if follows.is_some() { 6 } else { 5 };
            prop_assert!(command.to_payload(Bytes::new(), FeatureLevel(level - 1)).is_err());
            let head = command.to_payload(Bytes::new(), FeatureLevel(level)).unwrap().head;
            prop_assert_eq!(ShardCommand::decode(&head), Ok(command));
        }
    }

    #[test]
    fn a_list_that_no_replica_could_apply_is_refused() {
        let pipelined = |sequence| MergedBatch { follows: Some(0), ..batch(1, sequence, 1) };
        let many = |count: usize| Vec::from_iter((0..count as u64).map(pipelined));
        let repeated = vec![batch(1, 5, 1), batch(2, 5, 1), pipelined(5)];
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
