//! Encrypts what a leader proposes, and records changes of the stream's key in the log.
//!
//! Holds: a key is chosen and used under the lock that also orders [key fences](crate::state::KeyFences). So no batch that
//! was prepared under an earlier key epoch follows a fence, and a slow key service cannot reorder batches.

use bytes::Bytes;
use thalweg_catalog::ReplicaSpec;
use thalweg_encryption::Key;
use thalweg_raft::Proposal;

use super::Appender;
use crate::append::{AppendError, to_append_error};
use crate::command::ShardCommand;

/// How the next batch is stored.
pub(super) struct WriteKey {
    /// `None` if the stream is not encrypted.
    key: Option<Key>,
    epoch: u64,
}

impl Appender {
    /// Looks up the stream's current key. It is never cached here, so writes stop as soon as the node loses it.
    pub(super) async fn write_key(&self) -> Result<WriteKey, AppendError> {
        let spec = self.spec.borrow().clone();
        let epoch = spec.key_epoch;
        let Some(version) = &spec.encryption_key else { return Ok(WriteKey { key: None, epoch }) };
        // A follower redirects the client without waiting for a key.
        self.leading_term()?;
        let key = self.node.options.keyring.write_key(spec.stream_id, version).await?;
        Ok(WriteKey { key: Some(key), epoch })
    }

    /// Fails if the log or the catalog has a later key epoch. The caller must have checked that this replica leads,
    /// because only then has it applied the fences of earlier leaders.
    pub(super) fn check_key_epoch(&self, key: &WriteKey, spec: &ReplicaSpec) -> Result<(), AppendError> {
        if key.epoch >= spec.key_epoch.max(self.state.with(|state| state.key_fences().newest())) {
            return Ok(());
        }
        let reason = "its leader has not yet applied the latest change of the stream's encryption".to_owned();
        Err(AppendError::Unavailable { reason })
    }

    /// Proposes a command with its batch, which is encrypted first if the stream has a key.
    pub(super) async fn propose_batch(
        &self,
        term: u64,
        command: ShardCommand,
        batch: Bytes,
        WriteKey { key, epoch }: WriteKey,
    ) -> Result<Proposal, AppendError> {
        let stored = match &key {
            Some(key) => {
                // The batch's own range could reveal the hash of a partition key.
                let range = self.spec.borrow().range;
                self.node.options.keyring.encrypt(key, &batch, range)?
            }
            None => batch,
        };
        let payload = command.to_payload(stored, self.node.feature_level())?;
        let proposal = match epoch {
            0 => self.group.propose(payload).await,
            // Another leader could write a fence before this replica leads again.
            _ => self.group.propose_in(term, payload).await,
        };
        proposal.map_err(to_append_error)
    }

    /// Proposes a base batch that contains records.
    pub(crate) async fn propose_base(&self, batch: Bytes) -> Result<Proposal, AppendError> {
        let _order = self.order.lock().await;
        let key = self.write_key().await?;
        let term = self.leading_term()?;
        let spec = self.spec.borrow().clone();
        self.check_key_epoch(&key, &spec)?;
        self.propose_batch(term, ShardCommand::Base { at: self.node.clock.now() }, batch, key).await
    }

    /// Proposes the fence of a key epoch that this replica's spec has reached. It needs no key.
    pub(crate) async fn propose_key_fence(&self, epoch: u64) -> Result<Proposal, AppendError> {
        let _order = self.order.lock().await;
        let fence = ShardCommand::KeyFence { epoch, at: self.node.clock.now() };
        self.group.propose(fence.to_payload(Bytes::new(), self.node.feature_level())?).await.map_err(to_append_error)
    }
}
