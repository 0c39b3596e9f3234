//! The ledger's rules for the compacted topic, which promises only the last record of each key. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Destination, Entry, Ledger, Outcome, RecordId, Stream, Violation};

/// What a record does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::drill) struct Change {
    pub(in crate::drill) key: u64,
    pub(in crate::drill) is_tombstone: bool,
}

impl Change {
    /// Key 0 is overwritten constantly. Every other key is written once, so its value is soon only in the base. Odd keys
    /// are deleted when the topic is about twice as old, often several episodes later.
    pub(super) fn nth(number: u64) -> Change {
        match number % 4 {
            0 => Change { key: number / 4 + 1, is_tombstone: false },
            3 => Change { key: (number / 8) | 1, is_tombstone: true },
            _ => Change { key: 0, is_tombstone: false },
        }
    }
}

impl Ledger {
    /// `None` for the records of other streams.
    pub(in crate::drill) fn change(&self, id: RecordId) -> Option<Change> {
        self.entries.get(id as usize)?.change
    }

    fn changes(&self) -> impl Iterator<Item = (RecordId, &Entry, Change)> {
        (0..).zip(&self.entries).filter_map(|(id, entry)| Some((id, entry, entry.change?)))
    }

    /// Compares the last record of each key in `content` with the last one that was promised at the time `before`.
    pub(in crate::drill) fn wrong_keys(&self, content: &[RecordId], before: Duration) -> Vec<Violation> {
        let mut found = BTreeMap::new();
        found.extend(content.iter().filter_map(|id| Some((self.change(*id)?.key, *id))));
        let mut promised = BTreeMap::new();
        for (id, _, change) in self.changes().filter(|(_, entry, _)| entry.is_promised(before)) {
            promised.insert(change.key, id);
        }
        let mut missing = Vec::new();
        let mut outdated = Vec::new();
        for (key, newest) in promised {
            let mut may_be_last = self.changes().filter(|(id, entry, change)| {
                let may_follow = *id >= newest || entry.is_remainder || entry.outcome == Outcome::Unknown;
                change.key == key && entry.outcome != Outcome::Refused && may_follow
            });
            match found.get(&key) {
                Some(last) => outdated.extend(may_be_last.all(|(id, _, _)| id != *last).then_some(*last)),
                None => missing.extend(may_be_last.all(|(_, _, change)| !change.is_tombstone).then_some(newest)),
            }
        }
        let missing =
            (!missing.is_empty()).then_some(Violation::Missing(Destination::Stream(Stream::Profiles), missing));
        missing.into_iter().chain((!outdated.is_empty()).then_some(Violation::Outdated(outdated))).collect()
    }

    /// The records that were sent at `since` or later, were promised at the time `before`, and are not in `content`.
    pub(in crate::drill) fn count_compacted(&self, content: &[RecordId], since: Duration, before: Duration) -> usize {
        let due = self.changes().filter(|(_, entry, _)| entry.sent_at >= since && entry.is_promised(before));
        due.filter(|(id, _, _)| !content.contains(id)).count()
    }
}
