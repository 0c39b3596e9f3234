//! The format of the log, version 1. All numbers are little endian, all checksums CRC-32C.
//!
//! ```text
//! segment file                                      block (starts on a page)
//! ├─ page 0: segment header, see `segment_header`   ├─ block header, 64 bytes, see `block`
//! ├─ block                                          ├─ frame: frame header (56), head, body
//! ├─ block                                          ├─ frame …
//! └─ left-over bytes of an earlier use              └─ zeros up to the next page
//! ```
//! Every block contains the checksum of the block before it. The first block of a segment contains that
//! of the segment header, and the header that of the last block of the previous segment. So the checksums
//! form one chain from the oldest to the newest byte. Every frame contains its segment number and has its
//! own checksums, so one read is enough to read and verify a record.
//!
//! Blocks start on page boundaries for two reasons: a page with acknowledged bytes must never be written
//! again, and the kernel need not read a page before a write that replaces all of it.

pub(crate) mod block;
pub(crate) mod fence_slot;
pub(crate) mod segment_header;

/// Alignment of blocks, and the space of the segment header.
pub(crate) const PAGE_BYTES: u64 = 4096;

/// `bytes` rounded up to whole pages.
pub(crate) fn page_ceil(bytes: u64) -> u64 {
    bytes.div_ceil(PAGE_BYTES) * PAGE_BYTES
}

/// Size of the largest block that fits into a segment of `segment_bytes`.
pub(crate) fn block_bytes_max(segment_bytes: u64) -> u64 {
    segment_bytes.saturating_sub(PAGE_BYTES)
}

/// Appends numbers to a buffer.
pub(crate) struct Put<'a>(pub(crate) &'a mut Vec<u8>);

impl Put<'_> {
    pub(crate) fn u32(&mut self, value: u32) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub(crate) fn u64(&mut self, value: u64) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }
}

/// Reads numbers from the front of a buffer. The caller has checked that there are enough bytes.
pub(crate) struct Take<'a>(pub(crate) &'a [u8]);

impl Take<'_> {
    pub(crate) fn u32(&mut self) -> u32 {
        let (bytes, rest) = self.0.split_first_chunk().expect("a header's length was checked");
        self.0 = rest;
        u32::from_le_bytes(*bytes)
    }

    pub(crate) fn u64(&mut self) -> u64 {
        let (bytes, rest) = self.0.split_first_chunk().expect("a header's length was checked");
        self.0 = rest;
        u64::from_le_bytes(*bytes)
    }
}

/// Writes the checksum of all bytes from byte 8 on into bytes 4..8 of a header, and returns it.
pub(crate) fn write_checksum(header: &mut [u8]) -> u32 {
    let crc = thalweg_types::crc32c(&header[8..]);
    header[4..8].copy_from_slice(&crc.to_le_bytes());
    crc
}

/// Whether a header starts with `magic` and its checksum (bytes 4..8) is right.
pub(crate) fn has_valid_checksum(header: &[u8], magic: [u8; 4]) -> bool {
    header[..4] == magic && header[4..8] == thalweg_types::crc32c(&header[8..]).to_le_bytes()
}

#[cfg(test)]
mod flipped_bit_test;
