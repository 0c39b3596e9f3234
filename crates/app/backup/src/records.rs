//! The format of record objects. Version 1, little endian.
//!
//! ```text
//! magic "TWBACKR1"
//! for each batch: log index u64 │ arrival, ms u64 │ length u32 │ crc32c of these 20 bytes u32 │ the batch
//! ```
//! A batch is stored as its shard has it, with its own checksum: `crates/base/types/src/batch.rs`.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};
use thalweg_client::backup::StoredBatch;
use thalweg_types::{BatchError, Envelope, RecordBatch, TopicBatch, UnixMillis, crc32c, is_base, is_encrypted};

use crate::layout::{ObjectKind, RecordObject};

const MAGIC: &[u8] = b"TWBACKR1";
const FRAME_BYTES: usize = 24;
/// The first bytes of every batch. Its kind and version follow.
const BATCH_BEGINS: &[u8] = b"TW";
/// An object is written as soon as it has this many bytes. One more page may follow.
pub(crate) const OBJECT_BYTES: usize = 56 * 1024 * 1024;
/// More than an object has with that page.
pub(crate) const OBJECT_BYTES_MAX: usize = 67 * 1024 * 1024;

/// Collects the batches of one object.
pub(crate) struct ObjectWriter {
    first: u64,
    next: u64,
    records: u64,
    bytes: usize,
    parts: Vec<Bytes>,
    hash: Sha256,
}

impl ObjectWriter {
    /// An object that begins at this log index.
    pub(crate) fn new(first: u64) -> ObjectWriter {
        let mut writer =
            ObjectWriter { first, next: first, records: 0, bytes: 0, parts: Vec::new(), hash: Sha256::new() };
        writer.push_part(Bytes::from_static(MAGIC));
        writer
    }

    fn push_part(&mut self, part: Bytes) {
        self.hash.update(&part);
        self.bytes += part.len();
        self.parts.push(part);
    }

    /// Adds a batch. A damaged one is refused with the reason.
    pub(crate) fn push(&mut self, stored: StoredBatch) -> Result<(), String> {
        let frame = frame(&stored);
        let records = checked_records(&stored)?;
        self.push_part(frame);
        self.push_part(stored.batch);
        self.records += records as u64;
        self.next = stored.index + 1;
        Ok(())
    }

    /// Says that no batch follows below `next`.
    pub(crate) fn continue_at(&mut self, next: u64) {
        self.next = self.next.max(next);
    }

    /// The log index at which it begins.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// The log index up to which it is complete.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// The bytes that it has so far.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it has no batch.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == MAGIC.len()
    }

    /// The object and its content.
    pub(crate) fn finish(self) -> (RecordObject, Vec<Bytes>) {
        let ObjectWriter { first, next, records, .. } = self;
        let sha256 = base16ct::lower::encode_string(&self.hash.finalize());
        (
            RecordObject {
                first,
                next,
                records,
                bytes: self.bytes as u64,
                sha256,
                kind: ObjectKind::Shared,
                keeps_headers: false,
            },
            self.parts,
        )
    }
}

/// Checks a batch, and counts its records. A base batch counts as none, because it repeats earlier records.
/// The checksum of an encrypted batch covers its ciphertext, so the check needs no key.
fn checked_records(stored: &StoredBatch) -> Result<usize, String> {
    let counted: Result<usize, BatchError> = match (is_encrypted(&stored.batch), is_base(&stored.batch)) {
        (true, true) => Envelope::checked(&stored.batch).map(|_| 0),
        (true, false) => Envelope::checked(&stored.batch).map(|envelope| envelope.record_count() as usize),
        (false, true) => TopicBatch::parse(stored.batch.clone(), stored.arrived).map(|_| 0),
        (false, false) => RecordBatch::parse(stored.batch.clone()).map(|batch| batch.record_count()),
    };
    counted.map_err(|error| format!("index {}: {error}", stored.index))
}

/// The bytes that stand before a batch.
pub(crate) fn frame(stored: &StoredBatch) -> Bytes {
    let mut frame = BytesMut::with_capacity(FRAME_BYTES);
    frame.put_u64_le(stored.index);
    frame.put_u64_le(stored.arrived.0);
    frame.put_u32_le(stored.batch.len() as u32);
    frame.put_u32_le(crc32c(&frame));
    frame.freeze()
}

