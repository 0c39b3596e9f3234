//! Segments of the write-ahead log to which the record store refers, so that payloads are written once.
//!
//! ```text
//!  segment:  in the log ──► kept ──► unpacked, or everything in it dropped ──► reused
//!               │             │
//!               └─ references ┘ in the record store
//! ```
//! The mover puts only references to large entries into the record store. When their segment leaves the log, its file
//! is kept. It is given up when all its entries are dropped, or after [`unpack`](crate::mover::unpack) has copied the
//! others into the record store. While the log is busy, a segment whose copy would gain nothing [stays](staying).
//!
//! Holds:
//! - A commit that contains a reference also contains the segment's [`Contents`], so the next start knows which
//!   segments to keep.
//! - Whether an entry is dropped follows from committed metadata of its group, never from changes that may be lost.

pub(crate) mod contents;
pub(crate) mod sparse;
pub(crate) mod staying;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use thalweg_types::GroupId;

use self::contents::{Contents, Part};
use self::sparse::Sparse;
use self::staying::{Staying, Usage};
use crate::store::Change;

/// What committed metadata leaves of a group: earlier incarnations, and the entries of this one below `first`, are
/// dropped for good.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    pub(crate) incarnation: u64,
    pub(crate) first: u64,
}

impl Extent {
    pub(crate) fn contains(self, incarnation: u64, index: u64) -> bool {
        Extent { incarnation, first: index } >= self
    }
}

/// All segments to which the record store refers, also those that are still part of the log.
#[derive(Debug, Default)]
pub(crate) struct KeptSegments {
    segments: BTreeMap<u64, Contents>,
    /// What is left of each group.
    left: BTreeMap<GroupId, Extent>,
    /// Segments whose contents have changed since the last commit.
    unsaved: BTreeSet<u64>,
    /// Segments with an entry that cannot be read until it is repaired.
    blocked: BTreeMap<u64, Blocked>,
    staying: Staying,
    pub(crate) sparse: Sparse,
}

/// How long a segment is not unpacked.
#[derive(Clone, Copy, Debug, Default)]
struct Blocked {
    /// What `rounds` was after the last attempt. It doubles with each.
    last_rounds: u32,
    /// Rounds of the mover until the next attempt. Each one reads the segment again, and rounds can follow each other
    /// closely.
    rounds: u32,
}

const BLOCKED_ROUNDS_MAX: u32 = 64;

impl KeptSegments {
    /// The segments that the record store remembers. None if their format is unknown.
    pub(crate) fn decode(saved: Vec<(u64, Bytes)>) -> Option<KeptSegments> {
        let decode = |(segment, bytes)| Some((segment, Contents::decode(bytes)?));
        let segments = saved.into_iter().map(decode).collect::<Option<_>>()?;
        Some(KeptSegments { segments, ..KeptSegments::default() })
    }

    /// The segments with entries that are not dropped.
    pub(crate) fn needed(&self) -> BTreeSet<u64> {
        self.segments.iter().filter(|(_, contents)| !contents.parts.is_empty()).map(|(segment, _)| *segment).collect()
    }

    /// The segments before this one whose entries are all dropped or copied.
    pub(crate) fn emptied_before(&self, segment: u64) -> Vec<u64> {
        let before = self.segments.range(..segment);
        before.filter(|(_, contents)| contents.parts.is_empty()).map(|(segment, _)| *segment).collect()
    }

    /// Removes all entries outside `left`. Called once, at the start.
    pub(crate) fn keep_groups(&mut self, left: BTreeMap<GroupId, Extent>) {
        let is_left =
            |group: &GroupId, incarnation, last| left.get(group).is_some_and(|it| it.contains(incarnation, last));
        for (segment, contents) in &mut self.segments {
            self.sparse.on_changed(*segment);
            contents.parts.retain(|(group, incarnation), part| is_left(group, *incarnation, part.last));
        }
        self.left = left;
    }

    /// Called when metadata was committed: `left` is what remains of the group.
    pub(crate) fn on_committed_group(&mut self, group: GroupId, left: Extent) {
        if self.left.insert(group, left) != Some(left) {
            for (segment, contents) in &mut self.segments {
                if contents.drop_outside(group, left) {
                    self.staying.remove(*segment);
                    self.sparse.on_changed(*segment);
                }
            }
        }
    }

