//! Adds partitions to a topic, or converts a stream into a topic.
//!
//! ```text
//!   SetPartitions ──► splits and merges, until   ──► each open shard is replaced ──► FinishPartitions ──► ordinary scaling,
//!                     no shard ends inside a         by one child with the new       (clients see the     if the topic gets
//!                     partition (conversion only)    layout                          new partitions)      more shards
//! ```
//! The change is a [`Scaling`](crate::Scaling) with a layout, so [`scale`](crate::scale) plans its steps, and any leader of the
//! controller continues it. A shard is sealed before its child opens, as in every reshard. So a writer with a stale catalog
//! reaches the child, and readers of a hash key stay in order.
//!
//! Holds: clients see a new partition only when all open shards have the new layout. Once no open shard ends inside a
//! partition, no step creates one that does.

use thalweg_types::{HashKey, PartitionLayout};

use crate::{Catalog, Shard, Stream};

/// So many layouts, when they are recorded in existing shards, take less room in the catalog than one new shard.
const LAYOUTS_PER_SHARD: usize = 10;

/// Whether every open shard consists of whole partitions of the pending layout, so that the shards can be replaced.
pub(crate) fn is_aligned(stream: &Stream, layout: PartitionLayout) -> bool {
    // Adding partitions removes no border.
    stream.settings.partitions.is_some() || stream.open_shards().all(|shard| layout.divides(shard.range))
}

/// The open shards that still lack the pending layout.
pub(crate) fn outdated_shards(stream: &Stream) -> impl Iterator<Item = &Shard> {
    let pending = stream.pending_layout();
    stream.open_shards().filter(move |shard| pending.is_some() && stream.layout_of(shard) != pending)
}

/// Whether a change is running that only has to be made visible.
pub(crate) fn is_complete(stream: &Stream) -> bool {
    stream.pending_layout().is_some() && stream.reshards.is_empty() && outdated_shards(stream).next().is_none()
}

/// The borders between `shards` shards that consist of whole partitions, rising.
pub(crate) fn borders(layout: PartitionLayout, shards: u32) -> Vec<HashKey> {
    layout.tile(shards.min(layout.count)).iter().skip(1).map(|range| range.start()).collect()
}

/// The most that a change adds to the catalog, as a number of shards.
pub(crate) fn shards_max(catalog: &Catalog, stream: &Stream) -> usize {
    let shards = stream.scaling.map_or(0, |scaling| scaling.target as usize).max(stream.shards.open_count());
    // Each border may be added by a split and removed by a merge, and each shard is replaced.
    let created = 4 * shards.max(catalog.nodes().count());
    created + stream.shards.len().div_ceil(LAYOUTS_PER_SHARD)
}
