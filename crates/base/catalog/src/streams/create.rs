//! The workflow that takes a new stream from Creating to Active: it waits until every shard's group can
//! accept records. The closed shards of a restored stream must be sealed, which shows that they have all
//! their records.

use crate::reshard::groups_not_serving;
use crate::streams::topic;
use crate::{Command, Observations, Shard, Step, Stream, StreamStatus};

/// The next step for a stream that is being created; `None` if it has been created, or if its
/// records are still being restored.
pub fn next_step(stream: &Stream, observed: &Observations) -> Option<Step> {
    if stream.status != StreamStatus::Creating || stream.loading.is_some() {
        return None;
    }
    let is_sealed = |shard: &&Shard| observed.get(&shard.group).is_some_and(|group| group.sealed_at.is_some());
    let restored = stream.shards.iter().filter(|shard| shard.closed_at().is_some());
    let mut waiting = groups_not_serving(stream.shards.iter(), observed);
    waiting.extend(restored.filter(|shard| !is_sealed(shard)).map(|shard| shard.group));
    if !waiting.is_empty() {
        return Some(Step::Wait(waiting));
    }
    let open = || Step::Propose(Command::ShardsOpened { stream: stream.name.clone(), id: stream.id });
    Some(topic::inheritance(stream, stream.shards.iter(), observed).unwrap_or_else(open))
}
