//! Record batches: the encoding of records on the wire and on disk.
//!
//! A batch is packed once, by the client library or by the Kinesis front. From there on leader,
//! followers, disk and readers use the same bytes. The header has the number of the records, the range of their hash
//! keys, and a checksum.
//!
//! ```text
//! header, 64 bytes, little endian
//!   0  magic "TWB1"           16  lowest hash key  (u128)
//!   4  crc32c of bytes 8..    32  highest hash key (u128)
//!   8  length of all bytes    48  zero unless compressed
//!  12  record count           52  flags u8, then zeros
//!                             56  length of the offsets, in an extended batch
//! record: data length u32 │ key length u16 │ flags u8 │ key │ [hash key u128 when flag 1]
//!         │ [length u32 │ attributes when flag 2] │ data
//! ```
//! The records may be compressed: see [`compression`]. [`BatchSummary`] explains the flags of the header. The magic number
//! names the [`BatchFormat`], which determines whether the batch may have [`attributes`] or [`offsets`]. Compaction
//! writes a separate kind of batch: see [`base`]. An encrypted batch of either kind is stored in an [`envelope`].
//!
//! The checksum does not cover the magic number, and "TWB3" differs from "TWB1" and "TWB2" in one bit each. The frames of the
//! records reveal such a flip, unless the batch is valid under both numbers, in which case it has the same records. The
//! checksum of a new format must cover its magic number.
//!
//! Holds: a [`RecordBatch`] always has a correct checksum and well-formed records, and never changes.
//! Arrival time and sequence numbers are not part of it; they come from the entry of the shard's log
//! that contains the batch.

mod attributes;
mod base;
mod builder;
pub mod compression;
mod downgrade;
mod envelope;
mod format;
mod frame;
mod offsets;
mod select;
mod summary;
mod topic;

use std::sync::OnceLock;

use bytes::Bytes;

use crate::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, PARTITION_KEY_CHARS_MAX, RECORD_BYTES_MAX};
use crate::{HashKey, HashRange, Partition};
pub use attributes::{AttributeError, AttributeView, Attributes, Header, Marks, OriginalKey, TRACEPARENT};
pub use base::{
    BaseBounds, BaseBuilder, BaseClosing, BaseCut, BasePosition, BasePositions, BaseSummary, TombstoneMark, is_base,
};
pub use builder::BatchBuilder;
pub use downgrade::OMITTED_HEADERS;
use envelope::{Content, Sections};
pub use envelope::{Envelope, Salt, is_encrypted};
pub use format::BatchFormat;
use frame::{Frame, RECORD_HEADER_BYTES};
pub use frame::{RecordRef, Records};
pub use offsets::{BatchOffsets, Run};
pub use summary::{BatchSummary, PACKED_MAGIC, looks_packed};
pub use topic::{TopicBatch, TopicRecord};

const HEADER_BYTES: usize = 64;
/// Where the header of an extended batch has the length of the offsets.
const OFFSET_BYTES_AT: usize = 56;

/// The checksum of all data on disk and on the wire: CRC-32C (Castagnoli).
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// One record as an application sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// 1 to 256 characters. Its hash determines the shard unless an explicit hash key is given.
    pub partition_key: String,
    /// Used instead of the hash of the partition key.
    pub explicit_hash_key: Option<HashKey>,
    /// The payload, opaque to Thalweg.
    pub data: Bytes,
}

impl Record {
    /// A record placed by its partition key.
    pub fn new(partition_key: impl Into<String>, data: impl Into<Bytes>) -> Record {
        Record { partition_key: partition_key.into(), explicit_hash_key: None, data: data.into() }
    }

    /// The hash key that determines the record's shard.
    pub fn hash_key(&self) -> HashKey {
        self.explicit_hash_key.unwrap_or_else(|| HashKey::of_partition_key(&self.partition_key))
    }

    /// Bytes that count towards size limits: the data and the partition key.
    pub fn counted_bytes(&self) -> usize {
        self.data.len() + self.partition_key.len()
    }
}

