//! One round: copies the surviving records up to a cut into a new base, in as many passes as the key map requires.
//!
//! ```text
//!   │ copied │ keys enter the map │ only keys in the map are updated │ cut
//!            positions            limits (the map is full)
//! ```
//! A pass reads to the cut, copies the survivors below the limits, and the next pass starts there. Usually all uncompacted keys
//! fit into the map. One pass is then enough for a base of any size, because a base has each key only once.
//!
//! Holds: a record is judged only after all uncompacted records up to the cut were compared with its key. Records are
//! identified by offset, so the pages may differ between two reads, and any leader can continue from the positions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use thalweg_types::limits::BASE_BATCHES_MAX;
use thalweg_types::{BaseBuilder, BatchError, Partition, TopicBatch, TopicRecord};
use tokio::time::Instant;

use crate::error::CompactionError;
use crate::key_map::{KeyHash, KeyMap};
use crate::pace::Pace;
use crate::superseded::Superseded;
use crate::survival::{Offsets, Survival};

/// Small batches delay other writes least. They grow after each so many, because a base has a maximum number of batches.
const BATCHES_PER_SIZE: usize = BASE_BATCHES_MAX / 16;
/// A pause discards the key map, so a pass copies for at least this multiple of the time that the map took.
const COPYING_PER_MAPPING: u32 = 4;

/// The records up to a cut: the current base, and then the uncompacted ones. Offsets rise within each partition.
pub(crate) trait RoundLog {
    /// A position between two pages.
    type Cursor: Clone;

    /// The position of the first uncompacted record, if `cursor` is in the base.
    fn after_base(&self, cursor: &Self::Cursor) -> Option<Self::Cursor>;

    /// Reads a page, which may be empty, and advances the cursor. `None` at the cut.
    async fn read(&self, cursor: &mut Self::Cursor) -> Result<Option<Page>, CompactionError>;

    /// Appends the next batch of the new base.
    async fn append(&self, batch: Bytes) -> Result<(), CompactionError>;
}

/// Consecutive batches.
pub(crate) struct Page {
    pub(crate) batches: Vec<TopicBatch>,
    /// The offsets that belong to the page, if the batches may contain other records too.
    pub(crate) only: Option<BTreeMap<Partition, Range<u64>>>,
}

impl Page {
    /// Whether the offsets of each partition rise.
    pub(crate) fn is_ordered(&self) -> bool {
        let mut last = BTreeMap::new();
        self.records().all(|record| last.insert(record.partition, record.offset) < Some(record.offset))
    }

    fn records(&self) -> Box<dyn Iterator<Item = TopicRecord<'_>> + Send + '_> {
        let all = self.batches.iter().flat_map(|batch| batch.records());
        let Some(only) = &self.only else { return Box::new(all) };
        Box::new(all.filter(|record| only.get(&record.partition).is_some_and(|range| range.contains(&record.offset))))
    }
}

/// What a round may use until it pauses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    pub(crate) keys: usize,
    pub(crate) superseded_bytes: usize,
    pub(crate) batch_bytes: usize,
    pub(crate) time: Duration,
    pub(crate) salt: u64,
}

/// The progress of a round. It must be discarded after an error.
pub(crate) struct Round<C> {
    pub(crate) survival: Survival,
    /// The number of appended batches.
    pub(crate) batches: usize,
    pub(crate) removed_records: u64,
    pub(crate) superseded: Superseded,
    /// The records below these offsets were judged by an earlier attempt.
    resumed_at: Offsets,
    /// The records below these offsets are judged.
    positions: Offsets,
    /// All records before it are judged.
    cursor: C,
    /// Whether the uncompacted keys are known to exceed the map.
    needs_passes: bool,
}

/// The newest offsets of the keys of all records from the positions to the limits.
struct Mapped {
    keys: KeyMap,
    /// `None` for the cut.
    limits: Option<Offsets>,
}

impl<C: Clone> Round<C> {
    /// A round whose base already has `batches`, which end at `positions`. `cursor` is the start of the log.
    pub(crate) fn new(survival: Survival, cursor: C, batches: usize, positions: Offsets) -> Round<C> {
        Round {
            survival,
            batches,
            removed_records: 0,
            superseded: Superseded::default(),
            resumed_at: positions.clone(),
            positions,
            cursor,
            needs_passes: false,
        }
    }

    /// Works for about the allowed time. Returns whether all survivors are appended.
    pub(crate) async fn advance<L: RoundLog<Cursor = C>>(
        &mut self,
        log: &L,
        builder: BaseBuilder,
        allowance: Allowance,
    ) -> Result<bool, CompactionError> {
        let deadline = Instant::now() + allowance.time;
        let mut passes = Passes { round: self, log, builder, allowance, pace: Pace::new() };
        loop {
            let began = Instant::now();
            let mapped = passes.map().await?;
            let copy_until = deadline.max(Instant::now() + began.elapsed() * COPYING_PER_MAPPING);
            let is_complete = passes.copy(mapped, copy_until).await?;
            let Round { superseded, positions, .. } = &mut *passes.round;
            superseded.forget_below(|partition| positions.get(partition));
            if is_complete || Instant::now() >= deadline {
                passes.flush().await?;
                return Ok(is_complete);
            }
        }
    }

