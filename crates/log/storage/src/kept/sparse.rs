//! Kept segments that are mostly unused. Pure.
//!
//! A few entries of a stream with a long retention keep a whole segment on the disk. Copying them costs less than it
//! frees, so such segments are unpacked at any load. On a full disk, a much smaller gain is enough.
//! This is known in memory only.

use std::collections::{BTreeMap, BTreeSet};

/// This many segments' worth of unused bytes are tolerated, or this fraction of all kept segments if that is more. Their
/// last entries often expire soon.
const TOLERATED: u64 = 4;

/// When a copy is worth its cost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// A segment counts if at least this much of it is unused.
    unused_bytes_min: u64,
    /// The unused bytes that such segments may have together.
    tolerated_bytes: u64,
}

impl Limits {
    pub(crate) fn usual(segment_bytes: u64, kept_bytes: u64) -> Limits {
        let tolerated_bytes = (kept_bytes / TOLERATED).max(TOLERATED * segment_bytes);
        Limits { unused_bytes_min: segment_bytes / 2, tolerated_bytes }
    }

    /// All live entries must fit into `room_bytes`, because a partial copy frees nothing.
    pub(crate) fn on_full_disk(segment_bytes: u64, room_bytes: u64) -> Limits {
        Limits { unused_bytes_min: segment_bytes.saturating_sub(room_bytes), tolerated_bytes: 0 }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sparse {
    /// Segments that have changed since they were last measured.
    unmeasured: BTreeSet<u64>,
    /// The unused bytes of each segment whose copy would free a noticeable part of it.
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
        if live_bytes < segment_bytes - segment_bytes / 16 {
            self.unused.insert(segment, segment_bytes - live_bytes);
        }
    }

    /// The emptiest eligible segment, if the limits are exceeded.
    pub(super) fn emptiest(&self, limits: Limits, is_eligible: impl Fn(u64) -> bool) -> Option<u64> {
        let sparse = self.unused.iter().filter(|(_, bytes)| **bytes >= limits.unused_bytes_min);
        let eligible = sparse.clone().rev().filter(|(segment, _)| is_eligible(**segment));
        let (segment, _) = eligible.max_by_key(|(_, bytes)| **bytes)?;
        (sparse.map(|(_, bytes)| bytes).sum::<u64>() > limits.tolerated_bytes).then_some(*segment)
    }
}
