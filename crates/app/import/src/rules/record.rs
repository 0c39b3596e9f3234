//! A record of the source, and the stamp with which the target stores it.
//!
//! Holds: position and data are one write, so the last record of a target shard says where the copy continues.

use std::cmp::Ordering;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_client::UserRecord;
use thalweg_proto::aggregated::unpack;
use thalweg_types::limits::RECORD_BYTES_MAX;
use thalweg_types::{
    AttributeView, BatchBuilder, BatchError, HashKey, HashRange, Header, Marks, RecordBatch, RecordRef, SequenceNumber,
    UnixMillis,
};

/// The record's sequence number in the source.
const NUMBER_HEADER: &str = "source-sequence-number";
/// The record's place among the copied records of its shard, from 1.
const ORDINAL_HEADER: &str = "import-ordinal";
/// The most digits that the Kinesis API allows.
const DIGITS_MAX: usize = 129;
/// The most bytes of a stamp.
pub(crate) const STAMP_BYTES_MAX: usize = 256;

/// A sequence number of the source, whose layout may differ from ours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct SourceNumber(String);

impl TryFrom<String> for SourceNumber {
    type Error = &'static str;

    fn try_from(digits: String) -> Result<SourceNumber, &'static str> {
        let is_number = (1..=DIGITS_MAX).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
        let is_canonical = digits == "0" || !digits.starts_with('0');
        if is_number && is_canonical { Ok(SourceNumber(digits)) } else { Err("invalid sequence number") }
    }
}

impl SourceNumber {
    /// Whether no record can follow `last` in a shard with this ending sequence number.
    pub(crate) fn ends_at(&self, last: Option<&SourceNumber>) -> bool {
        last.map_or(self.0 == "0", |last| last >= self)
    }
}

impl Ord for SourceNumber {
    fn cmp(&self, other: &SourceNumber) -> Ordering {
        (self.0.len(), &self.0).cmp(&(other.0.len(), &other.0))
    }
}

impl PartialOrd for SourceNumber {
    fn partial_cmp(&self, other: &SourceNumber) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for SourceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A record as GetRecords returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SourceRecord {
    pub(crate) number: SourceNumber,
    pub(crate) arrived: UnixMillis,
    pub(crate) partition_key: String,
    pub(crate) data: Bytes,
}

impl SourceRecord {
    pub(crate) fn counted_bytes(&self) -> usize {
        self.data.len() + self.partition_key.len()
    }

    /// Whether any stream can store it together with its stamp.
    pub(crate) fn fits(&self) -> bool {
        self.counted_bytes() + STAMP_BYTES_MAX <= RECORD_BYTES_MAX
    }

    /// GetRecords does not return explicit hash keys. The KPL places an aggregate by its first user record, and our readers
    /// drop the user records that it has misplaced only if the aggregate has that hash key.
    fn placement(&self, range: HashRange) -> (HashKey, Option<HashKey>) {
        let first = unpack(&self.data).and_then(|packed| Some(packed.first()?.hash_key()));
        let hashed = HashKey::of_partition_key(&self.partition_key);
        match first.filter(|first| range.contains(*first)) {
            Some(first) => (first, Some(first)),
            None if range.contains(hashed) => (hashed, None),
            None => (range.start(), Some(range.start())),
        }
    }
}

/// Where a copied record is on both sides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub(crate) ordinal: u64,
    pub(crate) source: SourceNumber,
    /// The arrival time in the source.
    pub(crate) arrived: UnixMillis,
    pub(crate) target: SequenceNumber,
}

impl Stamp {
    /// `None` for a record that no import has written.
    pub(crate) fn of(record: &UserRecord) -> Option<Stamp> {
        let header = |name| str::from_utf8(record.header(name)?).ok();
        Some(Stamp {
            ordinal: header(ORDINAL_HEADER)?.parse().ok()?,
            source: header(NUMBER_HEADER)?.to_owned().try_into().ok()?,
            arrived: UnixMillis(record.producer_time_ms()?.try_into().ok()?),
            target: record.sequence_number,
        })
    }
}

