//! Compaction keeps the last value of each key, for readers, backups and the standby.
//!
//! | here | in the code |
//! |---|---|
//! | `Plan`, `AppendBase`, `Trim` | the steps of a round, in the crate `compaction`; `shard/src/state/bases.rs` trims as soon as it applies the closing batch |
//! | `Log::base`, `Log::records` | the crate `shard`: which base is complete, and what a partition read returns |
//! | `DeleteParent` | `compaction/src/release.rs`, `catalog/src/apply/ancestors.rs` |
//! | `BeginBackup`, `CopyShard` | `backup/src/create/shard_copy.rs` |
//! | `Load` | `shard/src/load/loading_log.rs` |
//!
//! The model follows one partition with two keys through a shard and its child. Logs contain only committed entries,
//! so a failover loses only the leader's plan. Each base batch contains one record. Readers, backups and the standby
//! do not influence the topic, so each is explored separately.

mod log;
mod observers;
mod topic;

use stateright::{Model, Property};

use crate::explore::Protocol;
use observers::{Backup, Reader, Standby};
use topic::Topic;

/// A bug that the model must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The log is trimmed to the cut of a base that has no closing batch yet.
    TrimBeforeClosing,
    /// A new leader continues a round with its first record instead of the next one.
    RoundRepeatsRecords,
    /// A tombstone is removed although it is the last record of its partition.
    LastRecordRemoved,
    /// The parent is deleted when the child has begun its first base.
    ParentDeletedEarly,
    /// Tombstones age from their arrival instead of from the closing of a base.
    TombstonesAgeByArrival,
    /// Tombstones age while readers can still receive older values from the parent.
    MarkWhileParentExists,
    /// A replica that has missed rounds serves a reader.
    StaleReplicaServes,
    /// A backup keeps the end that it chose before a trim.
    BackupKeepsStaleEnd,
    /// A backup continues without a parent that was deleted in the meantime.
    BackupSkipsParent,
    /// The standby trims its oldest entries by their age.
    StandbyTrimsByTime,
    /// The standby does not report that entries are missing until the next base is complete.
    StandbyIgnoresGap,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 11] = [
        Bug::TrimBeforeClosing,
        Bug::RoundRepeatsRecords,
        Bug::LastRecordRemoved,
        Bug::ParentDeletedEarly,
        Bug::TombstonesAgeByArrival,
        Bug::MarkWhileParentExists,
        Bug::StaleReplicaServes,
        Bug::BackupKeepsStaleEnd,
        Bug::BackupSkipsParent,
        Bug::StandbyTrimsByTime,
        Bug::StandbyIgnoresGap,
    ];
}

/// What reads the topic while it is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observer {
    /// A consumer that fetches one record at a time.
    Reader,
    /// A backup that copies one shard at a time.
    Backup,
    /// A standby that loads one entry at a time.
    Standby,
}

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Compactions {
    /// What reads the topic.
    pub observer: Observer,
    /// Number of records to write.
    pub writes: usize,
    /// Number of rounds. The child may always run its first round.
    pub rounds: usize,
    /// Whether all sequences of writes are explored, instead of only a value, its tombstone and another key.
    pub has_any_writes: bool,
    /// The planted bug.
    pub bug: Option<Bug>,
}

impl Compactions {
    /// The bounds that CI explores.
    pub fn short(observer: Observer) -> Compactions {
        Compactions { observer, writes: 3, rounds: 2, has_any_writes: false, bug: None }
    }

    /// The bounds that `make models` explores.
    pub fn long(observer: Observer) -> Compactions {
        Compactions { has_any_writes: true, ..Compactions::short(observer) }
    }

