//! User records: what an application wrote, also if the Kinesis Producer Library packed many into one record.
//!
//! Holds: a record that only looks packed is returned unchanged. The user records of one packed record share its
//! sequence number and differ in their sub-sequence number, as with the Kinesis Client Library. A user record is only
//! left out if its producer writes it again.

use bytes::Bytes;
use thalweg_proto::aggregated::{PackedRecord, unpack};
use thalweg_proto::attributes;
use thalweg_proto::convert::{optional_hash_key, sequence_number};
use thalweg_proto::errors::WireError;
use thalweg_proto::v1;
use thalweg_types::{
    Attributes, BatchFormat, HashKey, HashRange, Header, Partition, RecordView, SequenceNumber, ShardId, TRACEPARENT,
    UnixMillis,
};

use crate::shard::record::ConsumedRecord;

/// The partition key under which the Kinesis Producer Library writes the records in which it packs others.
const LIBRARY_KEY: &str = "a";

/// The most bytes that a [`PartitionOffset`] adds to a gRPC message.
const OFFSET_MESSAGE_BYTES: usize = 16;

/// The position of a record in a topic, as Kafka consumers see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionOffset {
    /// The partition, from 0.
    pub partition: Partition,
    /// The offset within the partition.
    pub offset: u64,
}

/// A record as the application wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserRecord {
    /// The shard that holds it.
    pub shard: ShardId,
    /// The sequence number of the record that it is, or is packed in.
    pub sequence_number: SequenceNumber,
    /// Its number in the packed record, from 0; `None` if it was written alone.
    pub sub_sequence_number: Option<u32>,
    /// When the shard's leader accepted it.
    pub arrived: UnixMillis,
    /// Its partition key.
    pub partition_key: String,
    /// The explicit hash key, if the record was written with one.
    pub explicit_hash_key: Option<HashKey>,
    /// Its payload.
    pub data: Bytes,
    /// Its headers and its producer's time. A packed record has those of the record that contains it.
    pub attributes: Attributes,
    /// Its partition and offset, if it was written to a topic. A packed record has those of the record that contains it.
    /// Queues and dead letters do not report them.
    pub partition_offset: Option<PartitionOffset>,
}

/// The user records of one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserRecords {
    /// The user records, in order: one, or those that were packed.
    pub records: Vec<UserRecord>,
    /// Packed records that were left out because they do not belong to the shard. The library packs by the shards that
    /// it knows. After a split or merge it writes the misplaced records again, and they are read from their own shard.
    /// Records that the stream has placed at random (distribution `AUTO`), or that another library has packed, are not
    /// written again: all of them are returned.
    pub misplaced: usize,
}

impl UserRecord {
    /// Bytes that a gRPC message needs for a record besides its data and its key.
    pub const OVERHEAD_BYTES: usize = 128;

    /// The record of a message, which names its shard elsewhere.
    pub fn from_wire(shard: ShardId, record: v1::WorkRecord) -> Result<UserRecord, WireError> {
        let partition = record.partition.and_then(|partition| Partition::try_from(partition).ok());
        Ok(UserRecord {
            shard,
            partition_offset: partition
                .zip(record.offset)
                .map(|(partition, offset)| PartitionOffset { partition, offset }),
            attributes: attributes::of_work(&record)?,
            sequence_number: sequence_number(&record.sequence_number)?,
            sub_sequence_number: record.sub_sequence_number,
            arrived: UnixMillis(record.arrived_ms),
            partition_key: record.partition_key,
            explicit_hash_key: optional_hash_key(&record.explicit_hash_key)?,
            data: record.data,
        })
    }