/// Packs as many of the records as fit into one batch for the shard with this range. `copied` records precede them.
pub(crate) fn pack(records: &[SourceRecord], copied: u64, range: HashRange) -> Result<RecordBatch, BatchError> {
    let mut builder = BatchBuilder::with_capacity(records.iter().map(SourceRecord::counted_bytes).sum());
    let mut buffer = Vec::new();
    for (record, ordinal) in records.iter().zip(copied + 1..) {
        let ordinal = ordinal.to_string();
        let marks = Marks { producer_time_ms: Some(record.arrived.0.cast_signed()), ..Marks::default() };
        let headers = [Header::new(NUMBER_HEADER, &record.number.0), Header::new(ORDINAL_HEADER, &ordinal)];
        let attributes = AttributeView::encode(&mut buffer, marks, headers)?;
        let (hash_key, explicit_hash_key) = record.placement(range);
        let stamped =
            RecordRef { partition_key: &record.partition_key, explicit_hash_key, attributes, data: &record.data };
        match builder.push_ref(stamped, hash_key) {
            Err(BatchError::Full { .. }) => break,
            pushed => pushed?,
        }
    }
    builder.finish().ok_or(BatchError::Malformed("it has no records"))
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;
    use thalweg_proto::aggregated::{self, PackedRecord};
    use thalweg_types::ShardId;

    use super::*;

    pub(crate) fn number(value: u64) -> SourceNumber {
        value.to_string().try_into().unwrap()
    }

    pub(crate) fn record(value: u64) -> SourceRecord {
        let data = value.to_string().into();
        SourceRecord { number: number(value), arrived: UnixMillis(value), partition_key: "a".to_owned(), data }
    }

    pub(crate) fn stamp(ordinal: u64, value: u64) -> Stamp {
        let target = SequenceNumber::new(UnixMillis(0), ShardId(0), ordinal, 0, UnixMillis(0));
        Stamp { ordinal, source: number(value), arrived: UnixMillis(value), target }
    }

    proptest! {
        #[test]
        fn numbers_of_any_length_compare_by_value(one: u64, other: u64, shift in 0..64u32) {
            prop_assert_eq!(number(one >> shift).cmp(&number(other)), (one >> shift).cmp(&other));
        }

        #[test]
        fn every_record_lands_in_the_range_of_its_shard(key in "[a-z]{1,9}", start: u128, end: u128) {
            let range = HashRange::new(HashKey(start.min(end)), HashKey(start.max(end))).unwrap();
            let user = PackedRecord { partition_key: key.as_str().into(), explicit_hash_key: None, data: Bytes::new() };
            let aggregate = SourceRecord { data: aggregated::pack(&[user]), ..record(2) };
            let batch = pack(&[SourceRecord { partition_key: key.clone(), ..record(1) }, aggregate], 0, range).unwrap();
            let hashed = HashKey::of_partition_key(&key);
            for stored in batch.refs() {
                prop_assert!(range.contains(stored.hash_key()));
                prop_assert_eq!(stored.hash_key() == hashed, range.contains(hashed));
            }
        }
    }

    #[test]
    fn the_largest_record_that_fits_is_packed_alone_with_the_longest_stamp() {
        let largest = SourceRecord {
            number: "9".repeat(DIGITS_MAX).try_into().unwrap(),
            data: vec![0; RECORD_BYTES_MAX - STAMP_BYTES_MAX - 1].into(),
            ..record(1)
        };
        assert!(largest.fits() && !SourceRecord { partition_key: "ab".to_owned(), ..largest.clone() }.fits());
        assert_eq!(pack(&[largest.clone(), largest], u64::MAX - 9, HashRange::FULL).unwrap().record_count(), 1);
    }
}
