//! The state on which the replicas of a shard agree, and how an entry changes it. Pure: no clock, no I/O.
//!
//! ```text
//! log   ░░░░░░░░░░░░│a a m a a t a│S│a a
//!             trim ─┘       last ─┘ └─ sealed: appends after it are rejected
//! ```
//! The records are not part of this state, they stay in the log. The state tells a reader which entries
//! contain data ([`ReplicatedState::is_data`]), and tells a leader whether a batch is a retry ([`ProducerWindows`]).
//!
//! Holds: [`ReplicatedState::apply`] is total and deterministic. It has the final decision about duplicates. A
//! leader checks a batch before it proposes it, but an append that does not follow its producer's sequence
//! is rejected even if the leader let it through.
//!
//! The same log gives the same state, wherever a replica starts: a snapshot is the sender's whole state, and its receiver
//! judges no entry that the sender had applied. [`inherited`] has that rule, and [`legacy_snapshot`] what clusters below
//! feature level 7 exchange instead. Only a [`reconcile`] replaces the state in another way.

mod bases;
mod codec;
mod digest;
mod early_trim;
mod expiry;
mod inherited;
mod invariants;
mod key_fences;
mod legacy_snapshot;
mod outcome;
mod producers;
mod reconcile;
mod tiered;
mod window;

use std::collections::BTreeSet;

use thalweg_types::{BatchFormat, BatchOffsets, UnixMillis};

use crate::agreement::Agreement;
use crate::command::{EntryFacts, MergedBatches, ProducerTag, ShardCommand};
use crate::cursor::CursorTable;
use crate::queue::QueueTable;
use crate::queue::state::LogEnds;
use crate::topic::ends::PartitionEnds;
use crate::topic::starts::StartOffsets;

pub(crate) use bases::last_batch;
pub use bases::{Base, Bases, ClosedBase};
pub use codec::StateCodecError;
pub(crate) use digest::STANDING_PART;
use expiry::Expired;
use inherited::Inherited;
pub(crate) use key_fences::KeyFences;
pub use outcome::ApplyOutcome;
pub use producers::{PRODUCERS_MAX, ProducerWindows, SequenceCheck, WINDOW_BATCHES};
pub(crate) use reconcile::Verdicts;
use tiered::Hiding;
pub use tiered::{Extent, TierChange, Tiered};

/// The end of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardSeal {
    /// The entry that sealed it.
    pub index: u64,
    /// The reshard that asked for it.
    pub reshard: u64,
    /// When, by the leader's clock.
    pub at: UnixMillis,
}

/// The producer batches that the records of an entry belong to.
#[derive(Clone, Copy)]
enum Tags<'c> {
    Untagged,
    One(ProducerTag),
    Merged(&'c MergedBatches),
}

/// The replicated state of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicatedState {
    trim: Option<EntryFacts>,
    last: Option<EntryFacts>,
    sealed: Option<ShardSeal>,
    rejected_entries: BTreeSet<u64>,
    producers: ProducerWindows,
    expired: Expired,
    placement: u64,
    cursors: CursorTable,
    queues: QueueTable,
    tiered: Option<Tiered>,
    hiding: Option<Hiding>,
    generation: u32,
    /// After a [`legacy_snapshot`]: the index up to which `producers` includes the appends, while that is ahead of `last`.
    producers_until: Option<u64>,
    partitions: PartitionEnds,
    start_offsets: StartOffsets,
    first_extended: Option<u64>,
    has_large_headers: bool,
    bases: Bases,
    key_fences: KeyFences,
    agreement: Agreement,
    /// Set while the state is ahead of the log.
    inherited: Option<Box<Inherited>>,
}

impl ReplicatedState {
    /// The state of a log that begins after `trimmed`.
    pub fn trimmed_at(trimmed: EntryFacts) -> ReplicatedState {
        ReplicatedState { trim: Some(trimmed), last: Some(trimmed), ..ReplicatedState::default() }
    }

    /// Applies one committed entry and returns its outcome.
    pub fn apply(&mut self, index: u64, command: &ShardCommand) -> ApplyOutcome {
        self.apply_counted(index, command, BatchOffsets::default())
    }

    /// As [`apply`](Self::apply), with the offsets that the batch of an append has.
    pub fn apply_counted(&mut self, index: u64, command: &ShardCommand, offsets: BatchOffsets<'_>) -> ApplyOutcome {
        self.checked(|state| state.apply_command(index, command, offsets))
    }

    /// Makes a change, and checks the [`invariants`] if debug assertions are on.
    fn checked<T>(&mut self, change: impl FnOnce(&mut ReplicatedState) -> T) -> T {
        let before = cfg!(debug_assertions).then(|| self.extent());
        let result = change(self);
        if let Some(before) = before {
            invariants::assert_follows(before, self.extent());
        }
        result
    }