    /// Whether a record has to be appended now.
    fn judge(&mut self, record: &TopicRecord<'_>, is_in_base: bool, keys: &KeyMap, salt: u64) -> bool {
        let is_retained = self.survival.retain(record);
        let key = KeyHash::of(salt, record.partition, record.record);
        let is_tombstone = key.is_some() && record.record.attributes.marks().is_tombstone;
        if self.positions.is_past(record) {
            if is_tombstone && self.resumed_at.is_past(record) {
                self.survival.note_tombstone(record, is_in_base);
            }
            return false;
        }
        self.positions.raise(record.partition, record.offset + 1);
        let is_superseded = self.superseded.contains(record.partition, record.offset)
            || key.and_then(|key| keys.newest(key)) > Some(record.offset);
        if !is_retained || is_superseded || (is_tombstone && is_in_base && self.survival.is_obsolete(record)) {
            self.removed_records += 1;
            return false;
        }
        if is_tombstone {
            self.survival.note_tombstone(record, is_in_base);
        }
        true
    }
}

/// A round while it works.
struct Passes<'a, L: RoundLog> {
    round: &'a mut Round<L::Cursor>,
    log: &'a L,
    builder: BaseBuilder,
    allowance: Allowance,
    pace: Pace,
}

impl<L: RoundLog> Passes<'_, L> {
    async fn map(&mut self) -> Result<Mapped, CompactionError> {
        if let Some(uncompacted) = self.log.after_base(&self.round.cursor).filter(|_| !self.round.needs_passes) {
            let mapped = self.map_from(uncompacted).await?;
            if mapped.limits.is_none() {
                return Ok(mapped);
            }
            self.round.needs_passes = true;
        }
        self.map_from(self.round.cursor.clone()).await
    }

    async fn map_from(&mut self, mut cursor: L::Cursor) -> Result<Mapped, CompactionError> {
        let mut keys = KeyMap::new(self.allowance.keys);
        let mut limits = self.round.positions.clone();
        let mut is_full = false;
        while let Some(page) = self.log.read(&mut cursor).await? {
            for record in page.records() {
                if self.pace.count_record() {
                    self.pace.rest().await;
                }
                let TopicRecord { partition, offset, .. } = record;
                let Round { superseded, positions, .. } = &mut *self.round;
                if !positions.is_past(&record)
                    && !superseded.contains(partition, offset)
                    && let Some(key) = KeyHash::of(self.allowance.salt, partition, record.record)
                {
                    if is_full
                        && let Some(older) = keys.newest(key)
                        && (limits.get(partition)..offset).contains(&older)
                    {
                        superseded.insert(partition, older, self.allowance.superseded_bytes);
                    }
                    is_full |= !keys.insert(key, offset);
                }
                if !is_full {
                    limits.raise(partition, offset + 1);
                }
            }
            if is_full {
                cursor = self.log.after_base(&cursor).unwrap_or(cursor);
            }
            self.pace.rest().await;
        }
        Ok(Mapped { keys, limits: is_full.then_some(limits) })
    }

    /// Returns whether it has reached the cut.
    async fn copy(&mut self, mapped: Mapped, deadline: Instant) -> Result<bool, CompactionError> {
        loop {
            let mut next = self.round.cursor.clone();
            let is_in_base = self.log.after_base(&next).is_some();
            let Some(page) = self.log.read(&mut next).await? else { return Ok(true) };
            for record in page.records() {
                if self.pace.count_record() {
                    self.pace.rest().await;
                }
                if mapped.limits.as_ref().is_some_and(|limits| !limits.is_past(&record)) {
                    return Ok(false);
                }
                if self.round.judge(&record, is_in_base, &mapped.keys, self.allowance.salt) {
                    self.push(record).await?;
                }
            }
            self.round.cursor = next;
            self.pace.rest().await;
            if Instant::now() >= deadline {
                return Ok(false);
            }
        }
    }

    async fn push(&mut self, record: TopicRecord<'_>) -> Result<(), CompactionError> {
        match self.builder.push(record) {
            Err(BatchError::Full { .. }) => {
                self.flush().await?;
                self.builder.push(record)?;
            }
            pushed => pushed?,
        }
        if self.builder.byte_count() >= self.allowance.batch_bytes * (1 + self.round.batches / BATCHES_PER_SIZE) {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), CompactionError> {
        let Some(batch) = self.builder.take() else { return Ok(()) };
        if self.round.batches >= BASE_BATCHES_MAX {
            return Err(CompactionError::TooLarge);
        }
        self.log.append(batch).await?;
        self.round.batches += 1;
        self.pace.rest_after_append().await;
        Ok(())
    }
}

#[cfg(test)]
mod round_test;
