//! Turns stored batches into the batches that Kafka's consumers get.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use thalweg_memory::BulkWork;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{
    BatchError, BatchOffsets, BatchSummary, OriginalKey, Partition, RecordBatch, RecordRef, TopicBatch, UnixMillis,
    is_base,
};

use crate::failure::{Code, Failure, Result};
use crate::wire::batch::{BatchWriter, KafkaRecord};

/// So many bytes are converted in the time that one byte of JSON takes.
const BYTES_PER_WORK: usize = 4;

/// The records of some partitions of a shard, each in a range of offsets. `batches` have their times of arrival,
/// and contain the records of each partition in the order of their offsets.
pub(super) async fn convert(
    batches: Vec<(Bytes, u64)>,
    wanted: BTreeMap<Partition, Range<u64>>,
    has_append_time: bool,
    mut work: BulkWork,
) -> Result<BTreeMap<Partition, Bytes>> {
    let sizes = stored_bytes(&batches)?;
    let mut outputs = Vec::from_iter(wanted.into_iter().map(|(partition, offsets)| {
        let mut writer = BatchWriter::new(has_append_time);
        // One allocation, because a buffer that grows batch by batch is copied repeatedly and ends up to twice as large.
        writer.reserve(sizes.get(&partition).copied().filter(|_| !offsets.is_empty()).unwrap_or(0));
        (partition, offsets, writer)
    }));
    for (batch, arrived_ms) in batches {
        work.before(uncompressed_len(&batch) / BYTES_PER_WORK).await;
        if is_base(&batch) {
            convert_base(&TopicBatch::parse(batch, UnixMillis(arrived_ms)).map_err(damaged)?, &mut outputs);
            continue;
        }
        let batch = RecordBatch::parse(batch).map_err(damaged)?;
        let offsets = BatchOffsets::of(batch.bytes()).map_err(damaged)?;
        // For each run, its next offset, and its output.
        let mut runs = Vec::from_iter(offsets.runs().map(|run| {
            let output = outputs.binary_search_by_key(&run.partition, |(partition, ..)| *partition).ok();
            let output = output.filter(|place| {
                run.records > 0 && run.first < outputs[*place].1.end && run.end() > outputs[*place].1.start
            });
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

/// Each record of a base batch has its own offset and arrival time. `outputs` are sorted by partition.
fn convert_base(batch: &TopicBatch, outputs: &mut [(Partition, Range<u64>, BatchWriter)]) {
    for found in batch.records() {
        let Ok(place) = outputs.binary_search_by_key(&found.partition, |(partition, ..)| *partition) else { continue };
        let (_, offsets, writer) = &mut outputs[place];
        if offsets.contains(&found.offset) {
            writer.push(found.offset, as_kafka(found.record, found.arrived.0), found.record.attributes.headers());
            offsets.start = found.offset + 1;
        }
    }
}

/// About how many bytes each partition has in the ordinary batches. Most records are a little smaller in Kafka's format.
fn stored_bytes(batches: &[(Bytes, u64)]) -> Result<BTreeMap<Partition, usize>> {
    let mut sizes = BTreeMap::<Partition, usize>::new();
    for (batch, _) in batches.iter().filter(|(batch, _)| !is_base(batch)) {
        let summary = BatchSummary::of_header(batch).map_err(damaged)?;
        let record_bytes = summary.uncompressed_len.div_ceil(summary.record_count as usize);
        for run in BatchOffsets::of(batch).map_err(damaged)?.runs().filter(|run| run.records > 0) {
            *sizes.entry(run.partition).or_default() += record_bytes * run.records.min(summary.record_count) as usize;
        }
    }
    Ok(sizes)
}

fn damaged(error: BatchError) -> Failure {
    Code::CorruptMessage.because(error.to_string())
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
