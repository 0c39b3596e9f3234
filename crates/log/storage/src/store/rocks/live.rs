//! Which stored entries are live.
//!
//! A trim writes no range tombstone, because a table with the tombstone and the group's newest entries would overlap
//! all tables of the group. Reads check these ranges instead, and [reclaiming](super::reclaim) removes what lies below.
//! The ranges follow from the metadata of the groups, so a restart or a failure forgets no dropped entry.
//!
//! Holds: a range shrinks only after a durable commit, and grows before an entry is written.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use thalweg_types::GroupId;

use super::layout::{Key, Table};
use crate::group::meta::GroupMeta;
use crate::store::Change;

/// Entries of one group that have not been sorted into the group's own tables.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsorted {
    pub(super) first: u64,
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Live {
    /// A group without a range has no live entries.
    pub(super) ranges: BTreeMap<GroupId, Range<u64>>,
    /// What was put since the last commit.
    staged: BTreeMap<GroupId, Unsorted>,
    /// What was committed to level 0 since that level was last sorted.
    pub(super) unsorted: BTreeMap<GroupId, Unsorted>,
}

impl Live {
    pub(super) fn from_metas(metas: Vec<(GroupId, Bytes)>) -> Live {
        // Nothing is dropped on the basis of metadata that cannot be decoded.
        let range = |meta| GroupMeta::decode(meta).map_or(0..u64::MAX, |meta| meta.extent().first..meta.moved_end);
        let ranges = metas.into_iter().map(|(group, meta)| (group, range(meta)));
        Live { ranges: ranges.filter(|(_, range)| !range.is_empty()).collect(), ..Live::default() }
    }

    pub(super) fn on_put(&mut self, group: GroupId, indexes: Range<u64>, bytes: u64) {
        let range = self.ranges.entry(group).or_insert(indexes.clone());
        *range = range.start.min(indexes.start)..range.end.max(indexes.end);
        add(&mut self.staged, group, Unsorted { first: indexes.start, bytes });
    }

    /// Returns whether the commit dropped entries.
    pub(super) fn on_committed(&mut self, changes: &[Change]) -> bool {
        for (group, staged) in std::mem::take(&mut self.staged) {
            add(&mut self.unsorted, group, staged);
        }
        let mut has_dropped = false;
        for change in changes {
            match change {
                Change::DropBelow { group, first } => {
                    if let Some(range) = self.ranges.get_mut(group).filter(|range| range.start < *first) {
                        range.start = *first;
                        has_dropped = true;
                    }
                }
                Change::DropGroup { group } => has_dropped |= self.ranges.remove(group).is_some(),
                Change::Meta { .. } | Change::Node { .. } | Change::Segment { .. } => {}
            }
        }
        has_dropped
    }

    /// The first live index of a group; `u64::MAX` if the group has none.
    pub(super) fn first(&self, group: GroupId) -> u64 {
        self.ranges.get(&group).map_or(u64::MAX, |range| range.start)
    }

    pub(super) fn is_dropped(&self, key: Key) -> bool {
        self.ranges.get(&key.group).is_none_or(|range| key.index < range.start)
    }

    /// The first live key from `from` on.
    pub(super) fn next(&self, from: Key) -> Option<Key> {
        self.ranges.range(from.group..).find_map(|(&group, range)| {
            let key = from.max(Key { group, index: range.start });
            (key.index < range.end).then_some(key)
        })
    }

    /// The last dropped key of a table that belongs to one group.
    pub(super) fn last_dropped(&self, table: &Table) -> Option<Key> {
        if table.spans_groups() || !self.is_dropped(table.first) {
            return None;
        }
        let below_live = Key { index: self.first(table.first.group) - 1, ..table.first };
        Some(if self.is_dropped(table.last) { table.last } else { below_live })
    }

    /// Estimates the dropped bytes in a table itself, assuming entries of equal size.
    pub(super) fn dropped_bytes(&self, table: &Table) -> u64 {
        let count = |last: Key| u128::from(last.index - table.first.index) + 1;
        self.last_dropped(table).map_or(0, |last| (u128::from(table.bytes) * count(last) / count(table.last)) as u64)
    }

    /// An upper bound of the dropped bytes among the unsorted entries.
    pub(super) fn unsorted_dropped_bytes(&self) -> u64 {
        self.unsorted.iter().filter(|(group, it)| it.first < self.first(**group)).map(|(_, it)| it.bytes).sum()
    }
}

fn add(groups: &mut BTreeMap<GroupId, Unsorted>, group: GroupId, more: Unsorted) {
    let known = groups.entry(group).or_insert(Unsorted { bytes: 0, ..more });
    known.first = known.first.min(more.first);
    known.bytes += more.bytes;
}
