//! What a shard asks of the object storage with its tiered records. The node provides it, so this crate knows no storage.

use std::ops::Range;
use std::time::Duration;

use thalweg_types::{ShardId, StreamId, UnixMillis};

use super::DataPage;
use crate::command::EntryFacts;

/// The tiered records of one shard that have not expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColdRange {
    /// The incarnation of the stream.
    pub stream: StreamId,
    /// The shard.
    pub shard: ShardId,
    /// Not empty. The last one is that of a batch.
    pub indexes: Range<u64>,
}

/// Why tiered records were not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ColdError {
    /// The storage is slow or refuses. A later attempt may succeed.
    #[error("cannot read tiered records at the moment: {0}; see `thalweg tiering describe`")]
    Unavailable(&'static str),
    /// An object is missing or damaged.
    #[error(
        "the object {object} with tiered records {what}; copy it back, or delete all records up to its end with \
         `thalweg stream trim{}`", before_flag(*.last_arrived)
    )]
    Damaged {
        /// Its address.
        object: String,
        /// Such as "is missing".
        what: String,
        /// When its last batch arrived, if that is known.
        last_arrived: Option<UnixMillis>,
    },
}

fn before_flag(last_arrived: Option<UnixMillis>) -> String {
    last_arrived.map(|arrived| format!(" STREAM --before {}", arrived.0 + 1)).unwrap_or_default()
}

impl ColdError {
    /// Says when the last batch of a damaged object arrived, unless the error knows that.
    #[must_use]
    pub fn ending_at(mut self, arrived: Option<UnixMillis>) -> ColdError {
        if let ColdError::Damaged { last_arrived, .. } = &mut self {
            *last_arrived = last_arrived.or(arrived);
        }
        self
    }
}

/// Reads tiered records. Each call ends within seconds.
#[tonic::async_trait]
pub trait ColdRecords: Send + Sync {
    /// The first batches of the range, without a gap: about `max_bytes` as they are stored, and at least one. If a
    /// missing object ends with the range, the error does not know when.
    async fn read(&self, range: ColdRange, max_bytes: usize) -> Result<DataPage, ColdError>;

    /// The newest batch of the range that arrived before `time`. The last one did not.
    async fn last_before(&self, range: ColdRange, time: UnixMillis) -> Result<Option<EntryFacts>, ColdError>;

    /// How long a caller that only measures should wait: zero while the storage does not answer.
    fn patience(&self) -> Duration;
}
