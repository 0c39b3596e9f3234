//! A stored record without its headers.

use bytes::Bytes;
use thalweg_types::{HashKey, SequenceNumber, ShardId, UnixMillis};

/// A record as it lies in a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The shard that holds it.
    pub shard: ShardId,
    /// Its position.
    pub sequence_number: SequenceNumber,
    /// When the shard's leader accepted it.
    pub arrived: UnixMillis,
    /// Its partition key.
    pub partition_key: String,
    /// The explicit hash key, if the record was written with one.
    pub explicit_hash_key: Option<HashKey>,
    /// Its payload.
    pub data: Bytes,
}
