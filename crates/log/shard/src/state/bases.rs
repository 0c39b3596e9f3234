//! The bases of a shard of a compacted topic, and how a base batch changes them. Pure.
//!
//! ```text
//!   before  │ a B1 a B1 C1 a a a │cut  a a B2 a B2
//!   after           trimmed      │     a a B2 a B2 C2      a: records   B: base batch   C: closing batch
//! ```
//! Holds: once a shard has a base batch, only a closing batch moves its horizon, and only to the cut of a base whose batches
//! were all applied. A cut follows all batches of earlier rounds, so the log after the horizon rebuilds the bases, and a
//! snapshot needs only the cut.
//!
//! A round may remove batches that are seconds old, so the shard keeps remembering their producers.

use std::sync::Arc;

use thalweg_types::limits::BASE_BATCHES_MAX;
use thalweg_types::{BaseClosing, BaseCut, BasePositions, BaseSummary, UnixMillis};

use super::{ApplyOutcome, ReplicatedState};
use crate::command::EntryFacts;
use crate::topic::ends::End;

/// The memory of a partition's position and bounds.
const PARTITION_BYTES: usize = 96;

/// The batches with records that one round has written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base {
    /// The end of the log entries that it replaces.
    pub cut: BaseCut,
    /// The log index of each batch, by its number.
    pub indexes: Vec<u64>,
    /// The positions after the last batch.
    pub positions: BasePositions,
    /// The stored size of its batches.
    pub bytes: u64,
    /// How many of its records are tombstones.
    pub tombstones: u64,
    /// The earliest arrival of its records.
    pub oldest: Option<UnixMillis>,
}

/// A complete base. It includes the surviving records of the shard's ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedBase {
    /// Its batches.
    pub base: Base,
    /// The log index of its closing batch.
    pub closing_index: u64,
    /// The content of that batch.
    pub closing: BaseClosing,
}

/// The compaction state of a shard. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bases {
    /// The base that serves reads.
    pub current: Option<Arc<ClosedBase>>,
    /// The base of a round that is not closed.
    pub growing: Option<Arc<Base>>,
    /// The cut up to which the log is trimmed. A replica that starts from a snapshot has it before it has `current`.
    pub(crate) cut: Option<BaseCut>,
}

impl Base {
    /// The number of its records.
    pub fn records(&self) -> u64 {
        self.positions.values().fold(0, |sum, position| sum.saturating_add(position.records))
    }

    fn is_continued_by(&self, batch: &BaseSummary) -> bool {
        let end = |partition| self.positions.get(partition).map_or(0, |position| position.end);
        self.cut == batch.cut
            && self.indexes.len() == batch.number as usize
            && (self.indexes.len() < BASE_BATCHES_MAX || batch.closing.is_some())
            && batch.positions.iter().all(|(partition, position)| end(partition) <= position.end)
    }
}

impl Bases {
    /// The stored size of both bases.
    pub fn bytes(&self) -> u64 {
        self.both().map(|base| base.bytes).sum()
    }

    fn both(&self) -> impl Iterator<Item = &Base> {
        self.current.iter().map(|closed| &closed.base).chain(self.growing.as_deref())
    }

    /// Whether the shard has ever accepted a base batch.
    pub(crate) fn is_used(&self) -> bool {
        self.cut.is_some() || self.growing.is_some()
    }

    /// The log index of the newest base batch; 0 if there is none.
    pub(crate) fn last_index(&self) -> u64 {
        let growing = self.growing.as_ref().and_then(|base| base.indexes.last().copied());
        growing.or(self.current.as_ref().map(|closed| closed.closing_index)).unwrap_or(0)
    }

    /// Whether the entry at `index` belongs to one of the two bases.
    pub(crate) fn contains(&self, index: u64) -> bool {
        self.skip(index) > index || self.current.as_ref().is_some_and(|closed| closed.closing_index == index)
    }

    /// The first log index from `index` on that does not contain records of a base.
    pub(crate) fn skip(&self, index: u64) -> u64 {
        self.both().fold(index, |index, base| {
            let later = &base.indexes[base.indexes.partition_point(|at| *at < index)..];
            index + later.iter().zip(0..).take_while(|(at, distance)| **at - index == *distance).count() as u64
        })
    }

