//! Where a consumer starts, and how far it has read.

use std::collections::BTreeMap;

use thalweg_types::{ShardId, StreamId, UnixMillis};

/// Where in a stream to start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StartPosition {
    /// With the oldest retained records.
    TrimHorizon,
    /// With records that are written after the consumer was started.
    #[default]
    Latest,
    /// With records that arrived at this time or later.
    At(UnixMillis),
    /// Where another consumer stopped.
    Resume(Checkpoint),
}

/// How far one shard has been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardProgress {
    /// Up to this log index, exclusive.
    ReadTo(u64),
    /// To its end. Its children follow.
    Finished,
}

/// How far each shard of a stream has been read. To save a checkpoint, write down its stream, its start time, and
/// each shard's progress and [creation time](Checkpoint::created). To restore it, use [`Checkpoint::new`],
/// [`Checkpoint::note`] and [`Checkpoint::note_created`].
#[derive(Clone, Debug, Eq)]
pub struct Checkpoint {
    stream: StreamId,
    since: Option<UnixMillis>,
    shards: BTreeMap<ShardId, ShardProgress>,
    created: BTreeMap<ShardId, UnixMillis>,
}

/// Creation times are optional, so a checkpoint equals a copy that was saved without them.
impl PartialEq for Checkpoint {
    fn eq(&self, other: &Checkpoint) -> bool {
        (self.stream, self.since, &self.shards) == (other.stream, other.since, &other.shards)
    }
}

impl Checkpoint {
    /// The start of a stream: all records, or those that arrived at `since` or later.
    pub fn new(stream: StreamId, since: Option<UnixMillis>) -> Checkpoint {
        Checkpoint { stream, since, shards: BTreeMap::new(), created: BTreeMap::new() }
    }

    /// The incarnation of the stream. A later stream of the same name has other records at the same places.
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// The start time for shards without progress; `None` for their oldest records.
    pub fn since(&self) -> Option<UnixMillis> {
        self.since
    }

    /// Progress by shard. A shard that is missing has not been started.
    pub fn shards(&self) -> impl Iterator<Item = (ShardId, ShardProgress)> {
        self.shards.iter().map(|(shard, progress)| (*shard, *progress))
    }

    /// How far a shard has been read; `None` if it has not been started.
    pub fn progress(&self, shard: ShardId) -> Option<ShardProgress> {
        self.shards.get(&shard).copied()
    }

    /// Records progress.
    pub fn note(&mut self, shard: ShardId, progress: ShardProgress) {
        self.shards.insert(shard, progress);
    }

    /// When the shard to which the progress refers was created. Two restores of one backup can give different shards the
    /// same ID. A consumer that finds another creation time treats the shard as not started.
    pub fn created(&self, shard: ShardId) -> Option<UnixMillis> {
        self.created.get(&shard).copied()
    }

    /// Records the [creation time](Checkpoint::created) of a shard.
    pub fn note_created(&mut self, shard: ShardId, created: UnixMillis) {
        self.created.insert(shard, created);
    }
}
