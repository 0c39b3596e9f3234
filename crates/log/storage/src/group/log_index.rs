//! The positions of one group's log, and where each entry of its hot tail is stored.
//!
//! ARCHITECTURE.md, "Positions", draws them. Here each is the first index after the named part:
//! `first ≤ moved_end ≤ applied_end ≤ end`. No locks, no I/O.
//!
//! Holds: that chain of inequalities; entries below `applied_end` are never truncated.

use std::collections::VecDeque;

use thalweg_wal::WalPosition;

use super::meta::GroupMeta;
use super::shrink::shrink_if_sparse;
use super::term_runs::TermRuns;
use crate::LogEntry;

/// An entry that is not in the record store yet.
#[derive(Clone, Debug)]
pub(crate) struct HotEntry {
    /// Its place in the write-ahead log; none until the writer has written it.
    pub(crate) position: Option<WalPosition>,
    /// The append that brought it. It tells the entry from a later one at the same index.
    pub(crate) append_id: u64,
    pub(crate) bytes: u32,
    /// An intact copy from a peer, which replaces the damaged bytes at `position`.
    /// It is rare, and would make each entry more than twice as large.
    pub(crate) peer_copy: Option<Box<LogEntry>>,
}

/// Payload bytes of the hot tail: all, and the movable part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TailBytes {
    pub(crate) hot: u64,
    pub(crate) movable: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LogIndex {
    trimmed: Option<(u64, u64)>,
    moved_end: u64,
    applied_end: u64,
    /// Entries from `moved_end` on.
    hot: VecDeque<HotEntry>,
    terms: TermRuns,
    bytes: TailBytes,
}

impl LogIndex {
    pub(crate) fn from_meta(meta: &GroupMeta) -> LogIndex {
        LogIndex {
            trimmed: meta.trimmed,
            moved_end: meta.moved_end,
            applied_end: meta.moved_end,
            terms: meta.terms.clone(),
            ..LogIndex::default()
        }
    }

    pub(crate) fn first(&self) -> u64 {
        self.trimmed.map_or(0, |(index, _)| index + 1)
    }

    pub(crate) fn moved_end(&self) -> u64 {
        self.moved_end
    }

    pub(crate) fn applied_end(&self) -> u64 {
        self.applied_end
    }

    pub(crate) fn end(&self) -> u64 {
        self.moved_end + self.hot.len() as u64
    }

    /// `first`, `moved_end` and `applied_end`, which never fall.
    fn rising_positions(&self) -> [u64; 3] {
        [self.first(), self.moved_end, self.applied_end]
    }

    /// Checks the chain of positions, after a change that began at these [rising positions](Self::rising_positions).
    fn debug_assert_chain(&self, before: [u64; 3]) {
        let after = self.rising_positions();
        debug_assert!(after.is_sorted() && self.applied_end <= self.end(), "positions {after:?}, end {}", self.end());
        debug_assert!(before.iter().zip(&after).all(|(from, to)| from <= to), "positions {before:?} fell to {after:?}");
        debug_assert!(self.bytes.movable <= self.bytes.hot, "movable entries are a part of the hot tail");
        debug_assert!(self.bytes.movable == 0 || self.moved_end < self.applied_end, "only applied entries are movable");
    }

    /// Index and term of the last trimmed entry.
    pub(crate) fn trimmed(&self) -> Option<(u64, u64)> {
        self.trimmed
    }

    pub(crate) fn bytes(&self) -> TailBytes {
        self.bytes
    }

