//! Finds batches by arrival time, with a binary search over the log, in which arrival times never fall.

use thalweg_catalog::ReplicaSpec;
use thalweg_types::UnixMillis;

use super::{ColdRange, ReadError, data_from};
use crate::command::EntryFacts;
use crate::node::NodeLimits;
use crate::replica::Replica;
use crate::state::Extent;

/// The index from which a reader gets everything that arrived at `time` or later.
pub(crate) async fn first_since(replica: &Replica, time: UnixMillis) -> Result<u64, ReadError> {
    let horizon = replica.state().with(|state| state.horizon());
    // Continue after a batch, not after the applied index: a batch that arrives meanwhile must not be
    // skipped.
    Ok(last_before(replica, time).await?.map_or(horizon, |before| before.index + 1))
}

/// The newest retained batch that arrived before `time`.
pub(crate) async fn last_before(replica: &Replica, time: UnixMillis) -> Result<Option<EntryFacts>, ReadError> {
    let spec = replica.spec();
    let search = Search { extent: replica.state().with(|state| state.extent()), spec: &spec, node: replica.node() };
    let question = (search.extent.horizon(), time);
    if let Some(known) = replica.cold_memo.last_before.get(&question) {
        return Ok(known);
    }
    let found = search.last_before(time, |index| first_from(replica, index)).await?;
    if search.is_cold(time) {
        replica.cold_memo.last_before.set(question, found);
    }
    Ok(found)
}

/// A search in one shard.
pub(crate) struct Search<'a> {
    pub(crate) extent: Extent,
    pub(crate) spec: &'a ReplicaSpec,
    pub(crate) node: &'a NodeLimits,
}

impl Search<'_> {
    /// Whether a tiered batch arrived at `time` or later.
    fn is_cold(&self, time: UnixMillis) -> bool {
        !self.extent.cold().is_empty() && self.extent.before_local().is_some_and(|last| last.arrived >= time)
    }

    /// See [`last_before`], for a time at which a tiered batch had not arrived yet.
    pub(crate) async fn last_cold_before(&self, time: UnixMillis) -> Result<Option<EntryFacts>, ReadError> {
        let cold = self.extent.cold();
        let range = |indexes| ColdRange::of(self.spec, &self.extent, indexes);
        let mut gaps = self.spec.gaps.iter().filter(|gap| gap.next_index > cold.start && time <= gap.until);
        let Some(gap) = gaps.next().filter(|gap| gap.after < time || gap.first_index <= cold.start) else {
            return Ok(self.node.cold()?.last_before(range(cold), time).await?);
        };
        // The time is in a gap, so the answer is the last readable batch before that gap.
        let mut end = gap.first_index;
        while let Some(earlier) = self.spec.gap_at(end.saturating_sub(1)).filter(|_| end > cold.start) {
            end = earlier.first_index;
        }
        if end <= cold.start {
            return Ok(None);
        }
        let page = self.node.cold()?.read(range(end - 1..end), 1).await?;
        Ok(page.entries.first().map(|entry| entry.facts))
    }

    /// See [`last_before`]. It asks object storage only if the answer is not the last tiered batch or a later one.
    pub(crate) async fn last_before<F>(
        &self,
        time: UnixMillis,
        first_from: impl Fn(u64) -> F,
    ) -> Result<Option<EntryFacts>, ReadError>
    where
        F: Future<Output = Result<Option<EntryFacts>, ReadError>>,
    {
        let extent = self.extent;
        let Some(last) = extent.last.filter(|last| last.index >= extent.horizon()) else { return Ok(None) };
        if last.arrived < time {
            return Ok(Some(last));
        }
        if self.is_cold(time) {
            return self.last_cold_before(time).await;
        }
        let mut before = extent.before_local().filter(|_| !extent.cold().is_empty());
        let (mut low, mut high) = (extent.local_first(), last.index);
        // Batches below `low` arrived before `time`, `before` being their newest; those from `high` on did not.
        while low < high {
            let middle = low + (high - low) / 2;
            match first_from(middle).await? {
                Some(found) if found.index < high && found.arrived < time => {
                    low = found.index + 1;
                    before = Some(found);
                }
                _ => high = middle,
            }
        }
        Ok(before)
    }
}

/// The first batch from `index` on that can be read. If a batch is damaged and no node has an intact
/// copy, the batches around it must still be found, and must still expire.
pub(crate) async fn first_from(replica: &Replica, mut index: u64) -> Result<Option<EntryFacts>, ReadError> {
    let cold = replica.extent().cold();
    index = replica.spec().after_gaps(index.max(cold.start));
    if let Some(known) = replica.cold_memo.first_from.get(&index) {
        return Ok(Some(known));
    }
    let page = loop {
        match data_from(replica, index, 1).await {
            Err(ReadError::Corrupt { index: damaged, .. }) if damaged >= index => index = damaged + 1,
            page => break page?,
        }
    };
    let first = page.entries.first().map(|entry| entry.facts);
    first.filter(|first| cold.contains(&first.index)).inspect(|first| replica.cold_memo.first_from.set(index, *first));
    Ok(first)
}
