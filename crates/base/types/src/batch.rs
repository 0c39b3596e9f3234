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
//! record: data length u32 │ key length u16 │ flags u8 │ key │ [hash key u128 when flag 1] │ data
//! ```
//! The records may be compressed: see [`compression`]. [`BatchSummary`] explains the flags of the header.
//!
//! Holds: a [`RecordBatch`] always has a correct checksum and well-formed records, and never changes.
//! Arrival time and sequence numbers are not part of it; they come from the entry of the shard's log
//! that contains the batch.

pub mod compression;
mod summary;

use std::sync::OnceLock;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, PARTITION_KEY_CHARS_MAX, RECORD_BYTES_MAX};
use crate::{HashKey, HashRange};
pub use summary::{BatchSummary, PACKED_MAGIC, looks_packed};

const MAGIC: [u8; 4] = *b"TWB1";
const HEADER_BYTES: usize = 64;
const RECORD_HEADER_BYTES: usize = 7;
const FLAG_EXPLICIT_HASH_KEY: u8 = 1;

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
    /// A partition key is empty or too long.
    #[error("partition key has {chars} characters; allowed are 1 to 256")]
    PartitionKey {
        /// Characters in the key.
        chars: usize,
    },
    /// A record is larger than any stream allows.
    #[error("record has {bytes} bytes of data and partition key, limit {limit}")]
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

/// Packs records into a batch. Bytes of each record are copied once, here.
#[derive(Debug)]
pub struct BatchBuilder {
    bytes: BytesMut,
    count: usize,
    low: HashKey,
    high: HashKey,
    may_have_packed: bool,
}

impl BatchBuilder {
    /// An empty batch with room for `capacity` bytes before it has to grow.
    pub fn with_capacity(capacity: usize) -> BatchBuilder {
        let mut bytes = BytesMut::with_capacity(capacity.max(HEADER_BYTES));
        bytes.put_bytes(0, HEADER_BYTES);
        BatchBuilder { bytes, count: 0, low: HashKey::MAX, high: HashKey::MIN, may_have_packed: false }
    }

    /// Records so far.
    pub fn record_count(&self) -> usize {
        self.count
    }

    /// Bytes so far, header included.
    pub fn byte_count(&self) -> usize {
        self.bytes.len()
    }

    /// Adds a record whose hash key the caller has already computed for routing.
    pub fn push_hashed(&mut self, record: &Record, hash_key: HashKey) -> Result<(), BatchError> {
        check_record(record)?;
        let explicit = if record.explicit_hash_key.is_some() { 16 } else { 0 };
        let size = RECORD_HEADER_BYTES + record.counted_bytes() + explicit;
        if self.bytes.len() + size > BATCH_BYTES_MAX || self.count == BATCH_RECORDS_MAX {
            return Err(BatchError::Full { bytes: self.bytes.len(), records: self.count });
        }
        self.bytes.reserve(size);
        self.bytes.put_u32_le(record.data.len() as u32);
        self.bytes.put_u16_le(record.partition_key.len() as u16);
        self.bytes.put_u8(if explicit > 0 { FLAG_EXPLICIT_HASH_KEY } else { 0 });
        self.bytes.put_slice(record.partition_key.as_bytes());
        if let Some(key) = record.explicit_hash_key {
            self.bytes.put_u128_le(key.0);
        }
        self.bytes.put_slice(&record.data);
        self.count += 1;
        self.may_have_packed |= looks_packed(&record.data);
        self.low = self.low.min(hash_key);
        self.high = self.high.max(hash_key);
        Ok(())
    }

    /// Adds a record. Its partition key is hashed unless it has an explicit hash key.
    pub fn push(&mut self, record: &Record) -> Result<(), BatchError> {
        self.push_hashed(record, record.hash_key())
    }

    /// The finished batch; `None` if no record was added.
    pub fn finish(mut self) -> Option<RecordBatch> {
        if self.count == 0 {
            return None;
        }
        let header = &mut self.bytes[..HEADER_BYTES];
        header[12..16].copy_from_slice(&(self.count as u32).to_le_bytes());
        header[16..32].copy_from_slice(&self.low.0.to_le_bytes());
        header[32..48].copy_from_slice(&self.high.0.to_le_bytes());
        header[summary::FLAGS_AT] = if self.may_have_packed { 0 } else { summary::FLAG_NONE_PACKED };
        finish_header(&mut self.bytes, MAGIC);
        Some(RecordBatch::of(self.bytes.freeze()))
    }
}

