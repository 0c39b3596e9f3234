//! What a caller asks for when it creates a stream.

use serde::{Deserialize, Serialize};
use thalweg_types::StreamName;
use thalweg_types::limits::{RECORD_BYTES_DEFAULT_MAX, REPLICATION_DEFAULT, RETENTION_HOURS_MIN};

use crate::{Durability, Rules, StreamSettings};

/// The name and settings of a new stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewStream {
    /// Its name, which must not be in use.
    pub name: StreamName,
    /// Number of shards at the start, at least one.
    pub shard_count: u32,
    /// Replicas a shard should have.
    pub replication: u32,
    /// 24 to 8,760, or longer for a topic.
    pub retention_hours: u32,
    /// When a write is acknowledged.
    pub durability: Durability,
    /// Largest record, data and partition key together.
    pub record_bytes_max: u32,
    /// All other settings; the times of mode changes are ignored.
    #[serde(default)]
    pub settings: Box<StreamSettings>,
    /// Whether the rules of Kinesis apply to the request. Not stored in the log.
    #[serde(default, skip_serializing_if = "Rules::are_free")]
    pub rules: Rules,
}

impl NewStream {
    /// A stream with the default settings: three replicas, one day, fsync, 1 MiB records.
    pub fn named(name: StreamName, shard_count: u32) -> NewStream {
        NewStream {
            name,
            shard_count,
            replication: REPLICATION_DEFAULT,
            retention_hours: RETENTION_HOURS_MIN,
            durability: Durability::default(),
            record_bytes_max: RECORD_BYTES_DEFAULT_MAX as u32,
            settings: Box::default(),
            rules: Rules::Free,
        }
    }
}
