//! Takes old kept segments out of the system's page cache, so that the log writes into the same memory again.
//!
//! Otherwise a busy log fills all free memory with records that no reader asks for. Memory that the system has to reclaim
//! first, or that a virtual machine has to get from its host, costs more processor time than the rest of a write.
//!
//! Holds: while readers are behind, the system alone decides what it caches.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use thalweg_wal::Wal;

use crate::shared::Shared;

/// The newest kept segments stay in the page cache, for readers that pause or start again.
const CACHED_SEGMENTS: u64 = 6;

/// How far the kept segments were taken out of the page cache.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PageCache {
    /// The first segment that was not decided about, and the number of reads from files at that time.
    decided: Option<(u64, u64)>,
}

impl PageCache {
    /// The segments to take out, if the log now begins with `oldest` and there were so many reads in all.
    fn due(&mut self, oldest: u64, file_reads: u64) -> Range<u64> {
        let end = oldest.saturating_sub(CACHED_SEGMENTS);
        let (first, reads_before) = *self.decided.get_or_insert((end, file_reads));
        if end > first {
            self.decided = Some((end, file_reads));
        }
        if file_reads == reads_before { first..end } else { end..end }
    }

    /// Called after segments have left the log.
    pub(super) fn drop_old(&mut self, shared: &Shared) {
        let Some(oldest) = shared.wal.lock().as_ref().map(Wal::oldest_segment) else { return };
        for segment in self.due(oldest, shared.counters.file_reads.load(Relaxed)) {
            if let Err(error) = shared.reader.drop_cache(segment) {
                tracing::debug!(segment, %error, "cannot evict a kept segment from the page cache");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_segments_leave_the_page_cache_unless_a_reader_is_behind() {
        let mut cache = PageCache::default();
        let mut due = |oldest, reads| cache.due(oldest + CACHED_SEGMENTS, reads).collect::<Vec<u64>>();
        assert!(due(10, 0).is_empty(), "nothing is known of the time before the start");
        assert_eq!([due(12, 0), due(12, 0)], [vec![10, 11], vec![]]);
        assert!(due(12, 5).is_empty() && due(13, 5).is_empty());
        assert_eq!(due(14, 5), [13], "the reader has caught up");
    }
}
