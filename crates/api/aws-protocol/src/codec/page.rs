//! Writes a body that begins with `Records`, as GetRecords and SubscribeToShard return it, without a [`Struct`] per record.
//!
//! Holds: [`opening`], the results of [`records`] in order, and [`closing`] are together what [`super::encode`] would write.

use thalweg_types::{SequenceNumber, UnixMillis};

use super::{Format, cbor_write, json_write};
use crate::Struct;

/// The most that a record needs besides its data and its key, in either format.
const FRAME_BYTES: usize = 190;

/// One element of `Records`.
#[derive(Clone, Copy, Debug)]
pub struct PageRecord<'a> {
    /// Its position in the shard.
    pub sequence_number: SequenceNumber,
    /// When it arrived.
    pub arrived: UnixMillis,
    /// Its payload.
    pub data: &'a [u8],
    /// Absent if the record was written without one.
    pub partition_key: Option<&'a str>,
    /// Whether it is reported as encrypted at rest.
    pub is_encrypted: bool,
}

impl PageRecord<'_> {
    /// An upper bound of its encoded size, unless its key needs escapes.
    pub fn encoded_bytes(&self, format: Format) -> usize {
        let data_bytes = match format {
            Format::Json => self.data.len().div_ceil(3) * 4,
            Format::Cbor => self.data.len(),
        };
        FRAME_BYTES + data_bytes + self.partition_key.map_or(0, str::len)
    }
}

/// What precedes so many records, in a body whose other members are `rest`.
pub fn opening(format: Format, record_count: usize, rest: &Struct) -> Vec<u8> {
    match format {
        Format::Json => br#"{"Records":["#.to_vec(),
        Format::Cbor => cbor_write::page_opening(record_count, rest),
    }
}

/// Consecutive records, which follow so many earlier ones.
pub fn records(format: Format, earlier_count: usize, records: &[PageRecord<'_>]) -> Vec<u8> {
    let out = Vec::with_capacity(records.iter().map(|record| record.encoded_bytes(format)).sum());
    match format {
        Format::Json => json_write::page_records(out, earlier_count, records),
        Format::Cbor => cbor_write::page_records(out, records),
    }
}

/// What follows the records.
pub fn closing(format: Format, rest: &Struct) -> Vec<u8> {
    match format {
        Format::Json => json_write::page_closing(rest),
        Format::Cbor => cbor_write::page_closing(rest),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use thalweg_types::ShardId;

    use super::*;
    use crate::Value;

    fn as_structure(record: &PageRecord<'_>) -> Struct {
        Struct::new()
            .with("SequenceNumber", record.sequence_number.to_string())
            .with("ApproximateArrivalTimestamp", record.arrived)
            .with("Data", Bytes::copy_from_slice(record.data))
            .with_some("PartitionKey", record.partition_key)
            .with_some("EncryptionType", record.is_encrypted.then_some("KMS"))
    }

    proptest! {
        #[test]
        fn a_page_in_any_pieces_is_the_encoding_of_its_structure(
            given in vec((vec(any::<u8>(), 0..300), option::of(r#"[a"\\\x01é]{1,30}"#), any::<bool>(), 0u64..1 << 45), 0..30),
            piece_records in 1usize..9,
            behind in option::of(any::<i64>()),
        ) {
            let all = Vec::from_iter(given.iter().zip(0..).map(|((data, key, is_encrypted, ms), place)| PageRecord {
                sequence_number: SequenceNumber::new(UnixMillis(7), ShardId(3), 9, place, UnixMillis(*ms)),
                arrived: UnixMillis(*ms),
                data,
                partition_key: key.as_deref(),
                is_encrypted: *is_encrypted,
            }));
            let rest = Struct::new().with_some("MillisBehindLatest", behind);
            let whole = Struct::new().with("Records", Value::from_iter(all.iter().map(as_structure)));
            let whole = whole.with_some("MillisBehindLatest", behind);
            for format in Format::ALL {
                let mut body = opening(format, all.len(), &rest);
                for (at, piece) in all.chunks(piece_records).enumerate() {
                    body.extend(records(format, at * piece_records, piece));
                }
                body.extend(closing(format, &rest));
                prop_assert_eq!(body, super::super::encode(format, &whole));
                for record in all.iter().map(|record| PageRecord { partition_key: Some("k"), ..*record }) {
                    prop_assert!(records(format, 1, &[record]).len() <= record.encoded_bytes(format));
                }
            }
        }
    }
}
