//! A queue as one revision of the catalog has it, and as calls to the leaders of its shards name it.

use std::sync::Arc;

use thalweg_catalog::{Catalog, ConsumerGroup, JobKind, QueueDefinition, Stream};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::{v1, wire};
use thalweg_types::{ShardId, visible};

#[derive(Clone, Debug)]
pub(crate) struct QueueImage {
    pub(crate) stream: Arc<Stream>,
    pub(crate) group: ConsumerGroup,
    pub(crate) definition: QueueDefinition,
    pub(crate) reference: v1::QueueRef,
}

impl QueueImage {
    pub(crate) fn of(catalog: &Catalog, name: &str) -> Result<QueueImage, WireError> {
        let found =
            catalog.find_job(JobKind::Queue, name).and_then(|(stream, group)| Some((stream, group, group.queue()?)));
        let (stream, group, definition) = found.ok_or_else(|| {
            let remedy = "create it first, with an access key that may create queues";
            WireError::new(Reason::JobNotFound, format!("there is no queue `{}`; {remedy}", visible(name)))
        })?;
        let reference = v1::QueueRef {
            generation: group.generation,
            start_ms: group.since.map_or(0, |since| since.0),
            max_receives: definition.max_receives,
            delay_ms: definition.delay_ms,
            open_shards: stream.open_shards().count() as u32,
            known: Some(known_queues(catalog, stream)),
        };
        Ok(QueueImage { stream: stream.clone(), group: group.clone(), definition, reference })
    }

    pub(crate) fn name(&self) -> &str {
        self.group.job_name().unwrap_or_default()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.group.job.as_ref().is_some_and(|job| job.is_paused)
    }

    pub(crate) fn revision(&self) -> u64 {
        self.reference.known.as_ref().map_or(0, |known| known.revision)
    }

    /// Whether a later revision of the catalog may have this generation of the queue, or this shard.
    pub(crate) fn is_older_than(&self, generation: u64, shard: ShardId) -> bool {
        let is_to_come = || match self.stream.shards.get(shard) {
            Some(_) => self.stream.visible_shard(shard).is_none(),
            None => self.stream.shards.iter().all(|known| known.id < shard),
        };
        generation > self.revision() || is_to_come()
    }

    /// All shards that may have records.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.stream.visible_shards().map(|shard| shard.id)
    }

    pub(crate) fn in_shard(&self, shard: ShardId) -> v1::QueueShardRef {
        let start_after = self.group.starts_after(shard).map(|number| number.to_string()).unwrap_or_default();
        v1::QueueShardRef { shard: Some(to_shard_ref(self.stream.id, shard)), start_after }
    }
}

pub(crate) fn known_queues(catalog: &Catalog, stream: &Stream) -> v1::KnownQueues {
    v1::KnownQueues {
        generations: stream.queues().map(|queue| queue.generation).collect(),
        revision: catalog.revision(),
    }
}

/// A queue as clients see it.
pub(crate) fn to_message(stream: &Stream, group: &ConsumerGroup) -> Option<v1::Queue> {
    let QueueDefinition { id, visibility_ms, max_receives, delay_ms, time_limit_ms, tags } = group.queue()?;
    Some(v1::Queue {
        name: group.job_name()?.to_owned(),
        stream_name: stream.name.to_string(),
        settings: Some(v1::QueueSettings { visibility_ms: Some(visibility_ms), max_receives: Some(max_receives) }),
        timing: Some(v1::QueueTiming { delay_ms: Some(delay_ms), time_limit_ms: Some(time_limit_ms) }),
        id,
        created_ms: group.created_at.0,
        created_by: group.job.as_ref()?.created_by.clone().unwrap_or_default(),
        start: Some(wire::to_group_start(group.start)),
        tags: tags.into_iter().collect(),
        paused: group.job.as_ref()?.is_paused,
    })
}
