//! What the clients know of one stream, and the rules that it must keep. Pure.
//!
//! Each method that fails returns the rule that is broken.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::UnixMillis;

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
    sent: BTreeMap<Mark, Sent>,
    /// The latest time up to which the stream may be trimmed.
    trimmed_before: Option<UnixMillis>,
    /// The most by which the arrival time of a record may be too early. Kafka's clients do not learn arrival times.
    clock_error_ms: u64,
    /// The records that were sent until then may have expired.
    expired_until_ns: Option<u64>,
    /// By partition and offset, from acknowledgements and from reads.
    offsets: BTreeMap<(i32, i64), Mark>,
    /// The offsets that a fetch has passed over.
    unused: BTreeSet<(i32, i64)>,
    deletions: BTreeMap<i32, Deletion>,
}

/// When a record was first sent, and what its producer has learned since.
#[derive(Clone, Copy, Debug)]
struct Sent {
    at_ns: u64,
    calendar: UnixMillis,
    may_be_retried: bool,
    acknowledged_ns: Option<u64>,
}

/// The offsets below which the records of a partition were deleted. Every record below them has been placed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Deletion {
    /// The highest offset that was sent. A request without an acknowledgement may take effect at any later time.
    pub(super) requested: i64,
    pub(super) acknowledged: i64,
}

impl Ledger {
    pub(super) fn note_clocks(&mut self, error_ms: u64, moved_at_ns: Option<u64>) {
        self.clock_error_ms = error_ms;
        self.expired_until_ns = moved_at_ns;
    }

    pub(super) fn send(&mut self, mark: Mark, at_ns: u64, calendar: UnixMillis) {
        self.sent.insert(mark, Sent { at_ns, calendar, may_be_retried: true, acknowledged_ns: None });
    }

    /// The producer has received an acknowledgement, or has given the record up.
    pub(super) fn settle(&mut self, mark: Mark, acknowledged_ns: Option<u64>) {
        self.sent.entry(mark).and_modify(|sent| *sent = Sent { may_be_retried: false, acknowledged_ns, ..*sent });
    }

    /// Lowers the time of a trim so that it keeps each record that may still be retried. A retry would be stored again.
    pub(super) fn approve_trim(&mut self, before: UnixMillis) -> UnixMillis {
        let retried = self.sent.values().filter(|sent| sent.may_be_retried);
        let before = retried.map(|sent| sent.calendar.minus_ms(self.clock_error_ms)).fold(before, UnixMillis::min);
        self.trimmed_before = self.trimmed_before.max(Some(before));
        before
    }

    pub(super) fn may_have_expired(&self, mark: &Mark) -> bool {
        self.sent.get(mark).is_some_and(|sent| Some(sent.at_ns) <= self.expired_until_ns)
    }

    /// Whether a trim or the retention can have removed a record.
    fn may_be_gone(&self, mark: &Mark) -> bool {
        let is_old = |sent: &Sent| Some(sent.calendar.minus_ms(self.clock_error_ms)) < self.trimmed_before;
        self.may_have_expired(mark) || self.sent.get(mark).is_some_and(is_old)
    }

    /// The offset below which a trim or the retention can have removed records, including those that no client has seen.
    fn gone_below(&self, partition: i32) -> i64 {
        if self.trimmed_before.is_none() && self.expired_until_ns.is_none() {
            return 0;
        }
        let mut placed = self.offsets.range((partition, 0)..(partition + 1, 0));
        placed.find(|(_, mark)| !self.may_be_gone(mark)).map_or(i64::MAX, |((_, offset), _)| *offset)
    }

    /// The highest offset at which a partition may start.
    pub(super) fn start_max(&self, partition: i32) -> i64 {
        self.gone_below(partition).max(self.deletion(partition).requested)
    }

