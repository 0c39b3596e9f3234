//! Builds one state from those of several replicas, for a `Reconcile` command. Pure.
//!
//! | part | comes from |
//! |---|---|
//! | which entries are records, the producers | the [audit](crate::agreement), if any replica has rejected an entry |
//! | trim point, tiering, bases | the replica whose log begins last, because removed entries cannot return |
//! | ends and starts of partitions | the highest of all replicas, so that no offset is used twice |
//! | everything else | the trusted replica |
//!
//! Holds: the start of the log moves back on no replica, not even on one that the leader could not ask. The
//! caller must therefore check first whether a replica [may lose records](ReplicatedState::may_lose_records_to).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use thalweg_types::Partition;

use super::{ProducerWindows, ReplicatedState};
use crate::agreement::{Agreement, Gap, Span, Standing};
use crate::command::EntryFacts;
use crate::queue::state::LogEnds;
use crate::topic::ends::End;

/// The results of an audit of the retained log.
#[derive(Debug, Default)]
pub(crate) struct Verdicts {
    /// The entries that readers do not see.
    pub(crate) rejected: BTreeSet<u64>,
    /// Those of them whose records are appended again.
    pub(crate) copies: Vec<u64>,
    /// The records that are kept although a replica hides them.
    pub(crate) restored: Option<Span>,
    /// How many of those are in `copies`.
    pub(crate) moved_records: u64,
    /// The newest batch that readers see.
    pub(crate) last: Option<EntryFacts>,
    pub(crate) producers: ProducerWindows,
    /// The ends that restored batches give to their partitions.
    pub(crate) ends: BTreeMap<Partition, End>,
    /// The offsets at which the children of a closed shard begin.
    pub(crate) continued: BTreeMap<Partition, u64>,
    /// For each key epoch, the last batch before its fence.
    pub(crate) fences: BTreeMap<u64, u64>,
}

impl ReplicatedState {
    /// The state with which all replicas continue after the entry at `index`. `self` is the trusted one.
    pub(crate) fn reconciled<'s>(
        mut self,
        index: u64,
        others: impl Iterator<Item = &'s ReplicatedState>,
        verdicts: Option<Verdicts>,
    ) -> ReplicatedState {
        for other in others {
            self.last = self.last.into_iter().chain(other.last).max_by_key(|last| last.index);
            self.adopt_later_start(index, other);
            self.partitions.raise_all(&other.partitions);
            other.start_offsets.iter().for_each(|(partition, offset)| self.start_offsets.raise(partition, offset));
        }
        if let Some(verdicts) = verdicts {
            self.take_verdicts(verdicts);
        }
        self.rejected_entries = self.rejected_entries.split_off(&self.extent().local_first());
        self.producers_until = None;
        let log = LogEnds { trim: self.trim(), last: self.last };
        self.queues.realign(index, log, |batch| !self.rejected_entries.contains(&batch));
        self.agreement = Agreement { standing: Standing::Sound, dispute: None, ..self.agreement };
        self
    }

    fn take_verdicts(&mut self, verdicts: Verdicts) {
        // A round may have been built from a log with gaps, so compaction begins again.
        if verdicts.restored.is_some() && self.bases.growing.is_some() {
            self.agreement.abandoned_base_end = self.bases.last_index();
            self.bases.growing = None;
        }
        self.rejected_entries = verdicts.rejected;
        self.rejected_entries.retain(|index| !self.bases.contains(*index));
        self.last = self.last_before_log().into_iter().chain(verdicts.last).max_by_key(|last| last.index);
        self.producers = verdicts.producers;
        verdicts.ends.into_iter().for_each(|(partition, end)| self.partitions.raise_to(partition, end));
        self.partitions.end_before(&verdicts.continued);
        self.key_fences.raise(&verdicts.fences);
        self.agreement.copies.extend(verdicts.copies);
    }

    /// Takes over the trims and cuts that another replica has applied and this one has not.
    fn adopt_later_start(&mut self, index: u64, other: &ReplicatedState) {
        let (own, others) = (self.extent(), other.extent());
        if others.local_first() > own.local_first() {
            self.trim = other.trim;
            self.tiered = other.tiered;
            self.hiding = other.hiding;
            self.bases = other.bases.clone();
        }
        self.generation = self.generation.max(other.generation);
        let deleted = own.deleted.into_iter().chain(others.deleted).max_by_key(|deleted| deleted.index);
        if let Some(deleted) = deleted.filter(|_| !self.bases.is_used()) {
            self.trim_to(index, deleted);
        }
    }

    /// The entries that this replica has in its log, and another one has moved to object storage.
    fn tiered_only_by(&self, other: &ReplicatedState) -> Range<u64> {
        let others = other.extent();
        let first = self.extent().local_first().max(others.kept_first());
        first..others.local_first().max(first)
    }

    /// Whether this replica may serve records that it would lose with the other one's start of the log. The other one's
    /// objects have only what it served itself.
    pub(crate) fn may_lose_records_to(&self, other: &ReplicatedState) -> bool {
        let tiered = self.tiered_only_by(other);
        !tiered.is_empty() && self.last.is_some_and(|last| last.index >= tiered.start)
    }

    /// The batches that this replica hides and another one has tiered. No audit can read them, so each counts as one record,
    /// and the times are bounds.
    pub(crate) fn hidden_in_tiers_of(&self, other: &ReplicatedState) -> Option<Span> {
        let mut hidden = self.rejected_entries.range(self.tiered_only_by(other));
        Some(Span {
            records: hidden.clone().count() as u64,
            first_index: *hidden.next()?,
            first_arrived: self.last_before_log().map(|before| before.arrived).unwrap_or_default(),
            last_arrived: other.extent().before_local()?.arrived,
        })
    }

    /// Applies the `Reconcile` command at `index`. Returns whether readers see other entries than before.
    pub(crate) fn adopt(&mut self, index: u64, reconciled: ReplicatedState) -> bool {
        let own = std::mem::replace(self, reconciled);
        self.adopt_later_start(index, &own);
        let first = self.extent().local_first();
        !own.rejected_entries.range(first..).eq(self.rejected_entries.range(first..))
    }

    /// Reports restored records to the operator.
    pub(crate) fn report(&mut self, gap: Gap) {
        self.agreement.gap = Some(gap.after(self.agreement.gap.take()));
    }

    /// The state of a log that begins at feature level 7, and so needs no repair.
    pub(crate) fn sound(mut self) -> ReplicatedState {
        self.agreement.standing = Standing::Sound;
        self
    }
}
