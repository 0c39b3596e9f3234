//! Saves a member's position and counts at the leader of a shard, for workers and for jobs.
//!
//! Holds: only this node's catalog decides that a shard is gone. A node that answers "not found" may not have created its
//! replica yet, or may have handed it to another node.

use std::time::Duration;

use thalweg_client::CallError;
use thalweg_proto::errors::Reason;
use thalweg_proto::v1::{AddCountsRequest, AdvanceCursorRequest, Cursor};
use thalweg_types::{ReaderCounts, ShardId, StreamId, StreamName};
use tokio::time::Instant;

use crate::context::{ConsumerGroupImage, Context};

/// The pause before a failed save is retried.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Why a position was not saved.
#[derive(Debug)]
pub(crate) enum SaveError {
    /// A retry may succeed.
    Transient(CallError),
    /// The member no longer owns the shard, or the shard was deleted.
    Permanent(CallError),
}

impl SaveError {
    pub(crate) fn of(error: CallError, shard_exists: bool) -> SaveError {
        let is_refused = matches!(error.reason(), Some(Reason::TakenOver | Reason::InvalidArgument));
        if is_refused || !shard_exists { SaveError::Permanent(error) } else { SaveError::Transient(error) }
    }
}

impl Context {
    /// Sends a position to the leader of its shard, and returns the replicated cursor.
    pub(crate) async fn save(&self, stream: &StreamName, request: AdvanceCursorRequest) -> Result<Cursor, SaveError> {
        let target = request.shard.unwrap_or_default();
        self.cursors(stream).advance(request).await.map_err(|error| {
            let shard = ShardId(target.shard);
            tracing::debug!(%stream, %shard, %error, "cannot save a position");
            let catalog = self.parts.node.catalog.borrow();
            let known = catalog.stream_by_id(StreamId(target.stream_id));
            SaveError::of(error, known.is_some_and(|known| known.visible_shard(shard).is_some()))
        })
    }

    /// Adds to the group's counts in its adviser's shard. After a failure, they stay too low.
    pub(crate) async fn add_counts(&self, image: &ConsumerGroupImage, more: &ReaderCounts) {
        let Some(shard) = image.adviser_shard() else { return };
        let stream = &image.stream.name;
        let request = AddCountsRequest {
            shard: Some(image.shard_ref(shard)),
            group: Some(image.group_ref_in(shard)),
            counts: Some(more.into()),
        };
        if let Err(error) = self.cursors(stream).add_counts(request).await {
            tracing::warn!(%stream, group = image.group.name, %error, "cannot update a reader's record counts");
        }
    }
}

/// Calls `save` until it succeeds, fails permanently, or `timeout` has passed.
pub(crate) async fn retry_for<F: Future<Output = Result<Cursor, SaveError>>>(
    timeout: Duration,
    save: impl Fn() -> F,
) -> Result<Cursor, CallError> {
    let deadline = Instant::now() + timeout;
    loop {
        match save().await {
            Ok(cursor) => return Ok(cursor),
            Err(SaveError::Transient(_)) if Instant::now() < deadline => tokio::time::sleep(RETRY_PAUSE).await,
            Err(SaveError::Transient(error) | SaveError::Permanent(error)) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_proto::errors::WireError;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_save_is_retried_until_its_timeout_unless_the_shard_is_lost() {
        let succeeds = async |reason, shard_exists, outage_secs| {
            let recovers_at = Instant::now() + Duration::from_secs(outage_secs);
            let save = || async move {
                let error = SaveError::of(CallError::Refused(WireError::new(reason, "no")), shard_exists);
                if Instant::now() < recovers_at { Err(error) } else { Ok(Cursor::default()) }
            };
            retry_for(Duration::from_secs(10), save).await.is_ok()
        };
        assert!(succeeds(Reason::NotLeader, true, 9).await);
        assert!(succeeds(Reason::ShardNotFound, true, 1).await);
        assert!(!succeeds(Reason::NotLeader, true, 11).await);
        assert!(!succeeds(Reason::ShardNotFound, false, 1).await);
        assert!(!succeeds(Reason::TakenOver, true, 1).await);
    }
}
