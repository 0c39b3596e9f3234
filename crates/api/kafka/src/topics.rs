//! Creates, deletes and describes topics for Kafka's tools.
//!
//! Holds: a setting is carried out, or makes no difference here, or is refused with a text. None is dropped in silence.

use std::time::Duration;

use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
};
use thalweg_access::cut_for_log;
use thalweg_catalog::{Catalog, Stream};
use thalweg_client::CreateStream;
use thalweg_types::limits::{PARTITIONS_MAX, RECORD_BYTES_MAX, RETENTION_HOURS_MAX, RETENTION_HOURS_MIN};
use thalweg_types::{Partitions, visible};

use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Result};
use crate::metadata::KNOWS_STREAM;
use crate::wire::text;

const HOUR_MS: u64 = 3_600_000;
/// How long a new topic may take to open before the answer is given anyway.
const OPENING_WAIT: Duration = Duration::from_secs(10);
const RESOURCE_TOPIC: i8 = 2;
/// The source of a setting that was made for the topic.
const SOURCE_TOPIC: i8 = 1;
/// Settings with the only value that they can have here.
const FIXED: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("message.timestamp.type", "CreateTime"),
    ("retention.bytes", "-1"),
    ("unclean.leader.election.enable", "false"),
];
/// A write always waits for a synced majority, and the log has no segments of a topic.
const NEEDLESS_PREFIXES: [&str; 3] = ["min.insync.replicas", "flush.", "segment."];

impl Session {
    pub(crate) async fn create_topics(&self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let mut results = Vec::new();
        for topic in request.topics {
            let (code, why) = self.code_and_text(&self.create_topic(&topic, request.validate_only).await);
            results.push(
                CreatableTopicResult::default().with_name(topic.name).with_error_code(code).with_error_message(why),
            );
        }
        CreateTopicsResponse::default().with_topics(results)
    }

    async fn create_topic(&self, topic: &CreatableTopic, is_trial: bool) -> Result<()> {
        let (name, node) = (stream_name(&topic.name)?, &self.front.parts.node);
        self.permit(Code::TopicDenied, &[&["CreateStream"]], Some(&name))?;
        let wanted = new_stream(topic, self.catalog().active_nodes().count() as u32)?;
        if self.catalog().stream(&name).is_some() {
            return Err(Code::TopicExists.because(format!("stream `{name}` already exists")));
        }
        if is_trial {
            return Ok(());
        }
        self.audited(&name, async { Ok(node.client.streams().create(&name, wanted).await?) }).await?;
        let mut catalog = node.catalog.clone();
        let _ = tokio::time::timeout(OPENING_WAIT, catalog.wait_for(|catalog| serving(catalog, &name).is_ok())).await;
        Ok(())
    }

    pub(crate) async fn delete_topics(&self, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let mut results = Vec::new();
        for topic in request.topic_names {
            let deleted = async {
                let name = stream_name(&topic)?;
                self.permit(Code::TopicDenied, &[&["DeleteStream"]], Some(&name))?;
                self.audited(&name, async { Ok(self.front.parts.node.client.streams().delete(&name).await?) }).await
            };
            let code = self.code(&deleted.await);
            results.push(DeletableTopicResult::default().with_name(Some(topic)).with_error_code(code));
        }
        DeleteTopicsResponse::default().with_responses(results)
    }

    pub(crate) fn create_partitions(&self, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
        let refusal = "the partition count of a topic cannot be changed: for more throughput, add shards with \
                       `thalweg stream scale`, up to one per partition";
        let results = request.topics.into_iter().map(|topic| {
            let (code, why) = self.code_and_text::<()>(&Err(Code::InvalidPartitions.because(refusal)));
            CreatePartitionsTopicResult::default().with_name(topic.name).with_error_code(code).with_error_message(why)
        });
        CreatePartitionsResponse::default().with_results(results.collect())
    }

    pub(crate) fn describe_configs(&self, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        let catalog = self.catalog();
        let results = request.resources.into_iter().map(|resource| {
            let configs = self.configs(&catalog, &resource);
            let (code, why) = self.code_and_text(&configs);
            let result = DescribeConfigsResult::default().with_error_code(code).with_error_message(why);
            let result = result.with_resource_type(resource.resource_type).with_resource_name(resource.resource_name);
            result.with_configs(configs.unwrap_or_default())
        });
        DescribeConfigsResponse::default().with_results(results.collect())
    }

