//! Encrypts what a leader proposes, and records changes of the stream's key in the log.
//!
//! Holds: a key is chosen and used under the lock that also orders [key fences](crate::state::KeyFences). So no batch that
//! was prepared under an earlier key epoch follows a fence, and a slow key service cannot reorder batches.

use bytes::Bytes;
use futures::FutureExt;
use thalweg_catalog::ReplicaSpec;
use thalweg_encryption::Key;
use thalweg_raft::{Fitness, Proposal, ProposeError};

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
        let key = self.node.options.keyring.write_key(spec.stream_id, version).await.map_err(|error| {
            self.check_fitness();
            self.unless_handing_over(error.into())
        })?;
        Ok(WriteKey { key: Some(key), epoch })
    }

    /// Declares this replica unfit to lead for as long as the node lacks a key of the stream, or the replica may hide
    /// records.
    pub(crate) fn check_fitness(&self) {
        let by_records = if self.state.may_hide_records() { Fitness::OldRecordsUnreadable } else { Fitness::Fit };
        self.group.set_fitness(self.fitness_by_keys().max(by_records));
    }

    fn fitness_by_keys(&self) -> Fitness {
        let spec = self.spec.borrow().clone();
        if spec.key_epoch == 0 {
            return Fitness::Fit;
        }
        let keyring = &self.node.options.keyring;
        // A key service that has not answered its first call yet is given time.
        let lacks_current = spec.encryption_key.iter().any(|key| keyring.can_write(key).now_or_never() == Some(false));
        let stream = self.node.catalog().and_then(|catalog| catalog.stream_by_id(spec.stream_id).cloned());
        let mut retired = stream.iter().flat_map(|stream| &stream.encryption.retired);
        match lacks_current {
            true => Fitness::KeyMissing,
            false if retired.any(|old| old.key.fingerprint.is_some() && !keyring.has(&old.key)) => {
                Fitness::OldRecordsUnreadable
            }
            false => Fitness::Fit,
        }
    }

    /// Makes the client retry if the error is this node's own, and a fitter replica is about to take over.
    fn unless_handing_over(&self, error: AppendError) -> AppendError {
        match self.group.successors().first() {
            Some(successor) => {
                AppendError::Unavailable { reason: format!("its leader is handing over to node {successor}: {error}") }
            }
            None => error,
        }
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
            0 if !matches!(command, ShardCommand::AppendCalls { .. }) => self.group.propose(payload).await,
            // Another leader could write a fence, or another attempt of a call, before this replica leads again.
            _ => self.group.propose_in(term, payload).await,
        };
        proposal.map_err(|error| match error {
            ProposeError::DiskFull => self.unless_handing_over(AppendError::DiskFull),
            other => to_append_error(other),
        })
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
