//! Where a consumer ends, if it does not follow new records.

use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{HashRange, ShardId, UnixMillis};

use super::checkpoint::{Checkpoint, ShardProgress};
use super::error::ConsumeError;
use crate::admin::describe::ShardDescription;
use crate::internal::{ClusterSource, Page, Until};
use crate::shard::read::{Position, ReadPage};
use crate::user_record::UserRecord;

/// Shards whose ends are looked up at the same time.
pub(super) const LOOKUPS_MAX: usize = 32;
/// Longer than an election, and shorter than one attempt of a client whose node does the reading.
const LEADER_PATIENCE: Duration = Duration::from_millis(2_500);

/// Where a consumer ends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndPosition {
    /// After the newest record that exists when it starts.
    Now,
    /// Before the records that arrived at this time or later. The time must not be in the future.
    Before(UnixMillis),
    /// Where another consumer of the same stream ended: its [`Consumer::ends`](super::Consumer::ends).
    SameAs(Checkpoint),
}

/// What is needed of a shard to find places in it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShardFacts {
    pub(super) id: ShardId,
    pub(super) range: HashRange,
    pub(super) closed: Option<UnixMillis>,
}

impl From<&ShardDescription> for ShardFacts {
    fn from(shard: &ShardDescription) -> ShardFacts {
        ShardFacts { id: shard.id, range: shard.range, closed: shard.closed }
    }
}

/// The end in each of these shards.
pub(super) async fn find(
    source: &ClusterSource,
    shards: Vec<ShardFacts>,
    end: &EndPosition,
) -> Result<Checkpoint, ConsumeError> {
    let mut ends = match end {
        EndPosition::SameAs(ends) => return Ok(ends.clone()),
        EndPosition::Now | EndPosition::Before(_) => Checkpoint::new(source.stream, None),
    };
    let lookups = shards.into_iter().map(|shard| async move {
        let found = match (end, shard.closed) {
            (EndPosition::Before(time), Some(closed)) if closed < *time => ShardProgress::Finished,
            (EndPosition::Before(time), _) => before(source, shard.id, *time).await?,
            (_, Some(_)) => ShardProgress::Finished,
            (_, None) => latest(source, shard.id).await?,
        };
        Ok::<_, ConsumeError>((shard.id, found))
    });
    let found: Vec<_> = stream::iter(lookups).buffer_unordered(LOOKUPS_MAX).try_collect().await?;
    found.into_iter().for_each(|(shard, end)| ends.note(shard, end));
    Ok(ends)
}

/// The place before the first record that arrived at `time` or later.
async fn before(source: &ClusterSource, shard: ShardId, time: UnixMillis) -> Result<ShardProgress, ConsumeError> {
    // Only this answer is confirmed by a majority. A replica that is behind would end the reading too early.
    let newest = match latest(source, shard).await? {
        ShardProgress::ReadTo(index) => index,
        ShardProgress::Finished => u64::MAX,
    };
    let step = source.reader(shard, Position::AtTime(time), Until::Index(newest)).next(1).await?;
    Ok(start_of(step.page()))
}

/// The position after the newest record of a shard.
pub(super) async fn latest(source: &ClusterSource, shard: ShardId) -> Result<ShardProgress, ConsumeError> {
    let mut page = pin!(source.page(shard, Position::Latest, 1));
    if let Ok(page) = tokio::time::timeout(LEADER_PATIENCE, &mut page).await {
        return Ok(end_of(page?));
    }
    let text = format!("{shard}: no leader is responding (check that a majority of its replicas are running)");
    let _shown = source.client.read_trouble.show(WireError::new(Reason::Unavailable, text));
    Ok(end_of(page.await?))
}

fn start_of(page: Option<ReadPage<UserRecord>>) -> ShardProgress {
    page.as_ref().and_then(Page::first_index).map_or_else(|| end_of(page), ShardProgress::ReadTo)
}

fn end_of(page: Option<ReadPage<UserRecord>>) -> ShardProgress {
    match page {
        Some(page) if page.end.is_none() => ShardProgress::ReadTo(page.next_index),
        _ => ShardProgress::Finished,
    }
}
