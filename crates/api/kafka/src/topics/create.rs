//! Creates topics, on request or on first use.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use thalweg_catalog::{CatalogOperation, FeatureLevel, QuotaCounts, Stream, StreamStatus};
use thalweg_types::limits::{REPLICATION_DEFAULT, REPLICATION_MAX};
use thalweg_types::{Partitions, StreamName};
use tokio::time::Instant;

use super::configs::{Change, TopicConfigs};
use super::describe::source;
use super::{OPENING_WAIT, partition_count};
use crate::connection::{Session, stream_name};
use crate::failure::{Code, Result};
use crate::wire::text;

/// The partition count or replication factor of a request that leaves it to the server.
const UNSPECIFIED: i32 = -1;
/// The first version of CreateTopics whose response describes the topic.
const DESCRIBING_VERSION: i16 = 5;
/// Most topics of one request. The response describes each, so it is far larger than the request.
const TOPICS_PER_REQUEST_MAX: usize = 10_000;

/// The usage of each quota, including the earlier topics of a request that only validates.
type QuotaUse = BTreeMap<String, QuotaCounts>;

impl Session {
    pub(crate) async fn create_topics(&self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let mut results = Vec::new();
        let mut opening = Vec::new();
        let mut dry_run = request.validate_only.then(QuotaUse::new);
        let mut counts = BTreeMap::new();
        request.topics.iter().for_each(|topic| *counts.entry(topic.name.clone()).or_insert(0) += 1);
        for topic in request.topics {
            // As in Kafka, a repeated name has one result.
            let Some(count) = counts.remove(&topic.name) else { continue };
            let outcome = match results.len() < TOPICS_PER_REQUEST_MAX {
                true if count > 1 => Err(Code::InvalidRequest.because("the request lists this topic more than once")),
                true => self.create_topic(&topic, dry_run.as_mut()).await,
                false => Err(Code::PolicyViolation.because(format!(
                    "a request can create at most {TOPICS_PER_REQUEST_MAX} topics: send the rest in another request"
                ))),
            };
            let (code, why) = self.code_and_text(&outcome);
            let mut result =
                CreatableTopicResult::default().with_name(topic.name).with_error_code(code).with_error_message(why);
            if let Ok((name, configs)) = outcome {
                let catalog = self.catalog();
                result.topic_id =
                    catalog.stream(&name).map(|it| super::ids::topic_id(&catalog, it)).unwrap_or_default();
                opening.push(name);
                if self.version >= DESCRIBING_VERSION {
                    result = described(result, &configs);
                }
            }
            results.push(result);
        }
        let is_opening = |stream: Option<&Stream>| stream.is_some_and(|it| it.status == StreamStatus::Creating);
        self.wait_while(&opening, Instant::now() + OPENING_WAIT, is_opening).await;
        CreateTopicsResponse::default().with_topics(results)
    }

    /// Creates a topic with the default settings, unless it exists. Does not wait for it to open.
    pub(crate) async fn auto_create(&self, name: &StreamName) -> Result<()> {
        self.permit(Code::TopicDenied, &[&["CreateStream"]], Some(name))?;
        let configs = TopicConfigs::new(self.front.parts.topics.default_partitions, REPLICATION_DEFAULT);
        match self.create_stream(name, &configs).await {
            Err(failure) if failure.code == Code::TopicExists => Ok(()),
            outcome => outcome,
        }
    }

    async fn create_topic(
        &self,
        topic: &CreatableTopic,
        dry_run: Option<&mut QuotaUse>,
    ) -> Result<(StreamName, TopicConfigs)> {
        let name = stream_name(&topic.name)?;
        self.permit(Code::TopicDenied, &[&["CreateStream"]], Some(&name))?;
        // Programs create their topics at every start, and expect this error whatever the settings are.
        if self.catalog().stream(&name).is_some() {
            return Err(Code::TopicExists.because(format!("stream `{name}` already exists")));
        }
        let mut configs = requested(topic, self.front.parts.topics.default_partitions, self.node_count())?;
        if !configs.settings.kafka.is_empty() && !self.front.parts.node.has_level(FeatureLevel::OWNERSHIP).await {
            configs = configs.for_older_nodes();
        }
        match dry_run {
            Some(used) => self.check_quota(&name, &configs, used)?,
            None => self.create_stream(&name, &configs).await?,
        }
        Ok((name, configs))
    }

    fn check_quota(&self, name: &StreamName, configs: &TopicConfigs, used: &mut QuotaUse) -> Result<()> {
        let catalog = self.catalog();
        let Some(quota) = catalog.quota_of_stream(name) else { return Ok(()) };
        let wanted = configs.new_stream(name.clone(), self.node_count());
        let used = used.entry(quota.name.clone()).or_insert_with(|| catalog.quota_counts(quota));
        let added = QuotaCounts::of_stream(wanted.shard_count, &wanted.settings);
        quota.admit(used, added).map_err(|refusal| Code::PolicyViolation.because(refusal.to_string()))
    }

