//! The records of the write-ahead log that are not entries, and their fields.
//!
//! | kind     | index                | term | head                          | body          |
//! |----------|----------------------|------|-------------------------------|---------------|
//! | vote     |                      |      | the vote                      |               |
//! | truncate | last index that stays|      |                               |               |
//! | trim     | last trimmed index   | its  | applied index u64 LE, or none | the checkpoint|
//! | destroy  | ended incarnation    |      |                               |               |
//!
//! A truncation that keeps everything, up to the index [`KEEPS_ALL`], notes how far the log is committed: its term is one
//! past that entry. Versions that do not know this read it as a truncation without effect.

use bytes::Bytes;
use thalweg_types::GroupId;
use thalweg_wal::{RecordKind, WalRecord};

fn control(group: GroupId, kind: RecordKind, index: u64) -> WalRecord {
    WalRecord { group, kind, index, term: 0, head: Bytes::new(), body: Bytes::new() }
}

pub(crate) fn vote(group: GroupId, vote: Bytes) -> WalRecord {
    WalRecord { head: vote, ..control(group, RecordKind::Vote, 0) }
}

pub(crate) fn truncate(group: GroupId, keep: u64) -> WalRecord {
    control(group, RecordKind::Truncate, keep)
}

/// The last index that stays, of a truncation that removes nothing.
pub(crate) const KEEPS_ALL: u64 = u64::MAX;

pub(crate) fn committed(group: GroupId, end: u64) -> WalRecord {
    WalRecord { term: end, ..truncate(group, KEEPS_ALL) }
}

pub(crate) fn destroy(group: GroupId, incarnation: u64) -> WalRecord {
    control(group, RecordKind::Destroy, incarnation)
}

/// A trim, with the checkpoint that stands for the trimmed entries unless an older record has it.
pub(crate) fn trim(group: GroupId, index: u64, term: u64, checkpoint: &Option<(u64, Bytes)>) -> WalRecord {
    let mut record = WalRecord { term, ..control(group, RecordKind::Trim, index) };
    if let Some((applied, state)) = checkpoint {
        record.head = Bytes::copy_from_slice(&applied.to_le_bytes());
        record.body = state.clone();
    }
    record
}

/// The checkpoint in the record of a trim. It is copied, so that it does not keep the record in memory.
pub(crate) fn checkpoint_of(trim: &WalRecord) -> Option<(u64, Bytes)> {
    let applied = trim.head.as_ref().try_into().ok().map(u64::from_le_bytes)?;
    Some((applied, Bytes::copy_from_slice(&trim.body)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trim_carries_its_checkpoint_even_an_empty_one() {
        for checkpoint in [None, Some((9, Bytes::new())), Some((u64::MAX, Bytes::from_static(b"state")))] {
            let record = trim(GroupId(1), 7, 2, &checkpoint);
            assert_eq!((record.index, record.term), (7, 2));
            assert_eq!(checkpoint_of(&record), checkpoint);
        }
    }
}
