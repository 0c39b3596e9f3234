//! Decides, from the retained log and the replicas' verdicts, which entries are records. Pure.
//!
//! An entry that all replicas serve stays as it is. Any other append is judged in the order of the log:
//!
//! | the entry | becomes |
//! |---|---|
//! | is served by no replica, and breaks a rule of its producer's sequence against retained entries | rejected |
//! | has only batches that the shard also has in another entry | rejected: it was sent twice |
//! | was deleted by a trim, which a wrong replica may have ignored | rejected |
//! | has offsets and an arrival that fit between the entries that stay | a record in its place |
//! | does not fit, because the history has forked | rejected, and its records are appended again |
//!
//! A predecessor that is not retained is assumed to have been stored. That cannot be told from a batch that was rightly
//! rejected and never sent again, and a surplus record is better than a lost one. For this reason only the first repair of a
//! shard considers the entries that no replica serves.
//!
//! Holds: the entries that stay have rising offsets in each partition, and arrivals that never fall. The audit needs no key,
//! and takes memory only for the entries that are in dispute.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{BatchOffsets, Partition, ProducerId, UnixMillis};

use crate::agreement::Span;
use crate::command::{EntryFacts, ProducerTag, ShardCommand};
use crate::state::{ProducerWindows, SequenceCheck, Verdicts};
use crate::topic::ends::End;

/// Which replicas show an entry to their readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Served {
    All,
    Some,
    None,
}

impl Served {
    pub(super) fn by(is_data: impl Iterator<Item = bool> + Clone) -> Served {
        match is_data.clone().any(|is_data| is_data) {
            false => Served::None,
            true if is_data.into_iter().all(|is_data| is_data) => Served::All,
            true => Served::Some,
        }
    }
}

/// An entry in dispute whose records are kept, unless later entries repeat them all.
struct Candidate {
    facts: EntryFacts,
    fits: bool,
    /// Its batches that no other entry has. An append without a producer counts as one.
    own_batches: usize,
}

impl Candidate {
    fn stays(&self) -> bool {
        self.fits && self.own_batches > 0
    }
}

/// A quantity that must not fall along the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Axis {
    Arrival,
    Offset(Partition),
}

/// How far the entries so far reach on one axis.
#[derive(Default)]
struct Reach {
    undisputed: u64,
    /// The end and the number of each candidate that fitted when it was added, in rising order.
    candidates: Vec<(u64, usize)>,
}

/// An audit in progress.
pub(super) struct Audit {
    first_index: u64,
    considers_unserved: bool,
    is_sealed: bool,
    /// The windows of a replica that has accepted all candidates.
    producers: ProducerWindows,
    /// The batches of rejected entries. They are no predecessors, although they are retained.
    refused: BTreeSet<(ProducerId, u64)>,
    rejected: BTreeSet<u64>,
    candidates: Vec<Candidate>,
    /// The number of the candidate that has a batch, by producer, sequence and record count.
    by_batch: BTreeMap<(ProducerId, u64, u32), usize>,
    reaches: BTreeMap<Axis, Reach>,
    ends: BTreeMap<Partition, End>,
    last_undisputed: Option<EntryFacts>,
    deleted_through: u64,
    fences: BTreeMap<u64, u64>,
}

impl Audit {
    /// Begins at `first_index`. Of `producers`, only the batches before that index count.
    pub(super) fn new(first_index: u64, mut producers: ProducerWindows, considers_unserved: bool) -> Audit {
        producers.forget_from(first_index);
        Audit {
            first_index,
            considers_unserved,
            is_sealed: false,
            producers,
            refused: BTreeSet::new(),
            rejected: BTreeSet::new(),
            candidates: Vec::new(),
            by_batch: BTreeMap::new(),
            reaches: BTreeMap::new(),
            ends: BTreeMap::new(),
            last_undisputed: None,
            deleted_through: 0,
            fences: BTreeMap::new(),
        }
    }

    /// Takes the next command of the log.
    pub(super) fn add(&mut self, index: u64, command: &ShardCommand, offsets: BatchOffsets<'_>, served: Served) {
        match command {
            ShardCommand::Trim { last, .. } => self.deleted_through = self.deleted_through.max(last.index),
            _ if self.is_sealed => return,
            ShardCommand::Seal { .. } => self.is_sealed = true,
            ShardCommand::Base { .. } if served != Served::All => _ = self.rejected.insert(index),
            ShardCommand::KeyFence { epoch, .. } => {
                let last = self.candidates.last().map_or(0, |candidate| candidate.facts.index);
                self.fences.entry(*epoch).or_insert(last);
            }
            _ => {}
        }
        let Some((arrived, record_count)) = command.appended() else { return };
        let facts = EntryFacts { index, arrived, record_count };
        let batches = command.batches();
        match served {
            Served::All => self.add_undisputed(facts, &batches, offsets),
            Served::None if !self.may_have_been_acknowledged(&batches, offsets) => {
                self.rejected.insert(index);
                self.refused.extend(batches.iter().map(|(tag, _)| (tag.producer, tag.sequence)));
            }
            Served::Some | Served::None => self.add_candidate(facts, &batches, offsets),
        }
    }

