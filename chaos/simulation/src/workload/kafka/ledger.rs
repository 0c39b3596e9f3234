//! What the clients know of one stream, and the rules that it must keep. Pure.
//!
//! Each method that fails returns the rule that is broken.

use std::collections::{BTreeMap, BTreeSet};

/// A record: its writer, its key, and its place among the records of that writer with that key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    pub(super) writer: u32,
    pub(super) key: u32,
    pub(super) serial: u32,
}

impl Mark {
    pub(super) fn data(self) -> Vec<u8> {
        [self.writer, self.key, self.serial].map(u32::to_be_bytes).concat()
    }

    pub(super) fn of(data: &[u8]) -> Option<Mark> {
        let ([writer, key, serial], []) = data.as_chunks() else { return None };
        let [writer, key, serial] = [*writer, *key, *serial].map(u32::from_be_bytes);
        Some(Mark { writer, key, serial })
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    acknowledged: BTreeSet<Mark>,
    /// By partition and offset, from acknowledgements and from reads.
    offsets: BTreeMap<(i32, i64), Mark>,
    /// The offsets that a fetch has passed over.
    unused: BTreeSet<(i32, i64)>,
    deletions: BTreeMap<i32, Deletion>,
}

/// The offsets below which the records of a partition were deleted. Every record below them has been placed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Deletion {
    /// The highest offset that was sent. A request without an acknowledgement may take effect at any later time.
    pub(super) requested: i64,
    pub(super) acknowledged: i64,
}

impl Ledger {
    pub(super) fn acknowledge(&mut self, mark: Mark) {
        self.acknowledged.insert(mark);
    }

    /// An offset never changes its record.
    pub(super) fn place(&mut self, partition: i32, offset: i64, mark: Mark) -> Result<(), String> {
        if self.unused.contains(&(partition, offset)) {
            return Err(format!("offset {offset} of partition {partition} was passed over, and has {mark:?}"));
        }
        match *self.offsets.entry((partition, offset)).or_insert(mark) {
            known if known == mark => Ok(()),
            known => Err(format!("offset {offset} of partition {partition} had {known:?}, and has {mark:?}")),
        }
    }

    /// A fetch passes over no record.
    pub(super) fn pass_over(&mut self, partition: i32, offset: i64) -> Result<(), String> {
        self.unused.insert((partition, offset));
        let known = self.offsets.get(&(partition, offset));
        known.map_or(Ok(()), |mark| {
            Err(format!("offset {offset} of partition {partition} has {mark:?}, and is passed over"))
        })
    }

    pub(super) fn deletion(&self, partition: i32) -> Deletion {
        self.deletions.get(&partition).copied().unwrap_or_default()
    }

    /// Call it before the request is sent.
    pub(super) fn request_deletion(&mut self, partition: i32, offset: i64) {
        let deletion = self.deletions.entry(partition).or_default();
        deletion.requested = deletion.requested.max(offset);
    }

    /// The response to a deletion reports a start that includes it.
    pub(super) fn acknowledge_deletion(&mut self, partition: i32, offset: i64, start: i64) -> Result<(), String> {
        let deletion = self.deletions.entry(partition).or_default();
        deletion.acknowledged = deletion.acknowledged.max(offset);
        self.note_start(partition, start, offset)
    }

    /// A partition starts at `least` or later, and after no record that nobody has asked to delete.
    pub(super) fn note_start(&mut self, partition: i32, start: i64, least: i64) -> Result<(), String> {
        if start < least {
            return Err(format!("partition {partition} was deleted below offset {least}, and starts at {start}"));
        }
        (self.deletion(partition).requested..start).try_for_each(|offset| self.pass_over(partition, offset))
    }

    /// The records of a partition that may be deleted, in order.
    pub(super) fn deleted_records(&self, partition: i32) -> Vec<Mark> {
        let deleted = self.offsets.range((partition, 0)..(partition, self.deletion(partition).requested));
        deleted.map(|(_, mark)| *mark).collect()
    }

