//! Follows the chain of segments, from the oldest one that is needed to where it ends or breaks.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::walk::{BLOCK_BYTES_MIN, End, LaterBlocks, Segment};
use super::{OpenError, during};
use crate::disk::{DiskFile, OpenMode};
use crate::format::PAGE_BYTES;
use crate::format::fence_slot::FenceSlot;
use crate::format::segment_header::{BadSegmentHeader, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::record::{WalPosition, WalRecord};
use crate::segments::{Files, Listing};

/// The headers of all segments from the first needed one on; `None` if a header is unreadable.
pub(super) struct Chain {
    first: u64,
    headers: BTreeMap<u64, Option<(SegmentHeader, u32)>>,
}

/// A segment whose records were replayed.
pub(super) struct ReplayedSegment {
    pub(super) segment: u64,
    pub(super) used_bytes: u64,
    pub(super) file: Arc<dyn DiskFile>,
}

/// Position where the log ends although later blocks had been acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MissingTail {
    pub(super) segment: u64,
    pub(super) offset: u64,
    pub(super) reason: String,
    /// Nothing shows that anything is missing, see [`super::Integrity::Damaged`].
    pub(super) in_doubt: bool,
}

/// The last valid block, which a fresh segment continues: its segment, LSN and checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LastBlock {
    pub(super) segment: u64,
    pub(super) lsn: u64,
    pub(super) crc: u32,
}

/// The replayed part of the log, and how it ended.
#[derive(Default)]
pub(super) struct ReplayedPrefix {
    /// The oldest segment that is needed.
    pub(super) first: u64,
    pub(super) live: Vec<ReplayedSegment>,
    /// Segments without any block. The fresh segment replaces them.
    pub(super) empty: Vec<u64>,
    pub(super) last_block: LastBlock,
    /// Segment and offset where the last walk ended.
    pub(super) ended: (u64, u64),
    /// The last LSN that was replayed or given up earlier.
    pub(super) lsn: u64,
    /// The highest LSN that any header contains.
    pub(super) seen_lsn: u64,
    /// Bytes at the end of the log that may not be durable yet: the segment, the first offset, and the
    /// offset after the last byte.
    pub(super) unproven: Option<(u64, u64, u64)>,
    pub(super) torn: bool,
    pub(super) damage: Option<MissingTail>,
}

impl Chain {
    /// Reads the segment headers. If the fence file is lost, the first segment is the oldest one that exists.
    pub(super) fn read(files: &Files, listing: &Listing, first: u64) -> Result<Chain, OpenError> {
        let mut headers = BTreeMap::new();
        for &segment in listing.segments.range(first..) {
            headers.insert(segment, read_header(files, segment)?);
        }
        let oldest = headers.keys().next().copied();
        let first = if first == 0 { oldest.unwrap_or(0) } else { first };
        Ok(Chain { first, headers })
    }

    /// The segment that continues `segment`. If there are several, the newest one counts: a start that
    /// found damage began it and thereby replaced the older ones.
    fn next(&self, segment: u64) -> Option<SegmentHeader> {
        let continues = |header: &&SegmentHeader| header.prev_segment == segment;
        self.headers.values().flatten().map(|(header, _)| header).rfind(continues).copied()
    }

    fn has_above(&self, segment: u64) -> bool {
        self.headers.range(segment + 1..).next().is_some()
    }

    /// Describes why `segment` does not lead to the newer segments that exist.
    fn gap(&self, segment: u64) -> MissingTail {
        let reason = match self.headers.get(&segment) {
            None => "it is missing",
            Some(None) => "its header is corrupt",
            Some(Some(_)) => "it does not continue from the previous segment",
        };
        MissingTail { segment, offset: 0, reason: reason.into(), in_doubt: false }
    }

    /// Replays the records of the chain from its start to where it ends or breaks.
    pub(super) fn replay(
        &self,
        files: &Files,
        fence: &FenceSlot,
        replay: &mut dyn FnMut(WalRecord, WalPosition),
    ) -> Result<ReplayedPrefix, OpenError> {
        let mut prefix = ReplayedPrefix { first: self.first, ended: (self.first, 0), ..ReplayedPrefix::default() };
        prefix.seen_lsn = self.headers.values().flatten().map(|(header, _)| header.first_lsn - 1).max().unwrap_or(0);
        let expected = !self.headers.is_empty() || fence.segment > 0;
        let mut at = expected.then_some(self.first);
        while let Some(segment) = at {
            let Some(&Some((header, crc))) = self.headers.get(&segment) else {
                prefix.damage = Some(self.gap(segment));
                break;
            };
            let next = self.next(segment);
            self.replay_segment(files, &header, crc, next, &mut prefix, replay)?;
            if prefix.damage.is_none() && next.is_none() && self.has_above(segment) {
                prefix.damage = Some(self.gap(segment + 1));
            }
            at = next.map(|next| next.segment).filter(|_| prefix.damage.is_none());
        }
        Ok(prefix)
    }

