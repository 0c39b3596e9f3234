//! The order in which the shards of a stream are read. Pure.
//!
//! Holds: a shard is read when all its parents are finished, are removed by retention, or are not wanted. Each shard is
//! started at most once.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{ShardId, StreamId, UnixMillis};

use super::checkpoint::{Checkpoint, ShardProgress, StartPosition};
use crate::admin::describe::ShardDescription;
use crate::routing::Image;
use crate::shard::read::Position;

/// How far a consumer has read one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShardStage {
    /// Starts here when its parents are finished.
    From(Position),
    Reading,
    Finished,
    /// Read as far as it is wanted.
    Ended,
}

/// The shards of a stream, as one consumer reads them.
#[derive(Debug)]
pub(super) struct Lineage {
    stream: StreamId,
    stages: BTreeMap<ShardId, ShardStage>,
    /// The creation times of the shards to which the first stages refer.
    created: BTreeMap<ShardId, UnixMillis>,
    /// Shards without a stage start with records that arrived at this time; with their oldest record if it is `None`.
    since: Option<UnixMillis>,
    /// The shards that are wanted; `None` for all, and those to come.
    wanted: Option<BTreeSet<ShardId>>,
}

impl Lineage {
    pub(super) fn new(start: &StartPosition, image: &Image) -> Lineage {
        let since = match start {
            StartPosition::At(time) => Some(*time),
            StartPosition::Resume(checkpoint) => checkpoint.since(),
            StartPosition::TrimHorizon | StartPosition::Latest => None,
        };
        let stages = image.shards().filter_map(|shard| Some((shard.id, first_stage(start, since, shard)?))).collect();
        let created = image.shards().map(|shard| (shard.id, shard.created)).collect();
        let mut lineage = Lineage { stream: image.stream_id(), stages, created, since, wanted: None };
        if let StartPosition::Resume(checkpoint) = start {
            checkpoint.shards().for_each(|(shard, progress)| lineage.pin(shard, progress));
            lineage
                .created
                .extend(checkpoint.shards().filter_map(|(shard, _)| Some((shard, checkpoint.created(shard)?))));
            lineage.forget_other_history(image);
        }
        lineage
    }

    /// Discards progress that was made in another shard with the same ID. Even a later split can create such a shard.
    fn forget_other_history(&mut self, image: &Image) {
        let is_other =
            |id: &ShardId, created: &mut UnixMillis| image.shard(*id).is_some_and(|shard| shard.created != *created);
        for (shard, _) in self.created.extract_if(.., is_other) {
            self.stages.remove(&shard);
        }
    }

    /// Reads these shards only.
    pub(super) fn limit_to(&mut self, shards: BTreeSet<ShardId>) {
        self.stages.retain(|shard, _| shards.contains(shard));
        self.wanted = Some(shards);
    }

    fn wants(&self, shard: ShardId) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.contains(&shard))
    }

    /// The shards that start at "latest" and have no fixed place yet.
    pub(super) fn starting_at_latest(&self) -> Vec<ShardId> {
        let latest = |stage: &ShardStage| *stage == ShardStage::From(Position::Latest);
        self.stages.iter().filter(|(_, stage)| latest(stage)).map(|(shard, _)| *shard).collect()
    }

    /// Sets where a shard starts.
    pub(super) fn pin(&mut self, shard: ShardId, progress: ShardProgress) {
        let stage = match progress {
            ShardProgress::ReadTo(index) => ShardStage::From(Position::Index(index)),
            ShardProgress::Finished => ShardStage::Finished,
        };
        self.stages.insert(shard, stage);
    }

    /// The checkpoint before anything is read.
    pub(super) fn checkpoint(&self) -> Checkpoint {
        let mut checkpoint = Checkpoint::new(self.stream, self.since);
        for (shard, stage) in &self.stages {
            match stage {
                ShardStage::From(Position::Index(index)) => checkpoint.note(*shard, ShardProgress::ReadTo(*index)),
                ShardStage::Finished => checkpoint.note(*shard, ShardProgress::Finished),
                _ => continue,
            }
            if let Some(created) = self.created.get(shard) {
                checkpoint.note_created(*shard, *created);
            }
        }
        checkpoint
    }

    /// The shards that may be read now, and where each starts. They count as being read from now on.
    pub(super) fn begin_ready(&mut self, image: &Image) -> Vec<(ShardId, Position)> {
        self.forget_other_history(image);
        let otherwise = self.since.map_or(Position::TrimHorizon, Position::AtTime);
        let mut ready = Vec::new();
        for shard in image.shards().filter(|shard| self.wants(shard.id)).collect::<Vec<_>>() {
            let stage = *self.stages.entry(shard.id).or_insert(ShardStage::From(otherwise));
            if let ShardStage::From(position) = stage
                && shard.parents().all(|parent| self.is_past(parent, image))
            {
                ready.push((shard.id, position));
            }
        }
        for (shard, _) in &ready {
            self.stages.insert(*shard, ShardStage::Reading);
        }
        ready
    }

    fn is_past(&self, parent: ShardId, image: &Image) -> bool {
        match self.stages.get(&parent) {
            _ if !self.wants(parent) => true,
            Some(ShardStage::Finished | ShardStage::Ended) => true,
            Some(ShardStage::Reading) => false,
            Some(ShardStage::From(_)) | None => image.shard(parent).is_none(),
        }
    }

    /// Whether the image shows a finished shard as open. The image after the split or merge is newer and has the
    /// children.
    pub(super) fn outdates(&self, image: &Image) -> bool {
        image.open_shards().any(|shard| self.stages.get(&shard.id) == Some(&ShardStage::Finished))
    }

    /// A shard was read to its end, or retention has removed it.
    pub(super) fn finish(&mut self, shard: ShardId) {
        self.stages.insert(shard, ShardStage::Finished);
    }

    /// A shard was read as far as it is wanted.
    pub(super) fn end(&mut self, shard: ShardId) {
        self.stages.insert(shard, ShardStage::Ended);
    }

    /// Whether everything that is wanted was read.
    pub(super) fn is_over(&self, image: &Image) -> bool {
        let is_over = |shard: &ShardId| match self.stages.get(shard) {
            Some(ShardStage::Finished | ShardStage::Ended) => true,
            Some(ShardStage::Reading) => false,
            Some(ShardStage::From(_)) | None => image.shard(*shard).is_none(),
        };
        self.wanted.as_ref().is_some_and(|wanted| wanted.iter().all(is_over))
    }
}

/// The stage of a shard that exists at the start; `None` if the start position does not decide it.
fn first_stage(start: &StartPosition, since: Option<UnixMillis>, shard: &ShardDescription) -> Option<ShardStage> {
    let open = shard.is_open();
    match start {
        StartPosition::Latest => Some(if open { ShardStage::From(Position::Latest) } else { ShardStage::Finished }),
        _ if shard.closed.zip(since).is_some_and(|(closed, since)| closed < since) => Some(ShardStage::Finished),
        _ => None,
    }
}

#[cfg(test)]
#[path = "lineage_test.rs"]
mod lineage_test;
