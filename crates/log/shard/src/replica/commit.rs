//! Writes a command other than an append into the log of a shard.

use std::time::Duration;

use bytes::Bytes;

use super::Replica;
use crate::append::{AppendError, to_append_error};
use crate::command::ShardCommand;

/// How long a command may wait for a majority.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

impl Replica {
    /// Proposes a command, and returns the response of the state machine when readers of this replica see its effect.
    pub(crate) async fn commit(&self, command: ShardCommand, body: Bytes) -> Result<Bytes, AppendError> {
        let payload = command.to_payload(body, self.node().feature_level())?;
        let committed = async {
            let applied = self.group().propose(payload).await?.outcome().await?;
            let _ = self.applied_changes().wait_for(|index| *index >= applied.index).await.is_ok();
            Ok(applied.response)
        };
        let outcome = tokio::time::timeout(COMMIT_TIMEOUT, committed).await;
        outcome.map_err(|_| AppendError::Timeout { waited: COMMIT_TIMEOUT })?.map_err(to_append_error)
    }
}
