//! The steps of a compaction round on the leader of a shard: choosing the cut, and reading, appending and closing a base.
//!
//! The caller decides which records survive. [`Bases`] describes the effect of each batch on the replicated state.
//!
//! Holds: a base batch is checked before it enters the log, because applying must not fail. It counts against no limit of
//! the stream, because a full stream needs a round in order to shrink. In an encrypted stream, only the closing batch is
//! stored unencrypted, because it contains no records.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_types::{
    BaseBounds, BaseClosing, BaseCut, BaseSummary, BatchError, Partition, TombstoneMark, UnixMillis, is_base,
};

use super::Replica;
use crate::append::AppendError;
use crate::command::ShardCommand;
use crate::read::{Batches, DataEntry, ReadError, batches_from, data_from, last_before};
use crate::state::{ApplyOutcome, Bases, last_batch};
use crate::topic::starts::StartOffsets;

/// Why a base batch was not appended, or may not have been. The round must continue from [`Replica::bases`] afterwards.
#[derive(Debug, thiserror::Error)]
pub enum BaseError {
    /// Not applied: the batch was built for an earlier state of the shard.
    #[error("the batch does not continue the shard's current compaction round")]
    Superseded,
    /// Not applied: a reshard has ended the round.
    #[error("the shard is closed")]
    Sealed,
    /// The batch is invalid, or was not committed in time.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// Not applied: the log could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Replica {
    /// The compaction state, as far as this replica has applied its log.
    pub fn bases(&self) -> Bases {
        self.state().with(|state| state.bases().clone())
    }

    /// The latest cut that includes only batches that arrived before `time`. Returns `None` if that cut would not include
    /// all batches of earlier rounds.
    pub async fn cut_before(&self, time: UnixMillis) -> Result<Option<BaseCut>, ReadError> {
        let (horizon, trimmed) = self.state().with(|state| (state.horizon(), state.trim()));
        let last = last_before(self, time).await?.or(trimmed);
        let page = data_from(self, last.map_or(0, |last| last.index + 1), 1).await?;
        let index = page.entries.first().map_or(page.next_index, |kept| kept.facts.index) - 1;
        let cut = last.map_or(BaseCut { index, ..BaseCut::default() }, |last| BaseCut {
            index,
            batch_index: last.index,
            batch_records: last.record_count,
            arrived: last.arrived,
        });
        Ok(self.state().with(|state| state.horizon() == horizon && state.may_cut_at(index)).then_some(cut))
    }

    /// The offsets of each partition that a base with this cut covers. A start is 0 unless this shard has removed records.
    pub async fn bounds_at(&self, cut: BaseCut) -> Result<BTreeMap<Partition, BaseBounds>, ReadError> {
        self.with_topic(move |view| async move { view.bounds_at(cut).await }).await
    }

    /// The base batch at a log index, as it is stored. Fails if a later base has replaced it.
    pub async fn read_base(&self, index: u64) -> Result<DataEntry, ReadError> {
        let first = batches_from(self, index, 1, Batches::WithBase).await?.entries.into_iter().next();
        first.filter(|entry| entry.facts.index == index && is_base(&entry.batch)).ok_or_else(ReadError::base_replaced)
    }

    /// Appends the next batch of the growing base, or batch 0 of a new round, which abandons the growing base.
    pub async fn append_base(&self, batch: Bytes) -> Result<(), BaseError> {
        if BaseSummary::of(&batch).map_err(AppendError::Batch)?.closing.is_some() {
            return Err(AppendError::Batch(BatchError::Malformed("it has no records")).into());
        }
        to_result(&self.wait_until_applied(self.appender.propose_base(batch)).await?)
    }

    /// Completes the base that has `number` batches, which trims the log to the cut. The partitions begin at `starts` from
    /// then on, unless they already begin later.
    pub async fn close_base(
        &self,
        cut: BaseCut,
        number: u32,
        starts: &StartOffsets,
        mark: Option<TombstoneMark>,
        at: UnixMillis,
    ) -> Result<(), BaseError> {
        self.require_agreement(cut.batch_index).await.map_err(ReadError::Held)?;
        let _only_trim = self.trims.lock().await;
        let mut bounds = self.bounds_at(cut).await?;
        for (partition, bounds) in &mut bounds {
            bounds.start = bounds.start.max(starts.get(*partition).min(bounds.end));
        }
        // Kafka's groups read the base, so they lose only what has expired.
        let mut unhandled = self.topic().await?.unread_below(&bounds);
        if let Some(last) = last_batch(cut) {
            // A delivery that has yet to load the base reads the survivors too.
            unhandled.extend(self.unhandled_until(last, |group| !group.is_kafka && !self.is_loading_base(group)).await);
        }
        let first_at = self.bases().current.map_or(at, |current| current.closing.first_at);
        let closing = BaseClosing { at, first_at, mark, bounds }.to_batch(cut, number);
        to_result(&self.commit(ShardCommand::Base { at: self.node.clock.now() }, closing).await?)?;
        self.count_expired(unhandled).await;
        Ok(())
    }
}

fn to_result(response: &[u8]) -> Result<(), BaseError> {
    match ApplyOutcome::decode(response) {
        ApplyOutcome::Done => Ok(()),
        ApplyOutcome::Closed => Err(BaseError::Sealed),
        _ => Err(BaseError::Superseded),
    }
}
