//! The parts of queues in shards, for the nodes that serve a queue's workers. Applications use
//! [`Client::queue`](crate::Client::queue).
//!
//! Every call goes to the leader of a shard.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_proto::errors::WireError;
use thalweg_proto::v1;
use thalweg_proto::v1::settle_request::What;
use thalweg_types::{ShardId, StreamName};
use tokio::time::Instant;

use crate::client::Client;
use crate::transport::attempts::Attempt;
use crate::transport::call::ask_line_at;
use crate::transport::erased::{erase, restore};
use crate::transport::leader_call::{ask_leader_erased, at_leader, shard_of};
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
        let request = &request;
        let settle = move |_, attempt: &Attempt, line| {
            let follows_unknown = attempt.follows_unknown;
            erase(async move {
                let response = stub::queue_shards(line).settle(request.clone()).await?;
                Ok(response.map(|answer| if follows_unknown { after_unknown_outcome(request, answer) } else { answer }))
            })
        };
        restore(ask_leader_erased(&self.client, &self.stream, shard, self.timeout, Box::new(settle))).await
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

/// Reports a missing dead letter as an unknown outcome, because the earlier attempt may have restored or dropped it.
fn after_unknown_outcome(request: &v1::SettleRequest, mut answer: v1::ReceiptsResponse) -> v1::ReceiptsResponse {
    if matches!(request.what, Some(What::Restore(_) | What::Ack(v1::AckRequest { dead_letters: true, .. }))) {
        for failed in answer.failed.iter_mut().filter(|failed| failed.failure() == v1::ReceiptFailure::NotInFlight) {
            failed.set_failure(v1::ReceiptFailure::Unknown);
            failed.message.push_str("; an earlier attempt of this call may have changed it");
        }
    }
    answer
}

#[cfg(test)]
mod tests {
    use v1::ReceiptFailure::{Invalid, NotInFlight, Unknown};

    use super::*;

    #[test]
    fn a_dead_letter_that_an_earlier_attempt_may_have_changed_is_not_reported_as_missing() {
        let ack = |dead_letters| What::Ack(v1::AckRequest { dead_letters, ..Default::default() });
        let restore = What::Restore(v1::RestoreRequest::default());
        for (what, expected) in [(restore, Unknown), (ack(true), Unknown), (ack(false), NotInFlight)] {
            let request = v1::SettleRequest { what: Some(what), ..Default::default() };
            let failed =
                [NotInFlight, Invalid].map(|one| v1::FailedReceipt { failure: one.into(), ..Default::default() });
            let answer = after_unknown_outcome(&request, v1::ReceiptsResponse { failed: failed.into() });
            assert_eq!(Vec::from_iter(answer.failed.iter().map(v1::FailedReceipt::failure)), [expected, Invalid]);
        }
    }
}
