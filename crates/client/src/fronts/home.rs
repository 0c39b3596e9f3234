//! Reads a backlog from the replicas in the client's own process. That saves a connection, and two copies of each batch.
//!
//! Holds: such a replica only gives pages after which it has more. The end of a backlog comes from the leader, because a
//! follower learns of new records later, and would tell a reader too early that it has all.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::record_service_server::RecordService;
use thalweg_proto::v1::{ReadRequest, ReadResponse};
use thalweg_types::{ShardId, StreamId, StreamName};
use tonic::{Request, Response, Status};

use crate::client::Client;
use crate::shard::read::{Position, ReadError, ReadOptions, ReadPage, decode, request};
use crate::user_record::UserRecord;

/// A replica that takes longer is waiting for its leader, or for a repair.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

type Read = dyn Fn(Request<ReadRequest>) -> BoxFuture<'static, Result<Response<ReadResponse>, Status>> + Send + Sync;

/// The node in whose process a client runs.
pub(crate) struct Home {
    /// What the cluster calls it.
    address: String,
    read: Box<Read>,
}

#[doc(hidden)]
impl Client {
    /// Lets the client of a node read backlogs from the node's own replicas, without a check of permissions. `address` is the
    /// one that the node advertises. Only the first call counts.
    pub fn set_home(&self, address: String, records: impl RecordService) {
        let records = Arc::new(records);
        let read = move |request| -> BoxFuture<'static, _> {
            let records = records.clone();
            Box::pin(async move { records.read(request).await })
        };
        let _ = self.home().set(Home { address, read: Box::new(read) });
    }

    /// As [`Client::read_page_with_headers`], for a reader whose last page has shown that more follow.
    pub async fn read_backlog_page_with_headers(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<ReadPage<UserRecord>, ReadError> {
        if let Some(incarnation) = options.incarnation
            && let Some(page) = self.page_at_home(incarnation, shard, position, options.max_bytes).await
            && let Ok(page) = decode(shard, page, 0)
        {
            return Ok(page);
        }
        self.read_page_with_headers(stream, shard, position, options).await
    }

    /// As [`Client::read_backlog_page_with_headers`], without them.
    pub async fn read_backlog_page(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<ReadPage, ReadError> {
        self.read_backlog_page_with_headers(stream, shard, position, options).await.map(ReadPage::without_headers)
    }

    /// The address of the node in whose process this client runs.
    pub(crate) fn home_address(&self) -> Option<&str> {
        self.home().get().map(|home| home.address.as_str())
    }

    /// A page of a backlog, if a replica in this process has it and more.
    pub(crate) async fn page_at_home(
        &self,
        stream: StreamId,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
    ) -> Option<ReadResponse> {
        let home = self.home().get()?;
        // Pages from memory are ready at once, and the reader must not keep its thread from other tasks.
        tokio::task::yield_now().await;
        let mut read = Request::new(request(stream, shard, position, ReadOptions { max_bytes, ..Default::default() }));
        read.extensions_mut().insert(CallerPermit::everything());
        let page = tokio::time::timeout(READ_TIMEOUT, (home.read)(read)).await.ok()?.ok()?.into_inner();
        is_part_of_backlog(&page).then_some(page)
    }
}

/// Whether a page has records, and more follow.
pub(crate) fn is_part_of_backlog(page: &ReadResponse) -> bool {
    !page.batches.is_empty() && page.millis_behind_latest > 0
}