/// The batches of an object with the number of their records, if it is the one that its name describes. Otherwise what
/// is wrong with it.
pub(crate) fn read(object: &RecordObject, content: &Bytes) -> Result<Vec<(StoredBatch, usize)>, String> {
    if content.len() as u64 != object.bytes {
        return Err(format!("it has {} bytes instead of {}", content.len(), object.bytes));
    }
    let batches = batches(content)?;
    let found = base16ct::lower::encode_string(&Sha256::digest(content));
    if found != object.sha256 {
        return Err(format!("its SHA-256 is {found}, which does not match its name"));
    }
    let records: usize = batches.iter().map(|(_, records)| records).sum();
    let within = batches.iter().all(|(stored, _)| (object.first..object.next).contains(&stored.index));
    match records as u64 == object.records && within && batches.is_sorted_by(|(a, _), (b, _)| a.index < b.index) {
        true => Ok(batches),
        false => Err("its batches do not match its name".to_owned()),
    }
}

fn batches(content: &Bytes) -> Result<Vec<(StoredBatch, usize)>, String> {
    if !content.starts_with(MAGIC) {
        return Err("it is not a record object that this version can read".to_owned());
    }
    let (mut at, mut batches) = (MAGIC.len(), Vec::new());
    while at < content.len() {
        let frame = Frame::at(content, at)?;
        batches.push(frame.batch(content)?);
        at = frame.end;
    }
    Ok(batches)
}

/// What stands before a batch.
pub(crate) struct Frame {
    pub(crate) index: u64,
    pub(crate) arrived: UnixMillis,
    pub(crate) begin: usize,
    pub(crate) end: usize,
}

impl Frame {
    pub(crate) fn at(content: &Bytes, at: usize) -> Result<Frame, String> {
        let frame =
            content.get(at..at + FRAME_BYTES).ok_or_else(|| format!("it is truncated in the frame at byte {at}"))?;
        let word = |from: usize| u64::from_le_bytes(frame[from..from + 8].try_into().expect("eight bytes"));
        let half = |from: usize| u32::from_le_bytes(frame[from..from + 4].try_into().expect("four bytes"));
        if crc32c(&frame[..20]) != half(20) {
            return Err(format!("the frame at byte {at} is damaged"));
        }
        let begin = at + FRAME_BYTES;
        Ok(Frame { index: word(0), arrived: UnixMillis(word(8)), begin, end: begin + half(16) as usize })
    }

    fn batch(&self, content: &Bytes) -> Result<(StoredBatch, usize), String> {
        let Frame { index, arrived, begin, end } = *self;
        if end > content.len() {
            return Err(format!("it is truncated in the batch of index {index}"));
        }
        let stored = StoredBatch { index, arrived, batch: content.slice(begin..end) };
        checked_records(&stored).map(|records| (stored, records))
    }
}

/// The intact batches of a damaged object. Each has its own checksums, so damage costs the batches that it hits.
pub(crate) fn salvage(indexes: Range<u64>, content: &Bytes) -> Vec<(StoredBatch, usize)> {
    let (mut at, mut next, mut batches) = (0, indexes.start, Vec::new());
    while at < content.len() {
        match Frame::at(content, at).ok().filter(|frame| (next..indexes.end).contains(&frame.index)) {
            Some(frame) => {
                if let Ok(batch) = frame.batch(content) {
                    batches.push(batch);
                    next = frame.index + 1;
                }
                at = frame.end;
            }
            None => at = next_frame(content, at + 1),
        }
    }
    batches
}