    /// Its headers in their order. A name may occur several times.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> + Clone {
        self.attributes.view().headers()
    }

    /// The value of its last header with this name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.attributes.view().header(name)
    }

    /// The time that its producer gave, in milliseconds since the epoch.
    pub fn producer_time_ms(&self) -> Option<i64> {
        self.attributes.view().marks().producer_time_ms
    }

    /// The context of the trace in which it was written: see [`ProducerBuilder::traceparent`](crate::ProducerBuilder::traceparent).
    pub fn traceparent(&self) -> Option<&str> {
        str::from_utf8(self.header(TRACEPARENT)?).ok()
    }

    /// Bytes that count towards size limits: the data, the partition key and the attributes.
    pub fn counted_bytes(&self) -> usize {
        self.data.len() + self.partition_key.len() + self.attributes.counted_bytes()
    }

    /// What a filter sees of it.
    pub fn view(&self) -> RecordView<'_> {
        RecordView {
            shard: self.shard,
            arrived: self.arrived,
            partition_key: &self.partition_key,
            attributes: self.attributes.view(),
            data: &self.data,
        }
    }

    /// Bytes of the record in a gRPC message, at most.
    pub fn message_bytes(&self) -> usize {
        // Attributes take up to a quarter more in a message than in a batch.
        let attribute_overhead = self.attributes.counted_bytes().div_ceil(4);
        let offset_bytes = self.partition_offset.map_or(0, |_| OFFSET_MESSAGE_BYTES);
        self.counted_bytes() + attribute_overhead + offset_bytes + UserRecord::OVERHEAD_BYTES
    }

    /// The user records in a record of the shard that has, or had, this range.
    pub fn of(record: ConsumedRecord, range: &HashRange) -> UserRecords {
        UserRecord::from(record).unpack(range)
    }

    /// The user records that are packed in a record of the shard that has, or had, this range; `None` if the record was
    /// written alone. That costs only a look at its first bytes.
    pub fn packed_in(record: &ConsumedRecord, range: &HashRange) -> Option<UserRecords> {
        thalweg_types::looks_packed(&record.data).then(|| UserRecord::from(record.clone()).parts(range))?
    }

    /// As [`UserRecord::of`], for a record that was read with its headers.
    pub fn unpack(self, range: &HashRange) -> UserRecords {
        self.parts(range).unwrap_or_else(|| UserRecords { records: vec![self], misplaced: 0 })
    }

    /// As [`UserRecord::packed_in`], for a record that was read with its headers.
    pub fn parts(&self, range: &HashRange) -> Option<UserRecords> {
        // Each part gets a copy of the headers, so large ones would multiply the size of the record without bound. The
        // Kinesis Producer Library writes no headers at all.
        let packed = unpack(&self.data).filter(|_| self.attributes.view().format() <= BatchFormat::Extended)?;
        let (all, by_library) = (packed.len(), is_placed_by_library(self, &packed));
        let placed = (0u32..).zip(packed).filter(|(_, packed)| !by_library || range.contains(packed.hash_key()));
        let records: Vec<_> = placed.map(|(place, packed)| UserRecord::packed(self, place, packed)).collect();
        Some(UserRecords { misplaced: all - records.len(), records })
    }

    fn packed(record: &UserRecord, place: u32, packed: PackedRecord) -> UserRecord {
        let PackedRecord { partition_key, explicit_hash_key, data } = packed;
        UserRecord {
            shard: record.shard,
            sequence_number: record.sequence_number,
            sub_sequence_number: Some(place),
            arrived: record.arrived,
            partition_key: partition_key.to_string(),
            explicit_hash_key,
            data,
            attributes: record.attributes.clone(),
            partition_offset: record.partition_offset,
        }
    }
}

impl From<ConsumedRecord> for UserRecord {
    /// The record itself, not unpacked.
    fn from(record: ConsumedRecord) -> UserRecord {
        UserRecord {
            shard: record.shard,
            sequence_number: record.sequence_number,
            sub_sequence_number: None,
            arrived: record.arrived,
            partition_key: record.partition_key,
            explicit_hash_key: record.explicit_hash_key,
            data: record.data,
            attributes: Attributes::NONE,
            partition_offset: None,
        }
    }
}

impl From<UserRecord> for ConsumedRecord {
    /// Without the sub-sequence number, the attributes and the offset.
    fn from(record: UserRecord) -> ConsumedRecord {
        ConsumedRecord {
            shard: record.shard,
            sequence_number: record.sequence_number,
            arrived: record.arrived,
            partition_key: record.partition_key,
            explicit_hash_key: record.explicit_hash_key,
            data: record.data,
        }
    }
}

impl From<UserRecord> for v1::WorkRecord {
    fn from(record: UserRecord) -> v1::WorkRecord {
        v1::WorkRecord {
            sequence_number: record.sequence_number.to_string(),
            arrived_ms: record.arrived.0,
            partition_key: record.partition_key,
            data: record.data,
            explicit_hash_key: record.explicit_hash_key.map(|key| key.to_string()).unwrap_or_default(),
            sub_sequence_number: record.sub_sequence_number,
            partition: record.partition_offset.map(|at| at.partition.into()),
            offset: record.partition_offset.map(|at| at.offset),
            ..attributes::to_work(record.attributes.view())
        }
    }
}

