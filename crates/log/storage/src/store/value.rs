//! The value of an entry in the record store.
//!
//! ```text
//! crc32c u32 │ term u64 │ head length u32 │ head │ body                           (little endian)
//! crc32c u32 │ 0 u64    │ u32::MAX        │ segment u64 │ offset u32 │ length u32   a reference
//! ```
//! A reference tells where a kept segment of the write-ahead log contains the entry.
//!
//! The checksum covers all bytes behind it and the key. So a value that was changed, or is stored under another key,
//! does not decode.

use bytes::{Buf, BufMut, Bytes};
use thalweg_types::{GroupId, crc32c};
use thalweg_wal::WalPosition;

use super::keys::log_key;
use crate::LogEntry;

/// Bytes in front of the head.
const HEADER_BYTES: usize = 16;
/// Stands in place of a head's length, which is much smaller.
const IS_REFERENCE: u32 = u32::MAX;

/// What the store has of an entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stored {
    Entry(LogEntry),
    /// Where the entry is in the write-ahead log.
    Reference(WalPosition),
}

/// Replaces the content of `value` by the encoded entry.
pub(super) fn encode(group: GroupId, entry: &LogEntry, value: &mut Vec<u8>) {
    value.clear();
    value.reserve(HEADER_BYTES + entry.byte_count());
    value.put_u32_le(0);
    value.put_u64_le(entry.term);
    value.put_u32_le(entry.head.len() as u32);
    value.put_slice(&entry.head);
    value.put_slice(&entry.body);
    put_checksum(group, entry.index, value);
}

/// Replaces the content of `value` by the encoded reference to an entry.
pub(super) fn encode_reference(group: GroupId, index: u64, position: WalPosition, value: &mut Vec<u8>) {
    value.clear();
    value.put_u32_le(0);
    value.put_u64_le(0);
    value.put_u32_le(IS_REFERENCE);
    value.put_u64_le(position.segment);
    value.put_u32_le(position.offset);
    value.put_u32_le(position.len);
    put_checksum(group, index, value);
}

fn put_checksum(group: GroupId, index: u64, value: &mut [u8]) {
    let checksum = checksum(group, index, &value[4..]);
    value[..4].copy_from_slice(&checksum.to_le_bytes());
}

/// Decodes and verifies an entry or a reference; none if it is damaged. Head and body of an entry refer to `value`.
pub(super) fn decode(group: GroupId, index: u64, value: Bytes) -> Option<Stored> {
    let mut header = value.get(..HEADER_BYTES)?;
    let expected = header.get_u32_le();
    let term = header.get_u64_le();
    let head_len = header.get_u32_le() as usize;
    let intact = checksum(group, index, &value[4..]) == expected;
    if !intact {
        return None;
    }
    if head_len == IS_REFERENCE as usize {
        return decode_reference(&value[HEADER_BYTES..]).map(Stored::Reference);
    }
    if value.len() - HEADER_BYTES < head_len {
        return None;
    }
    let body_at = HEADER_BYTES + head_len;
    let (head, body) = (value.slice(HEADER_BYTES..body_at), value.slice(body_at..));
    Some(Stored::Entry(LogEntry { index, term, head, body }))
}

fn decode_reference(mut bytes: &[u8]) -> Option<WalPosition> {
    let segment = bytes.try_get_u64_le().ok()?;
    let (offset, len) = (bytes.try_get_u32_le().ok()?, bytes.try_get_u32_le().ok()?);
    bytes.is_empty().then_some(WalPosition { segment, offset, len })
}

fn checksum(group: GroupId, index: u64, bytes: &[u8]) -> u32 {
    crc32c(bytes) ^ crc32c(&log_key(group, index))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_flipped_bit_of_an_entry_or_a_reference_is_detected() {
        let group = GroupId(1);
        let mut values = [Vec::new(), Vec::new()];
        encode(group, &LogEntry { index: 2, term: 3, head: "head".into(), body: "TWB1".into() }, &mut values[0]);
        encode_reference(group, 2, WalPosition { segment: 4, offset: 5, len: 6 }, &mut values[1]);
        for value in values {
            for bit in 0..value.len() * 8 {
                let mut flipped = value.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(decode(group, 2, flipped.into()), None, "bit {bit}");
            }
        }
    }

    proptest! {
        #[test]
        fn values_read_back_and_no_changed_byte_or_key_passes(
            group: u64, index: u64, term: u64, head: Vec<u8>, body: Vec<u8>, at: prop::sample::Index, bit in 0u8..8,
        ) {
            let entry = LogEntry { index, term, head: head.into(), body: body.into() };
            let mut value = Vec::new();
            encode(GroupId(group), &entry, &mut value);
            prop_assert_eq!(decode(GroupId(group), index, value.clone().into()), Some(Stored::Entry(entry)));
            prop_assert_eq!(decode(GroupId(group), index ^ 1, value.clone().into()), None);
            let at = at.index(value.len());
            value[at] ^= 1 << bit;
            prop_assert_eq!(decode(GroupId(group), index, value.into()), None);
        }

        #[test]
        fn references_read_back_under_their_key_only(group: u64, index: u64, segment: u64, offset: u32, len: u32) {
            let position = WalPosition { segment, offset, len };
            let mut value = Vec::new();
            encode_reference(GroupId(group), index, position, &mut value);
            prop_assert_eq!(decode(GroupId(group), index, value.clone().into()), Some(Stored::Reference(position)));
            prop_assert_eq!(decode(GroupId(group), index ^ 1, value.into()), None);
        }
    }
}