    fn apply_command(&mut self, index: u64, command: &ShardCommand, offsets: BatchOffsets<'_>) -> ApplyOutcome {
        if self.is_ahead() {
            return self.follow(index, command);
        }
        match command {
            ShardCommand::Append { arrived, record_count, tag } => {
                let facts = EntryFacts { index, arrived: *arrived, record_count: *record_count };
                self.append(facts, tag.map_or(Tags::Untagged, Tags::One), offsets)
            }
            ShardCommand::AppendMerged { arrived, batches } => {
                let facts = EntryFacts { index, arrived: *arrived, record_count: batches.record_count() };
                self.append(facts, Tags::Merged(batches), offsets)
            }
            ShardCommand::AppendCalls { arrived, record_count, producer, sequence, calls: _ } => {
                let facts = EntryFacts { index, arrived: *arrived, record_count: *record_count };
                self.append(facts, Tags::One(ProducerTag::consecutive(*producer, *sequence)), offsets)
            }
            // They have no effect without their bodies: see `apply_base` and `adopt`.
            ShardCommand::Base { .. } | ShardCommand::Reconcile { .. } => ApplyOutcome::NotUnderstood,
            ShardCommand::Agreement { change, .. } => {
                self.agreement.apply(change, self.extent().before_local().is_some());
                ApplyOutcome::Done
            }
            // The tables and the calls are kept beside this state.
            ShardCommand::Tables { .. } | ShardCommand::Attempts { .. } => ApplyOutcome::Done,
            ShardCommand::Seal { reshard, at } => {
                self.sealed.get_or_insert(ShardSeal { index, reshard: *reshard, at: *at });
                ApplyOutcome::Done
            }
            ShardCommand::Trim { .. } | ShardCommand::Tier { .. } if self.bases.is_used() => ApplyOutcome::Superseded,
            ShardCommand::Trim { last, .. } => self.trim_to(index, *last),
            ShardCommand::DeleteRecords { starts, .. } => {
                for (partition, offset) in starts.iter() {
                    self.start_offsets.raise(partition, offset);
                    self.partitions.raise(partition, offset);
                }
                ApplyOutcome::Done
            }
            ShardCommand::Tier { change, .. } => {
                self.tier(index, *change).map_or(ApplyOutcome::Superseded, |()| ApplyOutcome::Done)
            }
            ShardCommand::Place { placement, .. } => self.place(*placement),
            ShardCommand::ExpireProducers { through, .. } => {
                self.expire_producers(index.min(*through));
                ApplyOutcome::Done
            }
            ShardCommand::KeyFence { epoch, .. } => {
                self.key_fences.add(*epoch, self.last_stored_index());
                ApplyOutcome::Done
            }
            ShardCommand::Cursors { changes, .. } => {
                changes.iter().for_each(|change| self.cursors.apply(change));
                ApplyOutcome::Done
            }
            ShardCommand::Queues { change, at } => {
                let log = LogEnds { trim: self.trim(), last: self.last };
                match self.queues.apply(index, change, *at, log) {
                    true => ApplyOutcome::Done,
                    false => ApplyOutcome::Superseded,
                }
            }
        }
    }

    fn append(&mut self, facts: EntryFacts, tags: Tags<'_>, offsets: BatchOffsets<'_>) -> ApplyOutcome {
        if self.sealed.is_some() {
            return ApplyOutcome::Closed;
        }
        let tags = if self.producers_until.is_none() { tags } else { Tags::Untagged };
        let outcome = match self.outcome_of_append(facts, tags) {
            ApplyOutcome::Done if !self.partitions.is_followed_by(facts.index, offsets) => ApplyOutcome::Stale,
            outcome => outcome,
        };
        if outcome != ApplyOutcome::Done {
            self.rejected_entries.insert(facts.index);
            return outcome;
        }
        match tags {
            Tags::Untagged => {}
            Tags::One(tag) => self.producers.remember(tag, facts),
            Tags::Merged(batches) => {
                for batch in batches.as_slice() {
                    self.producers.remember(batch.tag(), EntryFacts { record_count: batch.record_count, ..facts });
                }
            }
        }
        self.last = Some(facts);
        self.producers_until.take_if(|until| *until <= facts.index);
        self.queues.append(facts);
        self.partitions.add(facts.index, offsets);
        ApplyOutcome::Done
    }

    fn outcome_of_append(&self, facts: EntryFacts, tags: Tags<'_>) -> ApplyOutcome {
        let stale = self.last.is_some_and(|last| facts.arrived < last.arrived);
        if stale || self.rejected_entries.contains(&facts.index) {
            return ApplyOutcome::Stale;
        }
        match tags {
            Tags::Untagged => ApplyOutcome::Done,
            Tags::One(tag) => ApplyOutcome::of(self.check_sequence(tag)),
            Tags::Merged(batches) if self.producers.are_all_new(batches) => ApplyOutcome::Done,
            Tags::Merged(_) => ApplyOutcome::Superseded,
        }
    }