/// The bytes are no valid batch, or a record does not fit into one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// Too short, wrong magic number, or a length that does not match.
    #[error("not a record batch: {0}")]
    Malformed(&'static str),
    /// The checksum does not match: a byte was changed on the wire or on disk.
    #[error("record batch is corrupt: checksum {found:#010x}, expected {expected:#010x}")]
    Corrupt {
        /// The checksum in the header.
        expected: u32,
        /// The checksum of the bytes.
        found: u32,
    },
    /// The batch is encrypted, and the operation needs its records.
    #[error("the batch is encrypted, but a plain batch is required; only nodes encrypt and decrypt batches")]
    Encrypted,
    /// A partition key is empty or too long.
    #[error("partition key must be 1 to 256 characters long, but has {chars} characters")]
    PartitionKey {
        /// Characters in the key.
        chars: usize,
    },
    /// The headers of a record are malformed or too large.
    #[error(transparent)]
    Attributes(#[from] AttributeError),
    /// A record is larger than any stream allows.
    #[error("record size of {bytes} bytes (data and partition key) exceeds the maximum of {limit} bytes")]
    RecordTooLarge {
        /// Data and key bytes.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The batch has no room for another record.
    #[error("record batch is full: {bytes} bytes, {records} records")]
    Full {
        /// Bytes so far.
        bytes: usize,
        /// Records so far.
        records: usize,
    },
}

/// Writes the magic number, the length and the checksum of a batch whose other bytes are complete.
fn finish_header(batch: &mut [u8], magic: [u8; 4]) {
    let length = batch.len() as u32;
    batch[0..4].copy_from_slice(&magic);
    batch[8..12].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c(&batch[8..]);
    batch[4..8].copy_from_slice(&checksum.to_le_bytes());
}

fn check_partition_key(key: &str) -> Result<(), BatchError> {
    // A character has at least one byte, so most keys need no count.
    let chars = if key.len() <= PARTITION_KEY_CHARS_MAX { key.len() } else { key.chars().count() };
    if (1..=PARTITION_KEY_CHARS_MAX).contains(&chars) { Ok(()) } else { Err(BatchError::PartitionKey { chars }) }
}

/// Whether these are the bytes of a batch that may have attributes or offsets.
pub fn is_extended(batch: &[u8]) -> bool {
    BatchFormat::of(batch) >= BatchFormat::Extended
}

fn length_at(batch: &[u8], at: usize) -> usize {
    batch.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |length| u32::from_le_bytes(*length) as usize)
}

/// How many bytes the offsets have, by the header.
fn offset_bytes(batch: &[u8]) -> usize {
    if is_extended(batch) { length_at(batch, OFFSET_BYTES_AT) } else { 0 }
}

/// The records as they are stored, in a batch whose header was checked.
fn record_area(batch: &[u8]) -> std::ops::Range<usize> {
    HEADER_BYTES..batch.len() - offset_bytes(batch)
}

/// A valid batch of one or more records. Cheap to clone: clones share the bytes.
#[derive(Clone, Debug)]
pub struct RecordBatch {
    bytes: Bytes,
    /// The records of a compressed batch, once they were needed.
    decompressed: OnceLock<Bytes>,
}

impl PartialEq for RecordBatch {
    fn eq(&self, other: &RecordBatch) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for RecordBatch {}

impl RecordBatch {
    fn of(bytes: Bytes) -> RecordBatch {
        RecordBatch { bytes, decompressed: OnceLock::new() }
    }

    /// Parses a batch, and checks the header, the checksum and the frame of every record.
    pub fn parse(bytes: Bytes) -> Result<RecordBatch, BatchError> {
        if is_encrypted(&bytes) {
            return Err(BatchError::Encrypted);
        }
        check_header(&bytes)?;
        check_checksum(&bytes)?;
        let batch = RecordBatch::of(bytes);
        if compression::is_compressed(&batch.bytes) {
            let _ = batch.decompressed.set(compression::decompress(&batch.bytes)?);
        }
        batch.check_records()?;
        if offset_bytes(&batch.bytes) > 0 {
            BatchOffsets::check(&batch.bytes)?;
        }
        Ok(batch)
    }

    /// The records of a compressed batch.
    fn decompressed(&self) -> Option<&Bytes> {
        let decompress = || compression::decompress(&self.bytes).expect("the records were checked");
        compression::is_compressed(&self.bytes).then(|| self.decompressed.get_or_init(decompress))
    }

    /// The encoded records, without the header.
    fn record_slice(&self) -> &[u8] {
        self.decompressed().map_or_else(|| &self.bytes[record_area(&self.bytes)], Bytes::as_ref)
    }

    /// The same batch compressed, without the memory of its plain form; unchanged if that saves little.
    pub fn into_compressed(self) -> RecordBatch {
        self.compressed(compression::Effort::Full).unwrap_or(self)
    }

    /// The compressed form of a plain batch; `None` if it saves little.
    pub fn compressed(&self, effort: compression::Effort) -> Option<RecordBatch> {
        let is_plain = !compression::is_compressed(&self.bytes) && offset_bytes(&self.bytes) == 0;
        is_plain.then(|| compression::compress(&self.bytes, effort)).flatten().map(RecordBatch::of)
    }

    /// The same batch without the memory of its decompressed records.
    pub fn released(self) -> RecordBatch {
        RecordBatch::of(self.bytes)
    }

    /// The encoded batch without compression, for readers that do not know it.
    pub fn plain_bytes(&self) -> Bytes {
        match compression::is_compressed(&self.bytes) {
            true => compression::plain(&self.bytes, self.record_slice()),
            false => self.bytes.clone(),
        }
    }

    /// Length of the encoded batch without compression and offsets.
    pub fn uncompressed_len(&self) -> usize {
        compression::uncompressed_len(&self.bytes)
    }

    /// The encoded batch with these offsets in place of its own. `partitions` has that of each record, or nothing if all
    /// are of one.
    pub fn with_offsets(&self, runs: &[Run], partitions: &[Partition]) -> Result<Bytes, BatchError> {
        self.with_encoded_offsets(&offsets::encode(runs, partitions))
    }

    fn with_encoded_offsets(&self, offsets: &[u8]) -> Result<Bytes, BatchError> {
        let records = &self.bytes[..record_area(&self.bytes).end];
        if self.uncompressed_len() + offsets.len() > BATCH_BYTES_MAX {
            return Err(BatchError::Full { bytes: self.uncompressed_len(), records: self.record_count() });
        }
        let mut bytes = [records, offsets].concat();
        bytes[OFFSET_BYTES_AT..][..4].copy_from_slice(&(offsets.len() as u32).to_le_bytes());
        let format = self.format().max(BatchFormat::Extended);
        let magic = if compression::is_compressed(records) { format.compressed_magic() } else { format.magic() };
        finish_header(&mut bytes, magic);
        Ok(bytes.into())
    }

    fn check_records(&self) -> Result<(), BatchError> {
        let mut rest = self.record_slice();
        let format = self.format();
        for _ in 0..self.record_count() {
            rest = check_record(rest, format)?;
        }
        if rest.is_empty() { Ok(()) } else { Err(BatchError::Malformed("unexpected bytes after the last record")) }
    }

    fn array<const N: usize>(&self, at: usize) -> [u8; N] {
        self.bytes[at..at + N].try_into().expect("the header was checked to be complete")
    }

    /// Records in the batch, at least one.
    pub fn record_count(&self) -> usize {
        u32::from_le_bytes(self.array(12)) as usize
    }

    /// The narrowest range that contains the hash keys of all records.
    pub fn hash_range(&self) -> HashRange {
        let low = HashKey(u128::from_le_bytes(self.array(16)));
        let high = HashKey(u128::from_le_bytes(self.array(32)));
        HashRange::new(low, high).expect("the header was checked to have low <= high")
    }

    /// The encoded batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Bytes of all data, partition keys, explicit hash keys and attributes, before compression.
    pub fn counted_bytes(&self) -> usize {
        self.uncompressed_len() - HEADER_BYTES - self.record_count() * RECORD_HEADER_BYTES
    }

    /// Size of the largest record: data, partition key and attributes together.
    pub fn largest_record_bytes(&self) -> usize {
        frame::frames(self.record_slice()).map(|(frame, _)| frame.counted_bytes()).max().unwrap_or(0)
    }

    /// The records in order; their data shares the batch's memory.
    pub fn records(&self) -> Records {
        Records::of(self.decompressed().cloned().unwrap_or_else(|| self.bytes.slice(record_area(&self.bytes))))
    }

    /// The records in order, without any copy.
    pub fn refs(&self) -> impl Iterator<Item = RecordRef<'_>> {
        frame::frames(self.record_slice()).map(|(frame, bytes)| frame.record(bytes))
    }
}

/// Checks the first record in `rest`, and returns the bytes after it.
#[inline]
fn check_record(rest: &[u8], format: BatchFormat) -> Result<&[u8], BatchError> {
    let is_extended = format >= BatchFormat::Extended;
    let frame = Frame::read(rest).filter(|frame| is_extended || frame.attributes().is_empty());
    let frame = frame.ok_or(BatchError::Malformed("a record extends past the end of the batch"))?;
    let key = str::from_utf8(&rest[frame.key()]);
    check_partition_key(key.map_err(|_| BatchError::Malformed("a partition key is not UTF-8"))?)?;
    if frame.counted_bytes() > RECORD_BYTES_MAX && is_extended {
        return Err(BatchError::RecordTooLarge { bytes: frame.counted_bytes(), limit: RECORD_BYTES_MAX });
    }
    if !frame.attributes().is_empty() && AttributeView::parse(&rest[frame.attributes()])?.format() > format {
        return Err(BatchError::Malformed("a record's headers exceed the limits of the batch's format"));
    }
    Ok(&rest[frame.end()..])
}

/// Checks the header of a record batch, which may be encrypted.
fn check_header(bytes: &[u8]) -> Result<(), BatchError> {
    if let Some(Content::Records(_)) = Content::of(bytes) {
        return Sections::of(bytes).map(drop);
    }
    if bytes.len() < HEADER_BYTES + offset_bytes(bytes) || BatchFormat::named_by(bytes).is_none() {
        return Err(BatchError::Malformed("no batch header"));
    }
    let uncompressed_len = compression::uncompressed_len(bytes);
    if bytes.len().max(uncompressed_len + offset_bytes(bytes)) > BATCH_BYTES_MAX {
        return Err(BatchError::Malformed("it exceeds the maximum batch size"));
    }
    if record_area(bytes).end > uncompressed_len {
        return Err(BatchError::Malformed("its compressed size exceeds its uncompressed size"));
    }
    let word = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let wide = |at: usize| u128::from_le_bytes(bytes[at..at + 16].try_into().expect("sixteen bytes"));
    if word(8) as usize != bytes.len() {
        return Err(BatchError::Malformed("its length field does not match the number of bytes received"));
    }
    if !(1..=BATCH_RECORDS_MAX).contains(&(record_count(bytes) as usize)) {
        return Err(BatchError::Malformed("its record count is out of range"));
    }
    if wide(16) > wide(32) {
        return Err(BatchError::Malformed("its hash range is empty"));
    }
    Ok(())
}

fn record_count(header: &[u8]) -> u32 {
    u32::from_le_bytes(header[12..16].try_into().expect("four bytes"))
}

/// For a batch whose header was checked.
fn check_checksum(bytes: &[u8]) -> Result<(), BatchError> {
    let expected = u32::from_le_bytes(bytes[4..8].try_into().expect("four bytes"));
    let found = crc32c(&bytes[8..]);
    if expected == found { Ok(()) } else { Err(BatchError::Corrupt { expected, found }) }
}

#[cfg(test)]
mod flipped_bit_test;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::attributes::tests::any_attributes;
    use super::*;

    const MAGIC: [u8; 4] = BatchFormat::Basic.magic();
    const MAGIC_COMPRESSED: [u8; 4] = BatchFormat::Basic.compressed_magic();

    fn packed(records: &[Record]) -> RecordBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        records.iter().for_each(|record| builder.push(record).unwrap());
        builder.finish().unwrap()
    }

    prop_compose! {
        pub(super) fn any_record()(key in ".{1,20}", hash in proptest::option::of(any::<u128>()), data in vec(any::<u8>(), 0..200)) -> Record {
            Record { partition_key: key, explicit_hash_key: hash.map(HashKey), data: data.into() }
        }
    }

    proptest! {
        #[test]
        fn records_read_back_from_the_bytes(records in vec(any_record(), 1..20)) {
            let batch = RecordBatch::parse(packed(&records).bytes().clone()).unwrap();
            prop_assert_eq!(batch.records().collect::<Vec<_>>(), records.clone());
            prop_assert_eq!(batch.record_count(), records.len());
            prop_assert!(records.iter().all(|record| batch.hash_range().contains(record.hash_key())));
            prop_assert_eq!(Some(batch.largest_record_bytes()), records.iter().map(Record::counted_bytes).max());
        }

        #[test]
        fn a_compressed_batch_has_the_same_records_and_becomes_the_same_plain_one(
            records in vec(any_record(), 1..20),
            repeated in 100usize..2000,
        ) {
            let compressible = Record::new("k", vec![7; repeated]);
            let plain = packed(&[&records[..], &[compressible]].concat());
            let compressed = plain.clone().into_compressed();
            let read = RecordBatch::parse(compressed.bytes().clone()).unwrap();
            prop_assert_eq!(read.records().collect::<Vec<_>>(), plain.records().collect::<Vec<_>>());
            prop_assert_eq!(compressed.records().count(), plain.record_count());
            prop_assert_eq!((read.record_count(), read.hash_range()), (plain.record_count(), plain.hash_range()));
            prop_assert_eq!(read.largest_record_bytes(), plain.largest_record_bytes());
            prop_assert_eq!(read.uncompressed_len(), plain.bytes().len());
            prop_assert_eq!(read.plain_bytes(), plain.bytes());
        }

        #[test]
        fn attributes_and_offsets_read_back_and_earlier_releases_get_the_records_alone(
            given in vec((any_record(), any_attributes(), 0u16..3), 1..20),
            compressed: bool,
        ) {
            let mut builder = BatchBuilder::with_capacity(0);
            for (record, attributes, _) in &given {
                builder.push_ref(RecordRef::of(record, attributes.view()), record.hash_key()).unwrap();
            }
            let batch = builder.finish().map(|it| if compressed { it.into_compressed() } else { it }).unwrap();
            let partitions = Vec::from_iter(given.iter().map(|(.., partition)| *partition));
            let records = |partition| partitions.iter().filter(|it| **it == partition).count() as u32;
            let runs = [0, 1, 2].map(|it| Run { partition: it, records: records(it), first: 7, latest_ms: -1 });
            let read = RecordBatch::parse(batch.with_offsets(&runs, &partitions).unwrap()).unwrap();
            let read = RecordBatch::parse(read.plain_bytes()).unwrap();

            let offsets = BatchOffsets::of(read.bytes()).unwrap();
            prop_assert!(offsets.runs().eq(runs));
            let found = read.records().with_attributes().zip(offsets.places());
            prop_assert_eq!(Vec::from_iter(found.map(|((r, a), place)| (r, a, place as u16))), given);
            prop_assert_eq!(read.uncompressed_len(), batch.uncompressed_len());
            prop_assert_eq!(read.downgraded(BatchFormat::Basic).unwrap(), packed(&Vec::from_iter(batch.records())));
        }

        #[test]
        fn a_changed_extended_batch_never_panics(attributes in any_attributes(), at: prop::sample::Index, byte: u8) {
            let (mut builder, record) = (BatchBuilder::with_capacity(0), Record::new("k", "data"));
            builder.push_ref(RecordRef::of(&record, attributes.view()), record.hash_key()).unwrap();
            let run = Run { partition: 1, records: 1, first: 0, latest_ms: 0 };
            let mut bytes = builder.finish().unwrap().with_offsets(&[run], &[]).unwrap().to_vec();
            *at.get_mut(&mut bytes) = byte;
            finish_header(&mut bytes, BatchFormat::Extended.magic());
            if let Ok(batch) = RecordBatch::parse(bytes.into()) {
                prop_assert_eq!(batch.downgraded(BatchFormat::Basic).unwrap().record_count(), batch.refs().count());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(mut bytes in vec(any::<u8>(), 0..300), valid_header: bool, compressed: bool) {
            if valid_header && bytes.len() >= HEADER_BYTES {
                finish_header(&mut bytes, if compressed { MAGIC_COMPRESSED } else { MAGIC });
            }
            let _ = BatchSummary::of(&bytes);
            let _ = RecordBatch::parse(bytes.into());
        }

        /// The test computes the checksum anew, so that the parser reads the changed bytes.
        #[test]
        fn a_changed_compressed_record_area_never_panics(
            records in vec(any_record(), 1..5),
            at in HEADER_BYTES..400,
            byte: u8,
            length in proptest::option::of(0u32..2_000),
        ) {
            let compressible = Record::new("k", vec![7; 500]);
            let mut bytes = packed(&[&records[..], &[compressible]].concat()).into_compressed().bytes().to_vec();
            let at = at % bytes.len();
            if at >= HEADER_BYTES {
                bytes[at] = byte;
            }
            if let Some(length) = length {
                bytes[compression::RECORD_BYTES_AT..][..4].copy_from_slice(&length.to_le_bytes());
            }
            finish_header(&mut bytes, MAGIC_COMPRESSED);
            if let Ok(batch) = RecordBatch::parse(bytes.into()) {
                prop_assert_eq!(batch.records().count(), batch.record_count());
            }
        }
    }

    #[test]
    fn a_batch_that_shrinks_little_stays_as_it_is() {
        let noise: Vec<u8> = (0..1000u32).flat_map(|n| crc32c(&n.to_le_bytes()).to_le_bytes()).collect();
        let batch = packed(&[Record::new("k", noise)]);
        assert_eq!(batch.clone().into_compressed(), batch);
        let text = packed(&[Record::new("k", "order ".repeat(100))]);
        assert!(text.clone().into_compressed().bytes().len() < text.bytes().len() / 4);
    }

    /// Otherwise a few bytes could take all memory.
    #[test]
    fn the_length_before_compression_is_limited() {
        let mut bytes = packed(&[Record::new("k", vec![7; 1000])]).into_compressed().bytes().to_vec();
        bytes[compression::RECORD_BYTES_AT..][..4].copy_from_slice(&u32::MAX.to_le_bytes());
        finish_header(&mut bytes, MAGIC_COMPRESSED);
        assert_eq!(RecordBatch::parse(bytes.into()), Err(BatchError::Malformed("it exceeds the maximum batch size")));
    }

    /// Otherwise a page of a few records could have any number of bytes.
    #[test]
    fn a_compressed_batch_contains_nothing_but_its_records() {
        let small = packed(&[Record::new("k", vec![7; 1000])]).into_compressed().bytes().to_vec();
        // A frame that decompressors skip.
        let skipped =
            |bytes: u32| [&[0x50, 0x2a, 0x4d, 0x18], &bytes.to_le_bytes()[..], &vec![0; bytes as usize]].concat();
        let refusal = |bytes| {
            let mut padded = [small.clone(), skipped(bytes)].concat();
            finish_header(&mut padded, MAGIC_COMPRESSED);
            RecordBatch::parse(padded.into()).unwrap_err()
        };
        assert_eq!(refusal(1), BatchError::Malformed("its records span more than one Zstandard frame"));
        assert_eq!(refusal(2000), BatchError::Malformed("its compressed size exceeds its uncompressed size"));
    }

    #[test]
    fn keys_and_sizes_out_of_bounds_are_refused() {
        let mut builder = BatchBuilder::with_capacity(0);
        assert_eq!(builder.push(&Record::new("", "x")), Err(BatchError::PartitionKey { chars: 0 }));
        assert_eq!(builder.push(&Record::new("k".repeat(257), "x")), Err(BatchError::PartitionKey { chars: 257 }));
        assert_eq!(builder.push(&Record::new("ä".repeat(256), "x")), Ok(()));
        let large = Record::new("k", vec![0; RECORD_BYTES_MAX]);
        assert!(matches!(builder.push(&large), Err(BatchError::RecordTooLarge { .. })));
    }
}
