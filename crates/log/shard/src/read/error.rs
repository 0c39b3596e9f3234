//! Why a read returned no page.

use thalweg_encryption::KeyError;
use thalweg_types::{BatchError, NodeId, SequenceNumber};

use crate::agreement::AgreementError;
use crate::command::EntryFacts;
use crate::read::ColdError;
use crate::read::subscriptions::SubscriptionError;

/// Why a read returned no page.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The stream is no topic, or the partition is in another shard.
    #[error("the shard has no such partition")]
    NoPartition,
    /// The sequence number belongs to another shard or another incarnation of the stream.
    #[error("sequence number {number} does not belong to this shard")]
    ForeignNumber {
        /// What was given.
        number: SequenceNumber,
    },
    /// No record has this number yet.
    #[error("sequence number {number} lies beyond the end of the shard")]
    BeyondEnd {
        /// What was given.
        number: SequenceNumber,
    },
    /// Only the leader can tell what is newest.
    #[error("this node does not lead the shard")]
    NotLeader {
        /// The node that does, if known.
        leader: Option<NodeId>,
    },
    /// A named tail may not begin or continue.
    #[error(transparent)]
    Subscription(#[from] SubscriptionError),
    /// The replica could not confirm that it knows everything that was acknowledged.
    #[error("the replica cannot determine the latest position: {reason}")]
    Unavailable {
        /// Why.
        reason: String,
    },
    /// The reader requires newer records than this follower can promise.
    #[error("this replica lags or has no contact with its leader: read from the leader")]
    Lagging,
    /// The leader may hide records, and waits for a fitter replica to take over.
    #[error("the shard's leader may lack records, and is handing over to node {successor}; try again")]
    HandingOver {
        /// The node of that replica.
        successor: NodeId,
    },
    /// Records must not be removed from the log now, because a replica may hide some of them.
    #[error("on hold: {0}")]
    Held(#[from] AgreementError),
    /// The replica left this node while the read was waiting.
    #[error("the replica is no longer on this node")]
    Gone,
    /// Stored bytes are damaged, and no peer had an intact copy.
    #[error("entry {index} is corrupt, and no replica supplied an intact copy: {reason}")]
    Corrupt {
        /// The entry.
        index: u64,
        /// What was tried.
        reason: String,
    },
    /// The key of an encrypted batch is unavailable, or the batch has failed authentication.
    #[error("cannot decrypt the batch at log index {}: {error}", .batch.index)]
    Key {
        /// The batch.
        batch: EntryFacts,
        /// The cause.
        error: KeyError,
    },
    /// The records are tiered, and the storage does not return them.
    #[error(transparent)]
    Cold(#[from] ColdError),
    /// The log could not be read.
    #[error("cannot read the log: {reason}")]
    Io {
        /// Why.
        reason: String,
    },
}

impl ReadError {
    pub(crate) fn damaged(index: u64, error: &BatchError) -> ReadError {
        ReadError::Corrupt { index, reason: error.to_string() }
    }

    pub(crate) fn base_replaced() -> ReadError {
        ReadError::Io { reason: "the shard was compacted during the read; try again".to_owned() }
    }

    pub(crate) fn base_awaited() -> ReadError {
        ReadError::Io { reason: "this replica is still receiving the compacted records; try again".to_owned() }
    }
}