/// Where a frame may begin from `from` on: before the first bytes of a batch, whichever version it has.
fn next_frame(content: &Bytes, from: usize) -> usize {
    let batches = content.get(from + FRAME_BYTES..).unwrap_or_default();
    let begins = |bytes: &[u8]| bytes == BATCH_BEGINS;
    batches.windows(BATCH_BEGINS.len()).position(begins).map_or(content.len(), |distance| from + distance)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{BatchBuilder, Record};

    use super::*;

    fn object(payloads: &[Vec<u8>]) -> (RecordObject, Bytes) {
        let mut writer = ObjectWriter::new(5);
        for (index, payload) in (5..).zip(payloads) {
            let mut builder = BatchBuilder::with_capacity(0);
            builder.push(&Record::new("key", payload.clone())).unwrap();
            let batch = builder.finish().unwrap().bytes().clone();
            writer.push(StoredBatch { index, arrived: UnixMillis(index * 10), batch }).unwrap();
        }
        let (object, parts) = writer.finish();
        (object, parts.concat().into())
    }

    proptest! {
        #[test]
        fn batches_read_back_with_their_places(payloads in proptest::collection::vec(any::<Vec<u8>>(), 1..6)) {
            let (object, content) = object(&payloads);
            let batches = read(&object, &content).unwrap();
            let read: Vec<Vec<u8>> =
                batches.iter().flat_map(|(stored, _)| RecordBatch::parse(stored.batch.clone()).unwrap().records())
                    .map(|record| record.data.to_vec()).collect();
            prop_assert_eq!(read, payloads);
            prop_assert!(batches.iter().zip(5..).all(|((b, _), index)| (b.index, b.arrived.0) == (index, index * 10)));
        }

        #[test]
        fn any_changed_or_missing_byte_is_found(at: proptest::sample::Index, flip in 1u8..=255, cut: bool) {
            let (object, content) = object(&[b"one".to_vec(), b"two".to_vec()]);
            let mut bytes = content.to_vec();
            let at = at.index(bytes.len());
            if cut { bytes.truncate(at) } else { bytes[at] ^= flip }
            prop_assert!(read(&object, &bytes.into()).is_err());
        }
    }

    #[test]
    fn every_flipped_bit_is_detected_and_changes_no_salvaged_record() {
        let (object, content) = object(&[b"one".to_vec()]);
        for bit in 0..content.len() * 8 {
            let mut flipped = content.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let flipped = Bytes::from(flipped);
            assert!(read(&object, &flipped).is_err(), "bit {bit}");
            for (stored, _) in salvage(object.first..object.next, &flipped) {
                assert_eq!((stored.index, stored.arrived), (5, UnixMillis(50)), "bit {bit}");
                let records = RecordBatch::parse(stored.batch).unwrap().records();
                assert!(records.eq([Record::new("key", "one")]), "bit {bit}");
            }
        }
    }

    /// One damaged place costs at most the batch that it hits, and never yields a record that was not written.
    #[test]
    fn the_intact_batches_of_a_damaged_object_are_found() {
        let payloads: Vec<Vec<u8>> = (1..5).map(|number| vec![number; 50]).collect();
        let (object, content) = object(&payloads);
        let indexes = |content: Vec<u8>| -> Vec<u64> {
            let found = salvage(object.first..object.next, &content.into());
            found.iter().map(|(stored, _)| stored.index).collect()
        };
        assert_eq!(indexes(content.to_vec()), [5, 6, 7, 8]);
        let batch_bytes = (content.len() - MAGIC.len()) / 4;
        for at in 0..content.len() {
            let mut flipped = content.to_vec();
            flipped[at] ^= 4;
            let hit = at.checked_sub(MAGIC.len()).map(|at| 5 + (at / batch_bytes) as u64);
            let expected: Vec<u64> = (5..9).filter(|index| Some(*index) != hit).collect();
            assert_eq!(indexes(flipped), expected, "byte {at}");
        }
        assert_eq!(indexes(content[..content.len() - 1].to_vec()), [5, 6, 7]);
        let hole = MAGIC.len() + batch_bytes - 10..MAGIC.len() + batch_bytes + 40;
        let mut with_hole = content.to_vec();
        with_hole[hole].fill(0);
        assert_eq!(indexes(with_hole), [7, 8]);
        assert!(indexes(Vec::new()).is_empty());
    }

    #[test]
    fn a_damaged_batch_is_not_backed_up() {
        let stored = StoredBatch { index: 9, arrived: UnixMillis(0), batch: Bytes::from_static(b"no batch") };
        assert!(ObjectWriter::new(9).push(stored).unwrap_err().starts_with("index 9: not a record batch"));
    }
}