    async fn create_stream(&self, name: &StreamName, configs: &TopicConfigs) -> Result<()> {
        let operation = CatalogOperation::CreateStream(configs.new_stream(name.clone(), self.node_count()));
        self.audited(name, self.change_catalog(operation, Code::InvalidRequest)).await
    }

    fn node_count(&self) -> u32 {
        self.catalog().active_nodes().count() as u32
    }
}

fn described(result: CreatableTopicResult, configs: &TopicConfigs) -> CreatableTopicResult {
    let settings = configs.described().into_iter().map(|setting| {
        CreatableTopicConfigs::default()
            .with_config_source(source(&setting))
            .with_name(text(setting.name))
            .with_value(Some(text(setting.value)))
    });
    result
        .with_num_partitions(configs.partitions() as i32)
        .with_replication_factor(configs.replication as i16)
        .with_configs(Some(settings.collect()))
}

fn requested(topic: &CreatableTopic, default_partitions: Partitions, nodes: u32) -> Result<TopicConfigs> {
    let (count, factor) = match topic.assignments.is_empty() {
        true => (topic.num_partitions, i32::from(topic.replication_factor)),
        false => assigned(&topic.assignments)?,
    };
    let partitions = if count == UNSPECIFIED { default_partitions } else { partition_count(count)? };
    let mut changes = Vec::new();
    for config in &topic.configs {
        changes.extend(config.value.as_ref().map(|value| (config.name.as_str(), Change::Set(value.as_str()))));
    }
    TopicConfigs::new(partitions, replication(factor, nodes)?).changed(&changes)
}

/// The partition count and the replication factor of a manual assignment. The cluster chooses the nodes itself.
fn assigned(assignments: &[CreatableReplicaAssignment]) -> Result<(i32, i32)> {
    let count = assignments.len() as i32;
    let factor = assignments.first().map_or(0, |first| first.broker_ids.len());
    let partitions: BTreeSet<i32> = assignments.iter().map(|assignment| assignment.partition_index).collect();
    let is_even = assignments.iter().all(|assignment| assignment.broker_ids.len() == factor);
    match factor > 0 && is_even && partitions.into_iter().eq(0..count) {
        true => Ok((count, factor as i32)),
        false => Err(Code::InvalidAssignment.because(
            "a replica assignment must list each partition exactly once, numbered from 0, and all with the same \
             number of replicas: specify a partition count instead",
        )),
    }
}

/// The number of replicas for a replication factor.
fn replication(factor: i32, nodes: u32) -> Result<u32> {
    // Programs default to 3, which a smaller cluster reaches when nodes are added.
    let most = nodes.clamp(REPLICATION_DEFAULT, REPLICATION_MAX);
    match u32::try_from(factor) {
        _ if factor == UNSPECIFIED => Ok(REPLICATION_DEFAULT),
        // Two replicas survive a failure in Kafka. A majority of two does not.
        Ok(2) if nodes >= 3 => Ok(3),
        Ok(factor) if (1..=most).contains(&factor) => Ok(factor),
        _ => Err(Code::InvalidReplication.because(format!(
            "invalid replication factor {factor}: with {nodes} nodes, it must be between 1 and {most}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;

    use super::*;

    #[test]
    fn a_topic_has_a_shard_for_each_node_and_a_partition_for_each_shard() {
        let shards = |partitions| {
            let topic = CreatableTopic::default().with_num_partitions(partitions).with_replication_factor(-1);
            let configs = requested(&topic, Partitions(2), 3).map_err(|failure| failure.code);
            configs.map(|configs| configs.new_stream("s".parse().unwrap(), 3).shard_count)
        };
        assert_eq!([-1, 1, 12, 0].map(shards), [Ok(2), Ok(1), Ok(3), Err(Code::InvalidPartitions)]);
    }

    #[test]
    fn three_replicas_are_accepted_by_any_cluster_and_two_become_three() {
        let replicas = |nodes| [-1, 0, 1, 2, 3, 4].map(|factor| replication(factor, nodes).ok());
        assert_eq!(replicas(1), [Some(3), None, Some(1), Some(2), Some(3), None]);
        assert_eq!(replicas(5), [Some(3), None, Some(1), Some(3), Some(3), Some(4)]);
    }

    #[test]
    fn a_manual_assignment_gives_the_partition_count_and_the_replication_factor() {
        let of = |partitions: [i32; 2]| {
            let on_one_node = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1)]);
            assigned(&partitions.map(|partition| on_one_node.clone().with_partition_index(partition))).ok()
        };
        assert_eq!([[1, 0], [0, 0], [1, 2]].map(of), [Some((2, 1)), None, None]);
    }
}
