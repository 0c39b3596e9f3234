//! Deletes the offsets of a group in some partitions.
//!
//! A deleted offset is a commit of [`NO_OFFSET`], because it must also hide the commits in the parents of a shard. If the
//! request names all partitions of a topic, the group is deleted in that stream instead, so that it has no lag there.
//!
//! Holds: the offsets in a topic are deleted only while no member subscribes to it.

use std::collections::BTreeSet;

use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use thalweg_proto::v1::OffsetCommit;

use super::admin::{DELETE, streams_of};
use super::commits::{Commits, NO_OFFSET};
use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::read::Topic;

impl Session {
    pub(crate) async fn delete_offsets(&self, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
        let topics = self.delete_in_topics(&request.group_id, request.topics).await;
        OffsetDeleteResponse::default().with_error_code(self.code(&topics)).with_topics(topics.unwrap_or_default())
    }

    async fn delete_in_topics(
        &self,
        name: &str,
        asked: Vec<OffsetDeleteRequestTopic>,
    ) -> Result<Vec<OffsetDeleteResponseTopic>> {
        let catalog = self.catalog();
        self.in_group(name, |group, _| {
            if group.has_workers() {
                Err(Code::GroupNotEmpty.into())
            } else if group.is_empty() && streams_of(&catalog, name).next().is_none() {
                Err(Code::GroupNotFound.into())
            } else {
                Ok(())
            }
        })?;
        let mut topics = Vec::new();
        for asked in asked {
            let topic = self.readable(&catalog, &asked.name);
            let numbers = Vec::from_iter(asked.partitions.iter().map(|partition| partition.partition_index));
            let deleted = async { self.delete_in_topic(name, topic.clone()?, &numbers).await }.await;
            // Clients retry only if the whole response has such a code.
            if let Some(failure) = deleted.as_ref().err().filter(|failure| failure.code.is_transient()) {
                return Err(failure.clone());
            }
            let partitions = numbers.into_iter().map(|number| {
                let outcome = topic.clone().and_then(|topic| topic.partition(number)).and(deleted.clone());
                let answer = OffsetDeleteResponsePartition::default().with_partition_index(number);
                answer.with_error_code(self.code(&outcome))
            });
            topics
                .push(OffsetDeleteResponseTopic::default().with_partitions(partitions.collect()).with_name(asked.name));
        }
        Ok(topics)
    }

    /// Skips the numbers that are not partitions of the topic.
    async fn delete_in_topic(&self, name: &str, topic: Topic, numbers: &[i32]) -> Result<()> {
        let stream = topic.stream.name.clone();
        self.permit(Code::GroupDenied, DELETE, Some(&stream))?;
        if self.front.with_group(name, |group, _| Ok(group.may_read(&stream)))? {
            return Err(Code::GroupSubscribed
                .because(format!("members of group `{name}` subscribe to `{stream}`: stop them first")));
        }
        let partitions = BTreeSet::from_iter(numbers.iter().flat_map(|number| topic.partition(*number)));
        let is_whole_topic = partitions.len() == topic.partitions.0 as usize;
        let Some(commits) = Commits::of(self, topic, name) else { return Ok(()) };
        if is_whole_topic {
            return self.delete_group_in(&stream, name).await;
        }
        let tombstones = partitions.into_iter().map(|partition| OffsetCommit {
            partition: partition.into(),
            offset: NO_OFFSET.cast_unsigned(),
            ..OffsetCommit::default()
        });
        self.audited(&stream, commits.write(tombstones.collect())).await
    }
}
