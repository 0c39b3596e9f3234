//! The shards of the partition, and the rounds of the open shard's leader.

use super::log::{Entry, Log, Record, Stored, below, table_of};
use super::{Action, Bug, Compactions};

pub(super) const PARENT: usize = 0;
pub(super) const CHILD: usize = 1;

/// The shortest sequence of writes in which a tombstone can be removed.
const WRITES: [Action; 3] = [Action::Put(0), Action::Delete(0), Action::Put(1)];

/// The tombstones below the offset `until` may be removed once the mark has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Mark {
    until: u8,
    pub(super) has_expired: bool,
}

/// What only the leader knows of a round.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Round {
    cut: u8,
    /// The survivors that are not appended yet, the newest first.
    pending: Vec<Record>,
    removes_tombstones: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Topic {
    pub(super) logs: [Log; 2],
    pub(super) horizons: [u8; 2],
    pub(super) open: usize,
    pub(super) is_parent_deleted: bool,
    pub(super) mark: Option<Mark>,
    round: Option<Round>,
}

impl Topic {
    pub(super) fn actions(&self, model: &Compactions, actions: &mut Vec<Action>) {
        match self.written().len() {
            count if count == model.writes => {}
            1.. if model.has_any_writes => actions.extend(WRITES.into_iter().chain([Action::Delete(1)])),
            count => actions.push(WRITES[count % WRITES.len()]),
        }
        let base = self.base(self.open);
        let growing = self.logs[self.open].growing().map(|(cut, _)| cut);
        match growing {
            _ if self.round.is_some() => actions.extend([Action::AppendBase, Action::Failover]),
            Some(cut) => actions.push(Action::Plan(cut)),
            None => actions.extend(self.next_cut(model).map(Action::Plan)),
        }
        let trim = growing.filter(|_| model.has(Bug::TrimBeforeClosing)).or(base);
        actions.extend(trim.filter(|cut| *cut > self.horizons[self.open]).map(Action::Trim));
        actions.extend(self.mark.filter(|mark| !mark.has_expired).map(|_| Action::MarkExpires));
        if self.open == PARENT && self.logs[PARENT].end() > 0 {
            actions.push(Action::Split);
        }
        if self.has_parent() && (base.is_some() || (growing.is_some() && model.has(Bug::ParentDeletedEarly))) {
            actions.push(Action::DeleteParent);
        }
    }

    /// A round begins at the end of the log. The writes before its first batch stand for the window.
    fn next_cut(&self, model: &Compactions) -> Option<u8> {
        let rounds = self.entries().filter(|entry| matches!(entry, Entry::Base { closes: true, .. })).count();
        let end = self.logs[self.open].end();
        // A child needs a base even if it receives no records, or its parent could never be deleted.
        let must_absorb_parent = self.has_parent() && self.base(CHILD).is_none();
        (must_absorb_parent || (end > 0 && rounds < model.rounds)).then_some(end)
    }

    pub(super) fn write(&mut self, model: &Compactions, key: u8, is_tombstone: bool) {
        let offset = self.written().len() as u8;
        self.logs[self.open].0.push(Entry::Data(Record { offset, key, is_tombstone }));
        if is_tombstone && model.has(Bug::TombstonesAgeByArrival) {
            self.mark.get_or_insert(Mark { until: offset + 1, has_expired: false });
        }
    }

    pub(super) fn plan(&mut self, model: &Compactions, cut: u8) {
        let mut stored = self.stored();
        stored[self.open] &= below(cut);
        let records = self.records(stored);
        let expired = self.mark.filter(|mark| mark.has_expired);
        let appended = self.logs[self.open].growing().filter(|_| !model.has(Bug::RoundRepeatsRecords));
        let is_pending = |record: &Record| {
            let is_newest = records.iter().rfind(|other| other.key == record.key) == Some(record);
            let is_last = records.last() == Some(record) && !model.has(Bug::LastRecordRemoved);
            let has_expired = record.is_tombstone && expired.is_some_and(|mark| record.offset < mark.until);
            is_newest && (is_last || !has_expired) && appended.is_none_or(|(_, last)| record.offset > last.offset)
        };
        let pending = records.iter().rev().copied().filter(is_pending).collect();
        self.round = Some(Round { cut, pending, removes_tombstones: expired.is_some() });
    }

