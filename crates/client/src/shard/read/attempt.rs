//! One attempt to read a page: from one node, or from that node and the follower in the client's zone.
//!
//! Holds: a zone does not change what a read returns. The leader still decides whether there are records, and the follower
//! sends them once it has applied as much as the leader had. So a client reads its own writes.

use std::time::Duration;

use thalweg_proto::errors::WireError;
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_proto::v1::{ReadRequest, ReadResponse};
use thalweg_types::StreamId;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{PageForm, PageRequest, Position, request};
use crate::fronts::home::without_copies;
use crate::transport::call::ask_at;

const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(2);

/// `None` if the response is larger than the limit.
type Answer = Result<Option<ReadResponse>, WireError>;

impl PageRequest<'_> {
    pub(super) async fn ask(&self, address: &str, stream: StreamId, deadline: Instant) -> Answer {
        let PageForm { with_base, accepts_encrypted } = self.form;
        let request =
            ReadRequest { with_base, accepts_encrypted, ..request(stream, self.shard, self.position, self.options) };
        let follower = self.routing.nearby_follower(self.client, self.shard);
        let Some(follower) = follower.filter(|follower| follower != address && self.position != Position::Latest)
        else {
            return self.send(address, request, deadline).await;
        };
        let deferring = ReadRequest { defers_records: true, ..request.clone() };
        let min_applied_index = match self.send(address, deferring, deadline).await? {
            Some(response) if response.deferred_index > 0 => response.deferred_index,
            page => return Ok(page),
        };
        let deferred = ReadRequest { min_applied_index, wait_ms: 0, ..request.clone() };
        let now = Instant::now();
        match self.send(&follower, deferred, now + FOLLOWER_TIMEOUT.min((deadline - now) / 2)).await {
            // A quota would also throttle the read at the leader.
            Err(error) if error.retry_after().is_none() => {
                tracing::debug!(shard = %self.shard, follower, %error, "falling back to the leader");
                self.routing.fall_back_to_leader(self.shard);
                self.send(address, request, deadline).await
            }
            answer => answer,
        }
    }

    async fn send(&self, address: &str, request: ReadRequest, deadline: Instant) -> Answer {
        let limit = self.limit;
        let mut too_large = false;
        let read = async |stub: RecordServiceClient<_>| {
            let answer = stub.max_decoding_message_size(limit).read(without_copies(request)).await;
            too_large = answer.as_ref().is_err_and(is_too_large);
            answer
        };
        let attempt = ask_at(self.client, address, "page", deadline, read);
        match self.routing.unless_replaced(self.shard, address, attempt).await {
            Ok(wire) => Ok(Some(wire)),
            Err(_) if too_large => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Whether this client refused an answer because of its length. An error that a node sends has details.
fn is_too_large(status: &Status) -> bool {
    status.code() == Code::OutOfRange && status.details().is_empty()
}
