//! Tells a stream or shard that was deleted from one that a node has not heard of yet.
//!
//! Holds: a backup leaves out records and positions only if the catalog that a majority confirms lacks their shard.

use std::time::Duration;

use thalweg_client::{CallError, ReadError, Reason, RoutingError, WireError};
use tokio::time::Instant;

use crate::BackupError;

/// The time within which every node that works knows a new stream or shard.
const CATALOG_DELAY_MAX: Duration = Duration::from_secs(10);
/// Pause before a node that lags is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Makes a call about a shard. If a node says that the shard or its stream is missing, and `exists` contradicts it, the call
/// is repeated. A node that does not catch up counts as unavailable.
pub(crate) async fn unless_outdated<T, Call, Exists>(
    call: impl Fn() -> Call,
    exists: impl Fn() -> Exists,
) -> Result<T, BackupError>
where
    Call: Future<Output = Result<T, BackupError>>,
    Exists: Future<Output = Result<bool, BackupError>>,
{
    let mut missing_since = None;
    loop {
        let error = match call().await {
            Err(error) if says_missing(&error) => error,
            answer => return answer,
        };
        if !exists().await? {
            return Err(error);
        }
        if missing_since.get_or_insert_with(Instant::now).elapsed() >= CATALOG_DELAY_MAX {
            let text = format!("a node's catalog has been out of date for more than {CATALOG_DELAY_MAX:?}: {error}");
            return Err(CallError::Refused(WireError::new(Reason::Unavailable, text)).into());
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

pub(crate) fn says_missing(error: &BackupError) -> bool {
    let reason = match error {
        BackupError::Read(ReadError::Routing(RoutingError::StreamNotFound { .. })) => return true,
        BackupError::Read(ReadError::Refused { error, .. }) => Some(error.reason),
        BackupError::Call(error) => error.reason(),
        _ => None,
    };
    matches!(reason, Some(Reason::StreamNotFound | Reason::ShardNotFound))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks a node that lacks the shard for `lag`. Returns the reason of the refusal, if any, and the time taken.
    async fn ask(lag: Duration, exists: bool) -> (Option<Reason>, Duration) {
        let began = Instant::now();
        let call = || async move {
            let missing = CallError::Refused(WireError::new(Reason::ShardNotFound, "no such shard"));
            if began.elapsed() < lag { Err(missing.into()) } else { Ok(()) }
        };
        let reason = match unless_outdated(call, || async move { Ok(exists) }).await {
            Ok(()) => None,
            Err(BackupError::Call(error)) => error.reason(),
            Err(other) => panic!("{other}"),
        };
        (reason, began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_does_not_leave_out_a_shard_that_a_node_has_not_heard_of_yet() {
        assert_eq!(ask(Duration::from_secs(5), true).await.0, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_shard_that_was_deleted_is_missing_at_once() {
        assert_eq!(ask(Duration::MAX, false).await, (Some(Reason::ShardNotFound), Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_never_hears_of_the_shard_fails_the_backup() {
        assert_eq!(ask(Duration::MAX, true).await, (Some(Reason::Unavailable), CATALOG_DELAY_MAX));
    }
}
