//! Decides which blocks are written past the system's page cache. Pure.
//!
//! To fill and write back pages takes three times the processor time of a direct write. But a reader whose entries have
//! left the node's own cache then waits for the disk. So only large blocks bypass the page cache, which come when the
//! writer can hardly keep up, and only while no reader is that far behind.
//!
//! Holds: a block for whose sync no caller waits goes through the page cache, so that its callers do not wait for the disk.

use thalweg_wal::PageCache;

use crate::Options;

/// A block is large if it has one part in so many of the most bytes of a write: 256 KiB by default.
const LARGE_PART: u64 = 32;

/// What the writer knows of a block and of the readers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Block {
    pub(crate) bytes: u64,
    pub(crate) needs_sync: bool,
    /// Reads that the node's own cache could not serve, since the start.
    pub(crate) file_reads: u64,
}

/// The state of the rule.
#[derive(Debug)]
pub(crate) struct CacheBypass {
    large_bytes: u64,
    /// Readers have caught up if the log grows by so many bytes without a read from its files.
    quiet_bytes: u64,
    file_reads: u64,
    /// What is missing of `quiet_bytes`.
    cached_bytes_left: u64,
}

impl CacheBypass {
    pub(crate) fn new(options: &Options) -> CacheBypass {
        let (large_bytes, quiet_bytes) = (options.batch_bytes_max / LARGE_PART, options.segment_bytes);
        CacheBypass { large_bytes, quiet_bytes, file_reads: 0, cached_bytes_left: 0 }
    }

    /// How the next block is written.
    pub(crate) fn decide(&mut self, block: Block) -> PageCache {
        if std::mem::replace(&mut self.file_reads, block.file_reads) != block.file_reads {
            self.cached_bytes_left = self.quiet_bytes;
        }
        let bypasses = block.needs_sync && block.bytes >= self.large_bytes && self.cached_bytes_left == 0;
        self.cached_bytes_left = self.cached_bytes_left.saturating_sub(block.bytes);
        if bypasses { PageCache::Bypass } else { PageCache::Use }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: Block = Block { bytes: 1 << 20, needs_sync: true, file_reads: 0 };

    #[test]
    fn only_large_blocks_that_are_synced_bypass_the_page_cache() {
        let mut rule = CacheBypass::new(&Options::new(""));
        let blocks = [LARGE, Block { bytes: 64 << 10, ..LARGE }, Block { needs_sync: false, ..LARGE }];
        assert_eq!(blocks.map(|block| rule.decide(block)), [PageCache::Bypass, PageCache::Use, PageCache::Use]);
    }

    #[test]
    fn a_reader_that_is_behind_finds_new_blocks_in_the_page_cache() {
        let mut rule = CacheBypass::new(&Options::new(""));
        assert!((1..200).all(|file_reads| rule.decide(Block { file_reads, ..LARGE }) == PageCache::Use));
        let caught_up = Block { file_reads: 200, ..LARGE };
        assert_eq!((0..200).position(|_| rule.decide(caught_up) == PageCache::Bypass), Some(64));
    }
}
