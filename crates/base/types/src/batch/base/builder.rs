//! Packs the surviving records of a round into consecutive base batches.

use bytes::{BufMut, Bytes, BytesMut};

use super::summary::header_bytes;
use super::{BaseCut, BasePosition, BasePositions, BaseSummary, PREFIX_BYTES, encode};
use crate::UnixMillis;
use crate::batch::compression::{Effort, with_frame};
use crate::batch::{BatchError, TopicRecord, check_partition_key};
use crate::limits::{BATCH_BYTES_MAX, RECORD_BYTES_MAX};

/// Builds the batches of one round, except for its closing batch.
#[derive(Debug)]
pub struct BaseBuilder {
    /// The positions after the batches that were taken.
    taken: BasePositions,
    /// The summary of the next batch, with the positions of its own partitions only.
    summary: BaseSummary,
    body: BytesMut,
    /// The offset and the arrival of the last record in `body`.
    previous: (u64, UnixMillis),
}

impl BaseBuilder {
    /// Continues a round after `number` batches, which have reached these positions.
    pub fn new(cut: BaseCut, number: u32, positions: BasePositions) -> BaseBuilder {
        let summary = BaseSummary { cut, number, ..BaseSummary::default() };
        BaseBuilder { taken: positions, summary, body: BytesMut::new(), previous: Default::default() }
    }

    /// The bytes of the records in the next batch, before compression.
    pub fn byte_count(&self) -> usize {
        self.body.len()
    }

    /// Adds a record, whose offset must be above all earlier ones of its partition. After [`BatchError::Full`], take the
    /// batch and add the record again: every valid record fits into an empty batch.
    pub fn push(&mut self, survivor: TopicRecord<'_>) -> Result<(), BatchError> {
        let TopicRecord { partition, offset, arrived, record } = survivor;
        check_partition_key(record.partition_key)?;
        if record.counted_bytes() > RECORD_BYTES_MAX {
            return Err(BatchError::RecordTooLarge { bytes: record.counted_bytes(), limit: RECORD_BYTES_MAX });
        }
        let summary = &mut self.summary;
        let in_batch = summary.positions.get(&partition);
        let none = BasePosition { end: 0, records: 0, latest_ms: i64::MIN, arrived };
        let before = *in_batch.or_else(|| self.taken.get(&partition)).unwrap_or(&none);
        if !(before.end..u64::MAX).contains(&offset) {
            return Err(BatchError::Malformed("the offsets of a partition do not rise"));
        }
        let header = header_bytes(summary.positions.len() + usize::from(in_batch.is_none()));
        if header + self.body.len() + PREFIX_BYTES + record.encoded_bytes() > BATCH_BYTES_MAX {
            return Err(BatchError::Full { bytes: self.body.len(), records: summary.record_count as usize });
        }

        let (previous_offset, previous_arrival) = std::mem::replace(&mut self.previous, (offset, arrived));
        self.body.put_u16_le(partition);
        self.body.put_u64_le(offset.wrapping_sub(previous_offset));
        self.body.put_u64_le(arrived.0.wrapping_sub(previous_arrival.0));
        record.encode(&mut self.body);

        let after = BasePosition {
            end: offset + 1,
            records: before.records.saturating_add(1),
            latest_ms: before.latest_ms.max(survivor.time_ms()),
            arrived: before.arrived.max(arrived),
        };
        summary.positions.insert(partition, after);
        summary.record_count += 1;
        summary.tombstones += u32::from(record.attributes.marks().is_tombstone);
        summary.oldest = Some(summary.oldest.map_or(arrived, |oldest| oldest.min(arrived)));
        Ok(())
    }

    /// Finishes the next batch, and compresses it unless that saves little. Returns `None` if it has no record.
    pub fn take(&mut self) -> Option<Bytes> {
        let (summary, body) = self.take_parts()?;
        let batch = |stored: &[u8]| encode(&summary, stored, body.len());
        Some(with_frame(&body, Effort::Full, batch).unwrap_or_else(|| batch(&body)))
    }

    /// As [`Self::take`], without compression. This suits a copy that is read once.
    pub fn take_plain(&mut self) -> Option<Bytes> {
        self.take_parts().map(|(summary, body)| encode(&summary, &body, body.len()))
    }

    fn take_parts(&mut self) -> Option<(BaseSummary, BytesMut)> {
        if self.body.is_empty() {
            return None;
        }
        let next = BaseSummary { cut: self.summary.cut, number: self.summary.number + 1, ..BaseSummary::default() };
        let mut summary = std::mem::replace(&mut self.summary, next);
        self.taken.extend(&summary.positions);
        summary.has_all_positions = header_bytes(self.taken.len()) + self.body.len() <= BATCH_BYTES_MAX;
        if summary.has_all_positions {
            summary.positions = self.taken.clone();
        }
        self.previous = Default::default();
        Some((summary, self.body.split()))
    }
}
