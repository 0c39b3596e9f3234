//! How much of a shard's log has left the disks for object storage, and how an entry changes that. Pure.
//!
//! ```text
//!   deleted ····┤▒▒▒▒ hidden ▒▒▒▒┤░░░░░░ tiered ░░░░░░┤═══════ local ═══════┤
//!          kept_first         horizon            local_first               last
//! ```
//! After a retention was lowered, tiered records are only *hidden* for a while, and can be *recalled*.
//!
//! Holds: a cut is applied only if its object begins where the local log does, or earlier. So objects cover every index from
//! the first kept one to the first local one, whichever leaders have written them. Once a shard has applied the generation
//! of a new location, it accepts no cut for an object at an earlier one.

use std::ops::Range;

use super::ReplicatedState;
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

/// Separates hidden records from deleted ones. A shard has it from the first time that it hides records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hiding {
    /// The newest entry that hid or recalled records. These entries move the horizon in both directions, so a replica that
    /// starts from a snapshot must not apply them, or the trims before them, a second time.
    pub(super) index: u64,
    /// The newest batch that is deleted permanently.
    pub(super) deleted: Option<EntryFacts>,
}

/// A change of the tiered records of a shard.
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
        /// The generation of the location that has it.
        generation: u32,
    },
    /// The objects have moved to another location.
    Relocate {
        /// The generation of that location.
        generation: u32,
    },
    /// Moves the horizon forward like a trim, but keeps the records in their objects.
    Hide {
        /// The last batch that is hidden. It must be tiered.
        last: EntryFacts,
    },
    /// Moves the horizon back over hidden records.
    Recall {
        /// The last batch that stays hidden, if any.
        last: Option<EntryFacts>,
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
    /// The newest batch that has expired. In a compacted shard it is the cut, as a batch without records.
    pub trim: Option<EntryFacts>,
    /// The newest batch that has expired permanently. Those after it, up to `trim`, are hidden.
    pub deleted: Option<EntryFacts>,
    /// The generation of the newest location that the shard knows.
    pub generation: u32,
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

    /// The first index that may be read now or after a recall. It only rises, so objects below it may be deleted.
    pub fn kept_first(&self) -> u64 {
        self.deleted.map_or(1, |deleted| deleted.index + 1)
    }

    /// The newest hidden batch, if records are hidden.
    pub fn last_hidden(&self) -> Option<EntryFacts> {
        self.trim.filter(|_| self.kept_first() < self.horizon())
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

    /// What is tiered after a cut; `None` if the cut was decided for another state.
    fn after_cut(&self, from: u64, last: EntryFacts, records: u64, bytes: u64) -> Option<Tiered> {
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
}

impl ReplicatedState {
    /// Applies the change in the entry at `index`. Returns `None` if it was decided for another state.
    pub(super) fn tier(&mut self, index: u64, change: TierChange) -> Option<()> {
        let extent = self.extent();
        match change {
            TierChange::Cut { generation, .. } if generation < self.generation => return None,
            TierChange::Cut { from, last, records, bytes, generation } => {
                self.tiered = Some(extent.after_cut(from, last, records, bytes)?);
                self.rejected_entries = self.rejected_entries.split_off(&(last.index + 1));
                self.generation = generation;
            }
            TierChange::Relocate { generation } => self.generation = self.generation.max(generation),
            _ if self.is_before_hiding(index) => return None,
            TierChange::Expire { bytes } => {
                let tiered = self.tiered.filter(|tiered| (tiered.expired_bytes..=tiered.bytes).contains(&bytes))?;
                self.tiered = Some(Tiered { expired_bytes: bytes, ..tiered });
            }
            TierChange::Hide { last } => {
                self.hiding = Some(Hiding { index, deleted: extent.deleted });
                (last.index < extent.tiered_next()).then(|| self.move_horizon(index, last))?;
            }
            TierChange::Recall { last } => {
                self.hiding = Some(Hiding { index, deleted: extent.deleted });
                let hidden = extent.last_hidden()?;
                let last = last.filter(|last| last.index >= extent.kept_first()).or(extent.deleted);
                last.is_none_or(|last| last.index < hidden.index).then(|| self.trim = last)?;
                // The leader counts the expired bytes again.
                self.tiered = self.tiered.map(|tiered| Tiered { expired_bytes: 0, ..tiered });
            }
        }
        Some(())
    }

    /// Whether the horizon already reflects the entry at `index`. See [`Hiding::index`].
    pub(super) fn is_before_hiding(&self, index: u64) -> bool {
        self.hiding.is_some_and(|hiding| index <= hiding.index)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::command::ShardCommand;

    /// The command that a leader with an outdated or current view might write at `index`.
    fn command(
        state: &ReplicatedState,
        batches: &[EntryFacts],
        index: u64,
        kind: u8,
        at: prop::sample::Index,
    ) -> ShardCommand {
        let now = UnixMillis(index);
        let tier = |change| ShardCommand::Tier { change, at: now };
        let Some(last) = (!batches.is_empty() && kind < 7).then(|| *at.get(batches)) else {
            return ShardCommand::Append { arrived: now, record_count: 1, tag: None };
        };
        let generation = at.index(3) as u32;
        match kind {
            0 => ShardCommand::Trim { last, at: now },
            1 | 2 => {
                tier(TierChange::Cut { from: state.extent().local_first(), last, records: 1, bytes: 9, generation })
            }
            3 | 4 => tier(TierChange::Hide { last }),
            5 => tier(TierChange::Recall { last: (generation > 0).then_some(last) }),
            _ => tier(TierChange::Relocate { generation }),
        }
    }

    proptest! {
        #[test]
        fn only_tiered_records_are_recalled_and_a_snapshot_leads_to_the_same_state(
            steps in prop::collection::vec((0..12_u8, any::<prop::sample::Index>()), 0..60),
        ) {
            let mut state = ReplicatedState::default();
            let mut batches = Vec::new();
            let mut log = Vec::new();
            for (index, (kind, at)) in (1..).zip(steps) {
                let command = command(&state, &batches, index, kind, at);
                let before = state.extent();
                state.apply(index, &command);
                let after = state.extent();
                batches.extend(after.last.filter(|last| last.index == index));
                prop_assert!(before.kept_first() <= after.kept_first() && after.kept_first() <= after.horizon());
                prop_assert!(before.local_first() <= after.local_first());
                prop_assert!(after.last_hidden().is_none_or(|hidden| hidden.index < after.tiered_next()));
                if let ShardCommand::Tier { change: TierChange::Cut { generation, .. }, .. } = command {
                    prop_assert!(generation >= before.generation || after == before, "the object is at the old location");
                }
                log.push((index, command, state.clone()));
                let mut copy = ReplicatedState::decode(&state.as_of_trim().encode()).unwrap();
                for (index, command, applied) in log.iter().filter(|(index, ..)| *index >= after.local_first()) {
                    copy.apply(*index, command);
                    if applied.extent().local_first() < after.local_first() {
                        let mut follower = applied.clone();
                        follower.trim_early(state.as_of_trim());
                        prop_assert_eq!(&follower, &copy, "after an early trim");
                    }
                }
                prop_assert_eq!(&copy, &state);
            }
        }
    }
}
