//! Deletes the closed shards of a compacted topic once the open shards have absorbed their records.
//!
//! Holds: a closed shard is deleted only if every open shard in its range has released its ancestors. The release of a shard
//! that has closed since does not count, because a recovery may have closed it with an older log.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_types::{ShardId, StreamId, StreamName};

use crate::{Applied, Catalog, Outcome, Shard, Stream};

impl Catalog {
    pub(super) fn release_ancestors(&mut self, name: &StreamName, id: StreamId, shard: ShardId) -> Outcome {
        let stream = self.observed_stream(name, id)?;
        let applies = stream.serves() && stream.settings.kafka.is_compacted();
        let is_new = |shard: &&Shard| applies && shard.is_open() && !shard.offsets.has_released_ancestors;
        let Some(mut released) = stream.shards.get(shard).filter(is_new).cloned() else {
            return Ok(Applied::Unchanged);
        };
        released.offsets.has_released_ancestors = true;
        let stream = self.stream_mut(name)?;
        stream.shards.edit(|by_id| drop(by_id.insert(shard, Arc::new(released))));
        let absorbed = absorbed_shards(stream);
        stream.remove_shards(&absorbed);
        Ok(Applied::Changed)
    }
}

fn absorbed_shards(stream: &Stream) -> Vec<ShardId> {
    let mut needed = BTreeSet::new();
    // Children have higher ids than their parents.
    for shard in stream.shards.iter().rev() {
        if needed.contains(&shard.id) || shard.is_open() && !shard.offsets.has_released_ancestors {
            needed.extend(shard.parents.iter().copied());
        }
    }
    let mut absorbed = BTreeSet::new();
    for shard in stream.shards.iter().filter(|shard| !needed.contains(&shard.id)) {
        let Some(ending) = shard.ending() else { continue };
        // Records from before the stream became a topic have no offsets, so no base contains them.
        let is_copied = stream.layout_of(shard).is_some() || ending == shard.starting();
        // Only this shard links its parents to its children.
        if is_copied && stream.parents_of(shard.id).iter().all(|parent| absorbed.contains(&parent.id)) {
            absorbed.insert(shard.id);
        }
    }
    absorbed.into_iter().collect()
}
