//! The files of the log directory: their names, how they are created and recycled.
//!
//! ```text
//! fence                      see `fence_file`
//! wal-0000000000000007.seg   segment 7, in use; a file with this name always has an intact header
//! spare-0000000000000003.seg a file that will become a segment; its content is meaningless
//! kept-0000000000000004.seg  a segment that has left the log, and whose records the owner still reads
//! lost-0000000000000005.seg  a segment cut off by damage, kept until the owner discards it
//! ```
//! A segment is created as a spare file, which is allocated, gets its header, is synced, and only then renamed.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, OpenMode, failed_sync, lacks_descriptors};
use crate::format::PAGE_BYTES;
use crate::format::segment_header::SegmentHeader;
use crate::options::Options;
use crate::zero_ahead::ZeroAhead;

/// Zeros for padding a header or a block to whole pages.
pub(crate) static ZEROS: [u8; PAGE_BYTES as usize] = [0; PAGE_BYTES as usize];

/// The log directory, with the operations on its files.
#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: Options,
}

/// The files in a log directory.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) fence: bool,
    pub(crate) segments: BTreeSet<u64>,
    pub(crate) spares: Vec<u64>,
    pub(crate) kept: Vec<u64>,
    pub(crate) lost: Vec<u64>,
}

impl Listing {
    /// Whether the directory contains no file of a log.
    pub(crate) fn is_new(&self) -> bool {
        let any_segment = !self.segments.is_empty() || !self.kept.is_empty() || !self.lost.is_empty();
        !self.fence && !any_segment && self.spares.is_empty()
    }
}

/// A segment that was just created.
pub(crate) struct NewSegment {
    pub(crate) segment: u64,
    pub(crate) file: Arc<dyn DiskFile>,
    /// Checksum of the segment's header, which its first block contains.
    pub(crate) chain: u32,
    pub(crate) zero_ahead: ZeroAhead,
}

/// Why a segment could not be created.
pub(crate) enum CreateError {
    /// The segment does not exist, and nothing else changed.
    NotCreated(io::Error),
    /// The segment has its name, but a crash may undo that until [`Files::sync_names`] has succeeded.
    Unsynced(NewSegment, io::Error),
    /// After a crash the segment may exist or not.
    Unknown(io::Error),
}

impl CreateError {
    pub(crate) fn source(self) -> io::Error {
        match self {
            CreateError::NotCreated(source) | CreateError::Unsynced(_, source) | CreateError::Unknown(source) => source,
        }
    }
}

fn number(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?.strip_suffix(".seg")?;
    if digits.len() == 16 { u64::from_str_radix(digits, 16).ok() } else { None }
}

impl Files {
    pub(crate) fn dir(&self) -> &Path {
        &self.options.dir
    }

    pub(crate) fn segment_path(&self, segment: u64) -> PathBuf {
        self.dir().join(format!("wal-{segment:016x}.seg"))
    }

    fn spare_path(&self, spare: u64) -> PathBuf {
        self.dir().join(format!("spare-{spare:016x}.seg"))
    }

    fn kept_path(&self, segment: u64) -> PathBuf {
        self.dir().join(format!("kept-{segment:016x}.seg"))
    }

    fn lost_path(&self, segment: u64) -> PathBuf {
        self.dir().join(format!("lost-{segment:016x}.seg"))
    }

    pub(crate) fn list(&self) -> io::Result<Listing> {
        let mut listing = Listing::default();
        for name in self.disk.list(self.dir())? {
            listing.fence |= name == crate::fence_file::FILE_NAME;
            listing.segments.extend(number(&name, "wal-"));
            listing.spares.extend(number(&name, "spare-"));
            listing.kept.extend(number(&name, "kept-"));
            listing.lost.extend(number(&name, "lost-"));
        }
        Ok(listing)
    }

