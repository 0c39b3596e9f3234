//! Deletes the oldest records of single partitions, and reports where each partition begins.
//!
//! A deletion raises [start offsets](super::starts), which hides the records from reads by offset at once. Partitions share
//! the log, so [retention](crate::replica::retention) frees only the batches before the oldest record that is not deleted.
//!
//! Holds: a start offset is never above the end of its partition, so a deletion never affects a later record.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use thalweg_types::{BaseBounds, BaseCut, Partition};

use super::seek::{TopicView, offsets_of};
use super::starts::StartOffsets;
use crate::append::AppendError;
use crate::read::{DataEntry, ReadError, data_from};
use crate::replica::Replica;

/// The partitions that had lost records to a trim when the log began at `horizon`, with their first retained offsets.
#[derive(Debug, Default)]
pub(crate) struct TrimmedOffsets {
    horizon: u64,
    starts: StartOffsets,
}

/// A replica computes them once for each trim, because every fetch reports them.
pub(crate) type TrimmedOffsetsCache = Mutex<TrimmedOffsets>;

impl Replica {
    /// Replicates start offsets that [`TopicView::raised_starts`] has returned.
    pub(crate) async fn delete_records(&self, starts: &StartOffsets) -> Result<(), AppendError> {
        for command in starts.commands(self.node().clock.now()) {
            self.commit(command, bytes::Bytes::new()).await?;
        }
        Ok(())
    }

    /// The offset below which the records of a partition have expired or were deleted; 0 if this shard has removed none.
    /// It reads nothing, and knows of a trim only after [`TopicView::cache_trimmed_offsets`].
    pub(crate) fn removed_until(&self, partition: Partition) -> u64 {
        let (deleted, horizon) = self.state().with(|state| (state.start_offsets().get(partition), state.horizon()));
        let trimmed = self.trimmed_offsets.lock();
        // A recall of hidden records moves the horizon back.
        if trimmed.horizon <= horizon { deleted.max(trimmed.starts.get(partition)) } else { deleted }
    }
}

impl TopicView<'_> {
    /// The start offsets that have to change so that the records below these offsets are deleted.
    pub(crate) fn raised_starts(&self, wanted: impl Iterator<Item = (u32, u64)>) -> Result<StartOffsets, ReadError> {
        let mut raised = StartOffsets::default();
        // A compacted shard takes over the records of its parents, possibly in a round that is running now.
        let is_compacted = self.replica.spec().compaction.is_some();
        for (partition, offset) in wanted {
            let place = self.place(partition)?;
            let partition = partition as Partition;
            let offset = offset.min(self.ends[place].offset);
            if offset > self.starts[place] && (is_compacted || offset > self.shard.inherited_offset(partition)) {
                raised.raise(partition, offset);
            }
        }
        Ok(raised)
    }

    /// Brings [`Replica::removed_until`] up to date. It never waits for object storage, and a failure leaves the old values.
    pub(crate) async fn cache_trimmed_offsets(&self) {
        let horizon = self.extent.horizon();
        if self.extent.trim.is_none() || self.has_base() || self.replica.trimmed_offsets.lock().horizon == horizon {
            return;
        }
        if !self.extent.cold().is_empty() && self.replica.probes().get(&horizon).is_none() {
            return;
        }
        let Ok(offsets) = self.offsets_at(0).await else { return };
        // If the first base was closed meanwhile, these may be the offsets at its cut.
        if self.replica.bases().cut != self.bases.cut {
            return;
        }
        let starts = self.shard.own.clone().zip(offsets);
        let starts = starts.filter(|(partition, start)| self.has_expired(*partition, 0, *start)).collect();
        *self.replica.trimmed_offsets.lock() = TrimmedOffsets { horizon, starts };
    }

    /// See [`Replica::bounds_at`].
    pub(crate) async fn bounds_at(&self, cut: BaseCut) -> Result<BTreeMap<Partition, BaseBounds>, ReadError> {
        let retained = self.offsets_at(0).await?;
        let at_cut = self.stored_offsets_at(cut.index + 1).await?;
        let bounds = self.shard.own.clone().enumerate().map(|(place, partition)| {
            // Retention may have trimmed the log before the topic became compacted.
            let is_trimmed = self.extent.trim.is_some() && self.has_expired(partition, 0, retained[place]);
            let start = if is_trimmed { retained[place] } else { self.starts[place] };
            (partition, BaseBounds { start, end: at_cut[place], latest_ms: self.ends[place].latest_ms })
        });
        Ok(bounds.collect())
    }

    /// An index below which all records are deleted. If the oldest batch has a record that is not, only that batch is read.
    pub(crate) async fn first_kept_index(&self) -> Result<u64, ReadError> {
        let horizon = self.extent.horizon();
        let page = data_from(self.replica, horizon, 1).await?;
        if !page.entries.first().map_or(Ok(false), |oldest| self.is_deleted(oldest))? {
            return Ok(horizon);
        }
        let starts = self.offsets_at(0).await?;
        if starts == self.end_offsets() {
            return Ok(self.end_index());
        }
        // The read finds nothing, or an expired offset, if a trim has overtaken it.
        let (oldest, has_expired) = self.oldest(&starts).await?;
        Ok(oldest.filter(|_| !has_expired).map_or(horizon, |oldest| oldest.index))
    }

    fn is_deleted(&self, entry: &DataEntry) -> Result<bool, ReadError> {
        for run in offsets_of(entry)?.runs().filter(|run| run.records > 0) {
            if run.end() > self.starts[self.place(run.partition.into())?] {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
