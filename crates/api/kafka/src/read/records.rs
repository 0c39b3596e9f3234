//! Turns stored batches into the batches that Kafka's consumers get. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use thalweg_types::{BatchOffsets, OriginalKey, Partition, RecordBatch, RecordRef};

use crate::failure::{Code, Result};
use crate::wire::batch::{BatchWriter, KafkaRecord};

/// The records of some partitions of a shard, each in a range of offsets. `batches` rise by index, with their times of arrival.
pub(super) fn convert(
    batches: impl Iterator<Item = (Bytes, u64)>,
    wanted: BTreeMap<Partition, Range<u64>>,
    has_append_time: bool,
) -> Result<BTreeMap<Partition, Bytes>> {
    let mut outputs = Vec::from_iter(
        wanted.into_iter().map(|(partition, offsets)| (partition, offsets, BatchWriter::new(has_append_time))),
    );
    let damaged = |error: thalweg_types::BatchError| Code::CorruptMessage.because(error.to_string());
    for (batch, arrived_ms) in batches {
        let batch = RecordBatch::parse(batch).map_err(damaged)?;
        let offsets = BatchOffsets::of(batch.bytes()).map_err(damaged)?;
        let record_bytes = batch.uncompressed_len() / batch.record_count();
        // For each run, its next offset, and its output.
        let mut runs = Vec::from_iter(offsets.runs().map(|run| {
            let output = outputs.binary_search_by_key(&run.partition, |(partition, ..)| *partition).ok();
            let output = output.filter(|place| {
                run.records > 0 && run.first < outputs[*place].1.end && run.end() > outputs[*place].1.start
            });
            output.inspect(|place| outputs[*place].2.reserve(record_bytes * run.records as usize));
            (run.first, output)
        }));
        for (record, place) in batch.refs().zip(offsets.places()) {
            let (offset, output) = &mut runs[place];
            if let Some((_, offsets, writer)) =
                output.map(|place| &mut outputs[place]).filter(|(_, offsets, _)| offsets.contains(offset))
            {
                writer.push(*offset, as_kafka(record, arrived_ms), record.attributes.headers());
                offsets.start = *offset + 1;
            }
            *offset += 1;
        }
    }
    Ok(outputs.into_iter().map(|(partition, _, writer)| (partition, writer.finish())).collect())
}

fn as_kafka(record: RecordRef<'_>, arrived_ms: u64) -> KafkaRecord<'_> {
    let marks = record.attributes.marks();
    let key = match marks.key {
        OriginalKey::PartitionKey => Some(record.partition_key.as_bytes()),
        OriginalKey::Binary(key) => Some(key),
        OriginalKey::Null => None,
    };
    let time_ms = marks.producer_time_ms.unwrap_or(arrived_ms as i64);
    KafkaRecord { time_ms, key, value: (!marks.is_tombstone).then_some(record.data) }
}
