//! What a start accepts of the log, and why.
//!
//! ```text
//! first segment ──► next (its header names the last block before it) ──► … ──► last
//!   walk the chain    walk                                              walk, then ask:
//!   up to that block                                                    was anything beyond acknowledged?
//! ```
//! The log ends at the first block that does not verify. This is either a *torn tail*, which any crash
//! may leave, or *damage*, if blocks after the end had been acknowledged. Three sources prove that they
//! had: later blocks (each contains the durable LSN of its time), later segments (each is created only
//! after everything before it was durable), and the fence file.
//!
//! Holds:
//! - What is replayed is a prefix of what was appended. If the prefix lacks anything that one of these
//!   sources reports as acknowledged, the verdict is "damaged".
//! - What is replayed is durable afterwards. Bytes after the end never count again, because the header of
//!   the next segment names the end.
//!
//! After damage the log continues after the prefix in a fresh segment. Every start reports the damage
//! again until the owner has cleared it ([`crate::Wal::clear_damage`]); the fence file remembers it.

mod chain;
mod walk;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use self::chain::{Chain, MissingTail, ReplayedPrefix};
use self::walk::Segment;
use crate::disk::OpenMode;
use crate::fence_file::FenceFile;
use crate::format::PAGE_BYTES;
use crate::format::fence_slot::FenceSlot;
use crate::format::segment_header::SegmentHeader;
use crate::reader::OpenSegments;
use crate::record::{WalPosition, WalRecord};
use crate::segments::{CreateError, Files, Listing, NewSegment};
use crate::wal::Wal;

/// Result of a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Whether all acknowledged records are there.
    pub integrity: Integrity,
    /// Number of replayed records.
    pub records: u64,
    /// Number of segments they came from.
    pub segments: usize,
    /// The last replayed block, 0 if none.
    pub last_lsn: u64,
    /// The durable LSN in the fence file, 0 if the file was lost or new.
    pub fence_lsn: u64,
    /// The owner's mark in the fence file, 0 if there was none or the file was lost.
    pub owner_mark: u64,
}

/// Whether the log is whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Integrity {
    /// Nothing is missing.
    Clean,
    /// The last block is incomplete, and nothing shows that it was acknowledged.
    TornTail {
        /// The segment in which the incomplete block starts.
        segment: u64,
        /// Offset of the incomplete block in the segment.
        offset: u64,
    },
    /// Acknowledged records from this position on are missing, or may be.
    Damaged {
        /// The segment in which the log ends.
        segment: u64,
        /// Offset of the end in the segment.
        offset: u64,
        /// What proves the damage.
        reason: String,
        /// Only the proof of the log's end is lost, and nothing shows that records are missing.
        in_doubt: bool,
    },
}

/// Why a log could not be opened. Nothing that recovery needs was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk reported an error.
    #[error("{doing} failed in the log directory `{}`", dir.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The log's directory.
        dir: PathBuf,
        /// The error of the disk.
        source: io::Error,
    },
    /// The log was written by a newer release.
    #[error("segment {segment} has format version {version}, which this release cannot read")]
    Version {
        /// The segment.
        segment: u64,
        /// Its version.
        version: u32,
    },
}

/// Adds to an I/O error which operation failed.
fn during(files: &Files, doing: &'static str) -> impl Fn(io::Error) -> OpenError {
    let dir = files.dir().to_path_buf();
    move |source| OpenError::Io { doing, dir: dir.clone(), source }
}

/// Opens the log, see [`Wal::open`].
pub(crate) fn open(
    files: Files,
    replay: &mut dyn FnMut(WalRecord, WalPosition),
) -> Result<(Wal, RecoveryReport), OpenError> {
    let listing = list(&files)?;
    let fence = open_fence(&files, &listing)?;
    let saved = fence.as_ref().map(FenceFile::now).unwrap_or_default();

    let mut records = 0;
    let mut count = |record, position| {
        records += 1;
        replay(record, position);
    };
    let chain = Chain::read(&files, &listing, saved.first_segment)?;
    let prefix = chain.replay(&files, &saved, &mut count)?;
    let found = find_damage(&prefix, &listing, fence.as_ref().map(FenceFile::now).as_ref());
    let integrity = integrity(&found, saved.damage, &prefix);
    let segments = prefix.live.len();
    let (fence_lsn, owner_mark) = (saved.durable_lsn, saved.owner_mark);
    let recovery = RecoveryReport { integrity, records, segments, last_lsn: prefix.lsn, fence_lsn, owner_mark };

    let damage = match recovery.integrity {
        Integrity::Damaged { segment, offset, .. } => Some((segment, offset)),
        _ => None,
    };
    let fence = save_damage(&files, fence, damage, &listing, &prefix)?;
    let wal = continue_log(files, fence, &listing, prefix, found.is_some())?;
    Ok((wal, recovery))
}

