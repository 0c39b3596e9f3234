//! What a shard asks of the object storage with its tiered records. The node provides it, so this crate knows no storage.

use std::ops::Range;
use std::time::Duration;

use thalweg_catalog::ReplicaSpec;
use thalweg_types::{ShardId, StreamId, UnixMillis};

use super::DataPage;
use crate::command::EntryFacts;
use crate::state::Extent;

/// The tiered records of one shard that have not expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColdRange {
    /// The incarnation of the stream.
    pub stream: StreamId,
    /// The shard.
    pub shard: ShardId,
    /// Not empty. The last one is that of a batch.
    pub indexes: Range<u64>,
    /// The newest generation of the location that the shard knows. The node's catalog may lag behind it.
    pub generation: u32,
}

impl ColdRange {
    pub(crate) fn of(spec: &ReplicaSpec, extent: &Extent, indexes: Range<u64>) -> ColdRange {
        ColdRange { stream: spec.stream_id, shard: spec.shard, indexes, generation: extent.generation }
    }
}

/// Why tiered records were not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ColdError {
    /// The storage is slow or refuses. A later attempt may succeed.
    #[error("cannot read tiered records at the moment: {0}; see `thalweg tiering describe`")]
    Unavailable(&'static str),
    /// An object is missing or damaged.
    #[error(
        "the tiered object {object} {what}; restore it from a copy, or abandon its records with `thalweg tiering \
         abandon '{object}'`"
    )]
    Damaged {
        /// Its address.
        object: String,
        /// Such as "is missing".
        what: String,
    },
}

/// Reads tiered records. Each call ends within seconds.
#[tonic::async_trait]
pub trait ColdRecords: Send + Sync {
    /// The first batches of the range, without a gap: about `max_bytes` as they are stored, and at least one.
    async fn read(&self, range: ColdRange, max_bytes: usize) -> Result<DataPage, ColdError>;

    /// The newest batch of the range that arrived before `time`. The last one did not.
    async fn last_before(&self, range: ColdRange, time: UnixMillis) -> Result<Option<EntryFacts>, ColdError>;

    /// How long a caller that only measures should wait: zero while the storage does not answer.
    fn patience(&self) -> Duration;
}