    /// Only the offsets of a refused batch stay unused.
    pub(super) fn judge_gaps(&self, was_refused: impl Fn(i32, i64) -> bool) -> Result<(), String> {
        let unexplained = self.unused.iter().find(|(partition, offset)| !was_refused(*partition, *offset));
        unexplained.map_or(Ok(()), |(partition, offset)| {
            Err(format!("offset {offset} of partition {partition} is unused, but belonged to no refused batch"))
        })
    }

    /// The offset after the newest record that a client has seen.
    pub(super) fn end(&self, partition: i32) -> i64 {
        self.offsets.range((partition, 0)..(partition + 1, 0)).next_back().map_or(0, |((_, offset), _)| offset + 1)
    }

    /// Stops requiring these records.
    pub(super) fn forget(&mut self, may_be_trimmed: impl Fn(&Mark) -> bool) {
        self.acknowledged.retain(|mark| !may_be_trimmed(mark));
        self.offsets.retain(|_, mark| !may_be_trimmed(mark));
    }

    /// Judges the whole stream, in an order that keeps that of each key.
    pub(super) fn judge(&self, records: &[Mark]) -> Result<(), String> {
        let mut last = BTreeMap::new();
        for mark in records {
            if let Some(before) = last.insert((mark.writer, mark.key), mark.serial).filter(|it| *it >= mark.serial) {
                return Err(format!("{mark:?} is doubled or out of order: it follows serial {before}"));
            }
        }
        let read = BTreeSet::from_iter(records);
        let lost = self.acknowledged.iter().chain(self.offsets.values()).find(|mark| !read.contains(mark));
        lost.map_or(Ok(()), |mark| Err(format!("{mark:?} is lost")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_accepted_only_where_a_batch_was_refused() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.judge_gaps(|_, _| false), Ok(()));
        ledger.pass_over(3, 6).unwrap();
        let after_refusal_of = |refused| ledger.judge_gaps(|partition, offset| (partition, offset) == refused);
        assert_eq!(after_refusal_of((3, 6)), Ok(()));
        assert!(after_refusal_of((3, 5)).is_err());
        assert!(after_refusal_of((2, 6)).is_err());
    }

    #[test]
    fn a_partition_starts_between_its_acknowledged_and_its_requested_deletion() {
        let marks = [0, 1, 2].map(|serial| Mark { writer: 1, key: 2, serial });
        let mut ledger = Ledger::default();
        for (offset, mark) in (0..).zip(marks) {
            ledger.place(3, offset, mark).unwrap();
        }
        assert_eq!(ledger.deleted_records(3), []);
        ledger.request_deletion(3, 2);
        ledger.request_deletion(3, 1);
        assert_eq!(ledger.acknowledge_deletion(3, 1, 1), Ok(()));
        assert_eq!((ledger.deletion(3).acknowledged, ledger.deletion(3).requested), (1, 2));
        assert_eq!(ledger.deleted_records(3), marks[..2]);
        assert_eq!([0, 1, 2, 3].map(|start| ledger.note_start(3, start, 1).is_ok()), [false, true, true, false]);
    }

    #[test]
    fn lost_doubled_reordered_and_moved_records_are_found() {
        let [first, second] = [0, 1].map(|serial| Mark { writer: 1, key: 2, serial });
        let mut ledger = Ledger::default();
        ledger.acknowledge(first);
        assert_eq!(ledger.place(3, 7, second), Ok(()));
        assert!(ledger.place(3, 7, first).is_err());
        assert_eq!(ledger.pass_over(3, 6), Ok(()));
        assert!(ledger.place(3, 6, first).is_err() && ledger.pass_over(3, 7).is_err());
        assert_eq!([ledger.end(2), ledger.end(3)], [0, 8]);
        assert_eq!(ledger.judge(&[first, second]), Ok(()));
        for wrong in [&[first][..], &[second], &[second, first], &[first, first, second]] {
            assert!(ledger.judge(wrong).is_err(), "{wrong:?}");
        }
        assert_eq!(Mark::of(&second.data()), Some(second));
    }
}
