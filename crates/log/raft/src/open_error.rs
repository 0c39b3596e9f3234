//! Why a group did not open.

use crate::RestoreError;

/// Why a group did not open.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Its log or vote cannot be read.
    #[error("cannot read the group's log: {0}")]
    Log(#[from] std::io::Error),
    /// An entry that must be applied again is damaged. Each attempt to open the group tries to fetch it.
    #[error(transparent)]
    Damaged(#[from] DamagedEntry),
    /// Its checkpoint cannot be read.
    #[error(transparent)]
    Checkpoint(#[from] RestoreError),
    /// openraft refused the stored state.
    #[error("raft did not start: {0}")]
    Raft(String),
    /// The node has closed all its groups.
    #[error("the node is stopping")]
    Stopping,
}

/// An entry whose bytes are damaged on this node, and why no other node has given it back.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {index} is damaged on this node, and no other node has supplied an intact copy: {reason}")]
pub struct DamagedEntry {
    /// The entry.
    pub index: u64,
    /// What the other nodes answered.
    pub reason: String,
}
