//! Watching and pausing a worker from other tasks, and the events of its shards.

use std::sync::Arc;

use thalweg_types::ShardId;

use super::GroupBatch;
use super::inbox::Inbox;
use super::pending::Batching;
use crate::Stats;

/// What [`Worker::next_item`](super::Worker::next_item) returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkItem {
    /// Records of a shard.
    Batch(GroupBatch),
    /// A change of the worker's shards.
    Shard(ShardEvent),
}

/// A change of the worker's shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardEvent {
    /// What has happened.
    pub change: ShardChange,
    /// The shard.
    pub shard: ShardId,
    /// See [`GroupBatch::token`].
    pub token: u64,
}

/// `Assigned` precedes the first batch of a shard, and one of the others follows its last batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardChange {
    /// The worker has received the shard.
    Assigned,
    /// The shard is moving to another worker, or this worker is stopping. Acknowledgements still count.
    Revoked,
    /// The shard was split or merged. Its children wait until all its records are done.
    Ended,
    /// The worker no longer has the shard, for example after a broken connection. Acknowledgements have no effect.
    Lost,
}

/// A handle of a worker, from [`Worker::control`](super::Worker::control) or [`Queue::control`](crate::Queue::control).
/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct Control(pub(crate) Arc<Inbox>);

impl Control {
    pub(crate) fn of_queue() -> Control {
        Control(Arc::new(Inbox::new(Batching::NONE)))
    }

    /// Returns no further records of this shard or, with `None`, of any shard. The worker keeps its shards.
    pub fn pause(&self, shard: Option<ShardId>) {
        self.0.change(|pending| pending.pause(shard));
    }

    /// Undoes [`Control::pause`] for this shard or, with `None`, for all shards.
    pub fn resume(&self, shard: Option<ShardId>) {
        self.0.change(|pending| pending.resume(shard));
    }

    /// Lets the worker return the batches that were filling, then a `Revoked` event for each shard, and then `None`.
    pub fn stop(&self) {
        self.0.change(|pending| pending.stop());
    }

    /// The current state, for health checks and metrics.
    pub fn stats(&self) -> Stats {
        self.0.snapshot()
    }
}