fn list(files: &Files) -> Result<Listing, OpenError> {
    let made = files.disk.create_dir_all(files.dir());
    made.and_then(|()| files.list()).map_err(during(files, "listing"))
}

/// Opens the fence file. Returns `None` if it is missing or both its slots are bad.
fn open_fence(files: &Files, listing: &Listing) -> Result<Option<FenceFile>, OpenError> {
    if listing.fence { FenceFile::open(files).map_err(during(files, "reading the fence file")) } else { Ok(None) }
}

/// Finds damage that no earlier start has reported. The checks that know the place best come first.
fn find_damage(prefix: &ReplayedPrefix, listing: &Listing, fence: Option<&FenceSlot>) -> Option<MissingTail> {
    let (segment, offset) = prefix.ended;
    let damaged = |reason: String| Some(MissingTail { segment, offset, reason, in_doubt: false });
    if prefix.damage.is_some() {
        return prefix.damage.clone();
    }
    let Some(fence) = fence else {
        // The fence file is created before any other file, so only an empty directory may lack it.
        let lost =
            || MissingTail { segment, offset, reason: "the fence file is missing or damaged".into(), in_doubt: true };
        return (!listing.is_new()).then(lost);
    };
    if fence.segment > 0 && !listing.segments.contains(&fence.segment) {
        return damaged(format!("segment {} is missing", fence.segment));
    }
    if fence.durable_lsn > prefix.lsn {
        let (ends, saved) = (prefix.lsn, fence.durable_lsn);
        return damaged(format!("the log ends at block {ends}, but the fence file records block {saved}"));
    }
    None
}

fn integrity(found: &Option<MissingTail>, reported: Option<(u64, u64)>, prefix: &ReplayedPrefix) -> Integrity {
    if let Some(MissingTail { segment, offset, reason, in_doubt }) = found.clone() {
        return Integrity::Damaged { segment, offset, reason, in_doubt };
    }
    if let Some((segment, offset)) = reported {
        let reason = "an earlier start found damage that has not been repaired".into();
        return Integrity::Damaged { segment, offset, reason, in_doubt: false };
    }
    let (segment, offset) = prefix.ended;
    if prefix.torn { Integrity::TornTail { segment, offset } } else { Integrity::Clean }
}

/// Writes damage into the fence file before anything else is written that would make the log look intact.
/// Creates the file if it is missing.
fn save_damage(
    files: &Files,
    fence: Option<FenceFile>,
    damage: Option<(u64, u64)>,
    listing: &Listing,
    prefix: &ReplayedPrefix,
) -> Result<FenceFile, OpenError> {
    let writing = during(files, "writing the fence file");
    if let Some(mut fence) = fence {
        fence.write(FenceSlot { damage, ..fence.now() }).map_err(writing)?;
        return Ok(fence);
    }
    let slot = FenceSlot {
        generation: 0,
        durable_lsn: prefix.lsn,
        segment: listing.segments.last().copied().unwrap_or(0),
        first_segment: listing.segments.first().copied().unwrap_or(1),
        damage,
        owner_mark: 0,
    };
    // Without the fence file it is unknown which blocks the spare files may contain.
    files.remove_spares(&listing.spares).map_err(during(files, "removing spare files"))?;
    FenceFile::create(files, slot).map_err(writing)
}