    fn replay_segment(
        &self,
        files: &Files,
        header: &SegmentHeader,
        crc: u32,
        next: Option<SegmentHeader>,
        prefix: &mut ReplayedPrefix,
        replay: &mut dyn FnMut(WalRecord, WalPosition),
    ) -> Result<(), OpenError> {
        let reading = during(files, "reading a segment");
        let number = header.segment;
        let file = files.open(number, OpenMode::Read).map_err(&reading)?;
        let len = file.len().map_err(&reading)?.min(u32::MAX.into());
        let segment = Segment { file: &*file, len, identity: header.identity, segment: number };
        let lsn = header.first_lsn - 1;
        let start = End { lsn, chain: crc, offset: PAGE_BYTES, durable_lsn: lsn, unproven: None };
        let end = segment.walk(start, next.map(|next| next.prev_lsn), replay).map_err(&reading)?;

        (prefix.ended, prefix.lsn) = ((number, end.offset), end.lsn);
        prefix.seen_lsn = prefix.seen_lsn.max(end.lsn);
        prefix.unproven = end.unproven.map(|(_, from)| (number, from, end.offset));
        match next {
            Some(next) => prefix.damage = cut_short(&end, &next, number),
            None if !self.has_above(number) => {
                let later = if end.offset + BLOCK_BYTES_MIN <= len {
                    segment.find_later_blocks(end.offset).map_err(&reading)?
                } else {
                    LaterBlocks::default()
                };
                prefix.check_later_blocks(&end, &later, number);
            }
            None => {}
        }
        prefix.keep(ReplayedSegment { segment: number, used_bytes: end.offset - PAGE_BYTES, file }, &end);
        Ok(())
    }
}

/// Whether a segment ends before the block that the next segment continues.
fn cut_short(end: &End, next: &SegmentHeader, segment: u64) -> Option<MissingTail> {
    let whole = end.lsn == next.prev_lsn && end.chain == next.prev_crc;
    let reason = || {
        format!(
            "block {} fails verification, but segment {} continues from block {}",
            end.lsn + 1,
            next.segment,
            next.prev_lsn
        )
    };
    (!whole).then(|| MissingTail { segment, offset: end.offset, reason: reason(), in_doubt: false })
}

impl ReplayedPrefix {
    /// Decides whether the bytes after the end of the newest segment are a torn tail or damage.
    fn check_later_blocks(&mut self, end: &End, later: &LaterBlocks, segment: u64) {
        self.torn = later.begun;
        self.seen_lsn = self.seen_lsn.max(later.lsn).max(later.durable_lsn);
        if later.durable_lsn > end.lsn {
            let reason = format!(
                "block {} fails verification, but a later block shows that block {} was durable",
                end.lsn + 1,
                later.durable_lsn
            );
            self.damage = Some(MissingTail { segment, offset: end.offset, reason, in_doubt: false });
        }
    }

    /// Adds a replayed segment to the log. An empty segment is not added, because the fresh one can replace it.
    fn keep(&mut self, live: ReplayedSegment, end: &End) {
        if live.used_bytes == 0 && !self.live.is_empty() {
            self.empty.push(live.segment);
            return;
        }
        self.last_block = LastBlock { segment: live.segment, lsn: end.lsn, crc: end.chain };
        self.live.push(live);
    }
}

fn read_header(files: &Files, segment: u64) -> Result<Option<(SegmentHeader, u32)>, OpenError> {
    let reading = during(files, "reading a segment header");
    let file = files.open(segment, OpenMode::Read).map_err(&reading)?;
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    let read = file.read_at(&mut bytes, 0).map_err(&reading)?;
    match SegmentHeader::decode(&bytes[..read], files.options.identity, segment) {
        Ok(header) => Ok(Some(header)),
        Err(BadSegmentHeader::Version(version)) => Err(OpenError::Version { segment, version }),
        Err(BadSegmentHeader::Corrupt | BadSegmentHeader::Foreign) => Ok(None),
    }
}
