//! What a backup fixes of a stream before it copies any records: the positions of its readers, and then its ends.
//!
//! Holds: the copy of a stream gets no position that was read later than these.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::{ShardId, StreamDefinition};

use super::POSITIONS_MAX;
use super::carry::{Earlier, readers};
use crate::consistency::Rank;
use crate::manifest::{Horizon, ShardContent, StreamContent};
use crate::missing::says_missing;
use crate::source::{ShardSource, StreamSource};
use crate::{BackupError, jobs};

/// The positions and the ends of one stream.
pub(super) struct Plan<'a> {
    source: StreamSource<'a>,
    /// The stream with its positions, and without records.
    positions: StreamContent,
    /// A shard that is missing here is copied up to the end that it has at its turn.
    ends: BTreeMap<ShardId, u64>,
}

impl<'a> Plan<'a> {
    /// For a stream that was opened after the positions were read. Its readers start from their beginning.
    pub(super) fn without_positions(source: StreamSource<'a>) -> Plan<'a> {
        let definition = source.definition().clone();
        let mut positions = StreamContent::new(source.cluster().to_owned(), definition.id, definition, Vec::new());
        positions.jobs = Some(Vec::new());
        Plan { source, positions, ends: BTreeMap::new() }
    }

    pub(super) async fn read_positions(&mut self) -> Result<(), BackupError> {
        let shards = self.source.shards().await;
        let reads = Vec::from_iter(shards.iter().map(group_positions));
        self.positions.shards = futures::stream::iter(reads).buffered(POSITIONS_MAX).try_collect().await?;
        self.positions.jobs = None;
        if let Some(saved) = self.source.jobs().await?
            && let Some(positions) = jobs::positions(&shards, &saved).await?
        {
            self.positions.shards.iter_mut().zip(positions).for_each(|(shard, positions)| shard.jobs = positions);
            self.positions.jobs = Some(saved);
        }
        Ok(())
    }

    /// Notes where the shards begin, if the stream may have readers, so that [deletions](super::overtaken) show later.
    pub(super) async fn read_horizons(&mut self, has_lease_tables: bool) -> Result<(), BackupError> {
        if !has_lease_tables && readers(&self.positions).next().is_none() {
            return Ok(());
        }
        let shards = self.source.shards().await;
        let reads = Vec::from_iter(shards.iter().map(horizon));
        let horizons: Vec<_> = futures::stream::iter(reads).buffered(POSITIONS_MAX).try_collect().await?;
        self.positions.shards.iter_mut().zip(horizons).for_each(|(shard, horizon)| shard.horizon = horizon);
        Ok(())
    }

    pub(super) fn positions(&self) -> &StreamContent {
        &self.positions
    }

    /// Sets the ends to where the shards are now.
    pub(super) async fn fix_ends(&mut self) -> Result<(), BackupError> {
        let shards = self.source.shards().await;
        let reads = Vec::from_iter(shards.iter().filter(|shard| !shard.is_lost()).map(|shard| async move {
            match shard.end().await {
                // The shard or the stream was deleted, so it will not be copied either.
                Err(error) if says_missing(&error) => Ok(None),
                end => shard.tolerate(end.map(|end| (shard.shard, end.index))),
            }
        }));
        let ends: Vec<_> = futures::stream::iter(reads).buffer_unordered(POSITIONS_MAX).try_collect().await?;
        self.ends = ends.into_iter().flatten().collect();
        Ok(())
    }

    pub(super) fn rank(&self) -> Rank {
        Rank::of(self.source.definition())
    }

    /// Whether Kafka's clients delete records of the stream, which may [outdate](Self::is_outdated_by) the plan.
    pub(super) fn is_purged(&self) -> bool {
        self.positions.shards.iter().any(|shard| !shard.start_offsets.is_empty())
    }

    /// The ends for the `current` stream. A reshard voids them, because a child needs all records of its parents.
    pub(super) fn ends(&self, current: &StreamDefinition) -> Option<&BTreeMap<ShardId, u64>> {
        let planned = self.source.definition();
        let is_known = |id: ShardId| planned.shards.binary_search_by_key(&id, |shard| shard.id).is_ok();
        (current.id == planned.id && current.shards.iter().all(|shard| is_known(shard.id))).then_some(&self.ends)
    }

    /// Whether a copy may have records that arrived after the ends were fixed.
    pub(super) fn is_exceeded_by(&self, copy: &StreamContent) -> bool {
        let Some(ends) = self.ends(&copy.definition) else { return true };
        copy.shards.iter().any(|shard| ends.get(&shard.shard).is_none_or(|end| shard.next_index > *end))
    }

    /// Gives the readers of a copy their positions.
    pub(super) fn add_positions(&self, copy: &mut StreamContent) {
        // Nodes of earlier versions report no positions of jobs.
        copy.jobs.take_if(|_| self.positions.jobs.is_none());
        let Some(planned) = self.as_earlier(copy) else { return };
        let shards = std::mem::take(&mut copy.shards);
        copy.shards = shards.into_iter().map(|shard| planned.with_positions(shard, copy)).collect();
    }

    /// Whether the stream has changed so that the planned positions no longer lead a reader to all unprocessed records.
    pub(super) fn is_outdated_by(&self, copy: &StreamContent) -> bool {
        let is_outdated = |planned: Earlier<'_>| {
            planned.has_lost_commits(copy) || planned.has_moved_reader(copy) || planned.has_purged_input(copy)
        };
        Rank::of(&copy.definition) < self.rank() || self.as_earlier(copy).is_some_and(is_outdated)
    }

    fn as_earlier(&self, copy: &StreamContent) -> Option<Earlier<'_>> {
        let planned = Earlier { content: &self.positions, began_ms: 0, is_trusted: false };
        planned.is_of(&copy.definition).then_some(planned)
    }
}

pub(super) async fn group_positions(shard: &ShardSource<'_>) -> Result<ShardContent, BackupError> {
    let groups = &shard.stream.definition().groups;
    let mut content = ShardContent::empty(shard.shard);
    if groups.iter().any(|group| group.is_kafka) {
        content.start_offsets = shard.start_offsets().await?;
    }
    content.positions = shard.positions(groups).await?;
    content.commits = shard.commits(groups).await?;
    Ok(content)
}

async fn horizon(shard: &ShardSource<'_>) -> Result<Option<Horizon>, BackupError> {
    if shard.is_lost() || !shard.is_confirmed() {
        return Ok(None);
    }
    match async { shard.horizon_before(&shard.end().await?).await }.await {
        Err(error) if says_missing(&error) => Ok(None),
        horizon => shard.tolerate(horizon),
    }
}
