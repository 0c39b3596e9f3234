//! Serves DescribeLogDirs, from which Kafka's tools and web UIs take the sizes of topics.
//!
//! Holds: a node lists the partitions of which it has a replica. Partitions share the log of their shard, so each is reported
//! with an equal part of its topic's size.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use thalweg_access::OneOf;
use thalweg_catalog::Stream;
use thalweg_types::Partition;

use super::ids::topic_name;
use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::metadata::listed_topics;
use crate::wire::text;

const KNOWS_SIZE: &[OneOf] = &[&["DescribeStreamSummary"]];
/// Clients have no use for the node's real path.
const LOG_DIR: &str = "/thalweg";

impl Session {
    pub(crate) async fn describe_log_dirs(&self, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
        let topics = self.topic_sizes(&request).await;
        let code = self.code(&topics);
        let result = DescribeLogDirsResult::default().with_log_dir(text(LOG_DIR)).with_error_code(code);
        DescribeLogDirsResponse::default().with_results(vec![result.with_topics(topics.unwrap_or_default())])
    }

    async fn topic_sizes(&self, request: &DescribeLogDirsRequest) -> Result<Vec<DescribeLogDirsTopic>> {
        self.permit(Code::ClusterDenied, &[], None)?;
        let mut asked = BTreeMap::<&str, BTreeSet<i32>>::new();
        for topic in request.topics.iter().flatten() {
            asked.entry(topic.topic.as_str()).or_default().extend(&topic.partitions);
        }
        let catalog = self.catalog();
        let is_asked = |stream: &Stream| request.topics.is_none() || asked.contains_key(stream.name.as_str());
        let may_know = |stream: &Stream| self.denial(KNOWS_SIZE, Some(&stream.name)).is_none();
        let streams = Vec::from_iter(listed_topics(&catalog).filter(|stream| is_asked(stream) && may_know(stream)));
        if streams.is_empty() {
            return Ok(Vec::new());
        }
        let sizes = self.front.parts.node.client.streams().sizes().await?;
        let topics = streams.into_iter().map(|stream| {
            let count = stream.settings.partitions.map_or(1, |partitions| partitions.0);
            let bytes = sizes.get(&stream.id).map_or(0, |size| size.bytes).div_ceil(count.into());
            let is_listed = |partition: &i32| {
                let shard = stream.shards_of_partition(*partition as Partition).next();
                shard.is_some_and(|shard| shard.replicas.contains(&self.front.parts.id))
                    && asked.get(stream.name.as_str()).is_none_or(|partitions| partitions.contains(partition))
            };
            let partitions = (0..count as i32).filter(is_listed).map(|partition| {
                DescribeLogDirsPartition::default().with_partition_index(partition).with_partition_size(bytes as i64)
            });
            DescribeLogDirsTopic::default().with_name(topic_name(stream)).with_partitions(partitions.collect())
        });
        Ok(topics.filter(|topic| !topic.partitions.is_empty()).collect())
    }
}
