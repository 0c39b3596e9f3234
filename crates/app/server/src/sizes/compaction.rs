//! How far a compacted topic is compacted: the report of each shard's leader, and their sum.

use std::time::Duration;

use thalweg_catalog::Stream;
use thalweg_proto::v1::{CompactionState, ShardSize};
use thalweg_shard::Replica;

/// The state of one shard; `None` unless the stream is a compacted topic. `window` is the setting of this node.
pub(super) fn of_shard(stream: &Stream, replica: &Replica, window: Duration) -> Option<CompactionState> {
    let policy = stream.settings.compaction()?;
    let current = replica.bases().current;
    Some(CompactionState {
        window_ms: policy.window_ms(stream.retention_ms(), window.as_millis() as u64),
        tail_start_ms: replica.extent().before_local().map_or(0, |trimmed| trimmed.arrived.0 + 1),
        compacted_bytes: current.as_ref().map_or(0, |closed| closed.base.bytes),
        last_round_ms: current.map_or(0, |closed| closed.closing.at.0),
        unknown_shards: 0,
    })
}

/// The state of a topic, from the answer for each of its shards.
pub(super) fn of_topic<'m>(
    stream: &Stream,
    shards: impl Iterator<Item = Option<&'m ShardSize>>,
) -> Option<CompactionState> {
    stream.settings.compaction()?;
    let answers = Vec::from_iter(shards.map(|shard| shard?.compaction));
    let known = || answers.iter().flatten();
    // The tail of a deleted parent is gone too.
    let orphans = stream.visible_shards().filter(|shard| stream.has_lost_parent(shard));
    let starts = known().map(|shard| shard.tail_start_ms).chain(orphans.map(|shard| shard.opened_at.0));
    Some(CompactionState {
        window_ms: known().map(|shard| shard.window_ms).min().unwrap_or(0),
        tail_start_ms: starts.max().unwrap_or(0),
        compacted_bytes: known().map(|shard| shard.compacted_bytes).sum(),
        last_round_ms: known().map(|shard| shard.last_round_ms).max().unwrap_or(0),
        unknown_shards: (answers.len() - known().count()) as u32,
    })
}
