//! Writes a command other than an append into the log of a shard.

use std::time::Duration;

use bytes::Bytes;
use thalweg_raft::Proposal;

use super::Replica;
use crate::append::{AppendError, to_append_error};
use crate::command::ShardCommand;

/// How long a command may wait for a majority.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

impl Replica {
    /// Proposes a command, and returns the response of the state machine when readers of this replica see its effect.
    pub(crate) async fn commit(&self, command: ShardCommand, body: Bytes) -> Result<Bytes, AppendError> {
        self.commit_within(COMMIT_TIMEOUT, command, body).await
    }

    /// As [`Self::commit`], with another time limit.
    pub(crate) async fn commit_within(
        &self,
        limit: Duration,
        command: ShardCommand,
        body: Bytes,
    ) -> Result<Bytes, AppendError> {
        let payload = command.to_payload(body, self.node().feature_level())?;
        self.applied_within(limit, async { self.group().propose(payload).await.map_err(to_append_error) }).await
    }

    /// Commits the fence of a key epoch.
    pub(crate) async fn fence_key(&self, epoch: u64) -> Result<(), AppendError> {
        self.wait_until_applied(self.appender.propose_key_fence(epoch)).await.map(drop)
    }

    /// As [`Self::commit`], for a command that the caller proposes.
    pub(crate) async fn wait_until_applied(
        &self,
        proposal: impl Future<Output = Result<Proposal, AppendError>>,
    ) -> Result<Bytes, AppendError> {
        self.applied_within(COMMIT_TIMEOUT, proposal).await
    }

    async fn applied_within(
        &self,
        limit: Duration,
        proposal: impl Future<Output = Result<Proposal, AppendError>>,
    ) -> Result<Bytes, AppendError> {
        let committed = async {
            let applied = proposal.await?.outcome().await.map_err(to_append_error)?;
            let _ = self.applied_changes().wait_for(|index| *index >= applied.index).await.is_ok();
            Ok(applied.response)
        };
        let outcome = tokio::time::timeout(limit, committed).await;
        outcome.map_err(|_| AppendError::Timeout { waited: limit })?
    }
}
