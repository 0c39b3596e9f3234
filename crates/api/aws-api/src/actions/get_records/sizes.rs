//! Estimates how many bytes of batches contain the next records of a shard, so that a read returns little that is discarded.
//!
//! Holds: an estimate only affects the cost of a page. If it is too low, the page is read in more parts.

use std::hash::{DefaultHasher, Hash, Hasher};

use parking_lot::Mutex;
use thalweg_client::internal::BatchAtRest;
use thalweg_types::{ShardId, StreamId};

/// Shards whose slot is the same replace each other's sizes.
const SLOTS: usize = 4_096;
/// A shard also counts the log entry around each batch towards the size of a read, including the id of an SDK's call. An
/// estimate that is slightly too high costs less than a second read.
const ENTRY_BYTES: usize = 128;

type ShardKey = (StreamId, ShardId);

/// The sizes in the last page of a shard, before compression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sizes {
    record_bytes: usize,
    pub(super) largest_batch_bytes: usize,
}

impl Sizes {
    fn of(batches: &[BatchAtRest]) -> Option<Sizes> {
        let sizes = || batches.iter().map(|read| read.batch.uncompressed_len() + ENTRY_BYTES);
        let largest_batch_bytes = sizes().max()?;
        let records: usize = batches.iter().map(|read| read.batch.record_count()).sum();
        Some(Sizes { record_bytes: sizes().sum::<usize>().div_ceil(records), largest_batch_bytes })
    }

    /// The size of the batches that contain so many records, counted from the start of a batch. The last of these records
    /// may be the first of its batch.
    pub(super) fn bytes_for(self, records: usize) -> usize {
        records.saturating_sub(1) * self.record_bytes + self.largest_batch_bytes
    }
}

/// The sizes of the shards that this node has read lately.
pub(crate) struct RecentSizes(Vec<Mutex<Option<(ShardKey, Sizes)>>>);

impl Default for RecentSizes {
    fn default() -> RecentSizes {
        RecentSizes((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

impl RecentSizes {
    pub(super) fn of(&self, shard: ShardKey) -> Option<Sizes> {
        self.slot(shard).lock().filter(|(known, _)| *known == shard).map(|(_, sizes)| sizes)
    }

    pub(super) fn note(&self, shard: ShardKey, batches: &[BatchAtRest]) {
        if let Some(sizes) = Sizes::of(batches) {
            *self.slot(shard).lock() = Some((shard, sizes));
        }
    }

    /// The shards of one stream have consecutive slots.
    fn slot(&self, (stream, shard): ShardKey) -> &Mutex<Option<(ShardKey, Sizes)>> {
        let mut hasher = DefaultHasher::new();
        stream.hash(&mut hasher);
        &self.0[(hasher.finish() as usize).wrapping_add(shard.0 as usize) % SLOTS]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn with_even_batches_the_estimate_covers_the_wanted_records_and_no_further_batch(
            record_bytes in 1usize..2_000, batch_records in 1usize..600, wanted in 1usize..3_000,
        ) {
            let batch_bytes = record_bytes * batch_records;
            let estimate = Sizes { record_bytes, largest_batch_bytes: batch_bytes }.bytes_for(wanted);
            prop_assert_eq!(estimate / batch_bytes, wanted.div_ceil(batch_records));
        }
    }
}
