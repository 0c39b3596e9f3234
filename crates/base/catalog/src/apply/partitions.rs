//! Starts and finishes a change of a stream's partitions. [`repartition`] describes its steps.

use std::sync::Arc;

use thalweg_types::{PartitionLayout, Partitions, StreamName, UnixMillis};

use crate::reshards::repartition;
use crate::{Applied, Catalog, Outcome, Refusal, Scaling, ShardLayout, Stream, StreamSettings};

impl Catalog {
    /// A request for more partitions takes over a running change, so that clients need not wait for each other.
    pub(super) fn set_partitions(&mut self, name: &StreamName, partitions: Partitions, now: UnixMillis) -> Outcome {
        let stream = self.serving_stream(name)?;
        StreamSettings { partitions: Some(partitions), ..stream.settings.clone() }.check_topic(1)?;
        let layout = match stream.pending_layout().or_else(|| stream.partition_layout()) {
            Some(current) if current.count == partitions.0 => return Ok(Applied::Unchanged),
            Some(current) if current.count > partitions.0 => {
                return Err(Refusal::FewerPartitions {
                    stream: name.clone(),
                    partitions: current.count,
                    given: partitions.0,
                });
            }
            Some(current) => PartitionLayout { count: partitions.0, ..current },
            // A running split could leave a shard that ends inside a partition.
            None => self.active_stream(name).map(|_| PartitionLayout::from(partitions))?,
        };
        let (from, target) = (stream.shards.open_count() as u32, self.shards_for(stream, layout));
        let stream = self.stream_mut(name)?;
        stream.record_layouts();
        stream.scaling = Some(Scaling { target, from, started_at: now, layout: Some(layout) });
        stream.refresh_status();
        Ok(Applied::Changed)
    }

    /// The number of shards after the change. A topic that only its partitions have kept from having a shard for each node
    /// receives more shards, as far as the limit allows.
    fn shards_for(&self, stream: &Stream, layout: PartitionLayout) -> u32 {
        let open = stream.shards.open_count() as u32;
        let planned = stream.scaling.map_or(open, |scaling| scaling.target);
        let current = stream.pending_layout().or_else(|| stream.partition_layout());
        let is_limited = current.is_some_and(|current| current.count == planned) && !stream.is_on_demand();
        let nodes = self.nodes().filter(|node| node.is_alive()).count() as u32;
        let spread = nodes.max(planned).min(layout.count);
        let is_spread = is_limited
            && self.check_quota(&stream.name, spread.saturating_sub(open.max(planned))).is_ok()
            && self.check_shard_limit(spread.saturating_sub(open)).is_ok();
        if is_spread { spread } else { planned.min(layout.count) }
    }

    pub(super) fn finish_partitions(&mut self, name: &StreamName) -> Outcome {
        let stream = self.known_stream(name)?;
        let Some(scaling) = stream.scaling.filter(|_| repartition::is_complete(stream)) else {
            return Ok(Applied::Unchanged);
        };
        let stream = self.stream_mut(name)?;
        stream.settings.partitions = scaling.layout.map(|layout| Partitions(layout.count));
        let needs_shards = stream.shards.open_count() != scaling.target as usize;
        stream.scaling = needs_shards.then_some(Scaling { layout: None, ..scaling });
        stream.refresh_status();
        Ok(Applied::Changed)
    }
}

impl Stream {
    /// Writes its layout into each shard that takes it from the settings, which are about to change.
    fn record_layouts(&mut self) {
        let layout = self.partition_layout().map_or(ShardLayout::Unpartitioned, ShardLayout::Partitioned);
        let implicit = self.shards.iter().filter(|shard| shard.offsets.layout.is_of_stream());
        let mut shards = Vec::from_iter(implicit.cloned());
        shards.iter_mut().for_each(|shard| shard.offsets.layout = layout);
        self.shards.edit(|by_id| by_id.extend(shards.into_iter().map(|shard| (shard.id, Arc::new(shard)))));
    }

    /// Continues a change of partitions that had reached only some shards when the stream was backed up, or when its cluster
    /// lost its majority.
    pub(super) fn resume_partition_change(&mut self) {
        let Some(layout) = self.finest_layout().filter(|finest| Some(*finest) != self.partition_layout()) else {
            return;
        };
        let open = self.shards.open_count() as u32;
        let started_at = self.open_shards().map(|shard| shard.opened_at).max().unwrap_or_default();
        self.scaling = Some(Scaling { target: open, from: open, started_at, layout: Some(layout) });
        self.refresh_status();
    }
}
