//! DeleteRecords: raises the start offsets of partitions, in each shard of their chains.
//!
//! Holds: a shard deletes records of a partition only after its parent has. So a call that fails halfway has deleted the
//! oldest records, and never leaves a hole.

use std::collections::BTreeMap;

use futures::StreamExt;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use thalweg_catalog::{Catalog, FeatureLevel, Stream};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_types::{Partition, ShardId};

use super::{Shards, Topic};
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Failure, Result};

/// Stands for the end of a partition.
const HIGH_WATERMARK: i64 = -1;
/// Shards that are called at the same time.
const CALLS_MAX: usize = 32;

/// The deletion in one partition.
struct Deletion {
    partition: Partition,
    /// The records below this offset are deleted.
    offset: u64,
    /// The shards that have not been called yet, with the oldest last.
    shards: Vec<ShardId>,
    /// The first offset that is left, as far as it is known. An earlier deletion or the retention may have passed `offset`.
    log_start: u64,
}

impl Session {
    pub(crate) async fn delete_records(&self, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
        let catalog = self.catalog_with(request.topics.iter().map(|topic| topic.name.as_str())).await;
        let mut topics = Vec::new();
        for asked in request.topics {
            let outcomes = match self.deletable(&catalog, &asked.name) {
                Ok(topic) => self.delete_in(&topic, &asked).await,
                Err(failure) => vec![Err(failure); asked.partitions.len()],
            };
            let partitions = asked.partitions.iter().zip(outcomes).map(|(partition, outcome)| {
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(self.code(&outcome))
                    .with_low_watermark(outcome.map_or(-1, |start| start as i64))
            });
            let answer = DeleteRecordsTopicResult::default().with_partitions(partitions.collect());
            topics.push(answer.with_name(asked.name));
        }
        DeleteRecordsResponse::default().with_topics(topics)
    }

    /// A topic whose records the caller may delete.
    fn deletable(&self, catalog: &Catalog, name: &str) -> Result<Topic> {
        let name = stream_name(name)?;
        self.permit(Code::TopicDenied, &[&["TrimStream"]], Some(&name))?;
        let topic = Topic::of(serving(catalog, &name)?)?;
        let refusal = if topic.stream.settings.kafka.forbids_deletion() {
            format!(
                "the cleanup policy of `{name}` does not allow deleting records: set `cleanup.policy=compact,delete`"
            )
        } else if catalog.feature_level() < FeatureLevel::OWNERSHIP {
            "deleting records needs a newer version on all nodes: finish the upgrade".to_owned()
        } else {
            return Ok(topic);
        };
        self.audit(Some(&name), Err(refusal.as_str()));
        Err(Code::PolicyViolation.because(refusal))
    }

    /// Returns the new first offset of each partition of the request.
    async fn delete_in(&self, topic: &Topic, asked: &DeleteRecordsTopic) -> Vec<Result<u64>> {
        let mut ends = Shards::new(self, topic.stream.clone());
        let mut deletions = Vec::new();
        for partition in &asked.partitions {
            deletions.push(Deletion::plan(topic, partition, &mut ends).await);
        }
        while self.delete_in_oldest_shards(&ends.stream, &mut deletions).await {}
        let failure = deletions.iter().find_map(|deletion| deletion.as_ref().err());
        self.audit(Some(&topic.stream.name), failure.map_or(Ok(()), |failure| Err(failure.text.as_str())));
        deletions.into_iter().map(|deletion| deletion.map(|done| done.log_start)).collect()
    }

    /// Calls the next shard of each deletion that has not failed. Returns whether there was any.
    async fn delete_in_oldest_shards(&self, stream: &Stream, deletions: &mut [Result<Deletion>]) -> bool {
        let mut by_shard = BTreeMap::<ShardId, (Vec<usize>, Vec<v1::StartOffset>)>::new();
        for (place, deletion) in deletions.iter_mut().enumerate() {
            if let Ok(deletion) = deletion
                && let Some(shard) = deletion.shards.pop()
            {
                let (places, starts) = by_shard.entry(shard).or_default();
                places.push(place);
                starts.push(v1::StartOffset { partition: deletion.partition.into(), offset: deletion.offset });
            }
        }
        let calls = Vec::from_iter(by_shard.into_iter().map(|(shard, (places, starts))| async move {
            (places, self.delete_in_shard(stream, shard, starts).await)
        }));
        let answers: Vec<_> = futures::stream::iter(calls).buffer_unordered(CALLS_MAX).collect().await;
        for (places, answer) in &answers {
            for (nth, place) in places.iter().enumerate() {
                match (answer, &mut deletions[*place]) {
                    (Ok(removed_until), Ok(deletion)) => {
                        deletion.log_start = deletion.log_start.max(removed_until.get(nth).copied().unwrap_or(0));
                    }
                    (Err(failure), deletion) => *deletion = Err(failure.clone()),
                    (Ok(_), Err(_)) => {}
                }
            }
        }
        !answers.is_empty()
    }

    async fn delete_in_shard(&self, stream: &Stream, shard: ShardId, starts: Vec<v1::StartOffset>) -> Result<Vec<u64>> {
        self.front.check_quorum(stream, shard)?;
        let request = v1::DeleteRecordsRequest { shard: Some(to_shard_ref(stream.id, shard)), starts };
        Ok(self.shard_calls(stream).delete_records(request).await?.removed_until)
    }
}

impl Deletion {
    async fn plan(topic: &Topic, asked: &DeleteRecordsPartition, ends: &mut Shards<'_>) -> Result<Deletion> {
        let partition = topic.partition(asked.partition_index)?;
        let end = ends.end(partition).await?;
        let offset = match u64::try_from(asked.offset) {
            Ok(offset) if offset <= end => offset,
            _ if asked.offset == HIGH_WATERMARK => end,
            _ => return Err(out_of_range(topic, asked, end)),
        };
        // Finding the end may have led to a newer catalog, with the children of a sealed shard.
        let shards = ends.stream.shards_of_partition(partition).map(|shard| shard.id).collect();
        Ok(Deletion { partition, offset, shards, log_start: topic.log_start(partition, offset) })
    }
}

fn out_of_range(topic: &Topic, asked: &DeleteRecordsPartition, end: u64) -> Failure {
    Code::OffsetOutOfRange.because(format!(
        "cannot delete the records below offset {} in partition {} of `{}`: specify an offset from 0 to {end}, or -1 for \
         all records",
        asked.offset, asked.partition_index, topic.stream.name
    ))
}