/// Makes the prefix durable, starts a fresh segment after it, and cleans up what that segment replaces.
fn continue_log(
    files: Files,
    mut fence: FenceFile,
    listing: &Listing,
    prefix: ReplayedPrefix,
    found_damage: bool,
) -> Result<Wal, OpenError> {
    if let Some((segment, from, to)) = prefix.unproven {
        make_durable(&files, segment, from, to).map_err(during(&files, "syncing the log's tail"))?;
    }
    let found = files.list().map_err(during(&files, "listing"))?.spares;
    let mut spares = files.keep_spares(&found).map_err(during(&files, "cleaning up spare files"))?;
    let header = next_header(&files, &fence.now(), listing, &prefix);
    let made = files.create(&header, &mut spares).map_err(CreateError::source);
    let NewSegment { file, chain, zero_ahead, .. } = made.map_err(during(&files, "creating a segment"))?;

    let first_segment = prefix.live.first().map_or(header.segment, |live| live.segment);
    let last_lsn = header.first_lsn - 1;
    let slot = FenceSlot { durable_lsn: last_lsn, segment: header.segment, first_segment, ..fence.now() };
    fence.write(slot).map_err(during(&files, "writing the fence file"))?;
    let cut_off = |segment: &u64| {
        let replaced = prefix.empty.contains(segment) && !found_damage;
        slot.damage.is_some() && *segment >= prefix.first && !replaced
    };
    remove_others(&files, listing, &prefix, cut_off, &mut spares).map_err(during(&files, "tidying"))?;
    // A start without the fence file begins with the oldest segment, which must not be one that was cut off.
    if slot.damage.is_some() {
        files.sync_names().map_err(during(&files, "syncing the segment directory"))?;
    }

    let open = Arc::new(OpenSegments::default());
    let mut used: BTreeMap<u64, u64> = prefix.live.iter().map(|live| (live.segment, live.used_bytes)).collect();
    used.insert(header.segment, 0);
    prefix.live.into_iter().for_each(|live| open.insert(live.segment, live.file));
    open.insert(header.segment, file.clone());
    Ok(Wal {
        files,
        fence_file: fence,
        open,
        used,
        spares,
        file,
        segment: header.segment,
        offset: PAGE_BYTES,
        zero_ahead,
        last_lsn,
        durable_lsn: last_lsn,
        chain,
        damage: slot.damage,
        owner_mark: slot.owner_mark,
        failed: None,
        unsynced: None,
        fence_is_due: false,
        frame_headers: Vec::new(),
    })
}

/// The header of a segment that continues the prefix. Its number is above that of every earlier segment.
fn next_header(files: &Files, fence: &FenceSlot, listing: &Listing, prefix: &ReplayedPrefix) -> SegmentHeader {
    let newest = listing.segments.iter().chain(&listing.lost).chain(&listing.kept).copied().max().unwrap_or(0);
    SegmentHeader {
        identity: files.options.identity,
        segment: newest.max(fence.segment) + 1,
        first_lsn: prefix.seen_lsn.max(prefix.lsn).max(fence.durable_lsn) + 1,
        prev_segment: prefix.last_block.segment,
        prev_lsn: prefix.last_block.lsn,
        prev_crc: prefix.last_block.crc,
    }
}

fn make_durable(files: &Files, number: u64, from: u64, to: u64) -> io::Result<()> {
    let file = files.open(number, OpenMode::ReadWrite)?;
    let segment = Segment { file: &*file, len: to, identity: files.options.identity, segment: number };
    segment.rewrite(from, to)
}

/// Cleans up all segments that are not part of the log. Those from which the owner still reads are kept. Those that
/// damage cut off are set aside for manual inspection. Those that were released, given up earlier or stayed empty are
/// recycled.
fn remove_others(
    files: &Files,
    listing: &Listing,
    prefix: &ReplayedPrefix,
    cut_off: impl Fn(&u64) -> bool,
    spares: &mut Vec<u64>,
) -> io::Result<()> {
    let counts = |segment: &u64| prefix.live.iter().any(|live| live.segment == *segment);
    for segment in listing.segments.iter().filter(|segment| !counts(segment)) {
        if files.options.kept.contains(segment) {
            files.keep(*segment)?;
        } else if cut_off(segment) {
            files.set_aside(*segment)?;
        } else {
            files.recycle(*segment, files.open(*segment, OpenMode::Read)?.len()?, spares)?;
        }
    }
    Ok(())
}
