//! The records of a video stream in their order. It has one open shard, and a closed one before it for each restore.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_client::{Client, ConsumedRecord, Position, ReadError, ReadOptions, ReadPage, Routing};
use thalweg_types::{ShardId, StreamId};

use crate::VideoError;

/// Pages of a replica that knows that it lacks records, and the pause after each.
const STALE_PAGES_MAX: u32 = 100;
const STALE_PAUSE: Duration = Duration::from_millis(50);

pub(crate) trait Log: Send + Sync {
    /// The oldest first.
    fn shards(&self) -> BoxFuture<'_, Result<Vec<ShardId>, ReadError>>;

    fn page(
        &self,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
        wait: Duration,
    ) -> BoxFuture<'_, Result<ReadPage, ReadError>>;
}

pub(crate) struct ClusterLog {
    pub(crate) client: Client,
    pub(crate) routing: Routing,
    pub(crate) stream: StreamId,
}

impl Log for ClusterLog {
    fn shards(&self) -> BoxFuture<'_, Result<Vec<ShardId>, ReadError>> {
        Box::pin(async {
            let image = self.routing.known_of(Some(self.stream), self.client.request_timeout()).await?;
            Ok(image.shards().map(|shard| shard.id).collect())
        })
    }

    fn page(
        &self,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
        wait: Duration,
    ) -> BoxFuture<'_, Result<ReadPage, ReadError>> {
        let options = ReadOptions { incarnation: Some(self.stream), max_bytes, wait };
        Box::pin(self.client.read_page(self.routing.stream(), shard, position, options))
    }
}

/// Reads on from a position, into the following shards.
pub(crate) struct Records {
    pub(crate) log: Arc<dyn Log>,
    shard: ShardId,
    position: Position,
    /// Where the next shard is entered.
    entry: Position,
    pub(crate) buffered: VecDeque<ConsumedRecord>,
}

impl Records {
    pub(crate) fn new(log: Arc<dyn Log>, shard: ShardId, position: Position) -> Records {
        let entry = if matches!(position, Position::AtTime(_)) { position } else { Position::TrimHorizon };
        Records { log, shard, position, entry, buffered: VecDeque::new() }
    }

    /// Goes on with the records of this page.
    pub(crate) fn take(&mut self, page: ReadPage) {
        if !page.records.is_empty() {
            self.entry = Position::TrimHorizon;
        }
        (self.shard, self.position) = match page.end.as_deref() {
            Some([child, ..]) => (*child, self.entry),
            _ => (page.shard, Position::Index(page.next_index)),
        };
        self.buffered = page.records.into();
    }

    /// `None` at the end of the stream, after `wait`.
    pub(crate) async fn next(&mut self, page_bytes: u32, wait: Duration) -> Result<Option<ConsumedRecord>, VideoError> {
        let mut stale_pages = 0;
        while self.buffered.is_empty() {
            let before = (self.shard, self.position);
            let page = self.log.page(self.shard, self.position, page_bytes, wait).await?;
            let is_at_end = page.millis_behind_latest == 0 && page.end.as_ref().is_none_or(Vec::is_empty);
            self.take(page);
            if is_at_end || (before == (self.shard, self.position) && !wait.is_zero()) {
                break;
            }
            if before == (self.shard, self.position) {
                stale_pages += 1;
                if stale_pages == STALE_PAGES_MAX {
                    return Err(VideoError::Stale);
                }
                tokio::time::sleep(STALE_PAUSE).await;
            }
        }
        Ok(self.buffered.pop_front())
    }
}