    fn trim_to(&mut self, index: u64, last: EntryFacts) -> ApplyOutcome {
        let within = self.last.is_some_and(|newest| last.index <= newest.index);
        if within && !self.is_before_hiding(index) {
            self.move_horizon(index, last);
            if let Some(hiding) = &mut self.hiding {
                hiding.deleted = hiding.deleted.filter(|deleted| deleted.index >= last.index).or(Some(last));
            }
        }
        ApplyOutcome::Done
    }

    /// Moves the horizon behind the batch `last`, unless it is there already.
    fn move_horizon(&mut self, index: u64, last: EntryFacts) {
        if self.trim.is_none_or(|trim| trim.index < last.index) {
            self.trim = Some(last);
            self.rejected_entries = self.rejected_entries.split_off(&(last.index + 1));
            self.producers.forget_through(last.index);
            self.queues.trim(index, last, self.last);
        }
    }

    fn place(&mut self, placement: u64) -> ApplyOutcome {
        if placement < self.placement {
            return ApplyOutcome::Superseded;
        }
        self.placement = placement;
        ApplyOutcome::Done
    }

    /// Whether an append entry at `index` holds data: not rejected, not past the seal.
    pub fn is_data(&self, index: u64) -> bool {
        let before_the_end = self.sealed.is_none_or(|sealed| index < sealed.index);
        before_the_end && !self.rejected_entries.contains(&index)
    }

    /// The producers' recent batches.
    pub fn producers(&self) -> &ProducerWindows {
        &self.producers
    }

    /// The newest batch, trimmed or not.
    pub fn last(&self) -> Option<EntryFacts> {
        self.last
    }

    /// The newest batch that was trimmed or compacted.
    pub fn trim(&self) -> Option<EntryFacts> {
        self.trim.into_iter().chain(self.bases.cut.and_then(last_batch)).max_by_key(|facts| facts.index)
    }

    /// The index of the newest batch, including base batches; 0 if there has been none.
    pub(crate) fn last_stored_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index).max(self.bases.last_index())
    }

    /// The time until which batches of producers may have been forgotten.
    pub(crate) fn producers_forgotten_until(&self) -> Option<UnixMillis> {
        let dropped = self.last.filter(|_| !self.expired.fingerprints.is_empty()).map(|last| last.arrived);
        self.producers.evicted_until().max(dropped).max(self.trim.map(|trim| trim.arrived))
    }

    /// The first index that may be read.
    pub fn horizon(&self) -> u64 {
        self.extent().horizon()
    }

    /// Where the records are.
    pub fn extent(&self) -> Extent {
        let cut = self.bases.cut.map(|cut| EntryFacts { index: cut.index, arrived: cut.arrived, record_count: 0 });
        let trim = self.trim.into_iter().chain(cut).max_by_key(|facts| facts.index);
        Extent {
            trim,
            deleted: self.hiding.map_or(trim, |hiding| hiding.deleted),
            generation: self.generation,
            tiered: self.tiered,
            last: self.last,
            is_sealed: self.sealed.is_some(),
        }
    }

    /// Whether nothing is left to read, apart from a base.
    pub fn is_empty(&self) -> bool {
        self.last.is_none_or(|last| last.index < self.horizon())
    }

    /// The shard's end, once it is applied.
    pub fn sealed(&self) -> Option<ShardSeal> {
        self.sealed
    }

    /// The newest placement by which a leader has begun to change the voters; 0 if there is none.
    pub fn placement(&self) -> u64 {
        self.placement
    }

    /// The cursors of the consumer groups that read the shard.
    pub fn cursors(&self) -> &CursorTable {
        &self.cursors
    }

    /// The queues that read the shard.
    pub fn queues(&self) -> &QueueTable {
        &self.queues
    }

    /// The index of the first batch that had headers or offsets, trimmed or not.
    pub(crate) fn first_extended(&self) -> Option<u64> {
        self.first_extended
    }

    /// Whether a batch had large headers, trimmed or not.
    pub(crate) fn has_large_headers(&self) -> bool {
        self.has_large_headers
    }

    pub(crate) fn note_extended(&mut self, index: u64, format: BatchFormat) {
        self.first_extended.get_or_insert(index);
        self.has_large_headers |= format == BatchFormat::LargeHeaders;
    }

    pub(crate) fn partitions(&self) -> &PartitionEnds {
        &self.partitions
    }

    /// The offsets below which the records of partitions were deleted.
    pub fn start_offsets(&self) -> &StartOffsets {
        &self.start_offsets
    }

    /// What the shard knows about the agreement of its replicas.
    pub(crate) fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// The newest rejected entry up to an index.
    pub(crate) fn last_rejected(&self, through: u64) -> Option<u64> {
        self.rejected_entries.range(..=through).next_back().copied()
    }
}

#[cfg(test)]
mod state_test;