    pub(crate) fn open(&self, segment: u64, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.segment_path(segment), mode)
    }

    pub(crate) fn open_kept(&self, segment: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.kept_path(segment), OpenMode::Read)
    }

    /// Creates the segment that `header` describes, durably, from a spare file if there is one.
    pub(crate) fn create(&self, header: &SegmentHeader, spares: &mut Vec<u64>) -> Result<NewSegment, CreateError> {
        let zero_ahead = ZeroAhead::new(if spares.is_empty() { self.options.segment_bytes } else { 0 });
        let spare = match spares.pop() {
            Some(spare) => spare,
            None => self.create_spare(header.segment).map_err(CreateError::NotCreated)?,
        };
        let (file, chain) = self.prepare(spare, header).map_err(|error| {
            spares.push(spare);
            CreateError::NotCreated(error)
        })?;
        self.disk.rename(&self.spare_path(spare), &self.segment_path(header.segment)).map_err(CreateError::Unknown)?;
        let made = NewSegment { segment: header.segment, file, chain, zero_ahead };
        match self.sync_names() {
            Ok(()) => Ok(made),
            Err(error) if lacks_descriptors(&error) => Err(CreateError::Unsynced(made, error)),
            Err(error) => Err(CreateError::Unknown(error)),
        }
    }

    /// Makes the names of the segments durable.
    pub(crate) fn sync_names(&self) -> io::Result<()> {
        self.disk.sync_dir(self.dir())
    }

    fn create_spare(&self, number: u64) -> io::Result<u64> {
        let path = self.spare_path(number);
        let allocated =
            self.disk.open(&path, OpenMode::CreateNew).and_then(|file| file.allocate(self.options.segment_bytes));
        if let Err(error) = allocated {
            // Gives back a partial allocation. If the removal fails, the next start removes the file.
            let _ = self.disk.remove(&path);
            return Err(error);
        }
        Ok(number)
    }

    fn prepare(&self, spare: u64, header: &SegmentHeader) -> io::Result<(Arc<dyn DiskFile>, u32)> {
        let file = self.disk.open(&self.spare_path(spare), OpenMode::ReadWrite)?;
        let (bytes, crc) = header.encode();
        let padding = &ZEROS[bytes.len()..];
        file.write_vectored_at(&[IoSlice::new(&bytes), IoSlice::new(padding)], 0)?;
        file.sync_data().map_err(failed_sync)?;
        Ok((file, crc))
    }

    /// Turns a segment of `len` bytes that is no longer needed into a spare, or removes it if there
    /// are enough spares.
    pub(crate) fn recycle(&self, segment: u64, len: u64, spares: &mut Vec<u64>) -> io::Result<()> {
        self.recycle_file(&self.segment_path(segment), segment, len, spares)
    }

    /// Does the same with a kept segment.
    pub(crate) fn recycle_kept(&self, segment: u64, spares: &mut Vec<u64>) -> io::Result<()> {
        let len = self.open_kept(segment)?.len()?;
        self.recycle_file(&self.kept_path(segment), segment, len, spares)
    }

    pub(crate) fn remove_kept(&self, segment: u64) -> io::Result<()> {
        self.disk.remove(&self.kept_path(segment))
    }

    fn recycle_file(&self, path: &Path, segment: u64, len: u64, spares: &mut Vec<u64>) -> io::Result<()> {
        let right_size = len == self.options.segment_bytes;
        // A spare is named after the segment for which it was made, even if it became another one.
        if spares.len() >= self.options.recycled_max || !right_size || spares.contains(&segment) {
            return self.disk.remove(path);
        }
        self.disk.rename(path, &self.spare_path(segment))?;
        spares.push(segment);
        Ok(())
    }

    /// Keeps the spares that fit the settings and removes the others.
    pub(crate) fn keep_spares(&self, found: &[u64]) -> io::Result<Vec<u64>> {
        let mut kept = Vec::new();
        for &spare in found {
            let path = self.spare_path(spare);
            let right_size = self.disk.open(&path, OpenMode::Read)?.len()? == self.options.segment_bytes;
            if right_size && kept.len() < self.options.recycled_max {
                kept.push(spare);
            } else {
                self.disk.remove(&path)?;
            }
        }
        Ok(kept)
    }

    /// Renames a segment, so that it leaves the log and its records can still be read.
    pub(crate) fn keep(&self, segment: u64) -> io::Result<()> {
        self.disk.rename(&self.segment_path(segment), &self.kept_path(segment))
    }

    /// Renames a kept segment as [`set_aside`](Self::set_aside) does with one of the log.
    pub(crate) fn set_kept_aside(&self, segment: u64) -> io::Result<()> {
        self.disk.rename(&self.kept_path(segment), &self.lost_path(segment))
    }

    /// Renames a segment that damage cut off, so that it is kept for manual inspection but is not part of the log.
    pub(crate) fn set_aside(&self, segment: u64) -> io::Result<()> {
        self.disk.rename(&self.segment_path(segment), &self.lost_path(segment))
    }

    pub(crate) fn remove_lost(&self, lost: &[u64]) -> io::Result<()> {
        lost.iter().try_for_each(|&segment| self.disk.remove(&self.lost_path(segment)))
    }

    pub(crate) fn remove_spares(&self, spares: &[u64]) -> io::Result<()> {
        spares.iter().try_for_each(|&spare| self.disk.remove(&self.spare_path(spare)))
    }
}