    /// The number of segments before this one.
    pub(crate) fn count_before(&self, segment: u64) -> u64 {
        self.segments.range(..segment).count() as u64
    }

    /// The number of segments that stay while the log is busy.
    pub(crate) fn staying_count(&self) -> u64 {
        self.staying.count()
    }

    /// Lets a segment that has left the log stay, if it is used so that a copy would gain nothing. Returns whether it stays.
    pub(crate) fn let_stay(&mut self, segment: u64, usage: Usage, segment_bytes: u64, segments_max: usize) -> bool {
        let parts = self.segments.get(&segment).map_or(0, |contents| contents.parts.len());
        usage.is_dense(segment_bytes) && self.staying.insert(segment, parts, segments_max)
    }

    /// Adds what a round of the mover has referred to.
    pub(crate) fn add(&mut self, referred: BTreeMap<u64, Contents>) {
        for (segment, contents) in referred {
            self.unsaved.insert(segment);
            self.sparse.on_changed(segment);
            self.segments.entry(segment).or_default().merge(contents);
        }
    }

    /// The changes that the next commit must contain.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> {
        let contents = |segment| self.segments.get(segment).map(Contents::encode);
        self.unsaved.iter().map(move |segment| Change::Segment { segment: *segment, contents: contents(segment) })
    }

    pub(crate) fn on_committed(&mut self) {
        self.unsaved.clear();
    }

    /// The parts of a segment.
    pub(crate) fn parts(&self, segment: u64) -> Vec<((GroupId, u64), Part)> {
        self.segments
            .get(&segment)
            .map(|contents| contents.parts.iter().map(|(key, part)| (*key, *part)).collect())
            .unwrap_or_default()
    }

    /// The record store refers to this part only from `rest` on, or no longer.
    pub(crate) fn copied_until(&mut self, segment: u64, key: (GroupId, u64), rest: Option<u64>) {
        let Some(contents) = self.segments.get_mut(&segment) else { return };
        match rest {
            Some(rest) => contents.parts.get_mut(&key).into_iter().for_each(|part| part.first = rest),
            None => drop(contents.parts.remove(&key)),
        }
        self.unsaved.insert(segment);
        self.staying.remove(segment);
    }

    /// The segment is given up.
    pub(crate) fn forget(&mut self, segment: u64) {
        if self.segments.remove(&segment).is_some() {
            self.unsaved.insert(segment);
        }
        self.blocked.remove(&segment);
        self.sparse.remove(segment);
        self.staying.remove(segment);
    }

    /// None of its entries could be copied.
    pub(crate) fn block(&mut self, segment: u64) {
        let blocked = self.blocked.entry(segment).or_default();
        blocked.rounds = (2 * blocked.last_rounds).clamp(1, BLOCKED_ROUNDS_MAX);
        blocked.last_rounds = blocked.rounds;
    }

    /// An entry of the group was replaced by an intact copy.
    pub(crate) fn on_repaired(&mut self, group: GroupId) {
        let has_part = |contents: &Contents| contents.parts.keys().any(|(part, _)| *part == group);
        self.blocked.retain(|segment, _| !self.segments.get(segment).is_some_and(has_part));
    }

    pub(crate) fn on_round(&mut self) {
        self.blocked.values_mut().for_each(|blocked| blocked.rounds = blocked.rounds.saturating_sub(1));
    }

    fn can_unpack(&self, segment: u64) -> bool {
        self.segments.get(&segment).is_some_and(|contents| !contents.parts.is_empty())
            && self.blocked.get(&segment).is_none_or(|blocked| blocked.rounds == 0)
    }

    /// The oldest of these segments that has anything to copy. Those that stay count only if the log is idle.
    pub(crate) fn oldest_to_unpack(&self, segments: Range<u64>, is_idle: bool) -> Option<u64> {
        let mut segments = self.segments.range(segments).map(|(segment, _)| *segment);
        segments.find(|segment| (is_idle || !self.staying.contains(*segment)) && self.can_unpack(*segment))
    }

    /// The emptiest [sparse] segment, if the limits are exceeded.
    pub(crate) fn emptiest_to_unpack(&self, limits: sparse::Limits) -> Option<u64> {
        self.sparse.emptiest(limits, |segment| self.can_unpack(segment))
    }
}
