//! Creates, moves and deletes consumer groups.

use thalweg_types::{SequenceNumber, ShardId, StreamName, UnixMillis};

use crate::groups::{HandledRecords, check_name};
use crate::{Applied, Catalog, ConsumerGroup, FeatureLevel, GroupStart, Outcome, Refusal, tags};

impl Catalog {
    pub(super) fn create_group(
        &mut self,
        stream_name: &StreamName,
        name: &str,
        (start, handled): (GroupStart, &HandledRecords),
        filter: Option<String>,
        now: UnixMillis,
    ) -> Outcome {
        check_name(name)?;
        let generation = self.revision + 1;
        let stream = self.serving_stream(stream_name)?;
        match stream.groups.get(name) {
            Some(group) if group.is_kafka => {
                return Err(Refusal::GroupProtocol { stream: stream_name.clone(), group: name.to_owned() });
            }
            Some(group) if filter.is_some() && group.filter != filter => {
                return Err(Refusal::GroupFilter { stream: stream_name.clone(), group: name.to_owned() });
            }
            Some(group) if group.is_created_by(start) => return Ok(Applied::Unchanged),
            Some(_) => return Err(Refusal::GroupExists { stream: stream_name.clone(), group: name.to_owned() }),
            None => stream.check_group_count(false, self.feature_level)?,
        }
        stream.settings.kafka.check_native_start(stream_name, start)?;
        let group = ConsumerGroup { filter, ..ConsumerGroup::created(name, (start, handled), generation, now) };
        self.stream_mut(stream_name)?.groups.insert(name.to_owned(), group);
        Ok(Applied::Changed)
    }

    /// Begins a new generation, in which no shard has a position yet.
    pub(super) fn seek_group(
        &mut self,
        stream: &StreamName,
        name: &str,
        start: (GroupStart, &HandledRecords),
        now: UnixMillis,
    ) -> Outcome {
        let generation = self.revision + 1;
        let mut moved = self.known_group(stream, name)?.moved_to(start, generation, now);
        moved.moved_at = (moved.is_kafka && self.feature_level >= FeatureLevel::TOPIC_IDS).then_some(now);
        if !moved.is_kafka {
            let delivery = moved.job.as_ref().and_then(|job| job.shape(self.feature_level));
            self.known_stream(stream)?.settings.kafka.check_start(stream, start.0, delivery)?;
        }
        self.stream_mut(stream)?.groups.insert(name.to_owned(), moved);
        Ok(Applied::Changed)
    }

    /// Begins a new generation in one shard.
    pub(super) fn seek_group_shard(
        &mut self,
        stream: &StreamName,
        name: &str,
        shard: ShardId,
        after: SequenceNumber,
    ) -> Outcome {
        let moved = self.known_group(stream, name)?.moved_in(shard, after, self.revision + 1);
        if moved.is_kafka {
            return Err(Refusal::KafkaGroupShard);
        }
        if self.known_stream(stream)?.visible_shard(shard).is_none() {
            return Err(Refusal::ShardUnknown { stream: stream.clone(), shard });
        }
        self.stream_mut(stream)?.groups.insert(name.to_owned(), moved);
        Ok(Applied::Changed)
    }

    pub(super) fn delete_group(&mut self, stream: &StreamName, name: &str) -> Outcome {
        self.known_group(stream, name)?;
        self.stream_mut(stream)?.groups.remove(name);
        Ok(Applied::Changed)
    }

    pub(super) fn known_group(&self, stream: &StreamName, name: &str) -> Result<&ConsumerGroup, Refusal> {
        let unknown = || Refusal::GroupUnknown { stream: stream.clone(), group: tags::shown(name) };
        self.known_stream(stream)?.groups.get(name).ok_or_else(unknown)
    }
}
