//! Writes the log: blocks, syncs, segment switches and releases.
//!
//! Holds:
//! - A block is given to the disk in one vectored write, directly from the records' bytes.
//! - A segment is synced before the next one exists.
//! - After a failed write or sync the log accepts nothing more, because the content of the disk is
//!   unknown until the next start has read it. There is one exception: if the disk is full, either
//!   nothing was written, or what was written is erased durably.

mod errors;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

pub use self::errors::{AppendError, FenceError, ReleaseError, SyncError};
use crate::disk::{Disk, DiskFile, OpenMode, is_disk_full, is_exhausted, lacks_descriptors};
use crate::fence_file::FenceFile;
use crate::format::block::{BLOCK_HEADER_BYTES, BlockHeader, FRAME_HEADER_BYTES, frame_bytes, put_frame_header};
use crate::format::fence_slot::FenceSlot;
use crate::format::segment_header::SegmentHeader;
use crate::format::{PAGE_BYTES, page_ceil};
use crate::options::{Options, PageCache};
use crate::reader::{OpenSegments, WalReader};
use crate::record::{WalPosition, WalRecord};
use crate::recovery::{self, OpenError, RecoveryReport};
use crate::segments::{CreateError, Files, NewSegment, ZEROS};
use crate::zero_ahead::ZeroAhead;

/// The log of a node, open for writing. It has one owner; see [`WalReader`] for reading.
pub struct Wal {
    pub(crate) files: Files,
    pub(crate) fence_file: FenceFile,
    pub(crate) open: Arc<OpenSegments>,
    /// Bytes of blocks in each segment in use. The last segment is the current one.
    pub(crate) used: BTreeMap<u64, u64>,
    pub(crate) spares: Vec<u64>,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) segment: u64,
    /// Offset of the next block.
    pub(crate) offset: u64,
    pub(crate) zero_ahead: ZeroAhead,
    pub(crate) last_lsn: u64,
    pub(crate) durable_lsn: u64,
    /// Checksum of the last block, which the next block contains.
    pub(crate) chain: u32,
    pub(crate) damage: Option<(u64, u64)>,
    pub(crate) owner_mark: u64,
    pub(crate) failed: Option<String>,
    /// The next segment, if a crash may still undo its name. Nothing is appended until the name is durable.
    pub(crate) unsynced: Option<NewSegment>,
    /// Whether the fence file does not contain the current segment yet. Nothing is appended until it does.
    pub(crate) fence_is_due: bool,
    /// Frame headers of the current block; the buffer is reused.
    pub(crate) frame_headers: Vec<u8>,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Wal");
        debug.field("dir", &self.files.dir()).field("segment", &self.segment).field("offset", &self.offset);
        debug.field("last_lsn", &self.last_lsn).field("durable_lsn", &self.durable_lsn);
        debug.field("failed", &self.failed).finish_non_exhaustive()
    }
}

