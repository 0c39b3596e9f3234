//! Administration of topics for Kafka's tools.
//!
//! [`configs`] translates between Kafka's settings and those of a stream, as pure code. [`create`], [`alter`] and
//! [`describe`] serve the requests that use them. This file deletes topics and adds partitions.
//!
//! Holds: a topic is described with the values that are in force, even if they were rounded.

mod alter;
mod configs;
mod create;
mod describe;
pub(crate) mod ids;
pub(crate) mod missing;
mod sizes;

use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, DeleteTopicsRequest, DeleteTopicsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use thalweg_catalog::{Catalog, CatalogOperation, Edit, Rules, Stream, StreamPatch};
use thalweg_proto::errors::Reason;
use thalweg_types::limits::PARTITIONS_MAX;
use thalweg_types::{Partitions, StreamName};
use tokio::time::{Instant, timeout_at};

use self::configs::TopicConfigs;
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Failure, Result};

/// How long a request waits for its new topics or partitions to open before it is answered anyway.
const OPENING_WAIT: Duration = Duration::from_secs(10);
const RESOURCE_TOPIC: i8 = 2;
const RESOURCE_BROKER: i8 = 4;

impl Session {
    pub(crate) async fn delete_topics(&self, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let mut results = Vec::new();
        let named = request.topic_names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name)));
        for mut topic in Vec::from_iter(named.chain(request.topics)) {
            let (code, why) = self.code_and_text(&self.delete_topic(&mut topic).await);
            let result = DeletableTopicResult::default().with_name(topic.name).with_topic_id(topic.topic_id);
            results.push(result.with_error_code(code).with_error_message(why));
        }
        DeleteTopicsResponse::default().with_responses(results)
    }

    /// Fills in the name of a topic that is identified by its ID.
    async fn delete_topic(&self, topic: &mut DeleteTopicState) -> Result<()> {
        let mut streams = self.front.parts.node.client.streams();
        let name = match (&topic.name, topic.topic_id.is_nil()) {
            (Some(name), true) => stream_name(name)?,
            (None, false) => {
                let stream = self.known_topic(topic.topic_id)?;
                streams = streams.incarnation(stream.id);
                stream_name(topic.name.insert(ids::topic_name(&stream)))?
            }
            _ => return Err(Code::InvalidRequest.because("specify either the name or the ID of a topic")),
        };
        self.permit(Code::TopicDenied, &[&["DeleteStream"]], Some(&name))?;
        self.audited(&name, async { Ok(streams.delete(&name).await?) }).await
    }

    pub(crate) async fn create_partitions(&self, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
        let mut results = Vec::new();
        let mut growing = Vec::new();
        let names: Vec<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
        self.catalog_with(names.into_iter()).await;
        for topic in request.topics {
            let outcome = self.add_partitions(&topic, request.validate_only).await;
            let (code, why) = self.code_and_text(&outcome);
            growing.extend(outcome.ok().filter(|_| !request.validate_only));
            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            results.push(result.with_error_code(code).with_error_message(why));
        }
        let deadline = Instant::now() + OPENING_WAIT;
        self.wait_while(&growing, deadline, |stream| stream.is_some_and(|it| it.pending_layout().is_some())).await;
        CreatePartitionsResponse::default().with_results(results)
    }

    /// Starts the change. Assignments are ignored, because the cluster places replicas.
    async fn add_partitions(&self, topic: &CreatePartitionsTopic, validate_only: bool) -> Result<StreamName> {
        let name = stream_name(&topic.name)?;
        self.permit(Code::TopicDenied, &[&["UpdateShardCount"]], Some(&name))?;
        let stream = serving(&self.catalog(), &name)?;
        let current = topic_partitions(&stream)?;
        let partitions = partition_count(topic.count)?;
        if partitions.0 <= current.0 {
            return Err(Code::InvalidPartitions.because(format!(
                "topic `{name}` already has {} partitions, and partitions cannot be removed: request a higher count",
                current.0
            )));
        }
        if validate_only {
            return Ok(name);
        }
        let mut operations = vec![CatalogOperation::SetPartitions { stream: name.clone(), partitions }];
        let mut configs = TopicConfigs::of(&stream);
        // The limit already covers the partitions that are still being added.
        configs.settings.partitions = Some(current);
        if let Some(limit) = configs.size_limit_for(partitions) {
            let patch = Box::new(StreamPatch { size_limit: Edit::Set(limit), ..StreamPatch::default() });
            operations.push(CatalogOperation::UpdateStream { stream: name.clone(), patch, rules: Rules::Free });
        }
        self.change_topic(&stream, operations, Code::InvalidPartitions).await?;
        Ok(name)
    }

    /// MirrorMaker stops copying ACLs after this answer.
    pub(crate) fn describe_acls(&self, _: &DescribeAclsRequest) -> DescribeAclsResponse {
        let why = "Thalweg uses access keys instead of ACLs: see `thalweg admin access-key ls`";
        let (code, why) = self.code_and_text::<()>(&Err(Code::SecurityDisabled.because(why)));
        DescribeAclsResponse::default().with_error_code(code).with_error_message(why)
    }

    /// Applies the operations to this incarnation of the stream, in order, as one audited change.
    async fn change_topic(&self, stream: &Stream, operations: Vec<CatalogOperation>, if_invalid: Code) -> Result<()> {
        let guarded = operations.into_iter().map(Box::new).map(|operation| CatalogOperation::OfIncarnation {
            stream: stream.name.clone(),
            id: stream.id,
            operation,
        });
        let operations = CatalogOperation::together(guarded.collect(), self.catalog().feature_level());
        let changing = async {
            for operation in operations {
                self.change_catalog(operation, if_invalid).await?;
            }
            Ok(())
        };
        self.audited(&stream.name, changing).await
    }

    /// Returns when this node's catalog contains the change.
    async fn change_catalog(&self, operation: CatalogOperation, if_invalid: Code) -> Result<()> {
        match (self.front.parts.node.change)(operation).await {
            Ok(_) => Ok(()),
            Err(error) if error.reason == Reason::InvalidArgument => Err(if_invalid.because(error.message)),
            Err(error) => Err(Failure::from(error)),
        }
    }

    /// Waits until none of these streams is busy, or until the deadline. `is_busy` receives `None` for a missing stream.
    pub(crate) async fn wait_while(
        &self,
        names: &[StreamName],
        deadline: Instant,
        is_busy: fn(Option<&Stream>) -> bool,
    ) {
        let is_done = |catalog: &Catalog| !names.iter().any(|name| is_busy(catalog.stream(name).map(|it| &**it)));
        let mut catalog = self.front.parts.node.catalog.clone();
        let _ = timeout_at(deadline, catalog.wait_for(|catalog| is_done(catalog))).await;
    }
}

/// The partitions of a topic, including those that are being added.
fn topic_partitions(stream: &Stream) -> Result<Partitions> {
    let pending = stream.pending_layout().map(|layout| Partitions(layout.count));
    stream.settings.partitions.map(|current| pending.unwrap_or(current)).ok_or_else(|| {
        Code::InvalidTopic.because(format!(
            "stream `{0}` is not a topic: convert it with `thalweg stream change {0} --partitions 12`",
            stream.name
        ))
    })
}

fn partition_count(given: i32) -> Result<Partitions> {
    let count = u32::try_from(given).ok().filter(|count| (1..=PARTITIONS_MAX).contains(count));
    count.map(Partitions).ok_or_else(|| {
        Code::InvalidPartitions.because(format!("a topic must have 1 to {PARTITIONS_MAX} partitions, not {given}"))
    })
}