    /// The short model with a bug, and the observer that it affects.
    pub fn planted(bug: Bug) -> Compactions {
        let observer = match bug {
            Bug::BackupKeepsStaleEnd | Bug::BackupSkipsParent => Observer::Backup,
            Bug::StandbyTrimsByTime | Bug::StandbyIgnoresGap => Observer::Standby,
            _ => Observer::Reader,
        };
        Compactions { bug: Some(bug), ..Compactions::short(observer) }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

/// The topic and its observers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    topic: Topic,
    reader: Reader,
    backup: Backup,
    standby: Standby,
}

/// One step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A value of this key is acknowledged.
    Put(u8),
    /// A tombstone of this key is acknowledged.
    Delete(u8),
    /// The leader finds the survivors among this number of entries.
    Plan(u8),
    /// The next base batch is applied.
    AppendBase,
    /// The open shard is trimmed to this cut.
    Trim(u8),
    /// Another replica becomes the leader.
    Failover,
    /// `delete.retention.ms` has passed since the tombstone mark was set.
    MarkExpires,
    /// The shard is sealed, and its child opens.
    Split,
    /// The controller deletes the parent.
    DeleteParent,
    /// The reader receives its next record.
    Fetch,
    /// The reader receives its next record from a replica that has applied no round.
    FetchStale,
    /// The backup lists the shards and chooses their ends.
    BeginBackup,
    /// The backup copies its next shard.
    CopyShard,
    /// The standby loads the next entry that the source still has.
    Load,
    /// The standby's oldest entry reaches the age of the window.
    StandbyExpires,
}

impl Model for Compactions {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        state.topic.actions(self, actions);
        actions.push(match self.observer {
            Observer::Reader => Action::Fetch,
            Observer::Backup if state.backup == Backup::Idle => Action::BeginBackup,
            Observer::Backup => Action::CopyShard,
            Observer::Standby => Action::Load,
        });
        actions.extend(self.has(Bug::StaleReplicaServes).then_some(Action::FetchStale));
        actions.extend(self.has(Bug::StandbyTrimsByTime).then_some(Action::StandbyExpires));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let State { topic, reader, backup, standby } = &mut next;
        match action {
            Action::Put(key) => topic.write(self, key, false),
            Action::Delete(key) => topic.write(self, key, true),
            Action::Plan(cut) => topic.plan(self, cut),
            Action::AppendBase => topic.append_base(self),
            Action::Trim(cut) => topic.trim(cut),
            Action::Failover => topic.fail_over(),
            Action::MarkExpires => topic.expire_mark(),
            Action::Split => topic.split(),
            Action::DeleteParent => topic.delete_parent(),
            Action::Fetch => reader.fetch(&topic.served()),
            Action::FetchStale => reader.fetch(&topic.written()),
            Action::BeginBackup => *backup = Backup::begin(topic),
            Action::CopyShard => backup.copy_shard(self, topic),
            Action::Load => standby.load(self, topic),
            Action::StandbyExpires => standby.expire_oldest(),
        }
        if topic.mark != state.topic.mark {
            reader.on_mark_changed(topic.mark);
        }
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no trim passes the newest complete base", |_, it: &State| it.topic.trims_are_covered()),
            Property::always("each key has its last value", |_, it: &State| it.topic.has_last_values()),
            Property::always("offsets rise and keep their records", |_, it: &State| it.topic.offsets_are_stable()),
            Property::always("readers reach the end offset", |_, it: &State| it.topic.has_last_record()),
            Property::always("a timely reader misses no tombstone", |_, it: &State| it.reader.is_correct(&it.topic)),
            Property::always("a backup has every key", |_, it: &State| it.backup != Backup::Incomplete),
            Property::always("a standby is complete or reports loss", |_, it: &State| it.standby.is_correct(&it.topic)),
            Property::sometimes("a tombstone is removed", |_, it: &State| it.topic.has_removed_key()),
        ]
    }
}

impl Protocol for Compactions {
    fn is_finished(&self, state: &State) -> bool {
        let has_caught_up = match self.observer {
            Observer::Reader => state.reader.is_at_end(&state.topic),
            Observer::Backup => state.backup == Backup::Complete,
            Observer::Standby => state.standby.is_current(&state.topic),
        };
        has_caught_up && state.topic.is_finished(self)
    }

    fn is_fault(&self, action: &Action) -> bool {
        *action == Action::Failover
    }
}
