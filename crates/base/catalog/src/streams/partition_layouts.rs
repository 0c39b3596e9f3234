//! The partitions of each shard of a stream, which differ between shards once its partitions have changed.
//!
//! ```text
//!   shard 0: no partitions ──converted──► shard 1: 3 partitions ──3 added──► shard 2: 6 partitions
//! ```
//! Holds: the layout of a shard never changes, so a record stays in the partition in which it was acknowledged. Every open
//! shard has at least the partitions that [`Stream::partition_layout`] names.

use serde::{Deserialize, Serialize};
use thalweg_types::{HashRange, Partition, PartitionLayout, PartitionRange, Partitions, ShardId};

use crate::{Shard, Stream, StreamDefinition};

/// How the records of a shard are divided into partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShardLayout {
    /// As the settings of the stream say: in equal slices, or not at all. Only in a stream whose partitions never changed.
    #[default]
    OfStream,
    /// Not at all, because the shard is older than the conversion of its stream into a topic.
    Unpartitioned,
    /// By this layout.
    Partitioned(PartitionLayout),
}

impl ShardLayout {
    pub(crate) fn is_of_stream(&self) -> bool {
        *self == ShardLayout::OfStream
    }

    /// The layout in a stream whose settings have these partitions.
    pub fn resolve(self, partitions: Option<Partitions>) -> Option<PartitionLayout> {
        match self {
            ShardLayout::OfStream => partitions.map(PartitionLayout::from),
            ShardLayout::Unpartitioned => None,
            ShardLayout::Partitioned(layout) => Some(layout),
        }
    }
}

impl Stream {
    /// The partitions that clients see, if this is a topic.
    pub fn partition_layout(&self) -> Option<PartitionLayout> {
        let Partitions(count) = self.settings.partitions?;
        let newest = self.shards.iter().rev().find_map(|shard| self.layout_of(shard));
        Some(PartitionLayout { first: newest.map_or(count, |layout| layout.first), count })
    }

    /// The layout that a running change of the partitions leads to.
    pub fn pending_layout(&self) -> Option<PartitionLayout> {
        self.scaling?.layout
    }

    /// The layout by which a shard gives offsets to its records. `None` if its records have no offsets.
    pub fn layout_of(&self, shard: &Shard) -> Option<PartitionLayout> {
        shard.offsets.layout.resolve(self.settings.partitions)
    }

    /// The partitions of a shard. While partitions are being added, some may not be visible to clients yet.
    pub fn partitions_of(&self, shard: &Shard) -> Option<PartitionRange> {
        self.layout_of(shard).map(|layout| layout.within(shard.range))
    }

    /// Whether a parent of the shard has expired, or was deleted after compaction.
    pub fn has_lost_parent(&self, shard: &Shard) -> bool {
        shard.parents.iter().any(|id| self.shards.get(*id).is_none())
    }

    /// The shards that have had a partition, from the open one back to the oldest that is retained.
    pub fn shards_of_partition(&self, partition: Partition) -> impl Iterator<Item = &Shard> {
        let includes = move |layout: PartitionLayout| u32::from(partition) < layout.count;
        let key =
            self.partition_layout().filter(|layout| includes(*layout)).map(|layout| layout.range(partition).start());
        let has_partition = move |shard: &&Shard| {
            key.is_some_and(|key| shard.range.contains(key)) && self.layout_of(shard).is_some_and(includes)
        };
        let parent =
            move |shard: &&Shard| shard.parents.iter().filter_map(|id| self.shards.get(*id)).find(has_partition);
        std::iter::successors(key.and_then(|key| self.shard_for(key)), parent)
    }

    /// The layout with the most partitions among the open shards.
    pub(crate) fn finest_layout(&self) -> Option<PartitionLayout> {
        self.open_shards().filter_map(|shard| self.layout_of(shard)).max_by_key(|layout| layout.count)
    }

    /// The ranges of `count` shards that are as equal as the stream allows.
    pub(crate) fn tile(&self, count: u32) -> Vec<HashRange> {
        self.partition_layout().map_or_else(|| HashRange::tile(count), |layout| layout.tile(count))
    }

    /// Whether a shard is wide enough to be split, as far as partitions are concerned.
    pub(crate) fn has_inner_border(&self, shard: &Shard) -> bool {
        self.partitions_of(shard).is_none_or(|partitions| partitions.len() > 1)
    }
}

impl StreamDefinition {
    /// Whether the stream was converted into a topic or received partitions.
    pub fn has_changed_partitions(&self) -> bool {
        self.shards.iter().any(|shard| !shard.offsets.layout.is_of_stream())
    }

    /// Whether the records of one of its shards have offsets.
    pub fn has_offsets(&self, shard: ShardId) -> bool {
        let place = self.shards.binary_search_by_key(&shard, |shard| shard.id);
        place.is_ok_and(|place| self.shards[place].offsets.layout.resolve(self.settings.partitions).is_some())
    }
}