/// Writes the magic number, the length and the checksum of a batch whose other bytes are complete.
fn finish_header(batch: &mut [u8], magic: [u8; 4]) {
    let length = batch.len() as u32;
    batch[0..4].copy_from_slice(&magic);
    batch[8..12].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c(&batch[8..]);
    batch[4..8].copy_from_slice(&checksum.to_le_bytes());
}

/// Checks what applies to every batch: the length of the partition key, and the largest size that any
/// stream allows.
fn check_record(record: &Record) -> Result<(), BatchError> {
    let chars = record.partition_key.chars().count();
    if chars == 0 || chars > PARTITION_KEY_CHARS_MAX {
        return Err(BatchError::PartitionKey { chars });
    }
    let bytes = record.counted_bytes();
    if bytes > RECORD_BYTES_MAX {
        return Err(BatchError::RecordTooLarge { bytes, limit: RECORD_BYTES_MAX });
    }
    Ok(())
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
        check_header(&bytes)?;
        check_checksum(&bytes)?;
        let batch = RecordBatch::of(bytes);
        if compression::is_compressed(&batch.bytes) {
            let _ = batch.decompressed.set(compression::decompress(&batch.bytes)?);
        }
        batch.check_records()?;
        Ok(batch)
    }

    /// The encoded records, without the header.
    fn record_bytes(&self) -> Bytes {
        match compression::is_compressed(&self.bytes) {
            true => {
                let decompress = || compression::decompress(&self.bytes).expect("the records were checked");
                self.decompressed.get_or_init(decompress).clone()
            }
            false => self.bytes.slice(HEADER_BYTES..),
        }
    }

    /// The same batch compressed, without the memory of its plain form; unchanged if that saves little.
    pub fn into_compressed(self) -> RecordBatch {
        self.compressed(compression::Effort::Full).unwrap_or(self)
    }

    /// The compressed form of a plain batch; `None` if it saves little.
    pub fn compressed(&self, effort: compression::Effort) -> Option<RecordBatch> {
        let is_plain = !compression::is_compressed(&self.bytes);
        is_plain.then(|| compression::compress(&self.bytes, effort)).flatten().map(RecordBatch::of)
    }

    /// The same batch without the memory of its decompressed records.
    pub fn released(self) -> RecordBatch {
        RecordBatch::of(self.bytes)
    }

    /// The encoded batch without compression, for readers that do not know it.
    pub fn plain_bytes(&self) -> Bytes {
        match compression::is_compressed(&self.bytes) {
            true => compression::plain(&self.bytes, &self.record_bytes()),
            false => self.bytes.clone(),
        }
    }

    /// Length of the encoded batch without compression.
    pub fn uncompressed_len(&self) -> usize {
        compression::uncompressed_len(&self.bytes)
    }

    fn check_records(&self) -> Result<(), BatchError> {
        let records = self.record_bytes();
        let mut rest = &records[..];
        for _ in 0..self.record_count() {
            let frame = Frame::read(rest).ok_or(BatchError::Malformed("a record ends past the batch"))?;
            let key = std::str::from_utf8(&rest[frame.key()])
                .map_err(|_| BatchError::Malformed("a partition key is not UTF-8"))?;
            let chars = key.chars().count();
            if chars == 0 || chars > PARTITION_KEY_CHARS_MAX {
                return Err(BatchError::PartitionKey { chars });
            }
            rest = &rest[frame.end()..];
        }
        if rest.is_empty() { Ok(()) } else { Err(BatchError::Malformed("bytes follow the last record")) }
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

    /// Bytes of all data, partition keys and explicit hash keys, before compression.
    pub fn counted_bytes(&self) -> usize {
        self.uncompressed_len() - HEADER_BYTES - self.record_count() * RECORD_HEADER_BYTES
    }

    /// Size of the largest record, data and partition key together.
    pub fn largest_record_bytes(&self) -> usize {
        let (records, mut at) = (self.record_bytes(), 0);
        let sizes = std::iter::from_fn(|| {
            let frame = Frame::read(records.get(at..)?)?;
            at += frame.end();
            Some(frame.data_len + frame.key_len)
        });
        sizes.max().unwrap_or(0)
    }

    /// The records in order; their data shares the batch's memory.
    pub fn records(&self) -> Records {
        Records { rest: self.record_bytes() }
    }
}

