//! The offsets with which new shards of a topic begin, and the consumer groups of Kafka's clients.

use std::sync::Arc;

use thalweg_types::{ShardId, StreamId, StreamName, UnixMillis};

use crate::groups::kafka::check_kafka_group_name;
use crate::{Applied, Catalog, ConsumerGroup, GroupStart, HandledRecords, Outcome, Refusal, Shard, ShardState};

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
            shard.offsets = stream.continued_offsets(&shard, offsets, self.feature_level);
            Some((*id, Arc::new(shard)))
        }));
        if changed.is_empty() {
            return Ok(Applied::Unchanged);
        }
        self.stream_mut(name)?.shards.edit(|by_id| by_id.extend(changed));
        Ok(Applied::Changed)
    }

    /// The start of the group has no effect until an operator moves it: clients decide where to begin without a commit.
    pub(super) fn create_kafka_group(
        &mut self,
        stream: &StreamName,
        name: &str,
        creator: Option<String>,
        now: UnixMillis,
    ) -> Outcome {
        check_kafka_group_name(name)?;
        let found = self.serving_stream(stream)?;
        match found.groups.get(name) {
            Some(group) if group.is_kafka => return Ok(Applied::Unchanged),
            Some(_) => return Err(Refusal::GroupProtocol { stream: stream.clone(), group: name.to_owned() }),
            None => found.check_group_count(true, self.feature_level)?,
        }
        // The coordinator checks this first, but concurrent commits all pass its check.
        if creator.as_ref().is_some_and(|key| found.is_group_share_used(key, |_| false)) {
            return Err(Refusal::GroupLimit { stream: stream.clone(), limit: crate::KAFKA_GROUPS_PER_KEY_MAX });
        }
        let group = ConsumerGroup::created(name, (GroupStart::Latest, &HandledRecords::new()), self.revision + 1, now);
        self.stream_mut(stream)?.groups.insert(name.to_owned(), ConsumerGroup { is_kafka: true, creator, ..group });
        Ok(Applied::Changed)
    }
}
