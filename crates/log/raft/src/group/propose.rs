//! Proposes commands: each is queued in order first, and its outcome is awaited later.
//!
//! Holds: an error says whether the command was certainly not applied. openraft's refusal before
//! the entry is appended is definite; an entry that was appended and then discarded on a change
//! of leader may still be committed by another.
//! [`Group::wait_for_later_term`](crate::Group::wait_for_later_term) waits until it cannot any more.

use bytes::Bytes;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::raft::ClientWriteResult;
use thalweg_types::NodeId;
use tokio::sync::{oneshot, watch};

use crate::adapter::codec::TypeConfig;
use crate::group::status::GroupStatus;

/// Why a command has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    // Not applied: safe to propose again.
    /// This node does not lead the group.
    #[error("this node does not lead the group")]
    NotLeader {
        /// The node that does, if known.
        leader: Option<NodeId>,
    },
    /// The group cannot take commands now.
    #[error("the group cannot accept commands: {reason}")]
    Unavailable {
        /// Why.
        reason: String,
    },
    /// The disk has no room for writes.
    #[error("the disk is full")]
    DiskFull,
    // Perhaps applied.
    /// Another replica leads, and this one has given up its entry of the command. Other replicas may still
    /// have it, and commit it.
    #[error("the outcome is unknown: leadership changed while the command was in flight")]
    Discarded,
    /// The group stopped while the command was on its way.
    #[error("the outcome is unknown: {reason}")]
    OutcomeUnknown {
        /// Why.
        reason: String,
    },
}

/// A command that was committed and applied here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntry {
    /// Its index in the group's log.
    pub index: u64,
    /// The state machine's response.
    pub response: Bytes,
}

/// A command in the group's queue. Dropping this discards the response, not the command.
#[must_use = "the outcome must be awaited"]
#[derive(Debug)]
pub struct Proposal {
    pub(crate) receiver: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
    /// Names the leader if openraft's refusal names none.
    pub(crate) status: watch::Receiver<GroupStatus>,
}

impl Proposal {
    /// Waits until the command is committed and applied, has certainly failed, or has an unknown outcome.
    pub async fn outcome(self) -> Result<AppliedEntry, ProposeError> {
        let Ok(result) = self.receiver.await else {
            return Err(ProposeError::OutcomeUnknown { reason: "the group stopped".to_owned() });
        };
        match result {
            Ok(response) => Ok(AppliedEntry { index: response.log_id.index, response: response.data }),
            Err(error) => Err(propose_error(error, other_leader(&self.status.borrow()))),
        }
    }
}

/// The leader that this replica knows, unless that is this replica.
fn other_leader(status: &GroupStatus) -> Option<NodeId> {
    status.leader.filter(|_| !status.leading)
}

fn propose_error(error: ClientWriteError<TypeConfig>, known: Option<NodeId>) -> ProposeError {
    match error {
        // Only a majority can tell whether this replica still leads.
        ClientWriteError::ForwardToLeader(forward) if forward.reason == ForwardReason::LeaseExpired => {
            ProposeError::Unavailable { reason: "its leader has not heard from a quorum recently".to_owned() }
        }
        ClientWriteError::ForwardToLeader(forward) => ProposeError::NotLeader { leader: leader_of(&forward).or(known) },
        ClientWriteError::LogEntryDiscarded(_) => ProposeError::Discarded,
        other => ProposeError::OutcomeUnknown { reason: other.to_string() },
    }
}

fn leader_of(forward: &ForwardToLeader<TypeConfig>) -> Option<NodeId> {
    forward.leader_id.map(NodeId)
}
