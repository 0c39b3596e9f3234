//! The parts of queues in shards, for the nodes that serve a queue's workers. Applications use
//! [`Client::queue`](crate::Client::queue).
//!
//! Every call goes to the leader of a shard.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_proto::errors::WireError;
use thalweg_proto::v1;
use thalweg_types::{ShardId, StreamName};
use tokio::time::Instant;

use crate::client::Client;
use crate::transport::call::ask_line_at;
use crate::transport::leader_call::{at_leader, shard_of};
use crate::transport::retry::CallError;
use crate::transport::stub;

/// Calls about the queues in the shards of one stream. Made by [`Client::queue_shards`].
#[derive(Clone, Debug)]
pub struct QueueShards {
    client: Client,
    stream: StreamName,
    timeout: Duration,
}

#[doc(hidden)]
impl Client {
    /// The queues in the shards of a stream. Each call is retried for at most `timeout`.
    pub fn queue_shards(&self, stream: &StreamName, timeout: Duration) -> QueueShards {
        QueueShards { client: self.clone(), stream: stream.clone(), timeout }
    }
}

impl QueueShards {
    /// Hides visible records and returns them.
    pub async fn take(&self, shard: ShardId, request: v1::TakeRequest) -> Result<v1::TakeResponse, CallError> {
        at_leader!(self, shard, queue_shards.take, request)
    }

    /// Changes records that were taken.
    pub async fn settle(&self, shard: ShardId, request: v1::SettleRequest) -> Result<v1::ReceiptsResponse, CallError> {
        at_leader!(self, shard, queue_shards.settle, request)
    }

    /// Counts the records of a queue.
    pub async fn count(&self, shard: ShardId, request: v1::CountRequest) -> Result<v1::CountResponse, CallError> {
        at_leader!(self, shard, queue_shards.count, request)
    }

    /// Lists the oldest dead letters of a queue.
    pub async fn peek(&self, shard: ShardId, request: v1::PeekRequest) -> Result<Vec<v1::PeekedDeadLetter>, CallError> {
        Ok(at_leader!(self, shard, queue_shards.peek, request)?.letters)
    }

    /// Has the shard forget the queues that were deleted or moved.
    pub async fn forget(&self, shard: ShardId, request: v1::ForgetRequest) -> Result<(), CallError> {
        at_leader!(self, shard, queue_shards.forget, request).map(drop)
    }

    /// Finds the leader of one shard, and asks it for visible records.
    pub async fn watch(
        &self,
        shard: ShardId,
        request: v1::WatchQueueRequest,
    ) -> Result<Vec<v1::ShardSupply>, CallError> {
        Ok(at_leader!(self, shard, queue_shards.watch, request)?.supplies)
    }

    /// Waits at one node for visible records in the shards that it leads. The call is not repeated. It fails as soon as
    /// its first shard has another leader, which is the earliest sign that the node is silent.
    pub async fn watch_at(
        &self,
        node: &str,
        request: v1::WatchQueueRequest,
    ) -> Result<Vec<v1::ShardSupply>, WireError> {
        let deadline = Instant::now() + self.timeout;
        let first = shard_of(request.shards.first().and_then(|first| first.shard));
        let watch = |line| async move { stub::queue_shards(line).watch(request).await };
        let call = ask_line_at(&self.client, node, "answer", deadline, watch);
        Ok(self.client.routing(&self.stream).unless_replaced(first, node, call).await?.supplies)
    }

    /// Shards by the address of their leader; `None` for those whose leader is not known.
    pub fn by_leader(&self, shards: impl IntoIterator<Item = ShardId>) -> BTreeMap<Option<String>, Vec<ShardId>> {
        let image = self.client.routing(&self.stream).image();
        let mut by_leader = BTreeMap::<Option<&str>, Vec<ShardId>>::new();
        for shard in shards {
            by_leader.entry(image.as_ref().and_then(|image| image.leader_address(shard))).or_default().push(shard);
        }
        by_leader.into_iter().map(|(leader, shards)| (leader.map(str::to_owned), shards)).collect()
    }
}
