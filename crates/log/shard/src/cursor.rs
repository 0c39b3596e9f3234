//! The cursors of consumer groups in a shard: which member reads it for a group, and up to where all records are
//! done. Pure.
//!
//! ```text
//!   generation ── a seek begins a new one, in which the cursor starts anew
//!      └─ token ── each new owner gets a higher one; acknowledgements with a lower one are refused
//!            └─ done ── all records up to this place are done; never moves back
//! ```
//! Cursors are part of the shard's replicated state, and change by entries of its own log. So one log orders new
//! owners, acknowledgements, the seal and the trims. Beside the cursors, the shard keeps the [`counts`] of all its readers.
//!
//! Holds: applying a change twice has the effect of applying it once, and an older change has no effect after a newer
//! one. A snapshot contains the newest cursors, and the entries that follow it are applied again. Only a
//! [`Commit`] may go back, and there the last one in the log counts.

pub(crate) mod codec;
pub(crate) mod commits;
mod counts;
mod expired;
mod facts;
pub(crate) mod keeper;
pub(crate) mod lag;
mod log_bytes;

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_types::{Partition, ReaderCounts, SequenceNumber};

use commits::{Commits, CommitsSize};

/// Most bytes of the name of a member, and of a consumer group below feature level 5.
pub const NAME_BYTES_MAX: usize = 128;

/// Most bytes of the name of a consumer group. Its length is stored in one byte.
pub const GROUP_BYTES_MAX: usize = u8::MAX as usize;

/// Most bytes of the note of a cursor.
pub const NOTE_BYTES_MAX: usize = 16 * 1024;

/// Where a consumer group of Kafka stands in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The next offset that it reads, or one of Kafka's negative offsets in two's complement.
    pub offset: u64,
    /// Text of the application.
    pub metadata: String,
    /// The leader epoch that the client has named. It is only returned.
    pub leader_epoch: Option<u32>,
}

impl Commit {
    /// The next offset that the group reads. A negative offset means that it has no position, as after a deletion.
    pub(crate) fn position(&self) -> Option<u64> {
        (self.offset.cast_signed() >= 0).then_some(self.offset)
    }
}

/// Up to where all records are done: a record, and everything before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DonePosition {
    /// Index of the record's batch in the log.
    pub index: u64,
    /// The record in its batch, from 0.
    pub record: u32,
    /// The second in which the record arrived; part of its sequence number.
    pub arrived_secs: u64,
}

impl From<SequenceNumber> for DonePosition {
    fn from(number: SequenceNumber) -> DonePosition {
        DonePosition { index: number.raft_index(), record: number.record(), arrived_secs: number.record_secs() }
    }
}

/// What a shard knows of one consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The generation of the group to which everything else belongs.
    pub generation: u64,
    /// Rises with each owner.
    pub token: u64,
    /// The member that reads the shard, or was the last to do so.
    pub owner: String,
    /// Whether the owner has given the shard back.
    pub released: bool,
    /// `None` until the first record is done.
    pub done: Option<DonePosition>,
    /// Whether the shard is closed and all its records are done.
    pub finished: bool,
    /// What the owner is about to do, in its own words.
    pub note: Note,
}

/// What the owner of a cursor has written down for the next one, such as the object that it is writing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// The owner raises it with each new note, so that a request that arrives late cannot bring an older note back.
    pub number: u64,
    /// At most [`NOTE_BYTES_MAX`]; empty if there is nothing to tell.
    pub text: Bytes,
    /// The owner's id for the destination that received the last record that is done; 0 if unknown.
    pub destination: u64,
}

impl Cursor {
    /// Takes over a change. Returns whether it was accepted.
    fn accept(&mut self, change: &Cursor) -> bool {
        if change.generation != self.generation {
            let is_newer = change.generation > self.generation && change.token > self.token;
            if is_newer {
                *self = change.clone();
            }
            return is_newer;
        }
        if change.token < self.token {
            return false;
        }
        if change.token > self.token {
            (self.token, self.owner, self.released) = (change.token, change.owner.clone(), change.released);
        }
        self.released |= change.released;
        self.finished |= change.finished;
        self.done = self.done.max(change.done);
        if change.note.number > self.note.number {
            self.note = change.note.clone();
        }
        true
    }

    /// Whether a call with this generation and token comes from the present owner.
    pub fn is_held_by(&self, generation: u64, token: u64) -> bool {
        (self.generation, self.token) == (generation, token)
    }
}