    fn add_undisputed(&mut self, facts: EntryFacts, batches: &[(ProducerTag, u32)], offsets: BatchOffsets<'_>) {
        for (tag, record_count) in batches {
            if let Some(repeated) = self.by_batch.remove(&(tag.producer, tag.sequence, *record_count)) {
                self.candidates[repeated].own_batches -= 1;
            }
            // The producer has continued from here, whatever it had sent before.
            if self.producers.last_sequence(tag.producer) >= Some(tag.sequence) {
                self.producers.forget(tag.producer);
            }
            self.producers.remember(*tag, EntryFacts { record_count: *record_count, ..facts });
        }
        for (axis, start, end) in extents(facts, offsets) {
            self.make_room(axis, start).undisputed = end;
        }
        self.last_undisputed = Some(facts);
    }

    /// Only pipelined batches were wrongly rejected, and those of a topic whose leader had missed them.
    fn may_have_been_acknowledged(&self, batches: &[(ProducerTag, u32)], offsets: BatchOffsets<'_>) -> bool {
        let is_pipelined = batches.iter().any(|(tag, _)| tag.predecessor().is_some());
        self.considers_unserved
            && (is_pipelined || offsets.runs().next().is_some())
            && batches.iter().all(|(tag, _)| self.follows_its_producer(*tag))
    }

    fn follows_its_producer(&self, tag: ProducerTag) -> bool {
        let is_retained = self.producers.batches(tag.producer).any(|(_, facts)| facts.index >= self.first_index);
        let was_refused = tag.predecessor().is_some_and(|previous| self.refused.contains(&(tag.producer, previous)));
        let tag = if is_retained || was_refused { tag } else { tag.without_predecessor() };
        self.producers.check_sequence(tag) == SequenceCheck::Next
    }

    fn add_candidate(&mut self, facts: EntryFacts, batches: &[(ProducerTag, u32)], offsets: BatchOffsets<'_>) {
        let number = self.candidates.len();
        let mut own_batches = usize::from(batches.is_empty());
        for (tag, record_count) in batches {
            let first_with_batch = *self.by_batch.entry((tag.producer, tag.sequence, *record_count)).or_insert(number);
            own_batches += usize::from(first_with_batch == number);
            if self.producers.last_sequence(tag.producer) < Some(tag.sequence) {
                self.producers.remember(*tag, EntryFacts { record_count: *record_count, ..facts });
            }
        }
        let fits = own_batches > 0 && extents(facts, offsets).all(|(axis, start, _)| self.reached(axis) <= start);
        self.candidates.push(Candidate { facts, fits, own_batches });
        if !fits {
            return;
        }
        for (axis, _, end) in extents(facts, offsets) {
            self.reaches.entry(axis).or_default().candidates.push((end, number));
        }
        for run in offsets.runs() {
            self.ends.entry(run.partition).and_modify(|end| *end = end.max(End::of(run))).or_insert(End::of(run));
        }
    }

    /// Where the entries that stay end on an axis.
    fn reached(&mut self, axis: Axis) -> u64 {
        let reach = self.reaches.entry(axis).or_default();
        while reach.candidates.pop_if(|(_, number)| !self.candidates[*number].stays()).is_some() {}
        reach.candidates.last().map_or(0, |(end, _)| *end).max(reach.undisputed)
    }

    /// Displaces the candidates that reach beyond `start`.
    fn make_room(&mut self, axis: Axis, start: u64) -> &mut Reach {
        let reach = self.reaches.entry(axis).or_default();
        while let Some((_, number)) = reach.candidates.pop_if(|(end, _)| *end > start) {
            self.candidates[number].fits = false;
        }
        reach
    }

    /// The verdicts for a log that now begins at `first_index`. Records that arrived before `dropped_until` are deleted, and
    /// the shard's children begin at the offsets `continued`.
    pub(super) fn finish(
        mut self,
        first_index: u64,
        dropped_until: UnixMillis,
        continued: BTreeMap<Partition, u64>,
    ) -> Verdicts {
        for (partition, offset) in &continued {
            self.make_room(Axis::Offset(*partition), *offset);
        }
        let Audit { rejected, producers, ends, fences, last_undisputed: last, .. } = self;
        let mut verdicts = Verdicts { rejected, producers, ends, continued, fences, last, ..Verdicts::default() };
        for Candidate { facts, fits, own_batches } in self.candidates {
            let is_deleted = facts.index < first_index.max(self.deleted_through + 1) || facts.arrived < dropped_until;
            if is_deleted || own_batches == 0 {
                verdicts.rejected.insert(facts.index);
                continue;
            }
            verdicts.restored = Some(verdicts.restored.into_iter().fold(Span::of(facts), Span::joined));
            if fits {
                verdicts.last = verdicts.last.filter(|last| last.index > facts.index).or(Some(facts));
            } else {
                verdicts.rejected.insert(facts.index);
                verdicts.copies.push(facts.index);
                verdicts.moved_records += u64::from(facts.record_count);
            }
        }
        verdicts
    }
}

/// Where an entry begins and ends on each of its axes. Runs without records count, because searches rely on them.
fn extents(facts: EntryFacts, offsets: BatchOffsets<'_>) -> impl Iterator<Item = (Axis, u64, u64)> {
    let runs = offsets.runs().map(|run| (Axis::Offset(run.partition), run.first, run.end()));
    runs.chain([(Axis::Arrival, facts.arrived.0, facts.arrived.0)])
}

#[cfg(test)]
mod audit_test;