impl Wal {
    /// Recovers the log in `options.dir`, passes every valid record to `replay` in order, and creates a
    /// fresh segment for writing.
    ///
    /// When this returns, everything that was replayed is durable. If the verdict in [`RecoveryReport`] is
    /// [`crate::Integrity::Damaged`], acknowledged records may be missing. Every start repeats that verdict
    /// until [`Wal::clear_damage`] is called.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        replay: &mut dyn FnMut(WalRecord, WalPosition),
    ) -> Result<(Wal, RecoveryReport), OpenError> {
        recovery::open(Files { disk, options: options.bounded() }, replay)
    }

    /// Size of the block that `records` would form, to compare with [`Options::block_bytes_max`].
    pub fn block_bytes(records: &[WalRecord]) -> u64 {
        BLOCK_HEADER_BYTES as u64 + records.iter().map(frame_bytes).sum::<u64>()
    }

    /// Space that this block takes in a segment, with padding.
    pub fn padded_block_bytes(records: &[WalRecord]) -> u64 {
        page_ceil(Self::block_bytes(records))
    }

    /// Writes `records` as one block. They are readable at once, and durable after [`Wal::sync`]. After a
    /// crash either the whole block exists or none of it.
    pub fn append(&mut self, records: &[WalRecord]) -> Result<Vec<WalPosition>, AppendError> {
        self.append_with(records, PageCache::Use)
    }

    /// Does the same as [`Wal::append`], which uses the page cache.
    pub fn append_with(&mut self, records: &[WalRecord], cache: PageCache) -> Result<Vec<WalPosition>, AppendError> {
        self.check().map_err(|reason| AppendError::Failed { reason })?;
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let (bytes, limit) = (Self::block_bytes(records), self.files.options.block_bytes_max());
        if bytes > limit {
            return Err(AppendError::BlockTooLarge { bytes, limit });
        }
        if self.unsynced.is_some() || self.offset + page_ceil(bytes) > self.files.options.segment_bytes {
            self.switch_segment()?;
        }
        if self.fence_is_due {
            self.write_fence()?;
        }
        // A torn write may destroy a whole page, so a block shares none with the header or with an earlier block.
        assert!(self.offset >= PAGE_BYTES && self.offset.is_multiple_of(PAGE_BYTES), "a block starts a page: {self:?}");
        debug_assert!(self.offset + page_ceil(bytes) <= self.files.options.segment_bytes, "a block fits its segment");
        debug_assert!(self.segment <= self.fence_file.now().segment, "the fence file names a segment before its use");
        let header = self.block_header(records, bytes as u32);
        let (header, chain) = header.encode();
        if let Err(error) = self.write_block(&header, records, bytes, cache) {
            return Err(self.withdraw_block(error));
        }
        self.check_not_deleted().map_err(|reason| AppendError::Failed { reason })?;
        let positions = self.positions(records);
        self.offset += page_ceil(bytes);
        *self.used.entry(self.segment).or_default() += page_ceil(bytes);
        self.last_lsn += 1;
        self.chain = chain;
        Ok(positions)
    }

    fn block_header(&mut self, records: &[WalRecord], len: u32) -> BlockHeader {
        self.frame_headers.clear();
        for record in records {
            put_frame_header(&mut self.frame_headers, record, self.segment);
        }
        BlockHeader {
            identity: self.files.options.identity,
            segment: self.segment,
            lsn: self.last_lsn + 1,
            durable_lsn: self.durable_lsn,
            len,
            count: records.len() as u32,
            prev_crc: self.chain,
            frames_crc: thalweg_types::crc32c(&self.frame_headers),
        }
    }

    fn write_block(&self, header: &[u8], records: &[WalRecord], bytes: u64, cache: PageCache) -> io::Result<()> {
        let mut parts = Vec::with_capacity(2 + 3 * records.len());
        parts.push(IoSlice::new(header));
        for (record, frame_header) in records.iter().zip(self.frame_headers.as_chunks::<FRAME_HEADER_BYTES>().0) {
            parts.push(IoSlice::new(frame_header));
            parts.extend([&record.head, &record.body].into_iter().filter(|b| !b.is_empty()).map(|b| IoSlice::new(b)));
        }
        parts.push(IoSlice::new(&ZEROS[..(page_ceil(bytes) - bytes) as usize]));
        match cache {
            PageCache::Use => self.file.write_vectored_at(&parts, self.offset),
            PageCache::Bypass => self.file.write_uncached_at(&parts, self.offset),
        }
    }

    fn positions(&self, records: &[WalRecord]) -> Vec<WalPosition> {
        let mut offset = self.offset + BLOCK_HEADER_BYTES as u64;
        let place = |record: &WalRecord| {
            let len = frame_bytes(record);
            let position = WalPosition { segment: self.segment, offset: offset as u32, len: len as u32 };
            offset += len;
            position
        };
        records.iter().map(place).collect()
    }

    /// Handles a failed write of a block. If only disk space was missing, this erases durably what
    /// reached the file, so that the refusal is final.
    fn withdraw_block(&mut self, error: io::Error) -> AppendError {
        if is_disk_full(&error) {
            let erased = self.file.write_vectored_at(&[IoSlice::new(&ZEROS)], self.offset);
            match erased.and_then(|()| self.file.sync_data()) {
                Ok(()) => {
                    self.durable_lsn = self.last_lsn;
                    return AppendError::DiskFull { source: error };
                }
                Err(source) => return AppendError::Failed { reason: self.fail("erasing a refused block", &source) },
            }
        }
        if is_exhausted(&error) {
            return AppendError::Exhausted { source: error };
        }
        AppendError::Failed { reason: self.fail("writing a block", &error) }
    }

    /// Syncs the current segment and starts the next one.
    fn switch_segment(&mut self) -> Result<(), AppendError> {
        let NewSegment { segment, file, chain, zero_ahead } = match self.unsynced.take() {
            Some(made) => self.sync_name(made)?,
            None => self.make_segment()?,
        };
        assert!(self.is_synced(), "a segment is synced before the next one is used: {self:?}");
        self.open.insert(segment, file.clone());
        self.used.insert(segment, 0);
        (self.file, self.segment, self.offset, self.chain) = (file, segment, PAGE_BYTES, chain);
        self.zero_ahead = zero_ahead;
        self.fence_is_due = true;
        Ok(())
    }

    fn sync_name(&mut self, made: NewSegment) -> Result<NewSegment, AppendError> {
        match self.files.sync_names() {
            Ok(()) => Ok(made),
            Err(source) if lacks_descriptors(&source) => {
                self.unsynced = Some(made);
                Err(AppendError::Exhausted { source })
            }
            Err(error) => Err(AppendError::Failed { reason: self.fail("creating a segment", &error) }),
        }
    }

    fn make_segment(&mut self) -> Result<NewSegment, AppendError> {
        self.sync().map_err(|SyncError::Failed { reason }| AppendError::Failed { reason })?;
        let header = SegmentHeader {
            identity: self.files.options.identity,
            segment: self.segment + 1,
            first_lsn: self.last_lsn + 1,
            prev_segment: self.segment,
            prev_lsn: self.last_lsn,
            prev_crc: self.chain,
        };
        self.files.create(&header, &mut self.spares).map_err(|error| match error {
            CreateError::NotCreated(source) if is_disk_full(&source) => AppendError::DiskFull { source },
            CreateError::NotCreated(source) if is_exhausted(&source) => AppendError::Exhausted { source },
            CreateError::Unsynced(made, source) => {
                self.unsynced = Some(made);
                AppendError::Exhausted { source }
            }
            other => AppendError::Failed { reason: self.fail("creating a segment", &other.source()) },
        })
    }

    /// Makes every appended block durable. After a failure the log refuses all further calls.
    pub fn sync(&mut self) -> Result<(), SyncError> {
        self.check().map_err(|reason| SyncError::Failed { reason })?;
        if self.durable_lsn == self.last_lsn {
            return Ok(());
        }
        if let Some(range) = self.zero_ahead.before_sync(self.offset) {
            // These bytes read as zeros with and without it. If the disk is broken, the sync says so.
            let _ = self.file.write_zeros(range);
        }
        if let Err(error) = self.file.sync_data() {
            return Err(SyncError::Failed { reason: self.fail("syncing the log", &error) });
        }
        self.check_not_deleted().map_err(|reason| SyncError::Failed { reason })?;
        self.durable_lsn = self.last_lsn;
        Ok(())
    }

    /// Writes the current positions into the fence file. The owner calls this about every 100 ms while
    /// there are syncs, and once more when they stop. If nothing has changed, the first such call writes
    /// the second slot, and further calls write nothing.
    pub fn write_fence(&mut self) -> Result<(), FenceError> {
        self.check().map_err(|reason| FenceError::Failed { reason })?;
        let slot = FenceSlot {
            generation: 0,
            durable_lsn: self.durable_lsn,
            segment: self.segment,
            first_segment: self.oldest_segment(),
            damage: self.damage,
            owner_mark: self.owner_mark,
        };
        self.fence_file.write(slot).map_err(|source| match is_exhausted(&source) {
            true => FenceError::Exhausted { source },
            false => FenceError::Failed { reason: self.fail("writing the fence file", &source) },
        })?;
        self.fence_is_due = false;
        Ok(())
    }

    /// Stores a number of the owner in the fence file. It is written with the next write of the file, and
    /// always before segments are released. It never decreases, and the next start reports it as
    /// [`RecoveryReport::owner_mark`]. It tells the owner which state it relied on when it released segments.
    pub fn remember_for_owner(&mut self, mark: u64) {
        self.owner_mark = self.owner_mark.max(mark);
    }

    /// Releases the segments below `segment`, which the owner no longer needs to have replayed. The current
    /// segment always stays. The records of the segments in [`Options::kept`] can still be read, until
    /// [`Wal::give_up_kept`]. The files of the others are reused, or removed if there are enough. Everything
    /// appended is synced first, because it may replace records of the released segments.
    pub fn release_below(&mut self, segment: u64) -> Result<(), ReleaseError> {
        self.check().map_err(|reason| ReleaseError::Failed { reason })?;
        let kept = self.used.split_off(&segment.min(self.segment));
        let mut released = std::mem::replace(&mut self.used, kept);
        if released.is_empty() {
            return Ok(());
        }
        self.sync().map_err(|SyncError::Failed { reason }| ReleaseError::Failed { reason })?;
        // The fence file first, so that the next start does not report the released segments as missing.
        if let Err(error) = self.write_fence() {
            self.used.append(&mut released);
            return Err(error.into());
        }
        let mut tidied = Ok(());
        for &segment in released.keys() {
            tidied = tidied.and(self.give_up(segment));
        }
        tidied.map_err(|source| ReleaseError::Tidy { source })
    }

    /// Sets [`Options::kept`]. The next start has to be given the same segments, so the owner saves them durably
    /// before it releases one.
    pub fn set_kept(&mut self, kept: BTreeSet<u64>) {
        self.files.options.kept = kept;
    }

    /// The segments that have left the log and can still be read.
    pub fn kept_segments(&self) -> io::Result<Vec<u64>> {
        Ok(self.files.list()?.kept)
    }

    /// Bytes of the kept segments of the log in `dir`, which need not be open.
    pub fn kept_bytes(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<u64> {
        let files = Files { disk, options: Options::new(dir) };
        files.list()?.kept.into_iter().map(|segment| files.open_kept(segment)?.len()).sum()
    }

    /// Gives up a segment that has left the log and was kept. With `reuse`, the file becomes a new segment later,
    /// unless there are enough; otherwise it is removed.
    pub fn give_up_kept(&mut self, segment: u64, reuse: bool) -> io::Result<()> {
        if reuse { self.files.recycle_kept(segment, &mut self.spares) } else { self.files.remove_kept(segment) }
    }

    /// Frees the disk space of the files that wait to be reused, except for `kept` of them.
    pub fn remove_spares(&mut self, kept: usize) -> io::Result<()> {
        let extra = self.spares.split_off(self.spares.len().min(kept));
        self.files.remove_spares(&extra)
    }

    /// Frees the disk space behind the last block of the segment before the current one, which nothing will fill any more.
    /// After a start that has found damage, that space may contain the only copy of a record.
    pub fn shrink_previous_segment(&self) -> io::Result<()> {
        let previous = self.segment - 1;
        let Some(used_bytes) = self.used.get(&previous) else { return Ok(()) };
        let file = self.files.open(previous, OpenMode::ReadWrite)?;
        // Some file systems free the blocks only with their next commit.
        file.set_len(PAGE_BYTES + used_bytes).and_then(|()| file.sync_data())
    }

    /// Treats a kept segment like one that damage cut off, see [`Wal::discard_lost`]. Durable when it returns.
    pub fn set_kept_aside(&mut self, segment: u64) -> io::Result<()> {
        self.files.set_kept_aside(segment)?;
        self.files.sync_names()
    }

    fn give_up(&mut self, segment: u64) -> io::Result<()> {
        let first_replayed = self.fence_file.now().first_segment.min(self.segment);
        assert!(segment < first_replayed, "the next start needs segment {segment}, which is being released: {self:?}");
        if self.files.options.kept.contains(&segment) {
            self.files.keep(segment)?;
            self.open.remove(segment);
            return Ok(());
        }
        let len = self.open.remove(segment).map_or(Ok(0), |file| file.len())?;
        self.files.recycle(segment, len, &mut self.spares)
    }

    /// Stops the next starts from reporting the damage again. The owner calls this when it has recovered
    /// all records, or has noted durably which ones may be missing.
    pub fn clear_damage(&mut self) -> Result<(), FenceError> {
        self.check().map_err(|reason| FenceError::Failed { reason })?;
        self.damage = None;
        self.write_fence()
    }

    /// Removes the segments that damage cut off (`lost-*.seg`) and returns their number. They may contain
    /// the only copy of a record, so nothing else removes them.
    pub fn discard_lost(&mut self) -> io::Result<usize> {
        let lost = self.files.list()?.lost;
        self.files.remove_lost(&lost)?;
        Ok(lost.len())
    }

    /// Syncs the log and writes its final positions into both slots of the fence file.
    pub fn close(mut self) -> Result<(), SyncError> {
        self.sync()?;
        let failed = |error: FenceError| SyncError::Failed { reason: error.to_string() };
        self.write_fence().map_err(failed)?;
        self.write_fence().map_err(failed)
    }

    /// A reader of all segments in use, for any thread.
    pub fn reader(&self) -> WalReader {
        WalReader { segments: self.open.clone(), files: self.files.clone() }
    }

    /// Bytes of blocks, with padding, that can be appended before the log needs a new segment file. Only
    /// a new file takes disk space.
    pub fn room(&self) -> u64 {
        (self.files.options.segment_bytes * (1 + self.spares.len() as u64)).saturating_sub(self.offset)
    }

    /// The segment to which blocks are appended.
    pub fn current_segment(&self) -> u64 {
        self.segment
    }

    /// The oldest segment in use.
    pub fn oldest_segment(&self) -> u64 {
        self.used.keys().next().copied().unwrap_or(self.segment)
    }

    /// Bytes of blocks, with padding, in the segments in use.
    pub fn bytes_in_use(&self) -> u64 {
        self.used.values().sum()
    }

    /// The last block that is known to be durable. Blocks are numbered from 1, across all starts.
    pub fn durable_lsn(&self) -> u64 {
        self.durable_lsn
    }

    /// Whether every appended block is durable.
    pub fn is_synced(&self) -> bool {
        self.last_lsn == self.durable_lsn
    }

    /// Position (segment and offset) of damage that was reported and not yet cleared.
    pub fn damage(&self) -> Option<(u64, u64)> {
        self.damage
    }

    fn check(&self) -> Result<(), String> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    /// No start would find the blocks of a deleted segment, so they must not be acknowledged.
    fn check_not_deleted(&mut self) -> Result<(), String> {
        match self.file.is_deleted() {
            true => Err(self.fail("writing the log", &io::Error::other("its file in the data directory was deleted"))),
            false => Ok(()),
        }
    }

    fn fail(&mut self, doing: &str, error: &io::Error) -> String {
        let reason = format!("{doing}: {error}");
        self.failed.get_or_insert(reason).clone()
    }
}