    /// An estimate of their memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.both().map(|base| size_of_val(&base.indexes[..]) + base.positions.len() * PARTITION_BYTES).sum()
    }
}

/// The newest ordinary batch up to a cut.
pub(crate) fn last_batch(cut: BaseCut) -> Option<EntryFacts> {
    let facts = EntryFacts { index: cut.batch_index, arrived: cut.arrived, record_count: cut.batch_records };
    (facts.index > 0).then_some(facts)
}

impl ReplicatedState {
    /// The compaction state.
    pub fn bases(&self) -> &Bases {
        &self.bases
    }

    /// Whether this replica has started from a snapshot, and has yet to apply the base that replaces the trimmed entries.
    /// If a recovery from a lost majority seals such a replica, the base never arrives, and the shard serves what it has.
    pub(crate) fn awaits_base(&self) -> bool {
        self.bases.cut.is_some() && self.bases.current.is_none() && self.sealed.is_none()
    }

    /// Applies a committed base batch that has `bytes` as it is stored.
    pub fn apply_base(&mut self, index: u64, batch: BaseSummary, bytes: u64) -> ApplyOutcome {
        if self.sealed.is_some() {
            return ApplyOutcome::Closed;
        }
        let is_next = match batch.number {
            0 => self.is_ahead() || (self.may_cut_at(batch.cut.index) && batch.cut.index < index),
            _ => self.bases.growing.as_ref().is_some_and(|base| base.is_continued_by(&batch)),
        };
        if !is_next || self.rejected_entries.contains(&index) {
            if !self.is_ahead() {
                self.rejected_entries.insert(index);
            }
            return ApplyOutcome::Superseded;
        }
        let continued = self.bases.growing.take().filter(|_| batch.number > 0);
        let mut base = continued.map_or_else(|| Base { cut: batch.cut, ..Base::default() }, Arc::unwrap_or_clone);
        base.bytes += bytes;
        match batch.closing {
            Some(closing) => self.checked(|state| state.close(ClosedBase { base, closing_index: index, closing })),
            None => {
                base.indexes.push(index);
                base.positions.extend(batch.positions);
                base.tombstones += u64::from(batch.tombstones);
                base.oldest = base.oldest.into_iter().chain(batch.oldest).min();
                self.bases.growing = Some(Arc::new(base));
            }
        }
        ApplyOutcome::Done
    }

    /// Whether a new round may have its cut at this index.
    pub(crate) fn may_cut_at(&self, index: u64) -> bool {
        // A loaded log begins with an empty trim just before its first batch. The cut of its source may be earlier.
        let trimmed = self.trim.filter(|trim| trim.record_count > 0).map_or(1, |trim| trim.index);
        let compacted = self.bases.cut.map_or(0, |cut| cut.index).max(self.bases.last_index());
        self.tiered.is_none() && index >= trimmed.max(compacted).max(self.agreement.abandoned_base_end)
    }

    fn close(&mut self, closed: ClosedBase) {
        let cut = closed.base.cut;
        if self.is_ahead() {
            self.bases = Bases { current: Some(Arc::new(closed)), growing: None, ..self.bases };
            return;
        }
        for (&partition, bounds) in &closed.closing.bounds {
            self.partitions
                .raise_to(partition, End { offset: bounds.end.max(bounds.start), latest_ms: bounds.latest_ms });
            if bounds.start > 0 {
                self.start_offsets.raise(partition, bounds.start);
            }
        }
        if let Some(trimmed) = last_batch(cut) {
            // A standby may have missed that batch.
            self.last = self.last.filter(|last| last.index > trimmed.index).or(Some(trimmed));
            self.queues.trim(closed.closing_index, trimmed, self.last);
        }
        self.rejected_entries = self.rejected_entries.split_off(&(cut.index + 1));
        self.bases = Bases { current: Some(Arc::new(closed)), growing: None, cut: Some(cut) };
    }
}

#[cfg(test)]
mod bases_test;
