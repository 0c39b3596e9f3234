//! Appends for clients that number what they write and may send it again to any node. For the nodes that serve plain
//! records; applications use [`Client::producer`].

use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::{Reason, WireError};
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

/// What is known of the attempts to write one batch.
#[derive(Clone, Copy, Debug, Default)]
struct AppendAttempts {
    /// An attempt was sent and has no answer.
    is_open: bool,
    /// An attempt was not answered, or its outcome is unknown.
    is_doubtful: bool,
    count: u32,
}

impl AppendAttempts {
    fn begin(&mut self) {
        self.is_doubtful |= self.is_open;
        self.is_open = true;
        self.count += 1;
    }

    fn end(&mut self, error: Option<&WireError>) {
        self.is_open = false;
        self.is_doubtful |= error.is_some_and(WireError::perhaps_applied);
    }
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
        let attempts = &Mutex::new(AppendAttempts { is_doubtful: tag.is_retry, ..AppendAttempts::default() });
        let answer = ask_leader(self, stream, shard, timeout, |stream_id, line| {
            let request = {
                let mut attempts = attempts.lock();
                attempts.begin();
                AppendRequest {
                    shard: Some(to_shard_ref(stream_id, shard)),
                    batch: batch.bytes().clone(),
                    producer: Some(ProducerTag { is_retry: tag.is_retry || attempts.count > 1, ..tag.clone() }),
                    timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1),
                    ..AppendRequest::default()
                }
            };
            async move {
                let answer = stub::records(line).append(request).await;
                attempts.lock().end(answer.as_ref().err().map(WireError::from_status).as_ref());
                answer
            }
        });
        answer.await.map_err(|error| {
            let attempts = *attempts.lock();
            let is_doubtful = attempts.is_open || attempts.is_doubtful || error.perhaps_applied();
            NumberedAppendError { perhaps_applied: is_doubtful && !is_certain(&error, tag), error }
        })
    }
}

/// Whether the shard has decided that no attempt has written the batch, and that none will. A batch that lacks its
/// predecessor is refused without that decision.
fn is_certain(error: &CallError, tag: &ProducerTag) -> bool {
    tag.follows.is_none() && matches!(error.reason(), Some(Reason::ShardClosed | Reason::OutOfOrder))
}
