//! Finds the shards that the command reads, and where they end.
//!
//! Holds: if no majority confirms the end of a shard, the command reads what a replica has, and prints a warning.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use thalweg_client::internal::{ClusterSource, OnLag, Page, ReadPlan, ShardReader, Step, Until};
use thalweg_client::{
    CallError, Checkpoint, Client, ListShards, Position, ReadError, ReadOptions, Reason, ShardDescription, ShardId,
    ShardProgress, StreamId, StreamName, UnixMillis, WireError,
};

use super::args::TailArgs;
use crate::output::tell;

/// Shards whose ends are looked up at the same time.
const LOOKUPS_MAX: usize = 32;
/// How long a majority has to confirm the end of a shard, after a shard had none within the whole time limit.
const CONFIRM_AGAIN: Duration = Duration::from_secs(1);
/// Later than the arrival of any record.
const FAR_FUTURE: UnixMillis = UnixMillis(i64::MAX as u64);

/// The shards to read, in one incarnation of the stream.
pub(super) struct Shards<'a> {
    client: &'a Client,
    name: &'a StreamName,
    pub(super) incarnation: StreamId,
    /// Parents come before their children.
    pub(super) list: Vec<ShardDescription>,
    lost_majority: AtomicBool,
}

impl<'a> Shards<'a> {
    /// All shards of the stream, or only that of `--shard`.
    pub(super) async fn find(client: &'a Client, args: &'a TailArgs) -> Result<Shards<'a>, CallError> {
        let name: &StreamName = &args.stream;
        let incarnation = client.streams().describe(name).await?.id;
        let mut list = client.streams().list_shards(name, ListShards::default()).await?;
        list.sort_unstable_by_key(|shard| shard.id);
        if let Some(wanted) = args.shard {
            list.retain(|shard| shard.id == wanted);
            if list.is_empty() {
                return Err(no_shard(name, wanted));
            }
        }
        Ok(Shards { client, name, incarnation, list, lost_majority: AtomicBool::new(false) })
    }

    /// For each shard, the index after its newest record; `None` if no majority confirms it.
    pub(super) async fn ends(&self) -> Result<Vec<Option<u64>>, ReadError> {
        let lookups = self.list.iter().map(|shard| self.end(shard.id));
        let ends: Vec<Option<u64>> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
        let unconfirmed = self.list.iter().zip(&ends).filter(|(_, end)| end.is_none());
        let unconfirmed: Vec<String> = unconfirmed.map(|(shard, _)| shard.id.to_string()).collect();
        if !unconfirmed.is_empty() {
            tell(&format!(
                "no majority of the replicas is reachable for {}: reading from an available replica, so the newest \
                 records may be missing",
                unconfirmed.join(", ")
            ));
        }
        Ok(ends)
    }

    async fn end(&self, shard: ShardId) -> Result<Option<u64>, ReadError> {
        let client = match self.lost_majority.load(Ordering::Relaxed) {
            true => self.client.with_request_timeout(CONFIRM_AGAIN),
            false => self.client.clone(),
        };
        let options = ReadOptions { incarnation: Some(self.incarnation), ..ReadOptions::default() };
        match client.read_page(self.name, shard, Position::Latest, options).await {
            Ok(page) => Ok(Some(page.next_index)),
            Err(ReadError::Refused { error, .. }) if lacks_leader(&error) => {
                self.lost_majority.store(true, Ordering::Relaxed);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Reads up to a confirmed end, or else as far as a replica has records.
    pub(super) fn reader(&self, shard: ShardId, from: Position, end: Option<u64>) -> ShardReader<ClusterSource> {
        let source = ClusterSource::new(self.client, self.name, self.incarnation);
        match end {
            Some(end) => source.reader(shard, from, Until::Index(end)),
            None => ShardReader::new(source, shard, ReadPlan { from, until: Until::Newest, on_lag: OnLag::Report }),
        }
    }

    /// Where the readable records end, for a consumer that has already waited for a leader in vain. Only records that
    /// arrived `before` a time count, if one is given.
    pub(super) async fn available_ends(&self, before: Option<UnixMillis>) -> Result<Checkpoint, ReadError> {
        self.lost_majority.store(true, Ordering::Relaxed);
        let from = Position::AtTime(before.unwrap_or(FAR_FUTURE));
        let lookups = self.list.iter().zip(self.ends().await?).map(|(shard, end)| async move {
            let progress = match self.reader(shard.id, from, end).next(1).await? {
                Step::Page(page) | Step::Lagging(page) => {
                    ShardProgress::ReadTo(page.first_index().unwrap_or(page.next_index))
                }
                Step::Reached | Step::Closed(_) | Step::Expired => ShardProgress::Finished,
            };
            Ok::<_, ReadError>((shard.id, progress))
        });
        let found: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
        let mut ends = Checkpoint::new(self.incarnation, None);
        found.into_iter().for_each(|(shard, progress)| ends.note(shard, progress));
        Ok(ends)
    }
}

/// Whether a read may have failed because its shard has no leader.
pub(super) fn lacks_leader(error: &WireError) -> bool {
    !error.is_tiered()
        && matches!(error.reason, Reason::Unavailable | Reason::NotLeader | Reason::Timeout | Reason::OutcomeUnknown)
}

pub(super) fn no_shard(stream: &StreamName, shard: ShardId) -> CallError {
    CallError::Refused(WireError::new(Reason::ShardNotFound, format!("stream `{stream}` has no {shard}")))
}