/// One generation of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderKey {
    pub(crate) group: String,
    pub(crate) generation: u64,
}

/// A change of one group's cursor or counts, as the log contains it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CursorChange {
    /// The group's cursor is this one, or newer.
    Set {
        /// The group.
        group: String,
        /// The whole cursor.
        cursor: Cursor,
    },
    /// The group was deleted.
    Remove {
        /// The group.
        group: String,
        /// Its generation. A cursor of a later one belongs to a new group of the same name, and stays.
        generation: u64,
    },
    /// The counts of a reader are these, or higher.
    Count {
        /// The reader.
        reader: ReaderKey,
        /// Its totals in this shard.
        counts: ReaderCounts,
    },
    /// A group of Kafka stands here now, wherever it stood.
    Commit {
        /// The group.
        reader: ReaderKey,
        /// One of the shard.
        partition: Partition,
        /// Its position.
        commit: Commit,
    },
    /// The same for several partitions.
    Commits {
        /// The group.
        reader: ReaderKey,
        /// Its positions.
        commits: Vec<(Partition, Commit)>,
    },
    /// A reader was deleted or moved. Its commits go with its counts.
    DropCounts {
        /// The reader.
        reader: ReaderKey,
    },
}

/// The cursors of all groups that read a shard, by group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CursorTable {
    cursors: BTreeMap<String, Cursor>,
    counts: BTreeMap<ReaderKey, ReaderCounts>,
    commits: BTreeMap<ReaderKey, Commits>,
}

impl CursorTable {
    /// Applies a change. A refused one changes nothing.
    pub fn apply(&mut self, change: &CursorChange) {
        match change {
            CursorChange::Set { group, cursor } => match self.cursors.get_mut(group) {
                Some(current) => {
                    current.accept(cursor);
                }
                None => {
                    self.cursors.insert(group.clone(), cursor.clone());
                }
            },
            CursorChange::Remove { group, generation } => {
                if self.cursors.get(group).is_some_and(|cursor| cursor.generation <= *generation) {
                    self.cursors.remove(group);
                }
            }
            CursorChange::Count { reader, counts } => self.counts.entry(reader.clone()).or_default().merge(counts),
            CursorChange::Commit { reader, partition, commit } => {
                self.commits.entry(reader.clone()).or_default().insert(*partition, commit.clone());
            }
            CursorChange::Commits { reader, commits } => {
                let known = self.commits.entry(reader.clone()).or_default();
                known.is_packed = true;
                commits.iter().for_each(|(partition, commit)| known.insert(*partition, commit.clone()));
            }
            CursorChange::DropCounts { reader } => drop((self.counts.remove(reader), self.commits.remove(reader))),
        }
    }

    /// The cursor of a group.
    pub fn get(&self, group: &str) -> Option<&Cursor> {
        self.cursors.get(group)
    }

    /// All cursors by group.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Cursor)> {
        self.cursors.iter()
    }

    /// The counts of a reader.
    pub(crate) fn counts(&self, reader: &ReaderKey) -> Option<&ReaderCounts> {
        self.counts.get(reader)
    }

    /// The counts of all readers.
    pub(crate) fn all_counts(&self) -> impl Iterator<Item = (&ReaderKey, &ReaderCounts)> {
        self.counts.iter()
    }

    /// The readers that have counts or commits.
    pub(crate) fn readers(&self) -> impl Iterator<Item = &ReaderKey> {
        self.counts.keys().chain(self.commits.keys().filter(|reader| !self.counts.contains_key(*reader)))
    }

    /// The commits of a group of Kafka.
    pub(crate) fn commits(&self, reader: &ReaderKey) -> Option<&Commits> {
        self.commits.get(reader)
    }

    /// The commits of all groups of Kafka.
    pub(crate) fn all_commits(&self) -> impl Iterator<Item = (&ReaderKey, &Commits)> {
        self.commits.iter()
    }

    /// The size of the commits of some groups.
    pub(crate) fn commits_size(&self, is_counted: impl Fn(&ReaderKey) -> bool) -> CommitsSize {
        let counted = self.commits.iter().filter(|(reader, _)| is_counted(reader));
        counted.fold(CommitsSize::default(), |size, (_, commits)| size.plus(commits.size()))
    }

    /// Whether no group reads the shard.
    pub fn is_empty(&self) -> bool {
        self.cursors.is_empty() && self.counts.is_empty() && self.commits.is_empty()
    }
}

#[cfg(test)]
#[path = "cursor/cursor_test.rs"]
pub(crate) mod cursor_test;
