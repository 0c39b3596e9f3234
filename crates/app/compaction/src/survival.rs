//! Whether the newest record of a key enters the next base, and the tombstone mark of that base. Pure.
//!
//! A mark states that the base's tombstones that arrived before `arrived` have been in a base since `set_at`. From then on, no
//! reader has received an older value of their keys.
//!
//! Holds: the last record of a partition stays until it expires, so that consumers reach the end offset. A base whose only
//! tombstones are such records has no mark, and causes no further round.

use std::collections::BTreeMap;

use thalweg_types::{Partition, TombstoneMark, TopicRecord, UnixMillis};

/// An offset for each partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets(pub(crate) BTreeMap<Partition, u64>);

impl Offsets {
    pub(crate) fn get(&self, partition: Partition) -> u64 {
        self.0.get(&partition).copied().unwrap_or(0)
    }

    pub(crate) fn raise(&mut self, partition: Partition, offset: u64) {
        let known = self.0.entry(partition).or_default();
        *known = offset.max(*known);
    }

    /// Whether the record precedes the offset of its partition.
    pub(crate) fn is_past(&self, record: &TopicRecord<'_>) -> bool {
        record.offset < self.get(record.partition)
    }
}

/// Covers no tombstone. It makes a round due as soon as the ancestors, which still have the old values, are deleted.
const POSTPONED: TombstoneMark = TombstoneMark { arrived: UnixMillis(0), set_at: UnixMillis(0) };

/// The rules of one round, and what it has seen so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Survival {
    /// Records below these offsets are deleted. Expired records raise them.
    pub(crate) starts: Offsets,
    /// The offsets at the cut.
    pub(crate) ends: Offsets,
    pub(crate) expired_until: UnixMillis,
    /// The mark of the current base.
    pub(crate) mark: Option<TombstoneMark>,
    pub(crate) is_mark_due: bool,
    pub(crate) has_topic_parent: bool,
    /// The latest arrival among the surviving tombstones that a later round can remove.
    pub(crate) newest_tombstone: Option<UnixMillis>,
    /// Whether the mark would cover a tombstone that is new in the base. A leader with a slow clock can cause that.
    pub(crate) is_mark_outdated: bool,
}

impl Survival {
    /// Raises the start of the record's partition if the record has expired. Returns whether it is still retained.
    pub(crate) fn retain(&mut self, record: &TopicRecord<'_>) -> bool {
        if record.arrived < self.expired_until {
            self.starts.raise(record.partition, record.offset + 1);
        }
        !self.starts.is_past(record)
    }

    /// Whether a tombstone in the current base has stayed for long enough.
    pub(crate) fn is_obsolete(&self, tombstone: &TopicRecord<'_>) -> bool {
        self.is_mark_due && self.is_marked(tombstone) && !self.is_last(tombstone)
    }

    /// Notes a tombstone that the next base may contain.
    pub(crate) fn note_tombstone(&mut self, tombstone: &TopicRecord<'_>, is_in_base: bool) {
        self.is_mark_outdated |= !is_in_base && self.is_marked(tombstone);
        if !self.is_last(tombstone) {
            self.newest_tombstone = self.newest_tombstone.max(Some(tombstone.arrived));
        }
    }

    /// The mark of the base that closes at `now`.
    pub(crate) fn next_mark(&self, now: UnixMillis) -> Option<TombstoneMark> {
        let new = TombstoneMark { arrived: UnixMillis(self.newest_tombstone?.0 + 1), set_at: now };
        let running = self.mark.filter(|_| !self.is_mark_due && !self.is_mark_outdated);
        Some(if self.has_topic_parent { POSTPONED } else { running.unwrap_or(new) })
    }

    fn is_marked(&self, tombstone: &TopicRecord<'_>) -> bool {
        self.mark.is_some_and(|mark| tombstone.arrived < mark.arrived)
    }

    fn is_last(&self, record: &TopicRecord<'_>) -> bool {
        record.offset + 1 >= self.ends.get(record.partition)
    }
}
