//! Reads and searches the base of a compacted shard, which has the surviving records below the offsets at its cut.
//!
//! The summary of each base batch has the positions that the partitions have reached, so a binary search over the batches
//! finds an offset or a time.
//!
//! Holds: a partition receives its survivors in order and without omissions, and then continues at the cut. A bookmark is
//! used only with the base that it was made for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::compression::uncompressed_len;
use thalweg_types::{
    BaseBuilder, BasePosition, BasePositions, BaseSummary, Partition, TopicBatch, TopicRecord, UnixMillis,
};

use super::read::{Progress, SCAN_BYTES_MAX};
use super::seek::TopicView;
use super::times::{TIME_SCAN_BYTES_MAX, TimedOffset};
use crate::command::EntryFacts;
use crate::read::{Memo, PlainEntry, ReadError};
use crate::state::ClosedBase;

/// The summaries that the last searches have read, by log index.
pub(crate) type Summaries = Memo<u64, Arc<BaseSummary>, 32>;

/// The time from which records are wanted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Since {
    /// The producer's time, or else the arrival.
    Time(i64),
    Arrival(UnixMillis),
}

impl Since {
    fn is_reached_by(self, time_ms: i64, arrived: UnixMillis) -> bool {
        match self {
            Since::Time(since) => time_ms >= since,
            Since::Arrival(since) => arrived >= since,
        }
    }
}

/// The current base of a view.
#[derive(Clone, Copy)]
pub(super) struct BaseView<'v> {
    view: &'v TopicView<'v>,
    pub(super) closed: &'v ClosedBase,
}

impl TopicView<'_> {
    pub(super) fn base(&self) -> Option<BaseView<'_>> {
        self.bases.current.as_deref().map(|closed| BaseView { view: self, closed })
    }

    /// Whether the shard has a complete base, which contains the surviving records of its ancestors.
    pub(crate) fn has_base(&self) -> bool {
        self.bases.current.is_some()
    }

    /// For each partition, the offset of its first record in the base that arrived at `time` or later. Otherwise it is the
    /// offset at `index`, where such records begin in the log.
    pub(crate) async fn offsets_since(&self, time: UnixMillis, index: u64) -> Result<Vec<u64>, ReadError> {
        let mut offsets = self.offsets_at(index.max(self.extent.horizon())).await?;
        if let Some(base) = self.base() {
            let starts = self.shard.own.clone().zip(self.starts.iter().copied()).collect();
            for (partition, (offset, _)) in base.first_since(starts, Since::Arrival(time)).await? {
                offsets[self.place(partition.into())?] = offset;
            }
        }
        Ok(offsets)
    }
}

