//! Decides when the pages ahead of the log's end are filled with zeros. Pure.
//!
//! The space of a new segment is reserved, but the file system notes the first write to each page, and a sync waits for that
//! note as well. For a small block this doubles the time. So a run of small syncs takes zeros along for the next ones, which
//! then only overwrite. Large blocks are written once, and a recycled file needs no zeros.
//!
//! Holds: a range begins at or after the end of the log and ends within the segment. No page is in two ranges.

use std::ops::Range;

/// A sync of up to so many bytes is small.
const SMALL_BYTES: u64 = 16 * 1024;
/// So many small syncs in a row make more of them likely.
const SMALL_SYNCS: u32 = 8;
/// The sync that takes these zeros along waits for them.
const AHEAD_BYTES: u64 = 128 * 1024;

/// The state of the rule for one segment.
#[derive(Debug)]
pub(crate) struct ZeroAhead {
    /// What may never have been written.
    unwritten: Range<u64>,
    synced_end: u64,
    small_syncs: u32,
}

impl ZeroAhead {
    /// For a file of which so many bytes were just reserved: 0 if it is recycled.
    pub(crate) fn new(reserved_bytes: u64) -> ZeroAhead {
        ZeroAhead { unwritten: 0..reserved_bytes, synced_end: 0, small_syncs: 0 }
    }

    /// What to fill before the blocks up to the offset `end` are synced.
    pub(crate) fn before_sync(&mut self, end: u64) -> Option<Range<u64>> {
        let is_small = end - std::mem::replace(&mut self.synced_end, end) <= SMALL_BYTES;
        self.small_syncs = if is_small { SMALL_SYNCS.min(self.small_syncs + 1) } else { 0 };
        if self.small_syncs < SMALL_SYNCS || !self.unwritten.contains(&end) {
            return None;
        }
        self.unwritten.start = self.unwritten.end.min(end + AHEAD_BYTES);
        Some(end..self.unwritten.start)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::format::PAGE_BYTES;

    /// The ranges for syncs of so many pages each, in pages, with the end of the log at that time.
    fn filled(reserved_pages: u64, syncs: &[u64]) -> Vec<(u64, Range<u64>)> {
        let (mut rule, mut end) = (ZeroAhead::new(reserved_pages * PAGE_BYTES), 0);
        let sync = |pages: &u64| {
            end += pages;
            rule.before_sync(end * PAGE_BYTES).map(|range| (end, range.start / PAGE_BYTES..range.end / PAGE_BYTES))
        };
        syncs.iter().filter_map(sync).collect()
    }

    #[test]
    fn only_a_run_of_small_syncs_in_a_new_file_gets_zeros() {
        assert_eq!(filled(50, &[1; 50]), [(8, 8..40), (40, 40..50)]);
        assert_eq!(filled(0, &[1; 50]), []);
        assert_eq!(filled(9_999, &[1, 1, 1, 64].repeat(50)), []);
    }

    proptest! {
        #[test]
        fn zeros_cover_no_block_and_no_page_twice(
            reserved in 0..999u64,
            syncs in proptest::collection::vec(prop_oneof![20 => 1..5u64, 1 => 5..99u64], 0..300),
        ) {
            let mut filled_end = 0;
            for (log_end, range) in filled(reserved, &syncs) {
                prop_assert!(log_end.max(filled_end) <= range.start && range.start < range.end && range.end <= reserved);
                filled_end = range.end;
            }
        }
    }
}
