//! The copy of a topic's batch for a reader that needs only some of its partitions.
//!
//! Holds: the selected records keep their bytes, order and offsets. The hash range and the format stay those of the batch.

use bytes::Bytes;

use super::topic::{Kind, TopicBatch};
use super::{
    BatchError, BatchFormat, BatchOffsets, HEADER_BYTES, OFFSET_BYTES_AT, compression, finish_header, frame, offsets,
};
use crate::Partition;

/// The start of each record, and the end of the last one.
fn bounds_of(records: &[u8]) -> Vec<u32> {
    let mut bounds = vec![0];
    for (_, record) in frame::frames(records) {
        bounds.push(bounds[bounds.len() - 1] + record.len() as u32);
    }
    bounds
}

impl TopicBatch {
    /// An uncompressed copy of an ordinary batch with only the records of these partitions, which must be sorted. The other
    /// records are skipped without being decoded. Fails if the batch has no record of these partitions.
    pub fn select(&self, partitions: &[Partition]) -> Result<Bytes, BatchError> {
        let Kind::Ordinary { batch, bounds, .. } = &self.0 else {
            return Err(BatchError::Malformed("a base batch has no runs to select"));
        };
        let records = batch.record_slice();
        let bounds = bounds.get_or_init(|| bounds_of(records));
        let batch = batch.bytes();
        let all = BatchOffsets::of(batch)?;

        let is_selected = |run: &offsets::Run| run.records > 0 && partitions.binary_search(&run.partition).is_ok();
        let runs = Vec::from_iter(all.runs().filter(is_selected));
        let by_place = Vec::from_iter(all.runs().map(|run| is_selected(&run).then_some(run.partition)));
        let mut selected = Vec::new();
        let mut record_partitions = Vec::new();
        for (record, place) in bounds.windows(2).zip(all.places()) {
            if let Some(Some(partition)) = by_place.get(place) {
                selected.push(&records[record[0] as usize..record[1] as usize]);
                record_partitions.push(*partition);
            }
        }
        if selected.is_empty() {
            return Err(BatchError::Malformed("it has no records of the selected partitions"));
        }
        if runs.len() == 1 {
            record_partitions.clear();
        }
        let encoded = offsets::encode(&runs, &record_partitions);

        let record_bytes: usize = selected.iter().map(|record| record.len()).sum();
        let mut copy = Vec::with_capacity(HEADER_BYTES + record_bytes + encoded.len());
        copy.extend_from_slice(&batch[..HEADER_BYTES]);
        selected.iter().for_each(|record| copy.extend_from_slice(record));
        copy.extend_from_slice(&encoded);
        copy[12..16].copy_from_slice(&(selected.len() as u32).to_le_bytes());
        copy[compression::RECORD_BYTES_AT..][..4].fill(0);
        copy[OFFSET_BYTES_AT..][..4].copy_from_slice(&(encoded.len() as u32).to_le_bytes());
        finish_header(&mut copy, BatchFormat::of(batch).magic());
        Ok(copy.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{BatchBuilder, Record, RecordBatch, Run};
    use super::*;

    /// A batch with one record for each of these partitions. Partition N begins at offset 100 N.
    fn stored(partitions: &[Partition], is_compressed: bool) -> Bytes {
        let mut builder = BatchBuilder::with_capacity(0);
        for nth in 0..partitions.len() {
            builder.push(&Record::new(nth.to_string(), vec![nth as u8; 200])).unwrap();
        }
        let batch = builder.finish().unwrap();
        let batch = if is_compressed { batch.into_compressed() } else { batch };
        let run = |partition: Partition| {
            let records = partitions.iter().filter(|other| **other == partition).count() as u32;
            Run { partition, records, first: 100 * u64::from(partition), latest_ms: 7 }
        };
        batch.with_offsets(&Vec::from_iter((0..5).map(run)), partitions).unwrap()
    }

    fn numbered(batch: &Bytes) -> Vec<(Partition, u64, Record)> {
        let offsets = BatchOffsets::of(batch).unwrap();
        let mut runs = Vec::from_iter(offsets.runs());
        let records = RecordBatch::parse(batch.clone()).unwrap().records();
        let number = |(record, place): (Record, usize)| {
            runs[place].first += 1;
            (runs[place].partition, runs[place].first - 1, record)
        };
        records.zip(offsets.places()).map(number).collect()
    }

    proptest! {
        #[test]
        fn a_copy_has_exactly_the_records_of_the_selected_partitions(
            partitions in prop::collection::vec(0u16..5, 1..20),
            wanted in prop::collection::btree_set(0u16..6, 1..4),
            is_compressed: bool,
        ) {
            let batch = stored(&partitions, is_compressed);
            let mut expected = numbered(&batch);
            expected.retain(|(partition, ..)| wanted.contains(partition));
            let copy = TopicBatch::parse(batch, crate::UnixMillis(0)).unwrap().select(&Vec::from_iter(wanted)).ok();
            prop_assert_eq!(copy.as_ref().map(numbered), (!expected.is_empty()).then_some(expected));
        }
    }

    #[test]
    fn a_damaged_batch_gets_no_new_checksum() {
        let mut batch = stored(&[0, 1], false).to_vec();
        batch[HEADER_BYTES + 50] ^= 1;
        assert!(matches!(TopicBatch::parse(batch.into(), crate::UnixMillis(0)), Err(BatchError::Corrupt { .. })));
    }
}