/// Whether the Kinesis Producer Library has chosen the shard of a packed record, and so writes again what it has
/// misplaced. It places the record by the hash key of the first one in it. A stream with the distribution `AUTO` draws
/// another hash key, and the record keeps that one when the distribution changes.
fn is_placed_by_library(record: &UserRecord, packed: &[PackedRecord]) -> bool {
    let is_chosen = |first: &PackedRecord| record.explicit_hash_key == Some(first.hash_key());
    record.partition_key == LIBRARY_KEY && packed.first().is_some_and(is_chosen)
}

/// Replaces packed records by the user records in them.
pub(crate) fn unpack_all(records: Vec<UserRecord>, range: &HashRange) -> Vec<ConsumedRecord> {
    let mut unpacked = Vec::with_capacity(records.len());
    for record in records {
        match record.parts(range) {
            Some(packed) => unpacked.extend(packed.records.into_iter().map(ConsumedRecord::from)),
            None => unpacked.push(record.into()),
        }
    }
    unpacked
}

#[cfg(test)]
mod tests {
    use thalweg_proto::aggregated::pack;

    use super::*;

    /// A record of a shard with the hash keys 0 to 10. Of the records in it, the second belongs to another shard.
    fn packed_under(partition_key: &str, explicit_hash_key: Option<u128>) -> ConsumedRecord {
        let at = |hash_key: u128| PackedRecord {
            partition_key: "k".into(),
            explicit_hash_key: Some(HashKey(hash_key)),
            data: "x".into(),
        };
        ConsumedRecord {
            shard: ShardId(1),
            sequence_number: SequenceNumber::shard_start(UnixMillis(1_000), ShardId(1)),
            arrived: UnixMillis(2_000),
            partition_key: partition_key.to_owned(),
            explicit_hash_key: explicit_hash_key.map(HashKey),
            data: pack(&[at(5), at(50), at(10)]),
        }
    }

    /// The places of the records that are returned, and the number of those that are left out.
    fn returned(record: ConsumedRecord, range: &HashRange) -> (Vec<u32>, usize) {
        let UserRecords { records, misplaced } = UserRecord::of(record, range);
        (records.iter().filter_map(|record| record.sub_sequence_number).collect(), misplaced)
    }

    #[test]
    fn records_that_belong_to_another_shard_are_left_out_and_the_others_keep_their_place() {
        let (range, record) = (HashRange::new(HashKey(0), HashKey(10)).unwrap(), packed_under("a", Some(5)));
        assert_eq!(returned(record.clone(), &range), (vec![0, 2], 1));
        assert_eq!(returned(record, &HashRange::FULL), (vec![0, 1, 2], 0));
    }

    #[test]
    fn records_that_no_producer_writes_again_are_never_left_out() {
        let range = HashRange::new(HashKey(0), HashKey(10)).unwrap();
        // Placed by the stream; packed by other libraries, which write under the key of the first record.
        for record in [packed_under("a", Some(7)), packed_under("k", Some(5)), packed_under("k", None)] {
            assert_eq!(returned(record, &range), (vec![0, 1, 2], 0));
        }
    }

    #[test]
    fn the_offset_survives_unpacking_and_a_message() {
        let partition_offset = Some(PartitionOffset { partition: 0, offset: 0 });
        let record = UserRecord { partition_offset, ..packed_under("k", None).into() };
        for part in record.unpack(&HashRange::FULL).records {
            assert_eq!(UserRecord::from_wire(part.shard, part.into()).unwrap().partition_offset, partition_offset);
        }
    }

    #[test]
    fn a_record_with_large_headers_is_not_unpacked() {
        let attributes = Attributes::NONE.with_header(Header::new("trace", &vec![0; 70_000])).unwrap();
        let record = UserRecord { attributes, ..packed_under("k", None).into() };
        assert_eq!(record.clone().unpack(&HashRange::FULL).records, [record]);
    }

    #[test]
    fn packed_records_have_the_headers_of_the_record_that_contains_them() {
        let attributes = Attributes::NONE.with_header(Header::new(TRACEPARENT, "00-1")).unwrap();
        let parts = UserRecord { attributes, ..packed_under("k", None).into() }.unpack(&HashRange::FULL).records;
        assert_eq!(Vec::from_iter(parts.iter().map(UserRecord::traceparent)), [Some("00-1"); 3]);
    }
}