    /// Index and term of the last entry; of the last trimmed one if the log is empty.
    pub(crate) fn last(&self) -> Option<(u64, u64)> {
        match self.end() {
            end if end > self.first() => Some((end - 1, self.terms.term_of(end - 1)?)),
            _ => self.trimmed,
        }
    }

    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        match self.trimmed {
            Some((trimmed, term)) if trimmed == index => Some(term),
            _ if (self.first()..self.end()).contains(&index) => self.terms.term_of(index),
            _ => None,
        }
    }

    /// The terms of the entries below `end`.
    pub(crate) fn terms_below(&self, end: u64) -> TermRuns {
        self.terms.below(end)
    }

    pub(crate) fn hot(&self, index: u64) -> Option<&HotEntry> {
        self.hot.get(index.checked_sub(self.moved_end)? as usize)
    }

    pub(crate) fn hot_mut(&mut self, index: u64) -> Option<&mut HotEntry> {
        self.hot.get_mut(index.checked_sub(self.moved_end)? as usize)
    }

    /// Whether the entry can be read from disk, so that its copy in memory may be evicted.
    pub(crate) fn is_written(&self, index: u64) -> bool {
        index < self.moved_end || self.hot(index).is_some_and(|hot| hot.position.is_some())
    }

    /// Index and term of the last entry that the writer has written.
    pub(crate) fn last_written(&self) -> Option<(u64, u64)> {
        let hot = self.hot.iter().take_while(|hot| hot.position.is_some()).count() as u64;
        match self.moved_end + hot {
            end if end > self.first() => Some((end - 1, self.terms.term_of(end - 1)?)),
            _ => self.trimmed,
        }
    }

    /// The oldest segment that contains an entry of the hot tail.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.hot.iter().filter_map(|hot| hot.position).map(|position| position.segment).min()
    }

    /// Adds the next entry.
    pub(crate) fn push(&mut self, term: u64, hot: HotEntry) {
        self.terms.push(self.end(), term);
        self.bytes.hot += u64::from(hot.bytes);
        self.hot.push_back(hot);
    }

    /// Records the positions of the entries of one append, except of those that were replaced since.
    pub(crate) fn set_positions(&mut self, from: u64, append_id: u64, positions: &[WalPosition]) {
        for (index, position) in (from..).zip(positions) {
            if let Some(hot) = self.hot_mut(index).filter(|hot| hot.append_id == append_id) {
                hot.position = Some(*position);
            }
        }
    }

    /// Marks the entries below `end` as committed and applied.
    pub(crate) fn set_applied_end(&mut self, end: u64) {
        let before = self.rising_positions();
        let end = end.min(self.end());
        while self.applied_end < end {
            let bytes = self.hot(self.applied_end).map_or(0, |hot| hot.bytes);
            self.bytes.movable += u64::from(bytes);
            self.applied_end += 1;
        }
        self.debug_assert_chain(before);
    }

    /// Removes the entries from `end` on, except applied ones.
    pub(crate) fn truncate(&mut self, end: u64) {
        let before = self.rising_positions();
        let end = end.max(self.applied_end);
        while self.end() > end {
            let hot = self.hot.pop_back().expect("the end lies above the moved entries");
            self.bytes.hot -= u64::from(hot.bytes);
        }
        self.terms.truncate(end);
        self.debug_assert_chain(before);
    }

    /// Marks the entries below `end` as moved to the record store.
    pub(crate) fn set_moved_end(&mut self, end: u64) {
        let before = self.rising_positions();
        while self.moved_end < end {
            let hot = self.hot.pop_front().expect("applied entries exist");
            self.bytes.hot -= u64::from(hot.bytes);
            self.bytes.movable -= u64::from(hot.bytes);
            self.moved_end += 1;
        }
        shrink_if_sparse(&mut self.hot);
        self.debug_assert_chain(before);
    }

    /// Makes everything up to `index` unreadable. `index` may lie past the end: then the log is empty.
    pub(crate) fn trim(&mut self, index: u64, term: u64) {
        if index < self.first() {
            return;
        }
        let before = self.rising_positions();
        let first = index + 1;
        self.set_applied_end(first);
        self.set_moved_end(first.min(self.end()).max(self.moved_end));
        if self.hot.is_empty() && self.moved_end < first {
            (self.moved_end, self.applied_end) = (first, first);
        }
        self.trimmed = Some((index, term));
        self.terms.trim(first);
        if self.end() == first {
            self.terms = TermRuns::default();
        }
        self.debug_assert_chain(before);
    }
}
