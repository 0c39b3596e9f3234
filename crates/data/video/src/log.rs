//! The records of a video stream in their order. It has one open shard, and a closed one before it for each restore.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_client::internal::{Fetch, OnLag, PageSource, ReadPlan, ShardReader, Until};
use thalweg_client::{Client, Position, ReadError, ReadOptions, ReadPage, Routing, UserRecord};
use thalweg_types::{ShardId, StreamId};

/// How long a read without a long poll waits for a replica that lacks records.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) trait Log: Send + Sync {
    /// The oldest first.
    fn shards(&self) -> BoxFuture<'_, Result<Vec<ShardId>, ReadError>>;

    fn page(
        &self,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
        wait: Duration,
    ) -> BoxFuture<'_, Result<ReadPage<UserRecord>, ReadError>>;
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
    ) -> BoxFuture<'_, Result<ReadPage<UserRecord>, ReadError>> {
        let options = ReadOptions { incarnation: Some(self.stream), max_bytes, wait };
        Box::pin(self.client.read_page_with_headers(self.routing.stream(), shard, position, options))
    }
}

/// Pages that wait for their first record.
struct LongPoll {
    log: Arc<dyn Log>,
    wait: Duration,
}

impl PageSource for LongPoll {
    type Page = ReadPage<UserRecord>;
    type Error = ReadError;

    async fn fetch(&self, fetch: Fetch) -> Result<Option<Self::Page>, ReadError> {
        self.log.page(fetch.shard, fetch.position, fetch.max_bytes, self.wait).await.map(Some)
    }
}

/// Reads on from a position, into the following shards.
pub(crate) struct Records {
    pub(crate) log: Arc<dyn Log>,
    shard: ShardId,
    position: Position,
    /// Where the next shard is entered.
    entry: Position,
    pub(crate) buffered: VecDeque<UserRecord>,
}

impl Records {
    pub(crate) fn new(log: Arc<dyn Log>, shard: ShardId, position: Position) -> Records {
        let entry = if matches!(position, Position::AtTime(_)) { position } else { Position::TrimHorizon };
        Records { log, shard, position, entry, buffered: VecDeque::new() }
    }

    /// Goes on with the records of this page.
    pub(crate) fn take(&mut self, page: ReadPage<UserRecord>) {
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
    pub(crate) async fn next(&mut self, page_bytes: u32, wait: Duration) -> Result<Option<UserRecord>, ReadError> {
        let on_lag = if wait.is_zero() { OnLag::Wait(LAG_TIMEOUT) } else { OnLag::Report };
        while self.buffered.is_empty() {
            let shard = self.shard;
            let plan = ReadPlan { from: self.position, until: Until::Newest, on_lag };
            let mut reader = ShardReader::new(LongPoll { log: self.log.clone(), wait }, shard, plan);
            match reader.next(page_bytes).await?.page() {
                Some(page) => self.take(page),
                None => self.position = reader.position(),
            }
            if self.shard == shard {
                break;
            }
        }
        Ok(self.buffered.pop_front())
    }
}
