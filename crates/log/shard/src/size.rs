//! The bytes of a shard, and its part in the size limit of its stream.
//!
//! Each replica counts its batches in a [`ledger`]. The node adds up the shards of a stream, and tells the leaders
//! through the [`gate`] how much they may accept. [`unhandled`] counts what a reader would lose.

pub(crate) mod gate;
pub(crate) mod ledger;
mod unhandled;

use thalweg_catalog::ByteSpan;
use thalweg_types::UnixMillis;

use crate::queue::Place;
use crate::read::{Batches, ColdError, ReadError, batches_from, last_before};
use crate::replica::Replica;
use crate::state::Extent;

/// How much of the log one call of [`Replica::count_bytes`] reads, and in which steps.
const COUNTED_PAGES_MAX: usize = 16;
const PAGE_BYTES: usize = 1024 * 1024;

/// The size of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardBytes {
    /// Its retained batches on the disk, as they are stored.
    pub bytes: u64,
    /// Whether older batches have yet to be counted.
    pub is_partial: bool,
}

/// A part of the records of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// Their number.
    pub records: u64,
    /// Their stored size.
    pub bytes: u64,
}

impl Replica {
    /// The size of the shard, as far as this replica has applied its log.
    pub fn size(&self) -> ShardBytes {
        self.state().ledger().size()
    }

    /// Where the records of the shard are, as far as this replica has applied its log.
    pub fn extent(&self) -> Extent {
        self.state().with(|state| state.extent())
    }

    /// When the bytes of the shard arrived.
    pub fn byte_spans(&self) -> Vec<ByteSpan> {
        self.state().ledger().byte_spans()
    }

    /// Whether the shard has records that arrived before `time`.
    pub async fn has_records_before(&self, time: UnixMillis) -> Result<bool, ReadError> {
        let (is_empty, extent) = self.state().with(|state| (state.is_empty(), state.extent()));
        if is_empty {
            return Ok(false);
        }
        if !extent.cold().is_empty() && extent.before_local().is_some_and(|last_cold| last_cold.arrived < time) {
            return Ok(true);
        }
        if self.spec().gap_at(extent.horizon()).is_some_and(|gap| gap.until < time) {
            return Ok(last_before(self, time).await?.is_some());
        }
        match self.oldest().await {
            // A damaged object must not keep the later ones from expiring.
            Err(ReadError::Cold(ColdError::Damaged { .. })) => Ok(last_before(self, time).await?.is_some()),
            oldest => Ok(oldest?.is_some_and(|oldest| oldest.arrived < time)),
        }
    }

    /// About how much of the shard, local or tiered, arrived before `time`. The records are exact if they are few.
    pub async fn amount_before(&self, time: UnixMillis) -> Result<Amount, ReadError> {
        let Some(last) = last_before(self, time).await? else { return Ok(Amount::default()) };
        let extent = self.extent();
        let cold = extent.cold();
        let cold_part = (last.index + 1).min(cold.end).saturating_sub(cold.start);
        let cold_bytes =
            u128::from(extent.tiered_bytes()) * u128::from(cold_part) / u128::from((cold.end - cold.start).max(1));
        let spans = self.byte_spans().into_iter().filter(|span| last.index >= cold.end && span.since <= last.arrived);
        Ok(Amount {
            records: self.records_between(Place::new(cold.start, 0), last).await,
            bytes: cold_bytes as u64 + spans.map(|span| span.bytes).sum::<u64>(),
        })
    }

    /// Reads some of the batches whose sizes the ledger lacks. Returns whether more are left.
    pub async fn count_bytes(&self) -> Result<bool, ReadError> {
        for _ in 0..COUNTED_PAGES_MAX {
            let Some(from) = self.state().ledger().next_to_count() else { return Ok(false) };
            let (entries, next_index) = match batches_from(self, from, PAGE_BYTES, Batches::WithBase).await {
                // A batch of which no node has an intact copy must not keep the others from being counted.
                Err(ReadError::Corrupt { index, .. }) if index >= from => (Vec::new(), index + 1),
                page => page.map(|page| (page.entries, page.next_index))?,
            };
            if next_index <= from {
                return Ok(false);
            }
            let batches = entries.iter().map(|entry| (entry.facts, entry.batch.len() as u64));
            self.state().ledger().counted(from..next_index, batches);
        }
        Ok(true)
    }
}
