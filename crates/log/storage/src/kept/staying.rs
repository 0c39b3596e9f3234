//! Which kept segments stay while the log is busy. Pure.
//!
//! A copy of a segment that is full of large, live entries frees no disk space and makes reads hardly faster, but takes
//! half of the disk's speed from the log. So such a segment stays until entries in it are dropped, or the log is idle.
//! This is known in memory only: after a start, the segments are measured again.
//!
//! Holds: the segments that stay, and their parts, are bounded, because their list is in memory.

use std::collections::BTreeMap;

/// The list has room for this many parts per segment, on average. That is about 25 MB of memory per terabyte.
const PARTS_PER_SEGMENT: usize = 32;
/// A segment stays only if at most one in so many of its bytes is unused, ...
const UNUSED_PART_MAX: u64 = 4;
/// ... and if its entries have a page on average. Each is read from the disk by itself.
const ENTRY_BYTES_MIN: u64 = 4096;

/// The live entries in a segment to which the record store refers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

impl Usage {
    /// Whether a copy of the entries would gain next to nothing.
    pub(super) fn is_dense(self, segment_bytes: u64) -> bool {
        self.bytes >= segment_bytes - segment_bytes / UNUSED_PART_MAX && self.bytes >= self.entries * ENTRY_BYTES_MIN
    }
}

/// The segments that stay.
#[derive(Debug, Default)]
pub(super) struct Staying {
    /// The number of parts in each.
    segments: BTreeMap<u64, usize>,
    parts: usize,
}

impl Staying {
    /// Adds a segment with so many parts. False if the list has no room for it.
    pub(super) fn insert(&mut self, segment: u64, parts: usize, segments_max: usize) -> bool {
        self.remove(segment);
        let has_room = self.segments.len() < segments_max && self.parts + parts <= segments_max * PARTS_PER_SEGMENT;
        if has_room {
            self.segments.insert(segment, parts);
            self.parts += parts;
        }
        has_room
    }

    pub(super) fn remove(&mut self, segment: u64) {
        self.parts -= self.segments.remove(&segment).unwrap_or(0);
    }

    pub(super) fn contains(&self, segment: u64) -> bool {
        self.segments.contains_key(&segment)
    }

    pub(super) fn count(&self) -> u64 {
        self.segments.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_is_dense_if_three_quarters_of_it_are_large_entries() {
        let is_dense = |entries, mebibytes: u64| Usage { entries, bytes: mebibytes << 20 }.is_dense(64 << 20);
        assert_eq!([is_dense(768, 48), is_dense(752, 47)], [true, false]);
        assert_eq!([is_dense(15_360, 60), is_dense(15_361, 60), is_dense(0, 0)], [true, false, false]);
    }

    #[test]
    fn a_full_list_takes_a_segment_again_when_another_has_left() {
        for (parts, most) in [(1, 1024), (1024, 32)] {
            let mut staying = Staying::default();
            assert!((0..most).all(|segment| staying.insert(segment, parts, 1024)));
            assert!(!staying.insert(most, parts, 1024) && !staying.contains(most));
            staying.remove(0);
            assert!(staying.insert(most, parts, 1024));
            assert_eq!(staying.count(), most);
        }
    }
}