    /// Whether a group that has committed one offset may find another: its offset has expired, or the records have.
    pub(super) fn may_have_moved(&self, partition: i32, committed: i64, found: i64) -> bool {
        self.expired_until_ns.is_some() || (committed..=self.gone_below(partition)).contains(&found)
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
        if offset < self.gone_below(partition) {
            return Ok(());
        }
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
        (self.start_max(partition)..start).try_for_each(|offset| self.pass_over(partition, offset))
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

    /// Judges the whole stream, in an order that keeps that of each key.
    pub(super) fn judge(&self, records: &[Mark]) -> Result<(), String> {
        self.judge_with(records, self.acknowledged_before(u64::MAX).chain(self.offsets.values()))
    }

    /// Judges a copy of the stream, which needs the records that were acknowledged before its backup and are not deleted.
    pub(super) fn judge_copy(&self, records: &[Mark], backup_began_ns: u64) -> Result<(), String> {
        let deleted = BTreeSet::from_iter(self.deletions.keys().flat_map(|partition| self.deleted_records(*partition)));
        self.judge_with(records, self.acknowledged_before(backup_began_ns).filter(|mark| !deleted.contains(mark)))
    }

    fn acknowledged_before(&self, ns: u64) -> impl Iterator<Item = &Mark> {
        self.sent.iter().filter(move |(_, sent)| sent.acknowledged_ns.is_some_and(|at| at < ns)).map(|(mark, _)| mark)
    }

    fn judge_with<'a>(&self, records: &[Mark], mut required: impl Iterator<Item = &'a Mark>) -> Result<(), String> {
        let mut last = BTreeMap::new();
        // A shard forgets a producer whose records have expired, and stores its retry again.
        for mark in records.iter().filter(|mark| !self.may_have_expired(mark)) {
            if let Some(before) = last.insert((mark.writer, mark.key), mark.serial).filter(|it| *it >= mark.serial) {
                return Err(format!("{mark:?} is doubled or out of order: it follows serial {before}"));
            }
        }
        let read = BTreeSet::from_iter(records);
        let lost = required.find(|mark| !read.contains(mark) && !self.may_be_gone(mark));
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

    /// Three acknowledged records at the offsets 0 to 2 of partition 3, sent at the times 100, 200 and 300.
    fn three_records() -> (Ledger, [Mark; 3]) {
        let marks = [1, 2, 3].map(|serial| Mark { writer: 1, key: 2, serial });
        let mut ledger = Ledger::default();
        for (offset, mark) in (0..).zip(marks) {
            let time = u64::from(mark.serial) * 100;
            ledger.send(mark, time, UnixMillis(time));
            ledger.settle(mark, Some(time + 1));
            ledger.place(3, offset, mark).unwrap();
        }
        (ledger, marks)
    }

    #[test]
    fn only_what_a_trim_or_the_retention_can_have_removed_may_be_missing() {
        let (mut trimmed, marks) = three_records();
        trimmed.approve_trim(UnixMillis(150));
        let (mut expired, _) = three_records();
        expired.note_clocks(0, Some(150));
        for mut ledger in [trimmed, expired] {
            assert_eq!(ledger.start_max(3), 1);
            assert!(ledger.judge(&marks[1..]).is_ok() && ledger.judge(&marks[2..]).is_err());
            assert!(ledger.pass_over(3, 0).is_ok() && ledger.pass_over(3, 1).is_err());
        }
    }

    #[test]
    fn a_trim_keeps_a_record_that_may_be_retried() {
        let (mut ledger, _) = three_records();
        ledger.send(Mark { writer: 4, key: 0, serial: 1 }, 250, UnixMillis(250));
        ledger.note_clocks(20, None);
        assert_eq!(ledger.approve_trim(UnixMillis(400)), UnixMillis(230));
    }

    #[test]
    fn a_copy_needs_what_was_acknowledged_before_its_backup() {
        let (ledger, marks) = three_records();
        assert!(ledger.judge_copy(&marks[..2], 250).is_ok() && ledger.judge_copy(&marks[..1], 250).is_err());
    }

    #[test]
    fn lost_doubled_reordered_and_moved_records_are_found() {
        let [first, second] = [0, 1].map(|serial| Mark { writer: 1, key: 2, serial });
        let mut ledger = Ledger::default();
        ledger.send(first, 0, UnixMillis(0));
        ledger.settle(first, Some(1));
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
