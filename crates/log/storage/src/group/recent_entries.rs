//! The newest entries of a group's log in memory, from which followers and tail readers are served.
//!
//! Holds: the entries are contiguous and, unless there are none, reach to the end of the log. An entry
//! that is not written yet stays here whatever the cache budget is. Others may be evicted at any time,
//! oldest first.

use std::collections::VecDeque;

use super::shrink::shrink_if_sparse;
use crate::LogEntry;
use crate::entry::ReadBudget;

#[derive(Debug, Default)]
pub(crate) struct RecentEntries {
    /// Index of the front entry.
    first: u64,
    /// Each entry with the id of the append that brought it.
    entries: VecDeque<(LogEntry, u64)>,
    bytes: u64,
}

/// Memory that an entry takes besides its payload.
const ENTRY_OVERHEAD_BYTES: u64 = 160;

fn memory_bytes(entry: &LogEntry) -> u64 {
    entry.byte_count() as u64 + ENTRY_OVERHEAD_BYTES
}

impl RecentEntries {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn push(&mut self, entry: LogEntry, append_id: u64) {
        if self.entries.is_empty() {
            self.first = entry.index;
        }
        debug_assert_eq!(self.end(), entry.index);
        self.bytes += memory_bytes(&entry);
        self.entries.push_back((entry, append_id));
    }

    fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// The first index at or after `from` that is in memory.
    pub(crate) fn first_from(&self, from: u64) -> Option<u64> {
        (from < self.end()).then(|| from.max(self.first))
    }

    pub(crate) fn get(&self, index: u64) -> Option<&LogEntry> {
        self.entries.get(index.checked_sub(self.first)? as usize).map(|(entry, _)| entry)
    }

    /// Entries from `from` on within the limits; none if the first of them is not in memory.
    pub(crate) fn read(&self, from: u64, to: u64, budget: &mut ReadBudget) -> Vec<LogEntry> {
        let within = |index: &u64| *index < to;
        (from..)
            .take_while(within)
            .map_while(|index| self.get(index).filter(|e| budget.take(e.byte_count())).cloned())
            .collect()
    }

    /// Removes the entries from `end` on.
    pub(crate) fn truncate(&mut self, end: u64) {
        while self.end() > end
            && let Some((entry, _)) = self.entries.pop_back()
        {
            self.bytes -= memory_bytes(&entry);
        }
    }

    /// Removes the entries below `first`.
    pub(crate) fn trim(&mut self, first: u64) {
        while self.first < first && self.pop_front() {}
    }

    /// Evicts the entries of the append `append_id` and of those before it. False if one of them is not
    /// written yet.
    pub(crate) fn evict_through(&mut self, append_id: u64, is_written: impl Fn(u64) -> bool) -> bool {
        while self.entries.front().is_some_and(|(_, of)| *of <= append_id) {
            if !is_written(self.first) {
                return false;
            }
            self.pop_front();
        }
        true
    }

    fn pop_front(&mut self) -> bool {
        let Some((entry, _)) = self.entries.pop_front() else { return false };
        self.bytes -= memory_bytes(&entry);
        self.first += 1;
        shrink_if_sparse(&mut self.entries);
        true
    }
}
