//! Appends several batches of Kafka's producers as one log entry.
//!
//! Holds: the call is sent once. A shard that has forgotten a producer could not recognize a repetition, whereas a batch
//! that is appended separately can be marked as a retry.

use std::time::Duration;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{AppendMergedRequest, AppendMergedResponse};
use thalweg_types::StreamName;
use tokio::time::Instant;

use crate::client::Client;
use crate::transport::call::ask_line_at;
use crate::transport::leader_call::shard_of;
use crate::transport::stub;

/// After this time without an answer, another node may lead.
const ATTEMPT_MAX: Duration = Duration::from_secs(3);

/// Sends the request to the node that last led its shard. After an error, append each batch with
/// [`Client::append_numbered`], which follows the leader.
pub async fn append_merged(
    client: &Client,
    stream: &StreamName,
    request: AppendMergedRequest,
    deadline: Instant,
) -> Result<AppendMergedResponse, WireError> {
    let routing = client.routing(stream);
    let Some(image) = routing.image() else {
        return Err(WireError::new(Reason::Unavailable, format!("the leaders of `{stream}` are not known yet")));
    };
    let shard = shard_of(request.shard);
    let address = image.candidate(shard, 0);
    let deadline = deadline.min(Instant::now() + ATTEMPT_MAX);
    let attempt = ask_line_at(client, &address, "answer", deadline, move |line| async move {
        stub::partitions(line).append_merged(request).await
    });
    routing.unless_replaced(shard, &address, attempt).await
}
