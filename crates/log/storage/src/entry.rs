//! One entry of a group's log, and the callback that reports that it is durable.
//!
//! Holds: an entry never changes once it is appended, and clones share its bytes. This crate does not
//! interpret `head` and `body`.

use bytes::Bytes;

use crate::StorageError;

/// Runs once, when an operation is as durable as requested or has failed.
///
/// It runs on the writer's or the mover's thread, so it should only pass the result on.
pub type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// The most bytes that `head` may have.
pub const HEAD_BYTES_MAX: usize = 64 * 1024;

/// A smaller slice of a shared buffer is copied, so that it does not keep the whole buffer in memory.
const COPY_BELOW_BYTES: usize = 4 * 1024;

/// One entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Index in the log. The entries of a group have no gaps.
    pub index: u64,
    /// The Raft term.
    pub term: u64,
    /// The caller's header of the entry; at most [`HEAD_BYTES_MAX`].
    pub head: Bytes,
    /// The payload.
    pub body: Bytes,
}

impl LogEntry {
    /// Bytes of head and body together. Read limits and budgets count these.
    pub fn byte_count(&self) -> usize {
        self.head.len() + self.body.len()
    }

    /// The same entry without references to much larger buffers.
    pub(crate) fn compact(self) -> LogEntry {
        LogEntry { head: copy_if_small(self.head), body: copy_if_small(self.body), ..self }
    }
}

fn copy_if_small(bytes: Bytes) -> Bytes {
    if bytes.len() < COPY_BELOW_BYTES && !bytes.is_empty() && !bytes.is_unique() {
        Bytes::copy_from_slice(&bytes)
    } else {
        bytes
    }
}

/// Limits a read to the leading entries that fit in `max_bytes`, but at least one.
#[derive(Clone, Copy)]
pub(crate) struct ReadBudget {
    left: usize,
    taken_entries: usize,
    taken_bytes: usize,
    is_spent: bool,
}

/// So many entries are looked up before anything is known of their size.
const FIRST_ENTRIES: usize = 32;

impl ReadBudget {
    pub(crate) fn new(max_bytes: usize) -> ReadBudget {
        ReadBudget { left: max_bytes, taken_entries: 0, taken_bytes: 0, is_spent: false }
    }

    /// Whether an entry of `bytes` still fits. If it does, it is counted.
    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        self.is_spent = self.taken_entries > 0 && bytes > self.left;
        if !self.is_spent {
            self.taken_entries += 1;
            self.taken_bytes += bytes;
            self.left = self.left.saturating_sub(bytes);
        }
        !self.is_spent
    }

    pub(crate) fn left(&self) -> usize {
        self.left
    }

    /// Ends the read unless another entry of the mean size fits. This is for the record store, which knows the size of
    /// an entry only after it has read and checked all of it.
    pub(crate) fn end_if_nearly_spent(&mut self) {
        self.is_spent |= self.mean_bytes().is_some_and(|mean| mean > self.left);
    }

    /// Whether the read takes no further entry.
    pub(crate) fn is_spent(&self) -> bool {
        self.is_spent
    }

    /// How many entries to look up next: a few more than fit, if they are as large as those so far.
    pub(crate) fn expected_entries(&self) -> usize {
        self.mean_bytes().map_or(0, |mean| self.left / mean.max(1)).saturating_add(FIRST_ENTRIES)
    }

    fn mean_bytes(&self) -> Option<usize> {
        self.taken_bytes.checked_div(self.taken_entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_looks_up_few_more_entries_than_fit() {
        let mut budget = ReadBudget::new(100_000);
        assert_eq!(budget.expected_entries(), FIRST_ENTRIES);
        assert!(budget.take(500) && budget.take(1_500) && !budget.is_spent());
        assert_eq!(budget.expected_entries(), 98 + FIRST_ENTRIES);
        assert!(!budget.take(99_000) && budget.is_spent());
    }
}
