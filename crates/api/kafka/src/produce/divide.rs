//! Turns a batch of Kafka into one batch for each shard. Pure.
//!
//! Holds: every attempt gives a record the same hash key, so a shard's part is the same on every node. A batch with a record
//! that cannot be written has no parts at all.

use std::collections::BTreeMap;
use std::fmt::Write;

use thalweg_catalog::Stream;
use thalweg_types::limits::PARTITION_KEY_CHARS_MAX;
use thalweg_types::{
    AttributeError, AttributeView, BatchBuilder, BatchError, HashKey, Marks, OriginalKey, Partition, RecordBatch,
    RecordRef, ShardId,
};

use super::sequence::Start;
use crate::failure::{Code, Failure, Result};
use crate::wire::batch::Batch;

/// About how many more bytes a record takes here than in Kafka's batch.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 48;

/// Most invalid records that the responses of a round name.
pub(super) const NAMED_RECORDS_MAX: usize = 1_000;

/// What decides where the records of a batch go.
pub(super) struct Division<'d> {
    pub(super) stream: &'d Stream,
    pub(super) partition: Partition,
    /// The hash key of all records, or `None` if their own keys decide.
    pub(super) partition_hash_key: Option<HashKey>,
    pub(super) producer: u128,
    pub(super) start: &'d Start,
    /// Replaces the producer's times.
    pub(super) append_time_ms: Option<i64>,
}

impl Division<'_> {
    /// The parts for the open shards, without the records that other shards have. They are compressed if the batch was.
    pub(super) fn parts(&self, batch: &Batch) -> Result<Vec<(ShardId, RecordBatch)>> {
        let unpacked = batch.unpack()?;
        let shards = if self.partition_hash_key.is_some() { 1 } else { self.stream.shards.open_count().max(1) };
        let capacity =
            (unpacked.len() + (batch.record_count as usize).min(unpacked.len() / 7) * RECORD_OVERHEAD_BYTES) / shards;
        let mut parts = BTreeMap::new();
        self.each_record(batch, &unpacked, |record, hash_key| {
            if self.start.written.iter().any(|(_, range, _)| range.contains(hash_key)) {
                return Ok(());
            }
            let shard = self.stream.shard_for(hash_key).ok_or(Code::LeaderNotAvailable)?;
            let part = parts.entry(shard.id).or_insert_with(|| BatchBuilder::with_capacity(capacity));
            Ok(part.push_ref(record, hash_key)?)
        })?;
        let packed = |part: RecordBatch| if batch.is_compressed() { part.into_compressed() } else { part };
        Ok(parts.into_iter().filter_map(|(shard, part)| Some((shard, packed(part.finish()?)))).collect())
    }

    /// Adds all records to the batch of a merged entry. After an error, some of them may have been added.
    pub(super) fn add_to(&self, merged: &mut BatchBuilder, batch: &Batch) -> Result<()> {
        let unpacked = batch.unpack()?;
        self.each_record(batch, &unpacked, |record, hash_key| Ok(merged.push_ref(record, hash_key)?))
    }

    /// Visits each record as a shard stores it, with its hash key.
    fn each_record(
        &self,
        batch: &Batch,
        unpacked: &[u8],
        mut visit: impl FnMut(RecordRef<'_>, HashKey) -> Result<()>,
    ) -> Result<()> {
        let explicit_hash_key = self.partition_hash_key;
        let needs_keys = self.stream.settings.kafka.is_compacted();
        let (without_key, limit) = (self.key_of_keyless(), self.stream.record_bytes_max as usize);
        let (mut attributes, mut digest) = (Vec::new(), String::new());
        batch.each(unpacked, |record, headers| {
            let (partition_key, key) = match record.key {
                Some(key) => partition_key(key, &mut digest),
                None if needs_keys => return Err(self.key_is_missing(batch, unpacked)),
                None => (&*without_key, OriginalKey::Null),
            };
            let marks = Marks {
                producer_time_ms: self.append_time_ms.or(Some(record.time_ms).filter(|time| *time != -1)),
                key,
                is_tombstone: record.value.is_none(),
            };
            let attributes = AttributeView::encode(&mut attributes, marks, headers).map_err(BatchError::from)?;
            let record =
                RecordRef { partition_key, explicit_hash_key, attributes, data: record.value.unwrap_or_default() };
            if record.counted_bytes() > limit {
                return Err(BatchError::RecordTooLarge { bytes: record.counted_bytes(), limit }.into());
            }
            let hash_key = record.hash_key();
            visit(record, hash_key)
        })
    }

    /// Names the records without a key. The list is never larger than the batch, which may be highly compressed.
    fn key_is_missing(&self, batch: &Batch, unpacked: &[u8]) -> Failure {
        let named_max = NAMED_RECORDS_MAX.min(batch.packed_bytes() / size_of::<i32>());
        let mut records = Vec::new();
        let mut index = 0;
        // A malformed record ends the list, and the batch is refused either way.
        let _ = batch.each(unpacked, |record, _| {
            records.extend((record.key.is_none() && records.len() < named_max).then_some(index));
            index += 1;
            Ok(())
        });
        let failure = Code::InvalidRecord.because(format!(
            "topic `{}` is compacted, so every record needs a key: set a key, or write to a topic that is not compacted",
            self.stream.name
        ));
        Failure { records, ..failure }
    }

    /// In a topic, records without a key share one, so that handlers keep the order of the partition. Elsewhere each batch has
    /// its own, which spreads them over the shards.
    fn key_of_keyless(&self) -> String {
        match self.partition_hash_key {
            Some(_) => format!("p{}", self.partition),
            None => format!("{:x}", self.producer as u64 ^ self.start.numbered.tag()),
        }
    }
}

/// The key itself if it can be a partition key, and otherwise its MD5 in hex.
fn partition_key<'k>(key: &'k [u8], digest: &'k mut String) -> (&'k str, OriginalKey<'k>) {
    let fits = |key: &&str| {
        !key.is_empty() && (key.len() <= PARTITION_KEY_CHARS_MAX || key.chars().count() <= PARTITION_KEY_CHARS_MAX)
    };
    if let Some(key) = str::from_utf8(key).ok().filter(fits) {
        return (key, OriginalKey::PartitionKey);
    }
    digest.clear();
    let _ = write!(digest, "{:032x}", HashKey::of_bytes(key).0);
    (digest, OriginalKey::Binary(key))
}

impl From<BatchError> for Failure {
    fn from(error: BatchError) -> Failure {
        match error {
            BatchError::RecordTooLarge { bytes, limit } => Code::TooLarge.because(format!(
                "record size {bytes} exceeds the stream's maximum of {limit} bytes: raise `max.message.bytes` (up \
                 to 10 MiB) with `kafka-configs --alter` or `thalweg stream change --max-record-size`"
            )),
            BatchError::Full { .. } => {
                Code::TooLarge.because("the uncompressed batch exceeds the maximum of 10 MiB: lower `batch.size`")
            }
            BatchError::Attributes(AttributeError::TooLarge) => Code::TooLarge.because(error.to_string()),
            error => Code::InvalidRecord.because(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_large_record_names_the_kafka_setting() {
        let failure = Failure::from(BatchError::RecordTooLarge { bytes: 4_096, limit: 2_048 });
        assert!(failure.text.contains("raise `max.message.bytes`"));
    }
}
