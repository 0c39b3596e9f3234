//! The error of a consumer.

use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{ShardId, StreamId, StreamName};

use crate::routing::RoutingError;
use crate::shard::read::ReadError;
use crate::shard::tail::TailError;

/// Why a consumer ended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConsumeError {
    /// The stream does not exist, or no node answered where its shards are.
    #[error(transparent)]
    Routing(#[from] RoutingError),
    /// The checkpoint belongs to an earlier stream of the same name.
    #[error(
        "the checkpoint belongs to a different stream that was also named `{stream}` ({checkpoint:?}, but the current \
         stream is {found:?}); start without the checkpoint, for example at the trim horizon"
    )]
    OtherStream {
        /// The name.
        stream: StreamName,
        /// The incarnation of the checkpoint.
        checkpoint: StreamId,
        /// The incarnation that exists.
        found: StreamId,
    },
    /// All replicas of a shard refuse the read.
    #[error("cannot read {shard}: {error}")]
    Refused {
        /// The shard.
        shard: ShardId,
        /// Why.
        error: WireError,
    },
    /// No replica has an intact copy of the records at this place.
    #[error("the data read from {shard} is damaged: {what}")]
    Damaged {
        /// The shard.
        shard: ShardId,
        /// What is wrong.
        what: String,
    },
}

impl From<ReadError> for ConsumeError {
    fn from(error: ReadError) -> ConsumeError {
        match error {
            ReadError::Routing(error) => ConsumeError::Routing(error),
            ReadError::Refused { shard, error } => ConsumeError::Refused { shard, error },
            ReadError::BadAnswer { shard, what } => ConsumeError::Damaged { shard, what },
        }
    }
}

impl From<TailError> for ConsumeError {
    fn from(error: TailError) -> ConsumeError {
        match error {
            TailError::Routing(error) => ConsumeError::Routing(error),
            TailError::Damaged { shard, what } => ConsumeError::Damaged { shard, what },
            TailError::ShardNotFound { shard } => {
                let error = WireError::new(Reason::ShardNotFound, error.to_string());
                ConsumeError::Refused { shard, error }
            }
            TailError::Refused { shard, error }
            | TailError::AlreadySubscribed { shard, error }
            | TailError::TakenOver { shard, error }
            | TailError::LimitExceeded { shard, error } => ConsumeError::Refused { shard, error },
        }
    }
}
