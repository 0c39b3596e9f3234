//! Kept segments that are mostly unused. Pure.
//!
//! A few entries of a stream with a long retention keep a whole segment on the disk. Copying them costs less than it
//! frees, so such segments are unpacked at any load. This is known in memory only.

use std::collections::{BTreeMap, BTreeSet};

/// This many segments' worth of unused bytes are tolerated, or this fraction of all kept segments if that is more. Their
/// last entries often expire soon.
pub(crate) const TOLERATED: u64 = 4;

#[derive(Debug, Default)]
pub(crate) struct Sparse {
    /// Segments that have changed since they were last measured.
    unmeasured: BTreeSet<u64>,
    /// The unused bytes of each sparse segment.
    unused: BTreeMap<u64, u64>,
}

impl Sparse {
    pub(super) fn on_changed(&mut self, segment: u64) {
        self.unmeasured.insert(segment);
    }

    pub(super) fn remove(&mut self, segment: u64) {
        self.unmeasured.remove(&segment);
        self.unused.remove(&segment);
    }

    pub(crate) fn unmeasured_before(&self, segment: u64) -> Option<u64> {
        self.unmeasured.range(..segment).next().copied()
    }

    pub(crate) fn on_measured(&mut self, segment: u64, live_bytes: u64, segment_bytes: u64) {
        self.remove(segment);
        if live_bytes < segment_bytes / 2 {
            self.unused.insert(segment, segment_bytes - live_bytes);
        }
    }

    /// The emptiest eligible segment, if more than `tolerated_bytes` are unused in all.
    pub(super) fn emptiest(&self, tolerated_bytes: u64, is_eligible: impl Fn(u64) -> bool) -> Option<u64> {
        let eligible = self.unused.iter().rev().filter(|(segment, _)| is_eligible(**segment));
        let (segment, _) = eligible.max_by_key(|(_, bytes)| **bytes)?;
        (self.unused.values().sum::<u64>() > tolerated_bytes).then_some(*segment)
    }
}
