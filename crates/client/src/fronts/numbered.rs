//! Appends for clients that number what they write and may send it again to any node. For the nodes that serve plain
//! records; applications use [`Client::producer`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::{META_EARLIER_ATTEMPT, Reason};
use thalweg_proto::v1::{AppendRequest, AppendResponse, ProducerTag};
use thalweg_types::{RecordBatch, ShardId, StreamName};

use crate::client::Client;
use crate::transport::leader_call::ask_leader;
use crate::transport::retry::CallError;
use crate::transport::stub;

/// Why a batch is not known to be written.
#[derive(Clone, Debug)]
pub struct NumberedAppendError {
    /// The last error.
    pub error: CallError,
    /// Whether any attempt may have written the batch.
    pub perhaps_applied: bool,
}

#[doc(hidden)]
impl Client {
    /// Appends a batch at the leader of `shard`, and follows the leader for at most `timeout`. `tag` must have gaps.
    ///
    /// A shard that is closed refuses a batch only if it does not have it.
    pub async fn append_numbered(
        &self,
        stream: &StreamName,
        shard: ShardId,
        batch: &RecordBatch,
        tag: &ProducerTag,
        timeout: Duration,
    ) -> Result<AppendResponse, NumberedAppendError> {
        let is_retry = AtomicBool::new(tag.is_retry);
        let answer = ask_leader(self, stream, shard, timeout, |stream_id, line| {
            let request = AppendRequest {
                shard: Some(to_shard_ref(stream_id, shard)),
                batch: batch.bytes().clone(),
                producer: Some(ProducerTag { is_retry: is_retry.swap(true, Ordering::Relaxed), ..tag.clone() }),
                timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1),
                ..AppendRequest::default()
            };
            async move { stub::records(line).append(request).await }
        });
        answer.await.map_err(|error| match error {
            CallError::Refused(mut refusal) if is_certain(refusal.reason, tag) => {
                refusal.metadata.remove(META_EARLIER_ATTEMPT);
                NumberedAppendError { perhaps_applied: false, error: CallError::Refused(refusal) }
            }
            error => NumberedAppendError { perhaps_applied: tag.is_retry || error.perhaps_applied(), error },
        })
    }
}

/// Whether the shard has decided that no attempt has written the batch, and that none will. A batch that lacks its
/// predecessor is refused without that decision.
fn is_certain(reason: Reason, tag: &ProducerTag) -> bool {
    tag.follows.is_none() && matches!(reason, Reason::ShardClosed | Reason::OutOfOrder)
}
