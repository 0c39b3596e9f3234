//! Answers to writers of a shard that is being sealed, or is sealed.
//!
//! A sealed shard takes no records. Any replica that has applied the seal may say so, because everything
//! that was ever accepted precedes the seal. Holds: `Closed` is returned only after the seal was applied.
//! A seal that is in flight may be lost with its leader, and the next leader may accept another attempt
//! of the same batch that is still under way.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::ReplicaSpec;
use thalweg_marks::Branch;
use thalweg_raft::GroupStatus;
use thalweg_types::NodeId;
use tokio::sync::watch;

use super::pending_append::to_append_result;
use super::{AppendError, Appended};
use crate::command::ProducerTag;
use crate::replica::machine::SharedState;
use crate::state::{ApplyOutcome, ReplicatedState};

/// What an answer about the end of a shard needs from its replica.
pub(super) struct SealedAnswer {
    pub(super) node_id: NodeId,
    pub(super) status: watch::Receiver<GroupStatus>,
    pub(super) state: Arc<SharedState>,
    pub(super) spec: Arc<ReplicaSpec>,
}

impl SealedAnswer {
    /// The answer to a batch, if the shard is sealed.
    pub(super) fn answer(&self, tag: Option<ProducerTag>) -> Option<Result<Appended, AppendError>> {
        let decide = |state: &ReplicatedState, tag: ProducerTag| match ApplyOutcome::of(state.check_sequence(tag)) {
            outcome @ (ApplyOutcome::Duplicate(_) | ApplyOutcome::Forgotten) => {
                Branch::RetryFoundInSealedShard.mark();
                outcome
            }
            // A later batch precedes the end of the shard, so this one must not follow in a child.
            outcome @ ApplyOutcome::Gap { .. } if tag.is_rising() => outcome,
            _ if state.producers().may_have_forgotten(tag) => ApplyOutcome::Gap { expected: 1 },
            _ => ApplyOutcome::Closed,
        };
        let outcome_of = |state: &ReplicatedState| {
            state.sealed().map(|_| tag.map_or(ApplyOutcome::Closed, |tag| decide(state, tag)))
        };
        self.state.with(outcome_of).map(|outcome| to_append_result(outcome, None, tag, &self.spec))
    }

    /// As [`answer`](Self::answer), once the seal is applied. If the seal is lost, or is not applied
    /// within `timeout`, returns an error that may pass.
    pub(super) async fn answer_when_sealed(
        mut self,
        tag: Option<ProducerTag>,
        timeout: Duration,
    ) -> Result<Appended, AppendError> {
        let mut state_changes = self.state.state_changes();
        let (state, status) = (&self.state, &mut self.status);
        let ended = async {
            tokio::select! {
                _ = state_changes.wait_for(|_| state.with(|state| state.sealed().is_some())) => {}
                _ = status.wait_for(|status| !status.leading) => {}
            }
        };
        let _ = tokio::time::timeout(timeout, ended).await;
        self.answer(tag).unwrap_or_else(|| Err(self.seal_not_applied()))
    }

    /// This replica has not applied the end of the shard, so it cannot tell which batches the shard has.
    pub(super) fn seal_not_applied(&self) -> AppendError {
        let unavailable = || AppendError::Unavailable {
            reason: "it is closing, and this node has not applied its last entry yet".to_owned(),
        };
        leading_term(&self.status.borrow(), self.node_id).err().unwrap_or_else(unavailable)
    }
}

/// The term in which this node leads, or why it does not.
pub(super) fn leading_term(status: &GroupStatus, node_id: NodeId) -> Result<u64, AppendError> {
    match status.leading {
        true => Ok(status.term),
        false if status.leader == Some(node_id) => {
            Err(AppendError::Unavailable { reason: "its new leader is still taking over".to_owned() })
        }
        false => Err(AppendError::NotLeader { leader: status.leader }),
    }
}
