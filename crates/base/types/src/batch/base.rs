//! Base batches: the records of a compacted topic that have survived a compaction round.
//!
//! A round writes numbered batches with records, and then a *closing batch* without records. Together they are a *base*,
//! which replaces the log up to the round's *cut*.
//!
//! ```text
//! little endian
//!   0  magic "TWK1"            12  length of the body as it is stored
//!   4  crc32c of bytes 8..     16  length of the body before compression
//!   8  length of all bytes     20  the summary, see `summary`; then the body
//! body: [partition u16 │ offset u64 │ arrival u64 │ the record, as in any batch] …
//! ```
//! The offset and the arrival are stored as wrapping differences from those of the preceding record, which compress well. If
//! the two lengths of the body differ, it is one Zstandard frame.
//!
//! Holds: the [`summary`] contains everything that a replica needs to apply the batch or to search a base, and no key, header
//! or payload. The offsets of each partition rise, within a batch and from batch to batch.

mod builder;
mod summary;

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::envelope::{Content, Sections, is_encrypted};
use super::frame::Frame;
use super::{
    BatchError, BatchFormat, TopicRecord, check_checksum, check_record, compression, finish_header, length_at,
};
use crate::UnixMillis;
use crate::limits::BATCH_BYTES_MAX;
pub use builder::BaseBuilder;
pub use summary::{BaseBounds, BaseClosing, BaseCut, BasePosition, BasePositions, BaseSummary, TombstoneMark};

/// The checksum does not cover the magic number, so it differs from all others in at least two bits.
const MAGIC: [u8; 4] = *b"TWK1";
const LENGTH_AT: usize = 8;
const STORED_BODY_AT: usize = 12;
const PLAIN_BODY_AT: usize = 16;
pub(super) const SUMMARY_AT: usize = 20;
/// The partition, the offset and the arrival of a record.
const PREFIX_BYTES: usize = 18;

const MISMATCH: BatchError = BatchError::Malformed("its records do not match its summary");

/// Whether these are the bytes of a base batch, which may be encrypted.
pub fn is_base(batch: &[u8]) -> bool {
    batch.starts_with(&MAGIC) || Content::of(batch) == Some(Content::Base)
}

pub(super) fn body_start(batch: &[u8]) -> usize {
    batch.len().saturating_sub(length_at(batch, STORED_BODY_AT))
}

/// The length without compression, by the header, which may be damaged.
pub(super) fn uncompressed_len(batch: &[u8]) -> usize {
    body_start(batch) + length_at(batch, PLAIN_BODY_AT)
}

/// Checks the lengths and the checksum, and returns the encoded summary.
fn checked_summary(batch: &[u8]) -> Result<&[u8], BatchError> {
    if Content::of(batch) == Some(Content::Base) {
        let sections = Sections::of(batch)?;
        return check_checksum(batch).map(|()| sections.clear);
    }
    if !is_base(batch) || body_start(batch) < SUMMARY_AT || length_at(batch, LENGTH_AT) != batch.len() {
        return Err(BatchError::Malformed("no header of a base batch"));
    }
    check_checksum(batch)?;
    if !(batch.len()..=BATCH_BYTES_MAX).contains(&uncompressed_len(batch)) {
        return Err(BatchError::Malformed("its uncompressed size is out of range"));
    }
    Ok(&batch[SUMMARY_AT..body_start(batch)])
}

fn encode(summary: &BaseSummary, stored_body: &[u8], plain_body_bytes: usize) -> Bytes {
    let mut to = BytesMut::with_capacity(summary::header_bytes(summary.positions.len()) + stored_body.len());
    to.put_bytes(0, STORED_BODY_AT);
    to.put_u32_le(stored_body.len() as u32);
    to.put_u32_le(plain_body_bytes as u32);
    summary.encode(&mut to);
    to.put_slice(stored_body);
    finish_header(&mut to, MAGIC);
    to.freeze()
}

/// Checks a whole batch, and returns its body without compression.
pub(super) fn checked_body(batch: &Bytes) -> Result<Bytes, BatchError> {
    if is_encrypted(batch) {
        return Err(BatchError::Encrypted);
    }
    let summary = BaseSummary::of(batch)?;
    let stored = batch.slice(body_start(batch)..);
    let body = match length_at(batch, PLAIN_BODY_AT) {
        length if length == stored.len() => stored,
        length => compression::decompress_frame(&stored, length)?,
    };
    let mut rest = &body[..];
    for _ in 0..summary.record_count {
        rest = check_record(rest.get(PREFIX_BYTES..).ok_or(MISMATCH)?, BatchFormat::LargeHeaders)?;
    }
    if !rest.is_empty() {
        return Err(MISMATCH);
    }
    let mut ends = BTreeMap::new();
    for record in records(&body) {
        let end = record.offset.checked_add(1).ok_or(MISMATCH)?;
        if ends.insert(record.partition, end) >= Some(end) {
            return Err(MISMATCH);
        }
    }
    let is_listed =
        ends.iter().all(|(partition, end)| summary.positions.get(partition).is_some_and(|at| at.end == *end));
    if is_listed { Ok(body) } else { Err(MISMATCH) }
}

/// The records of a body whose frames were checked.
pub(super) fn records(mut body: &[u8]) -> impl Iterator<Item = TopicRecord<'_>> {
    let mut offset = 0_u64;
    let mut arrived = 0_u64;
    std::iter::from_fn(move || {
        let mut prefix = body.split_off(..PREFIX_BYTES)?;
        let partition = prefix.get_u16_le();
        offset = offset.wrapping_add(prefix.get_u64_le());
        arrived = arrived.wrapping_add(prefix.get_u64_le());
        let frame = Frame::read(body)?;
        let record = frame.record(body.split_off(..frame.end())?);
        Some(TopicRecord { partition, offset, arrived: UnixMillis(arrived), record })
    })
}

#[cfg(test)]
mod base_test;
