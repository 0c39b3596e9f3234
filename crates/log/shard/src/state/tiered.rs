//! How much of a shard's log has left the disks for object storage, and how an entry changes that. Pure.
//!
//! ```text
//!   expired ····┤░░░░░░░░ tiered ░░░░░░░░┤═══════ local ═══════┤
//!            horizon                local_first               last
//! ```
//! Holds: a cut is applied only if its object begins where the local log does, or earlier. So objects cover every index from
//! the horizon to the first local one, whichever leaders have written them.

use std::ops::Range;

use crate::command::EntryFacts;

/// What a shard has tiered in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiered {
    /// The newest batch that has left the log.
    pub last: EntryFacts,
    /// The records of all objects.
    pub records: u64,
    /// The bytes of all objects.
    pub bytes: u64,
    /// The bytes of those whose records have all expired.
    pub expired_bytes: u64,
}

/// What a leader has found in object storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierChange {
    /// An object is durable there, so that its batches may leave the log.
    Cut {
        /// The log index at which the object begins.
        from: u64,
        /// Its last batch.
        last: EntryFacts,
        /// Its records.
        records: u64,
        /// Its size.
        bytes: u64,
    },
    /// The objects before the one with the horizon have this size together.
    Expire {
        /// See [`Tiered::expired_bytes`].
        bytes: u64,
    },
}

/// Where the records of a shard are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The newest batch that has expired.
    pub trim: Option<EntryFacts>,
    /// Set once a batch has been tiered.
    pub tiered: Option<Tiered>,
    /// The newest batch.
    pub last: Option<EntryFacts>,
    /// Whether no batch follows.
    pub is_sealed: bool,
}

impl Extent {
    /// The first index that may be read. Index 0 holds the group's first members, never a command.
    pub fn horizon(&self) -> u64 {
        self.trim.map_or(1, |trim| trim.index + 1)
    }

    /// The newest batch that is not in the log any more, because it has expired or is tiered.
    pub fn before_local(&self) -> Option<EntryFacts> {
        self.trim.into_iter().chain(self.tiered.map(|tiered| tiered.last)).max_by_key(|facts| facts.index)
    }

    /// The first index of the log.
    pub fn local_first(&self) -> u64 {
        self.before_local().map_or(1, |before| before.index + 1)
    }

    /// The indexes that are read from objects.
    pub fn cold(&self) -> Range<u64> {
        self.horizon()..self.local_first()
    }

    /// The index after the last tiered batch; 0 if there has been none.
    pub fn tiered_next(&self) -> u64 {
        self.tiered.map_or(0, |tiered| tiered.last.index + 1)
    }

    /// The size of the objects that have readable records.
    pub fn tiered_bytes(&self) -> u64 {
        let readable = self.tiered.filter(|_| !self.cold().is_empty());
        readable.map_or(0, |tiered| tiered.bytes - tiered.expired_bytes)
    }

    /// What is tiered after a change; `None` if the change was decided for another state.
    pub(super) fn tiered_after(&self, change: TierChange) -> Option<Tiered> {
        match change {
            TierChange::Cut { from, last, records, bytes } => {
                let follows = (self.tiered_next()..=self.local_first()).contains(&from);
                let within = (self.local_first()..=self.last?.index).contains(&last.index);
                let before = self.tiered.unwrap_or(Tiered { last, records: 0, bytes: 0, expired_bytes: 0 });
                (follows && within).then_some(Tiered {
                    last,
                    records: before.records.saturating_add(records),
                    bytes: before.bytes.saturating_add(bytes),
                    expired_bytes: if self.cold().is_empty() { before.bytes } else { before.expired_bytes },
                })
            }
            TierChange::Expire { bytes } => {
                let tiered = self.tiered.filter(|tiered| (tiered.expired_bytes..=tiered.bytes).contains(&bytes))?;
                Some(Tiered { expired_bytes: bytes, ..tiered })
            }
        }
    }
}
