//! The offsets of the records of a topic. The leader of a shard adds them to a batch, so they go wherever the batch goes:
//! into backups, to object storage and to a standby.
//!
//! ```text
//! after the records, never compressed; little endian
//!   run count u16 │ runs: [partition u16 │ records u32 │ first offset u64 │ latest time i64] …
//!   if several runs have records: for each record, the place of its run in that list, u16
//! ```
//! Holds: the runs rise by partition, and have as many records as the batch.

use std::ops::Range;

use bytes::{Buf, BufMut};

use super::{BatchError, HEADER_BYTES, Sections, check_header, is_encrypted, offset_bytes, record_count};
use crate::Partition;

const RUN_BYTES: usize = 22;

/// The records of one partition in a batch. A run without records tells where its partition stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The partition.
    pub partition: Partition,
    /// How many of the batch's records belong to it.
    pub records: u32,
    /// The offset of the first one.
    pub first: u64,
    /// The highest time of any record of the partition in this shard, up to this batch.
    pub latest_ms: i64,
}

impl Run {
    /// The offset after its last record.
    pub fn end(&self) -> u64 {
        self.first.saturating_add(self.records.into())
    }

    /// The offsets of its records.
    pub fn offsets(&self) -> Range<u64> {
        self.first..self.end()
    }
}

/// The offsets in a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchOffsets<'a> {
    runs: &'a [[u8; RUN_BYTES]],
    places: &'a [[u8; 2]],
}

impl<'a> BatchOffsets<'a> {
    /// Those of an encoded batch, without a look at its checksum or its records. One that is not of a topic has no runs.
    pub fn of(batch: &'a [u8]) -> Result<BatchOffsets<'a>, BatchError> {
        check_header(batch)?;
        let mut bytes = match is_encrypted(batch) {
            true => Sections::of(batch)?.clear,
            false => &batch[HEADER_BYTES.max(batch.len() - offset_bytes(batch))..],
        };
        let Ok(count) = bytes.try_get_u16_le() else { return Ok(BatchOffsets::default()) };
        let (runs, places) = bytes.split_at_checked(usize::from(count) * RUN_BYTES).ok_or(MALFORMED)?;
        Ok(BatchOffsets { runs: runs.as_chunks().0, places: places.as_chunks().0 })
    }

    /// Checks that they fit the records of their batch.
    pub(super) fn check(batch: &[u8]) -> Result<(), BatchError> {
        let offsets = BatchOffsets::of(batch)?;
        let mut counts = vec![0; offsets.runs.len()];
        for place in offsets.places().take(record_count(batch) as usize) {
            *counts.get_mut(place).ok_or(MALFORMED)? += 1;
        }
        let is_whole = counts.iter().sum::<u32>() == record_count(batch)
            && offsets.runs().map(|run| run.records).eq(counts)
            && offsets.runs().is_sorted_by(|low, high| low.partition < high.partition);
        if is_whole { Ok(()) } else { Err(MALFORMED) }
    }

    /// The runs by rising partition.
    pub fn runs(self) -> impl ExactSizeIterator<Item = Run> + 'a {
        self.runs.iter().map(|run| {
            let mut run = &run[..];
            let (partition, records) = (run.get_u16_le(), run.get_u32_le());
            Run { partition, records, first: run.get_u64_le(), latest_ms: run.get_i64_le() }
        })
    }

    /// For each record, the place of its run. It may go on after the last record.
    pub fn places(self) -> impl Iterator<Item = usize> + 'a {
        let only = self.places.is_empty().then(|| self.runs().position(|run| run.records > 0)).flatten();
        let listed = self.places.iter().map(|place| usize::from(u16::from_le_bytes(*place)));
        listed.chain(only.into_iter().cycle())
    }

    /// How many bytes this number of runs takes.
    pub fn bytes_of(runs: usize) -> usize {
        size_of::<u16>() + runs * RUN_BYTES
    }
}

const MALFORMED: BatchError = BatchError::Malformed("its offsets do not match its records");

/// Encodes runs. `partitions` has that of each record, or nothing if all are of one.
pub(super) fn encode(runs: &[Run], partitions: &[Partition]) -> Vec<u8> {
    let mut to = Vec::with_capacity(BatchOffsets::bytes_of(runs.len()) + size_of_val(partitions));
    to.put_u16_le(runs.len() as u16);
    for run in runs {
        to.put_u16_le(run.partition);
        to.put_u32_le(run.records);
        to.put_u64_le(run.first);
        to.put_i64_le(run.latest_ms);
    }
    for partition in partitions {
        to.put_u16_le(runs.partition_point(|run| run.partition < *partition) as u16);
    }
    to
}