    pub(super) fn append_base(&mut self, model: &Compactions) {
        let Some(mut round) = self.round.take() else { return };
        let record = round.pending.pop();
        let closes = round.pending.is_empty();
        self.logs[self.open].0.push(Entry::Base { cut: round.cut, record, closes });
        if !closes {
            self.round = Some(round);
            return;
        }
        if round.removes_tombstones {
            self.mark = None;
        }
        if self.mark.is_none() && (!self.has_parent() || model.has(Bug::MarkWhileParentExists)) {
            self.mark = record.map(|last| Mark { until: last.offset + 1, has_expired: false });
        }
    }

    pub(super) fn trim(&mut self, cut: u8) {
        self.horizons[self.open] = cut;
    }

    pub(super) fn fail_over(&mut self) {
        self.round = None;
    }

    pub(super) fn expire_mark(&mut self) {
        self.mark = self.mark.map(|mark| Mark { has_expired: true, ..mark });
    }

    pub(super) fn split(&mut self) {
        self.open = CHILD;
        self.round = None;
        self.mark = None;
    }

    pub(super) fn delete_parent(&mut self) {
        self.is_parent_deleted = true;
        self.horizons[PARENT] = self.logs[PARENT].end();
    }

    fn has_parent(&self) -> bool {
        self.open == CHILD && !self.is_parent_deleted
    }

    fn base(&self, shard: usize) -> Option<u8> {
        self.logs[shard].base(self.stored()[shard])
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.logs[PARENT].0.iter().chain(&self.logs[CHILD].0)
    }

    /// The entries of each shard that are not trimmed.
    pub(super) fn stored(&self) -> [Stored; 2] {
        let of = |shard: usize| below(self.logs[shard].end()) & !below(self.horizons[shard]);
        [of(PARENT), of(CHILD)]
    }

    /// All acknowledged records.
    pub(super) fn written(&self) -> Vec<Record> {
        self.entries().filter_map(|entry| if let Entry::Data(record) = entry { Some(*record) } else { None }).collect()
    }

    /// The partition, as a cluster with these entries would return it.
    pub(super) fn records(&self, stored: [Stored; 2]) -> Vec<Record> {
        self.logs[CHILD].records(stored[CHILD], self.logs[PARENT].records(stored[PARENT], Vec::new()))
    }

    /// The partition as consumers receive it. The parent serves its own offsets for as long as it exists.
    pub(super) fn served(&self) -> Vec<Record> {
        let stored = self.stored();
        let mut records = self.logs[PARENT].records(stored[PARENT], Vec::new());
        let inherited = records.last().map_or(0, |last| last.offset + 1);
        let of_child = self.logs[CHILD].records(stored[CHILD], Vec::new());
        records.extend(of_child.into_iter().filter(|record| record.offset >= inherited));
        records
    }

    pub(super) fn trims_are_covered(&self) -> bool {
        self.horizons[self.open] <= self.base(self.open).unwrap_or(0)
    }

    pub(super) fn has_last_values(&self) -> bool {
        table_of(&self.served()) == table_of(&self.written())
    }

    pub(super) fn offsets_are_stable(&self) -> bool {
        let served = self.served();
        let written = self.written();
        served.is_sorted_by(|a, b| a.offset < b.offset) && served.iter().all(|record| written.contains(record))
    }

    pub(super) fn has_last_record(&self) -> bool {
        self.served().last() == self.written().last()
    }

    pub(super) fn has_removed_key(&self) -> bool {
        let served = self.served();
        self.written().iter().any(|record| served.iter().all(|kept| kept.key != record.key))
    }

    pub(super) fn is_finished(&self, model: &Compactions) -> bool {
        self.is_parent_deleted && self.base(CHILD) == Some(self.horizons[CHILD]) && self.written().len() == model.writes
    }
}
