//! The node in the client's own process, which the client calls through a [`HomePort`] instead of a connection.
//!
//! The pool uses the port for every call that is routed to this node, such as an append to a shard that the node leads.
//! A backlog is read through the port even if the local replica is a follower, and its pages are not copied.
//!
//! Holds: the local replica only serves backlog pages after which it has more. The end of a backlog comes from the leader,
//! because a follower learns of new records later, and would tell a reader too early that it has all.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use thalweg_proto::SkipResponseEncoding;
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::record_service_server::{RecordService, RecordServiceServer};
use thalweg_proto::v1::{ReadRequest, ReadResponse};
use thalweg_types::{ShardId, StreamId, StreamName};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::{Request, Status};

use crate::client::Client;
use crate::internal::HomePort;
use crate::shard::read::{Position, ReadError, ReadOptions, ReadPage, decode, request};
use crate::transport::link::Link;
use crate::transport::retry::call_channel;
use crate::transport::stub;
use crate::user_record::UserRecord;

/// A replica that takes longer is waiting for its leader, or for a repair.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The node in whose process a client runs.
pub(crate) struct Home {
    /// What the cluster calls it.
    pub(crate) address: String,
    pub(crate) port: Arc<dyn HomePort>,
}

impl Home {
    pub(crate) fn link(&self) -> Link {
        Link::InProcess(self.port.clone())
    }
}

/// The port behind [`Client::set_home`]. It has no other services, so it cannot replace a connection.
struct BacklogPort<S>(RecordServiceServer<S>);

impl<S: RecordService> HomePort for BacklogPort<S> {
    fn replaces_connection(&self) -> bool {
        false
    }

    fn call(&self, mut request: http::Request<Body>) -> BoxFuture<'static, Result<http::Response<Body>, Status>> {
        request.extensions_mut().insert(CallerPermit::everything());
        Service::call(&mut self.0.clone(), request).map_err(|never| -> Status { match never {} }).boxed()
    }
}

#[doc(hidden)]
impl Client {
    /// Lets the client of a node read backlogs from the node's own replicas, without a check of permissions. `address` is the
    /// one that the node advertises. Only the first call counts.
    pub fn set_home(&self, address: String, records: impl RecordService) {
        self.set_home_port(address, Arc::new(BacklogPort(RecordServiceServer::new(records))));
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
            && self.has_replica_at_home(stream, shard)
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
        self.pool().home().map(|home| home.address.as_str())
    }

    /// A read at a node without a replica would count as a failed call in the node's metrics.
    pub(crate) fn has_replica_at_home(&self, stream: &StreamName, shard: ShardId) -> bool {
        let Some(address) = self.home_address() else { return false };
        self.routing(stream).image().is_some_and(|image| image.has_replica_at(shard, address))
    }

    /// A page of a backlog, if a replica in this process has it and more.
    pub(crate) async fn page_at_home(
        &self,
        stream: StreamId,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
    ) -> Option<ReadResponse> {
        let link = self.pool().home()?.link();
        // Pages from memory are ready at once, and the reader must not keep its thread from other tasks.
        tokio::task::yield_now().await;
        let read = request(stream, shard, position, ReadOptions { max_bytes, ..Default::default() });
        // With any such index, a follower that may hide records refuses the read.
        let read = without_copies(ReadRequest { min_applied_index: 1, ..read });
        let mut records = stub::records(call_channel(link, self.options(), None));
        let page = tokio::time::timeout(READ_TIMEOUT, records.read(read)).await.ok()?.ok()?.into_inner();
        is_part_of_backlog(&page).then_some(page)
    }
}

/// Whether a page has records, and more follow.
pub(crate) fn is_part_of_backlog(page: &ReadResponse) -> bool {
    !page.batches.is_empty() && page.millis_behind_latest > 0
}

/// A request for records. If it is routed to the node in this process, the response is neither encoded nor decoded.
pub(crate) fn without_copies<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(SkipResponseEncoding);
    request
}