impl BaseView<'_> {
    /// The position of a partition at the end of the base, if it has survivors.
    pub(super) fn position(&self, partition: Partition) -> Option<BasePosition> {
        self.closed.base.positions.get(&partition).copied()
    }

    /// The offset of a partition at the cut.
    pub(super) fn end(&self, partition: Partition) -> u64 {
        self.closed.closing.bounds.get(&partition).map_or(0, |bounds| bounds.end)
    }

    /// An upper bound for the survivors of a partition between two offsets.
    pub(super) fn records_between(&self, partition: Partition, from: u64, to: u64) -> u64 {
        self.position(partition).map_or(0, |position| to.min(position.end).saturating_sub(from).min(position.records))
    }

    /// Determines whether the next record of a partition is in the base. If no survivor is left, it moves to the cut.
    pub(super) fn settle(&self, partition: Partition, progress: &mut Progress) {
        progress.is_in_base = self.position(partition).is_some_and(|position| progress.offset < position.end);
        if progress.is_in_base {
            progress.index = None;
        } else if progress.offset < self.end(partition) {
            progress.offset = self.end(partition);
            progress.index = Some(self.view.extent.horizon());
        }
    }

    /// Serves all partitions that are in the base with one pass. Returns copies of base batches with only their next records.
    pub(super) async fn read(
        &self,
        progress: &mut [Progress],
        bytes_left: &mut usize,
    ) -> Result<Vec<PlainEntry>, ReadError> {
        let indexes = &self.closed.base.indexes;
        let all = self.view.shard.own.clone().zip(progress);
        let mut wanting: BTreeMap<Partition, &mut Progress> = all.filter(|(_, it)| it.wants_base()).collect();
        let bookmarked =
            wanting.values().map(|progress| indexes.binary_search(&progress.base_index?).ok()).min().flatten();
        let mut number = bookmarked.unwrap_or(0);
        let mut needs_search = bookmarked.is_none();
        let mut copies = Vec::new();
        let mut scanned = 0;
        while !wanting.is_empty() && *bytes_left > 0 && (scanned < SCAN_BYTES_MAX || copies.is_empty()) {
            if needs_search {
                let offsets = wanting.iter().map(|(partition, progress)| (*partition, progress.offset)).collect();
                number = self.search(number, &offsets, Since::Time(i64::MIN)).await?;
            }
            let Some(&index) = indexes.get(number) else {
                // Only a bookmark that came with another offset leads here. The next read searches.
                wanting.values_mut().for_each(|progress| progress.base_index = None);
                break;
            };
            let batch = match self.load(index, &mut scanned).await {
                Err(ReadError::Key { .. }) if !copies.is_empty() => break,
                batch => batch?,
            };
            // A base does not record whether the producers compressed its records.
            wanting.values_mut().for_each(|progress| progress.has_compressed = true);
            let copy = self.select(number, &batch, &mut wanting, bytes_left)?;
            wanting.retain(|_, progress| progress.wants_base());
            needs_search = copy.is_none();
            copies.extend(copy);
            number += 1;
        }
        Ok(copies)
    }

    /// Copies the records of a batch that the partitions take, and advances the partitions.
    fn select(
        &self,
        number: usize,
        batch: &TopicBatch,
        wanting: &mut BTreeMap<Partition, &mut Progress>,
        bytes_left: &mut usize,
    ) -> Result<Option<PlainEntry>, ReadError> {
        let base = &self.closed.base;
        let index = base.indexes[number];
        let mut copy = BaseBuilder::new(base.cut, number as u32, BasePositions::new());
        let mut facts = EntryFacts { index, arrived: UnixMillis(u64::MAX), record_count: 0 };
        let mut unfinished = BTreeSet::new();
        for record in batch.records() {
            let Some(progress) = wanting.get_mut(&record.partition).filter(|it| it.offset <= record.offset) else {
                continue;
            };
            if progress.bytes_left == 0 || *bytes_left == 0 {
                unfinished.insert(record.partition);
                continue;
            }
            let before = copy.byte_count();
            copy.push(record).map_err(|error| ReadError::damaged(index, &error))?;
            let bytes = copy.byte_count() - before;
            *bytes_left = bytes_left.saturating_sub(bytes);
            progress.bytes_left = progress.bytes_left.saturating_sub(bytes);
            progress.offset = record.offset + 1;
            facts.arrived = facts.arrived.min(record.arrived);
            facts.record_count += 1;
        }
        for (partition, progress) in wanting {
            let next = if unfinished.contains(partition) { number } else { number + 1 };
            let known = progress.base_index.filter(|known| base.indexes.binary_search(known).is_ok());
            progress.base_index = known.max(base.indexes.get(next).copied());
            self.settle(*partition, progress);
        }
        Ok(copy.take_plain().map(|batch| PlainEntry { facts, batch }))
    }

    /// For each partition that has one, the first survivor from the given offset on that is not older than `since`.
    pub(super) async fn first_since(
        &self,
        mut offsets: BTreeMap<Partition, u64>,
        since: Since,
    ) -> Result<BTreeMap<Partition, TimedOffset>, ReadError> {
        let mut found = BTreeMap::new();
        let mut number = 0;
        let mut scanned = 0;
        while has_wanted(&self.closed.base.positions, &offsets, since) {
            number = self.search(number, &offsets, since).await?;
            let Some(&index) = self.closed.base.indexes.get(number) else { break };
            // The positions include deleted records, whose times can mislead the search. It then accepts any record.
            let is_exhausted = scanned > TIME_SCAN_BYTES_MAX;
            let batch = self.load(index, &mut scanned).await?;
            for record in batch.records() {
                let TopicRecord { partition, offset, arrived, .. } = record;
                let Some(next) = offsets.get_mut(&partition).filter(|next| **next <= offset) else { continue };
                *next = offset + 1;
                if is_exhausted || since.is_reached_by(record.time_ms(), arrived) {
                    offsets.remove(&partition);
                    found.insert(partition, (offset, record.time_ms()));
                    scanned = 0;
                }
            }
            number += 1;
        }
        Ok(found)
    }

    /// The number of the first batch from `low` on that may have a wanted record.
    async fn search(
        &self,
        mut low: usize,
        offsets: &BTreeMap<Partition, u64>,
        since: Since,
    ) -> Result<usize, ReadError> {
        let indexes = &self.closed.base.indexes;
        let mut high = indexes.len().saturating_sub(1);
        while low < high {
            let middle = low.midpoint(high);
            let summary = self.summary(indexes[middle]).await?;
            if !summary.has_all_positions || has_wanted(&summary.positions, offsets, since) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    async fn summary(&self, index: u64) -> Result<Arc<BaseSummary>, ReadError> {
        let known = &self.view.replica.state().topic_readers().summaries;
        let summary = match known.get(&index) {
            Some(summary) => summary,
            None => {
                let entry = self.view.replica.read_base(index).await?;
                Arc::new(BaseSummary::of(&entry.batch).map_err(|error| ReadError::damaged(index, &error))?)
            }
        };
        known.set(index, summary.clone());
        Ok(summary)
    }

    /// Reads a batch, and adds its uncompressed size to `scanned`.
    async fn load(&self, index: u64, scanned: &mut usize) -> Result<TopicBatch, ReadError> {
        let entry = match self.view.cached(index) {
            Some(entry) => entry,
            None => {
                let entry = self.view.replica.read_base(index).await?;
                self.view.count_loaded(std::slice::from_ref(&entry));
                entry
            }
        };
        *scanned += uncompressed_len(&entry.batch);
        Ok(self.view.decode(entry).await?.records.clone())
    }
}

/// Whether any of these partitions has passed both its offset and the time.
fn has_wanted(positions: &BasePositions, offsets: &BTreeMap<Partition, u64>, since: Since) -> bool {
    offsets.iter().any(|(partition, offset)| {
        positions.get(partition).is_some_and(|at| at.end > *offset && since.is_reached_by(at.latest_ms, at.arrived))
    })
}
