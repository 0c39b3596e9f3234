//! Checks whether a sequence number may have been assigned already, which means that it is before the
//! end of its shard's log.
//!
//! A reader that starts after the end would skip all records that are written until then. Holds: the memory for
//! known ends is bounded. An end only moves forward, so a number that was before it once needs no second check.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Shard, Stream};
use thalweg_client::{Position, ReadError, ReadOptions};
use thalweg_types::{SequenceNumber, ShardId, StreamId};

use crate::Gateway;

/// Maximum number of shards that are remembered; beyond it all are forgotten.
const SHARDS_MAX: usize = 10_000;
/// Timeout for the leader's answer. If the leader cannot be reached, the number is accepted.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The known ends of shards: the next index of their logs.
#[derive(Default)]
pub(crate) struct ShardEnds(Mutex<HashMap<(StreamId, ShardId), u64>>);

impl ShardEnds {
    /// Records that the log of a shard has reached `next_index`.
    pub(crate) fn note(&self, stream: StreamId, shard: ShardId, next_index: u64) {
        let mut known = self.0.lock();
        if known.len() >= SHARDS_MAX && !known.contains_key(&(stream, shard)) {
            known.clear();
        }
        let end = known.entry((stream, shard)).or_default();
        *end = next_index.max(*end);
    }

    fn covers(&self, stream: StreamId, shard: ShardId, index: u64) -> bool {
        self.0.lock().get(&(stream, shard)).is_some_and(|end| index < *end)
    }
}

/// The current next index of a shard's log.
pub(crate) async fn next_index(gateway: &Gateway, stream: &Stream, shard: ShardId) -> Result<u64, ReadError> {
    let options = ReadOptions { incarnation: Some(stream.id), ..ReadOptions::default() };
    let page = gateway.client().read_page(&stream.name, shard, Position::Latest, options).await?;
    gateway.ends().note(stream.id, shard, page.next_index);
    Ok(page.next_index)
}

/// Whether a sequence number of this shard is before the end of its log.
pub(crate) async fn has_given(gateway: &Gateway, stream: &Stream, shard: &Shard, number: SequenceNumber) -> bool {
    let index = number.raft_index();
    // A restored shard may lack its last records. Its ending is above their numbers, and readers that start there
    // continue with the children.
    let is_before_ending = shard.ending().is_some_and(|ending| number <= ending);
    if index == 0 || is_before_ending || gateway.ends().covers(stream.id, shard.id, index) {
        return true;
    }
    match tokio::time::timeout(ANSWER_TIMEOUT, next_index(gateway, stream, shard.id)).await {
        Ok(Ok(end)) => index < end,
        Ok(Err(_)) | Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_only_moves_on_and_few_shards_are_remembered() {
        let (ends, stream) = (ShardEnds::default(), StreamId(1));
        ends.note(stream, ShardId(0), 7);
        ends.note(stream, ShardId(0), 5);
        assert!(ends.covers(stream, ShardId(0), 6) && !ends.covers(stream, ShardId(0), 7));
        assert!(!ends.covers(StreamId(2), ShardId(0), 0) && !ends.covers(stream, ShardId(1), 0));
        for shard in 0..2 * SHARDS_MAX as u32 {
            ends.note(stream, ShardId(shard), 1);
            assert!(ends.0.lock().len() <= SHARDS_MAX);
        }
    }
}
