//! Rebuilds a base from its intact batches, for a restore that skips damage. Pure.
//!
//! A shard accepts only a base whose batches are numbered consecutively, so one damaged batch would otherwise cost all keys.
//! The number of an encrypted batch is authenticated and cannot be changed, so such batches are kept only up to the damage.
//!
//! Holds: each batch keeps its log index, and each record its offset. The result depends only on the input, so an
//! interrupted restore can continue.

use thalweg_client::backup::StoredBatch;
use thalweg_types::{BaseBuilder, BasePositions, BaseSummary, BatchError, TopicBatch, is_base, is_encrypted};

use super::SavedBase;

/// Renumbers the batches of one base.
pub(crate) struct Salvage {
    base: SavedBase,
    /// The positions after the last batch before the damage.
    positions: BasePositions,
    builder: Option<BaseBuilder>,
    /// The original number of the last batch.
    last_number: Option<u32>,
    batches: u32,
    records: u64,
}

impl Salvage {
    pub(crate) fn new(base: SavedBase) -> Salvage {
        Salvage { base, positions: BasePositions::new(), builder: None, last_number: None, batches: 0, records: 0 }
    }

    /// The records of the base that it has not seen.
    pub(crate) fn lost_records(&self) -> u64 {
        self.base.records.saturating_sub(self.records)
    }

    /// Takes the intact batches in the order of the log. Returns `None` for a base batch that is not needed, or
    /// that cannot be renumbered.
    pub(crate) fn repair(&mut self, stored: StoredBatch) -> Result<Option<StoredBatch>, BatchError> {
        if !is_base(&stored.batch) {
            return Ok(Some(stored));
        }
        let BaseSummary { cut, number, closing, record_count, positions, .. } = BaseSummary::of(&stored.batch)?;
        if cut.index != self.base.cut_index || Some(number) <= self.last_number {
            return Ok(None);
        }
        self.last_number = Some(number);
        if let Some(closing) = closing {
            return Ok(Some(StoredBatch { batch: closing.to_batch(cut, self.batches), ..stored }));
        }
        let batch = if number == self.batches {
            self.positions.extend(positions);
            Some(stored.batch)
        } else if is_encrypted(&stored.batch) {
            return Ok(None);
        } else {
            let builder =
                self.builder.get_or_insert_with(|| BaseBuilder::new(cut, self.batches, self.positions.clone()));
            TopicBatch::parse(stored.batch.clone(), stored.arrived)?
                .records()
                .try_for_each(|record| builder.push(record))?;
            builder.take()
        };
        self.batches += 1;
        self.records += u64::from(record_count);
        Ok(batch.map(|batch| StoredBatch { index: stored.index, arrived: stored.arrived, batch }))
    }
}
