//! Settings of a log.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::format::{PAGE_BYTES, block_bytes_max};

/// Whether a block is written through the system's page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCache {
    /// The write returns at once, and readers find the block in memory.
    Use,
    /// See [`crate::DiskFile::write_uncached_at`].
    Bypass,
}

/// How a log is laid out.
#[derive(Clone, Debug)]
pub struct Options {
    /// Directory of the log's files, created if it is missing. It must not contain other files.
    pub dir: PathBuf,
    /// Size of a segment file, default 64 MiB, from 8 KiB to 2 GiB, rounded down to whole pages. A block
    /// that does not fit into a segment is refused, see [`Options::block_bytes_max`].
    pub segment_bytes: u64,
    /// Number of released segment files that are kept for reuse, default 8. Overwriting them is faster
    /// than growing new files (docs/performance.md).
    pub recycled_max: usize,
    /// Distinguishes the bytes of this log from those of any other, so that recovery never takes a
    /// foreign file or a client's payload for a block. The owner draws it at random when it creates the
    /// data directory, stores it, and passes the same value at every start. Default 0.
    pub identity: u64,
    /// Segments whose records the owner reads even after they have left the log, see
    /// [`crate::Wal::release_below`]. Recovery keeps them as well. Default none.
    pub kept: BTreeSet<u64>,
}

impl Options {
    /// Default size of a segment.
    pub const SEGMENT_BYTES_DEFAULT: u64 = 64 * 1024 * 1024;
    /// Smallest size of a segment: the page of its header and one block of a page.
    pub const SEGMENT_BYTES_MIN: u64 = 2 * PAGE_BYTES;
    /// Largest size of a segment, because an offset in it has 32 bits.
    pub const SEGMENT_BYTES_MAX: u64 = 2 << 30;
    /// Default number of released files that are kept.
    pub const RECYCLED_MAX_DEFAULT: usize = 8;

    /// The default settings for the directory `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Options {
        Options {
            dir: dir.into(),
            segment_bytes: Self::SEGMENT_BYTES_DEFAULT,
            recycled_max: Self::RECYCLED_MAX_DEFAULT,
            identity: 0,
            kept: BTreeSet::new(),
        }
    }

    /// Size of the largest block that an append may write (see [`crate::Wal::block_bytes`]).
    pub fn block_bytes_max(&self) -> u64 {
        block_bytes_max(self.segment_bytes)
    }

    /// The same settings, with every value limited to its valid range.
    pub(crate) fn bounded(mut self) -> Options {
        let pages = self.segment_bytes.clamp(Self::SEGMENT_BYTES_MIN, Self::SEGMENT_BYTES_MAX) / PAGE_BYTES;
        self.segment_bytes = pages * PAGE_BYTES;
        self
    }
}
