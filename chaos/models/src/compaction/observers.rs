//! The slow reader, the backup and the standby.

use super::log::{Record, Stored, Table, below, table_of};
use super::topic::{CHILD, Mark, PARENT, Topic};
use super::{Bug, Compactions};

/// A consumer that builds a table from the start of the partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reader {
    next: u8,
    table: Table,
    began_before_mark: bool,
}

impl Reader {
    pub(super) fn fetch(&mut self, records: &[Record]) {
        if let Some(record) = records.iter().find(|record| record.offset >= self.next) {
            record.apply_to(&mut self.table);
            self.next = record.offset + 1;
        }
    }

    /// A reader that is older than an expired mark has exceeded `delete.retention.ms`, so a new reader replaces it.
    pub(super) fn on_mark_changed(&mut self, mark: Option<Mark>) {
        if !mark.is_some_and(|mark| mark.has_expired) {
            self.began_before_mark = mark.is_some() && self.next > 0;
        } else if self.began_before_mark {
            *self = Reader::default();
        }
    }

    pub(super) fn is_at_end(&self, topic: &Topic) -> bool {
        self.next > 0 && usize::from(self.next) == topic.written().len()
    }

    pub(super) fn is_correct(&self, topic: &Topic) -> bool {
        !self.is_at_end(topic) || self.table == table_of(&topic.written())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Backup {
    #[default]
    Idle,
    /// `entries` are those that were copied, or that the source had at the beginning if the shard is not copied yet.
    Copying { shard: usize, entries: [Stored; 2], expected: Table },
    /// A restore returns the table that the topic had when the backup began.
    Complete,
    /// The backup has reported success, but a restore returns another table.
    Incomplete,
}

impl Backup {
    pub(super) fn begin(topic: &Topic) -> Backup {
        let shard = if topic.is_parent_deleted { CHILD } else { PARENT };
        Backup::Copying { shard, entries: topic.stored(), expected: table_of(&topic.written()) }
    }

    pub(super) fn copy_shard(&mut self, model: &Compactions, topic: &Topic) {
        let Backup::Copying { shard, mut entries, expected } = *self else { return };
        let removed = entries[shard] & !topic.stored()[shard];
        entries[shard] &= !removed;
        let is_deleted = shard == PARENT && topic.is_parent_deleted;
        let is_ignored = model.has(if is_deleted { Bug::BackupSkipsParent } else { Bug::BackupKeepsStaleEnd });
        *self = if removed != 0 && !is_ignored {
            Backup::Idle
        } else if shard == PARENT && entries[CHILD] != 0 {
            Backup::Copying { shard: CHILD, entries, expected }
        } else if table_of(&topic.records(entries)) == expected {
            Backup::Complete
        } else {
            Backup::Incomplete
        };
    }
}

/// A standby, which may be promoted in any state. It misses the entries that the source trims between two backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Standby {
    stored: [Stored; 2],
    next: [u8; 2],
    /// The shard and the index at which the newest gap ends, until a complete base covers the gap.
    gap: Option<(usize, u8)>,
}

impl Standby {
    pub(super) fn load(&mut self, model: &Compactions, topic: &Topic) {
        let Some(shard) = self.lagging_shard(topic) else { return };
        if self.next[shard] < topic.horizons[shard] {
            self.next[shard] = topic.horizons[shard];
            self.gap = (!model.has(Bug::StandbyIgnoresGap)).then_some((shard, self.next[shard]));
            return;
        }
        self.stored[shard] |= 1 << self.next[shard];
        self.next[shard] += 1;
        if let Some(cut) = topic.logs[shard].base(self.stored[shard]) {
            self.stored[..shard].fill(0);
            self.stored[shard] &= !below(cut);
            self.gap = self.gap.filter(|gap| *gap > (shard, cut));
        }
    }

    pub(super) fn expire_oldest(&mut self) {
        if let Some(stored) = self.stored.iter_mut().find(|stored| **stored != 0) {
            *stored &= *stored - 1;
        }
    }

    fn lagging_shard(&self, topic: &Topic) -> Option<usize> {
        [PARENT, CHILD].into_iter().find(|shard| self.next[*shard] < topic.logs[*shard].end())
    }

    pub(super) fn is_current(&self, topic: &Topic) -> bool {
        self.gap.is_none() && self.lagging_shard(topic).is_none()
    }

    /// Unless it reports a gap, the standby has the table that the source had at the same position.
    pub(super) fn is_correct(&self, topic: &Topic) -> bool {
        let untrimmed = self.next.map(below);
        self.gap.is_some()
            || self.stored == untrimmed
            || table_of(&topic.records(self.stored)) == table_of(&topic.records(untrimmed))
    }
}