fn check_header(bytes: &[u8]) -> Result<(), BatchError> {
    let is_batch = bytes.starts_with(&MAGIC) || compression::is_compressed(bytes);
    if bytes.len() < HEADER_BYTES || !is_batch {
        return Err(BatchError::Malformed("no batch header"));
    }
    let uncompressed_len = compression::uncompressed_len(bytes);
    if bytes.len().max(uncompressed_len) > BATCH_BYTES_MAX {
        return Err(BatchError::Malformed("longer than any batch may be"));
    }
    if bytes.len() > uncompressed_len {
        return Err(BatchError::Malformed("it is longer than without compression"));
    }
    let word = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let wide = |at: usize| u128::from_le_bytes(bytes[at..at + 16].try_into().expect("sixteen bytes"));
    if word(8) as usize != bytes.len() {
        return Err(BatchError::Malformed("its length disagrees with the bytes received"));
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

/// The positions of the parts of one record, relative to its first byte.
struct Frame {
    data_len: usize,
    key_len: usize,
    explicit: bool,
}

impl Frame {
    fn read(bytes: &[u8]) -> Option<Frame> {
        let header = bytes.get(..RECORD_HEADER_BYTES)?;
        let data_len = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let key_len = u16::from_le_bytes([header[4], header[5]]) as usize;
        let frame = Frame { data_len, key_len, explicit: header[6] & FLAG_EXPLICIT_HASH_KEY != 0 };
        (header[6] <= FLAG_EXPLICIT_HASH_KEY && frame.end() <= bytes.len()).then_some(frame)
    }

    fn key(&self) -> std::ops::Range<usize> {
        RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + self.key_len
    }

    fn data(&self) -> std::ops::Range<usize> {
        let start = self.key().end + if self.explicit { 16 } else { 0 };
        start..start + self.data_len
    }

    fn end(&self) -> usize {
        self.data().end
    }
}

/// Iterates over the records of a batch.
#[derive(Debug)]
pub struct Records {
    rest: Bytes,
}

impl Iterator for Records {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        let frame = Frame::read(&self.rest)?;
        let bytes = self.rest.split_to(frame.end());
        let key = &bytes[frame.key()];
        let explicit_hash_key = frame.explicit.then(|| {
            let at = frame.key().end;
            HashKey(u128::from_le_bytes(bytes[at..at + 16].try_into().expect("the frame was checked")))
        });
        Some(Record {
            partition_key: std::str::from_utf8(key).expect("keys were checked to be UTF-8").to_owned(),
            explicit_hash_key,
            data: bytes.slice(frame.data()),
        })
    }

    /// Skips records without copying their keys.
    fn nth(&mut self, skipped: usize) -> Option<Record> {
        for _ in 0..skipped {
            let frame = Frame::read(&self.rest)?;
            self.rest.advance(frame.end());
        }
        self.next()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn packed(records: &[Record]) -> RecordBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        records.iter().for_each(|record| builder.push(record).unwrap());
        builder.finish().unwrap()
    }

    prop_compose! {
        fn any_record()(key in ".{1,20}", hash in proptest::option::of(any::<u128>()), data in vec(any::<u8>(), 0..200)) -> Record {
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
        fn any_flipped_bit_is_detected(
            records in vec(any_record(), 1..5),
            at: prop::sample::Index,
            bit in 0u8..8,
            compressed: bool,
        ) {
            let batch = packed(&records);
            let batch = if compressed { batch.into_compressed() } else { batch };
            let mut bytes = batch.bytes().to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            prop_assert!(BatchSummary::of(&bytes).is_err());
            prop_assert!(RecordBatch::parse(bytes.into()).is_err());
        }

        #[test]
        fn arbitrary_bytes_never_panic(mut bytes in vec(any::<u8>(), 0..300), valid_header: bool, compressed: bool) {
            if valid_header && bytes.len() >= HEADER_BYTES {
                finish_header(&mut bytes, if compressed { compression::MAGIC_COMPRESSED } else { MAGIC });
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
            finish_header(&mut bytes, compression::MAGIC_COMPRESSED);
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
        finish_header(&mut bytes, compression::MAGIC_COMPRESSED);
        assert_eq!(RecordBatch::parse(bytes.into()), Err(BatchError::Malformed("longer than any batch may be")));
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
            finish_header(&mut padded, compression::MAGIC_COMPRESSED);
            RecordBatch::parse(padded.into()).unwrap_err()
        };
        assert_eq!(refusal(1), BatchError::Malformed("its records are more than one Zstandard frame"));
        assert_eq!(refusal(2000), BatchError::Malformed("it is longer than without compression"));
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
