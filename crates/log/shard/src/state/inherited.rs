//! How a replica starts from a snapshot. Pure.
//!
//! ```text
//!   sender     ░░░░░░░░│a a x a m a t│ applied
//!   receiver   snapshot│a a x a      ┆
//!                       └─ followed ─┘└─ judged as on every replica
//! ```
//! A snapshot stands for the log up to the trim point, but contains the sender's whole state. Until the receiver's log
//! reaches the sender's applied entry, its state is *ahead*. It then only *follows* the entries: it moves the end of the log,
//! the seal and the bases, because readers must not be told of entries that have yet to arrive.
//!
//! A recovery from a lost majority may continue a log that ends before that entry. The first entry of a later term reveals
//! this, and the replica then *rewinds*: it forgets what its state says about the entries that were lost.
//!
//! Holds: no replica judges an entry whose verdict it has inherited. At the sender's applied entry, the receiver has exactly
//! the sender's state, whatever the commands in between are.

use thalweg_raft::EntryId;

use super::{ApplyOutcome, Bases, ReplicatedState, ShardSeal};
use crate::agreement::Standing;
use crate::command::{EntryFacts, ShardCommand};
use crate::queue::state::LogEnds;

/// The sender's applied entry, and its values there of the fields that the receiver moves while it follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Inherited {
    pub(super) through: EntryId,
    pub(super) last: Option<EntryFacts>,
    pub(super) sealed: Option<ShardSeal>,
    pub(super) bases: Bases,
}

impl ReplicatedState {
    /// The snapshot of a replica that has applied this entry.
    pub fn snapshot(&self, applied: EntryId) -> ReplicatedState {
        let own = || Inherited { through: applied, last: self.last, sealed: self.sealed, bases: self.bases.clone() };
        let inherited = self.inherited.clone().unwrap_or_else(|| Box::new(own()));
        ReplicatedState { inherited: Some(inherited), ..self.at_log_start() }
    }

    /// The state with the end of the log, the seal and the bases of a replica that has no entry yet.
    pub(super) fn at_log_start(&self) -> ReplicatedState {
        let bases = Bases { cut: self.bases.cut, ..Bases::default() };
        ReplicatedState { last: self.last_before_log(), sealed: None, bases, ..self.clone() }
    }

    /// The newest batch before the first entry of the log.
    pub(super) fn last_before_log(&self) -> Option<EntryFacts> {
        if self.bases.cut.is_some() { self.trim() } else { self.extent().before_local() }
    }

    /// Whether the state includes entries that this replica has yet to apply.
    pub fn is_ahead(&self) -> bool {
        self.inherited.is_some()
    }

    /// The index of the last entry that the state includes, while it is ahead.
    pub(crate) fn inherited_through(&self) -> Option<u64> {
        self.inherited.as_ref().map(|inherited| inherited.through.index)
    }

    /// Whether the state proves that the cluster has reached feature level 7, whatever this node's catalog says.
    pub(crate) fn needs_whole_snapshots(&self) -> bool {
        self.is_ahead() || self.agreement != Default::default()
    }

    pub(super) fn follow(&mut self, index: u64, command: &ShardCommand) -> ApplyOutcome {
        if let ShardCommand::Seal { reshard, at } = *command {
            self.sealed.get_or_insert(ShardSeal { index, reshard, at });
        }
        if let Some((arrived, record_count)) = command.appended().filter(|_| self.is_data(index)) {
            self.last = Some(EntryFacts { index, arrived, record_count });
        }
        ApplyOutcome::Done
    }

    /// Notes that an entry of any kind is applied. Returns whether the state has just ceased to be ahead.
    pub fn pass(&mut self, entry: EntryId) -> bool {
        let is_over = |through: EntryId| entry.index >= through.index || entry.term > through.term;
        let Some(inherited) = self.inherited.take_if(|inherited| is_over(inherited.through)) else { return false };
        if entry == inherited.through {
            self.last = inherited.last;
            self.sealed = inherited.sealed;
            self.bases = inherited.bases;
        } else {
            self.rewind(entry.index);
        }
        true
    }

    /// Forgets the lost entries, which had the indexes from `index` on. The positions of readers and the offsets that were
    /// given out stay, so that neither is used again.
    fn rewind(&mut self, index: u64) {
        self.rejected_entries.split_off(&index);
        self.producers.forget_from(index);
        self.producers_until = None;
        self.expired.through = self.expired.through.min(index);
        self.partitions.rewind(index);
        self.key_fences.rewind(self.last_stored_index());
        if let Some(hiding) = &mut self.hiding {
            hiding.index = hiding.index.min(index);
        }
        self.queues.realign(index, LogEnds { trim: self.trim(), last: self.last }, |batch| batch < index);
        self.agreement.copies.retain(|copied| *copied < index);
        if self.agreement.standing == Standing::Sound {
            self.agreement.standing = Standing::Rewound;
        }
    }
}

#[cfg(test)]
mod inherited_test;
