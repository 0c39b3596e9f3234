//! The offsets with which new shards of a topic begin, and the consumer groups of Kafka's clients.

use std::sync::Arc;

use thalweg_types::{ShardId, StreamId, StreamName, UnixMillis};

use crate::{Applied, Catalog, GroupStart, HandledRecords, Outcome, Refusal, Shard, ShardState};

impl Catalog {
    pub(super) fn inherit_offsets(
        &mut self,
        name: &StreamName,
        id: StreamId,
        inherited: &[(ShardId, Vec<u64>)],
    ) -> Outcome {
        let stream = self.observed_stream(name, id)?;
        let lacks = |shard: &&Shard| shard.state == ShardState::Opening && shard.offsets.inherited.is_empty();
        let changed = Vec::from_iter(inherited.iter().filter_map(|(id, offsets)| {
            let mut shard = stream.shards.get(*id).filter(lacks)?.clone();
            shard.offsets = stream.continued_offsets(&shard, offsets);
            Some((*id, Arc::new(shard)))
        }));
        if changed.is_empty() {
            return Ok(Applied::Unchanged);
        }
        self.stream_mut(name)?.shards.edit(|by_id| by_id.extend(changed));
        Ok(Applied::Changed)
    }

    /// Partitions without a commit count as read up to now, so that a group is not behind by what it never wanted.
    pub(super) fn create_kafka_group(&mut self, stream: &StreamName, name: &str, now: UnixMillis) -> Outcome {
        match self.serving_stream(stream)?.groups.get(name) {
            Some(group) if group.is_kafka => return Ok(Applied::Unchanged),
            Some(_) => return Err(Refusal::GroupProtocol { stream: stream.clone(), group: name.to_owned() }),
            None => self.create_group(stream, name, (GroupStart::Latest, &HandledRecords::new()), None, now)?,
        };
        self.stream_mut(stream)?.groups.entry(name.to_owned()).and_modify(|group| group.is_kafka = true);
        Ok(Applied::Changed)
    }
}
