//! Where the batches of a partition go, according to one revision of the catalog. Pure.

use std::sync::Arc;

use thalweg_catalog::Stream;
use thalweg_types::{HashKey, Partition, ShardId};

use super::divide::Division;
use super::sequence::{OpenShards, Start};

/// A partition, and what writing to it requires from the catalog.
pub(super) struct Route {
    pub(super) stream: Arc<Stream>,
    pub(super) partition: Partition,
    /// In a topic, the hash key of all records. The first key of the partition will do, because no shard ends within it.
    /// It also compresses well.
    hash_key: Option<HashKey>,
    /// In a topic, the open shard of the partition.
    pub(super) shard: Option<ShardId>,
    pub(super) open_shards: OpenShards,
}

impl Route {
    pub(super) fn new(stream: Arc<Stream>, partition: Partition) -> Route {
        let layout = stream.partition_layout().filter(|layout| u32::from(partition) < layout.count);
        let hash_key = layout.map(|layout| layout.range(partition).start());
        let shard = hash_key.and_then(|key| stream.shard_for(key)).map(|shard| shard.id);
        let open_shards = OpenShards::of(&stream, shard);
        Route { stream, partition, hash_key, shard, open_shards }
    }

    /// How a batch is divided among the shards. A batch that was begun before its stream became a topic is completed by key.
    pub(super) fn division<'d>(
        &'d self,
        producer: u128,
        start: &'d Start,
        append_time_ms: Option<i64>,
    ) -> Division<'d> {
        let partition_hash_key = self.hash_key.filter(|_| start.written.is_empty());
        Division {
            stream: &self.stream,
            partition: self.partition,
            partition_hash_key,
            producer,
            start,
            append_time_ms,
        }
    }
}