    /// Nodes have no settings of Kafka.
    fn configs(
        &self,
        catalog: &Catalog,
        resource: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>> {
        if resource.resource_type != RESOURCE_TOPIC {
            return self.permit(Code::ClusterDenied, &[], None).map(|()| Vec::new());
        }
        let name = stream_name(&resource.resource_name)?;
        self.permit(Code::TopicDenied, KNOWS_STREAM, Some(&name))?;
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let wanted = settings(&*serving(catalog, &name)?).into_iter();
        let wanted = wanted.filter(|(name, _)| keys.is_empty() || keys.iter().any(|key| key == *name));
        let config = |(name, value)| {
            let config = DescribeConfigsResourceResult::default().with_name(text(name)).with_value(Some(text(value)));
            config.with_read_only(true).with_config_source(SOURCE_TOPIC)
        };
        Ok(wanted.map(config).collect())
    }
}

fn settings(stream: &Stream) -> Vec<(&'static str, String)> {
    let own = [
        ("retention.ms", stream.retention_ms().to_string()),
        ("max.message.bytes", stream.record_bytes_max.to_string()),
        ("min.insync.replicas", (stream.replication / 2 + 1).to_string()),
    ];
    FIXED.map(|(name, value)| (name, value.to_owned())).into_iter().chain(own).collect()
}

/// The stream for a topic, with a shard for each node if it has as many partitions.
fn new_stream(topic: &CreatableTopic, nodes: u32) -> Result<CreateStream> {
    if !topic.assignments.is_empty() {
        return Err(Code::InvalidReplication
            .because("manual replica assignment is not supported: specify a partition count instead"));
    }
    let partitions = if topic.num_partitions == -1 { Some(1) } else { u32::try_from(topic.num_partitions).ok() };
    let partitions = partitions.filter(|count| (1..=PARTITIONS_MAX).contains(count));
    let partitions = partitions.ok_or_else(|| {
        Code::InvalidPartitions.because(format!("a topic must have 1 to {PARTITIONS_MAX} partitions"))
    })?;
    let replication = match topic.replication_factor {
        -1 => None,
        given if (1..=i64::from(nodes)).contains(&given.into()) => Some(given as u32),
        given => {
            return Err(Code::InvalidReplication.because(format!(
                "invalid replication factor {given}: it must be between 1 and the number of nodes, which is {nodes}"
            )));
        }
    };
    let mut stream =
        CreateStream { shard_count: Some(partitions.min(nodes.max(1))), replication, ..CreateStream::default() };
    stream.settings.partitions = Some(Partitions(partitions));
    for (name, value) in topic.configs.iter().filter_map(|config| Some((&config.name, config.value.as_ref()?))) {
        let refused = |why| format!("`{}={}`: {why}", visible(cut_for_log(name)), visible(cut_for_log(value)));
        set(&mut stream, name, value.trim()).map_err(|why| Code::InvalidConfig.because(refused(why)))?;
    }
    Ok(stream)
}

fn set(stream: &mut CreateStream, name: &str, value: &str) -> Result<(), &'static str> {
    match name {
        _ if FIXED.contains(&(name, value)) || NEEDLESS_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => {}
        "retention.ms" => {
            let allowed = u64::from(RETENTION_HOURS_MIN) * HOUR_MS..=u64::from(RETENTION_HOURS_MAX) * HOUR_MS;
            let ms = value.parse().ok().filter(|ms| allowed.contains(ms));
            let ms: u64 = ms.ok_or("the retention must be between 24 hours (86400000) and 365 days (31536000000)")?;
            stream.retention_hours = Some(ms.div_ceil(HOUR_MS) as u32);
        }
        "max.message.bytes" => {
            let bytes = value.parse().ok().filter(|bytes| (1_024..=RECORD_BYTES_MAX as u32).contains(bytes));
            stream.record_bytes_max =
                Some(bytes.ok_or("the maximum record size must be between 1024 and 10485760 bytes")?);
        }
        "cleanup.policy" => {
            return Err("Thalweg does not support compaction, which Kafka Streams and distributed Kafka Connect \
                        require: use `delete`");
        }
        "retention.bytes" => {
            return Err(
                "size limits apply to the whole stream, not to a partition: see `thalweg stream change --help`",
            );
        }
        _ => return Err("Thalweg does not support this setting: remove it"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;

    use super::*;

    fn created(partitions: i32, configs: &[(&str, &str)]) -> Result<CreateStream> {
        let config = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(*name)).with_value(Some(text(*value)))
        };
        let topic = CreatableTopic::default().with_num_partitions(partitions).with_replication_factor(-1);
        new_stream(&topic.with_configs(configs.iter().map(config).collect()), 3)
    }

    #[test]
    fn retention_is_rounded_up_and_a_shard_has_a_partition_at_least() {
        let stream =
            created(2, &[("retention.ms", "86400001"), ("cleanup.policy", "delete"), ("segment.ms", "1")]).unwrap();
        assert_eq!((stream.retention_hours, stream.shard_count), (Some(25), Some(2)));
        assert_eq!(created(12, &[]).unwrap().shard_count, Some(3));
    }

    #[test]
    fn what_would_not_be_carried_out_is_refused_by_name() {
        for (name, value) in
            [("cleanup.policy", "compact,delete"), ("retention.ms", "-1"), ("retention.ms", "1000"), ("x", "y")]
        {
            let refused = created(1, &[(name, value)]).unwrap_err();
            assert!(refused.code == Code::InvalidConfig && refused.text.starts_with(&format!("`{name}={value}`: ")));
        }
        assert_eq!(created(0, &[]).unwrap_err().code, Code::InvalidPartitions);
    }
}
