//! Describes the settings of topics and brokers: DescribeConfigs.

use std::borrow::Cow;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use thalweg_catalog::{Catalog, KAFKA_SETTINGS, KafkaSetting, KafkaType, StreamStatus};
use thalweg_types::NodeId;
use thalweg_types::limits::{REPLICATION_DEFAULT, TOPIC_RETENTION_HOURS_DEFAULT};

use super::configs::{Described, TopicConfigs};
use super::{RESOURCE_BROKER, RESOURCE_TOPIC};
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Result};
use crate::metadata::KNOWS_STREAM;
use crate::wire::text;

const SOURCE_TOPIC: i8 = 1;
const SOURCE_DEFAULT: i8 = 5;

type Entries = Vec<DescribeConfigsResourceResult>;

impl Session {
    pub(crate) async fn describe_configs(&self, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        // Programs verify a topic right after they have created it, often at another node.
        let names: Vec<&str> = request.resources.iter().filter_map(topic_name).collect();
        let catalog = self.catalog_with(names.into_iter()).await;
        let include_synonyms = request.include_synonyms;
        let results = request.resources.into_iter().map(|resource| {
            let entries = self.resource_configs(&catalog, &resource);
            let (code, why) = self.code_and_text(&entries);
            let mut entries = entries.unwrap_or_default();
            if let Some(keys) = resource.configuration_keys.filter(|keys| !keys.is_empty()) {
                entries.retain(|entry| keys.contains(&entry.name));
            }
            if !include_synonyms {
                entries.iter_mut().for_each(|entry| entry.synonyms = Vec::new());
            }
            let result = DescribeConfigsResult::default().with_error_code(code).with_error_message(why);
            let result = result.with_resource_type(resource.resource_type).with_resource_name(resource.resource_name);
            result.with_configs(entries)
        });
        DescribeConfigsResponse::default().with_results(results.collect())
    }

    fn resource_configs(&self, catalog: &Catalog, resource: &DescribeConfigsResource) -> Result<Entries> {
        let given = resource.resource_name.as_str();
        if resource.resource_type != RESOURCE_TOPIC {
            self.permit(Code::ClusterDenied, &[], None)?;
            // A broker without a name stands for the settings that were changed at run time, and there are none.
            let node = given.parse::<u64>().ok().filter(|id| id.to_string() == given).map(NodeId);
            let node = node.filter(|node| resource.resource_type == RESOURCE_BROKER && catalog.node(*node).is_some());
            return Ok(node.map(|node| self.broker_configs(node)).unwrap_or_default());
        }
        let name = stream_name(given)?;
        self.permit(Code::TopicDenied, KNOWS_STREAM, Some(&name))?;
        let configs = match catalog.stream(&name).filter(|stream| stream.status == StreamStatus::Creating) {
            Some(opening) => TopicConfigs::of(opening),
            None => TopicConfigs::of(&*serving(catalog, &name)?),
        };
        let is_read_only = configs.settings.partitions.is_none();
        let entries = configs.described().into_iter().map(|setting| topic_entry(&setting).with_read_only(is_read_only));
        Ok(entries.collect())
    }

    /// What programs look up before they create topics. These are the settings of the node that answers.
    fn broker_configs(&self, node: NodeId) -> Entries {
        let defaults = &self.front.parts.topics;
        let own = [
            ("auto.create.topics.enable", KafkaType::Boolean, defaults.auto_create.to_string()),
            ("broker.id", KafkaType::Int(0), node.0.to_string()),
            ("default.replication.factor", KafkaType::Int(1), REPLICATION_DEFAULT.to_string()),
            ("delete.topic.enable", KafkaType::Boolean, true.to_string()),
            ("log.retention.hours", KafkaType::Int(1), TOPIC_RETENTION_HOURS_DEFAULT.to_string()),
            ("node.id", KafkaType::Int(0), node.0.to_string()),
            ("num.partitions", KafkaType::Int(1), defaults.default_partitions.0.to_string()),
        ];
        let own = own.into_iter().map(|(name, kind, value)| (name, kind, Cow::<str>::Owned(value)));
        let of_topics = KAFKA_SETTINGS
            .iter()
            .filter_map(|setting| Some((setting.broker_name?, setting.kind, Cow::Borrowed(setting.default))));
        let entries = own.chain(of_topics).map(|(name, kind, value)| {
            let synonyms = vec![synonym(name, &value, SOURCE_DEFAULT)];
            entry(&Described { name, value, is_override: false }, kind).with_read_only(true).with_synonyms(synonyms)
        });
        entries.collect()
    }
}

fn topic_name(resource: &DescribeConfigsResource) -> Option<&str> {
    (resource.resource_type == RESOURCE_TOPIC).then(|| resource.resource_name.as_str())
}

/// Where a topic's value comes from, as the protocol numbers it.
pub(super) fn source(setting: &Described<'_>) -> i8 {
    if setting.is_override { SOURCE_TOPIC } else { SOURCE_DEFAULT }
}

/// The synonyms list the sources of a value by precedence, so the first is the value in force.
fn topic_entry(setting: &Described<'_>) -> DescribeConfigsResourceResult {
    let row = KafkaSetting::named(setting.name);
    let own = setting.is_override.then(|| synonym(setting.name, &setting.value, SOURCE_TOPIC));
    let inherited = row.and_then(|row| {
        let default = if setting.is_override { row.default } else { &*setting.value };
        Some(synonym(row.broker_name?, default, SOURCE_DEFAULT))
    });
    entry(setting, row.map_or(KafkaType::Text, |row| row.kind))
        .with_synonyms(own.into_iter().chain(inherited).collect())
}

fn entry(setting: &Described<'_>, kind: KafkaType) -> DescribeConfigsResourceResult {
    let config_type = match kind {
        KafkaType::Boolean => 1,
        KafkaType::OneOf(_) | KafkaType::Text => 2,
        KafkaType::Int(_) => 3,
        KafkaType::Long(_) => 5,
        KafkaType::Ratio => 6,
        KafkaType::Words(_) | KafkaType::TextList => 7,
    };
    DescribeConfigsResourceResult::default()
        .with_name(text(setting.name))
        .with_value(Some(text(&*setting.value)))
        .with_config_source(source(setting))
        .with_config_type(config_type)
        .with_documentation(None)
}

fn synonym(name: &str, value: &str, source: i8) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym::default().with_name(text(name)).with_value(Some(text(value))).with_source(source)
}
