//! The outcome of an append.

use std::time::Duration;

use thalweg_encryption::KeyError;
use thalweg_quotas::Throttle;
use thalweg_types::{BatchError, HashRange, NodeId, Partition, SequenceNumber, StreamName, UnixMillis};

use crate::command::NotUpgraded;

/// A batch that is durable on a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The number of its first record.
    pub first: SequenceNumber,
    /// Records in it.
    pub record_count: u32,
    /// When the shard's leader accepted it.
    pub arrived: UnixMillis,
    /// Whether an earlier attempt wrote it.
    pub duplicate: bool,
    /// In a topic, the lowest partition of the batch and its first offset there. A duplicate may lack them.
    pub first_offset: Option<(Partition, u64)>,
    /// Whether it is stored encrypted. For a duplicate, this is whether the stream is encrypted now.
    pub is_encrypted: bool,
}

/// Why an append got no sequence number.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    // Not applied: nothing of the batch is or will be in the shard.
    /// The shard has the lease tables.
    #[error("this stream is internal to the cluster, and does not accept records")]
    Internal,
    /// The bytes are no intact batch.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A record exceeds the stream's limit.
    #[error("record size of {bytes} bytes (data and partition key) exceeds the stream's maximum of {limit} bytes")]
    RecordTooLarge {
        /// Size of the largest record.
        bytes: usize,
        /// The stream's limit.
        limit: usize,
    },
    /// A hash key lies outside the shard's range.
    #[error("hash keys {keys} lie outside the shard's range {range}: refresh the routing")]
    WrongShard {
        /// The keys of the batch, or the one that is outside.
        keys: HashRange,
        /// What the shard takes.
        range: HashRange,
    },
    /// Another replica leads.
    #[error("this node does not lead the shard")]
    NotLeader {
        /// The node that does, if known.
        leader: Option<NodeId>,
    },
    /// The shard is sealed; its children take the records of its hash key range.
    #[error("the shard is closed for writes: refresh the routing")]
    Closed,
    /// An earlier batch of the producer has not arrived.
    #[error("the producer's batch {sequence} is out of order: expected batch {expected}")]
    OutOfOrder {
        /// The sequence given.
        sequence: u64,
        /// The sequence that has to come.
        expected: u64,
    },
    /// Another attempt of an SDK's call has stored some of the records.
    #[error("the shard has not yet confirmed which records of a retried call it has stored: try again")]
    Repeated,
    /// Too many bytes are in flight.
    #[error("{scope} has reached its limit of {limit_bytes} uncommitted bytes: try again shortly")]
    Throttled {
        /// The shard or the node.
        scope: &'static str,
        /// The limit.
        limit_bytes: usize,
    },
    /// The writer has exceeded the rate of a quota.
    #[error(transparent)]
    OverRate(#[from] Throttle),
    /// The stream has reached its size limit.
    #[error(
        "stream `{stream}` is full: it holds {bytes} bytes, and its size limit is {limit_bytes}; free space with \
         `thalweg stream trim`, or raise the limit with `thalweg stream change --max-size`"
    )]
    StreamFull {
        /// The stream.
        stream: StreamName,
        /// Its size.
        bytes: u64,
        /// Its limit.
        limit_bytes: u64,
    },
    /// The streams of a quota have reached its size limit.
    #[error(
        "quota `{quota}` is full: its streams hold {bytes} bytes, and its size limit is {limit_bytes}; free space with \
         `thalweg stream trim`, or ask an administrator to run `thalweg quota change {quota} --max-size`"
    )]
    QuotaFull {
        /// The quota.
        quota: String,
        /// The size of its streams.
        bytes: u64,
        /// Its limit.
        limit_bytes: u64,
    },
    /// The node has to measure the stream before it accepts more.
    #[error("the node is checking the stream against its size limit: try again shortly")]
    SizeUnknown,
    /// The stream is encrypted, and the leader cannot obtain its key.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The disk has no room.
    #[error("the disk is full: enlarge it, or free space with `thalweg stream trim` or `thalweg stream delete`")]
    DiskFull,
    /// The replica cannot take writes now.
    #[error("the shard cannot accept writes now: {reason}")]
    Unavailable {
        /// Why.
        reason: String,
    },
    /// A node of the cluster could not read the entry.
    #[error(transparent)]
    NotUpgraded(#[from] NotUpgraded),
    // Perhaps applied: a retry may write the batch twice unless it has a producer tag.
    /// An old batch whose outcome is forgotten.
    #[error("the producer's batch {sequence} is too old: the shard no longer knows whether it was written")]
    TooOld {
        /// The sequence given.
        sequence: u64,
    },
    /// The caller's timeout ended first.
    #[error("no commit within {waited:?}")]
    Timeout {
        /// How long it waited.
        waited: Duration,
    },
    /// Leadership was lost while the batch was in flight.
    #[error("the outcome is unknown: {reason}")]
    OutcomeUnknown {
        /// Why.
        reason: String,
    },
}

impl AppendError {
    /// Whether the same shard may take the same batch a moment later.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            AppendError::Batch(_) | AppendError::RecordTooLarge { .. } | AppendError::WrongShard { .. } => false,
            AppendError::OutOfOrder { .. } | AppendError::TooOld { .. } | AppendError::Closed => false,
            AppendError::Internal | AppendError::StreamFull { .. } | AppendError::QuotaFull { .. } => false,
            AppendError::NotLeader { .. } | AppendError::Throttled { .. } | AppendError::DiskFull => true,
            AppendError::Key(_) | AppendError::Repeated => true,
            AppendError::NotUpgraded(_) | AppendError::SizeUnknown | AppendError::OverRate(_) => true,
            AppendError::Unavailable { .. } | AppendError::Timeout { .. } | AppendError::OutcomeUnknown { .. } => true,
        }
    }
}
