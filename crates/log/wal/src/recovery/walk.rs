//! Walks the blocks of one segment, and searches after the end for signs of acknowledged blocks.
//!
//! Holds: a record is replayed only after its whole block has been verified and continues the chain.

use std::io;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::format::block::{BLOCK_HEADER_BYTES, BlockHeader, take_frames};
use crate::format::{PAGE_BYTES, page_ceil};
use crate::record::{WalPosition, WalRecord};

/// Bytes that are read at once when searching after the end.
const SCAN_BYTES: usize = 1 << 20;

/// A segment during recovery.
pub(super) struct Segment<'a> {
    pub(super) file: &'a dyn DiskFile,
    pub(super) len: u64,
    pub(super) identity: u64,
    pub(super) segment: u64,
}

/// The end of the valid chain of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    /// LSN of the last valid block.
    pub(super) lsn: u64,
    /// Checksum of that block.
    pub(super) chain: u32,
    /// Offset after that block.
    pub(super) offset: u64,
    /// The highest durable LSN that any of the blocks contains.
    pub(super) durable_lsn: u64,
    /// LSN and offset of the first block that is above the durable LSNs seen so far, if there is one.
    pub(super) unproven: Option<(u64, u64)>,
}

/// What was found after the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LaterBlocks {
    /// Whether the start of a block of this segment was found.
    pub(super) begun: bool,
    /// The highest LSN in an intact block header.
    pub(super) lsn: u64,
    /// The highest durable LSN in such a header.
    pub(super) durable_lsn: u64,
}

enum Step {
    Block(BlockHeader, u32, Vec<(WalRecord, u32, u32)>),
    End,
}

impl Segment<'_> {
    /// Replays the records of all blocks after `end`, up to where the chain breaks or up to block `last_lsn`.
    pub(super) fn walk(
        &self,
        mut end: End,
        last_lsn: Option<u64>,
        replay: &mut dyn FnMut(WalRecord, WalPosition),
    ) -> io::Result<End> {
        while last_lsn != Some(end.lsn) {
            let Step::Block(header, chain, records) = self.step(&end)? else { break };
            for (record, at, len) in records {
                replay(record, WalPosition { segment: self.segment, offset: end.offset as u32 + at, len });
            }
            end.durable_lsn = end.durable_lsn.max(header.durable_lsn);
            end.unproven = end.unproven.filter(|(lsn, _)| *lsn > end.durable_lsn);
            // A durable LSN may cover only some of the blocks since the first unproven one. The range
            // that is written again is then larger than necessary, never smaller.
            end.unproven = end.unproven.or((header.lsn > end.durable_lsn).then_some((header.lsn, end.offset)));
            end.offset += page_ceil(header.len.into());
            (end.lsn, end.chain) = (header.lsn, chain);
        }
        Ok(end)
    }

    fn step(&self, end: &End) -> io::Result<Step> {
        let mut bytes = vec![0; PAGE_BYTES as usize];
        let read = self.file.read_at(&mut bytes, end.offset)?;
        let Some((header, crc)) = BlockHeader::decode(&bytes[..read], self.identity, self.segment) else {
            return Ok(Step::End);
        };
        let fits = end.offset + u64::from(header.len) <= self.len;
        if header.lsn != end.lsn + 1 || header.prev_crc != end.chain || !fits {
            return Ok(Step::End);
        }
        let len = header.len as usize;
        bytes.resize(len, 0);
        let have = read.min(len);
        let read = self.file.read_at(&mut bytes[have..], end.offset + have as u64)?;
        if have + read < len {
            return Ok(Step::End);
        }
        Ok(take_frames(&header, &Bytes::from(bytes)).map_or(Step::End, |records| Step::Block(header, crc, records)))
    }

    /// Searches for blocks of this segment from `offset` to the end of the file.
    pub(super) fn find_later_blocks(&self, offset: u64) -> io::Result<LaterBlocks> {
        let mut later = LaterBlocks::default();
        let mut bytes = vec![0; SCAN_BYTES];
        let mut at = offset;
        while at < self.len {
            let read = self.file.read_at(&mut bytes, at)?;
            for page in bytes[..read].chunks(PAGE_BYTES as usize) {
                later.begun |= BlockHeader::resembles(page, self.identity, self.segment);
                if let Some((header, _)) = BlockHeader::decode(page, self.identity, self.segment) {
                    later.begun = true;
                    later.lsn = later.lsn.max(header.lsn);
                    later.durable_lsn = later.durable_lsn.max(header.durable_lsn);
                }
            }
            if read < SCAN_BYTES {
                break;
            }
            at += read as u64;
        }
        Ok(later)
    }

    /// Writes the bytes from `from` to `to` again, unchanged, and syncs them.
    ///
    /// They were read correctly, but perhaps only from the page cache, where a failed sync may have
    /// marked them clean. A sync without a new write would then do nothing.
    pub(super) fn rewrite(&self, from: u64, to: u64) -> io::Result<()> {
        let mut bytes = vec![0; SCAN_BYTES];
        let mut at = from;
        while at < to {
            let want = SCAN_BYTES.min((to - at) as usize);
            let read = self.file.read_at(&mut bytes[..want], at)?;
            if read == 0 {
                break;
            }
            self.file.write_vectored_at(&[io::IoSlice::new(&bytes[..read])], at)?;
            at += read as u64;
        }
        self.file.sync_data()
    }
}

/// The smallest space that a block needs. No block starts closer to the end of a file.
pub(super) const BLOCK_BYTES_MIN: u64 = BLOCK_HEADER_BYTES as u64;
