//! Changes the settings of topics: AlterConfigs and IncrementalAlterConfigs.
//!
//! Holds: a change needs the same permissions as through Thalweg's own API. All settings of a topic are checked before any
//! is changed.

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs_response, incremental_alter_configs_response,
};
use thalweg_access::{OneOf, cut_for_log};
use thalweg_catalog::{
    CatalogOperation, Edit, KafkaSettings, MAX_MESSAGE_BYTES, RETENTION_BYTES, RETENTION_MS, RetentionChange, Rules,
    StreamPatch,
};
use thalweg_types::visible;

use super::configs::{Change, TopicConfigs};
use super::{RESOURCE_TOPIC, topic_partitions};
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Result};
use crate::metadata::KNOWS_STREAM;

/// Most changes of one topic in a request. Kafka has about 40 settings.
const CHANGES_MAX: usize = 256;

/// What the resources of one request have in common.
struct Alteration {
    /// Whether the settings that the request omits return to their defaults.
    replaces_all: bool,
    validate_only: bool,
    /// Whether this node's catalog is known to contain every change that was made before the request.
    is_confirmed: bool,
}

impl Session {
    pub(crate) async fn alter_configs(&self, request: AlterConfigsRequest) -> AlterConfigsResponse {
        let mut alteration =
            Alteration { replaces_all: true, validate_only: request.validate_only, is_confirmed: false };
        let mut responses = Vec::new();
        for resource in request.resources {
            let mut changes = Vec::new();
            for config in &resource.configs {
                changes.extend(config.value.as_ref().map(|value| (config.name.as_str(), Change::Set(value.as_str()))));
            }
            let outcome = self.alter(&mut alteration, resource.resource_type, &resource.resource_name, &changes).await;
            let (code, why) = self.code_and_text(&outcome);
            let response = alter_configs_response::AlterConfigsResourceResponse::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone());
            responses.push(response.with_error_code(code).with_error_message(why));
        }
        AlterConfigsResponse::default().with_responses(responses)
    }

    pub(crate) async fn alter_configs_incrementally(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let mut alteration =
            Alteration { replaces_all: false, validate_only: request.validate_only, is_confirmed: false };
        let mut responses = Vec::new();
        for resource in request.resources {
            let changes: Result<Vec<_>> = resource.configs.iter().map(change).collect();
            let outcome = match changes {
                Ok(changes) => {
                    self.alter(&mut alteration, resource.resource_type, &resource.resource_name, &changes).await
                }
                Err(failure) => Err(failure),
            };
            let (code, why) = self.code_and_text(&outcome);
            let response = incremental_alter_configs_response::AlterConfigsResourceResponse::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone());
            responses.push(response.with_error_code(code).with_error_message(why));
        }
        IncrementalAlterConfigsResponse::default().with_responses(responses)
    }

    async fn alter(
        &self,
        alteration: &mut Alteration,
        resource_type: i8,
        topic: &str,
        changes: &[(&str, Change<'_>)],
    ) -> Result<()> {
        if resource_type != RESOURCE_TOPIC {
            return Err(Code::InvalidRequest.because(
                "only the settings of topics can be changed through this API; a node reads its settings at startup: \
                 see `thalweg server --help`",
            ));
        }
        if changes.len() > CHANGES_MAX {
            return Err(Code::InvalidRequest.because(format!(
                "the request has {} changes for one topic, which exceeds the maximum of {CHANGES_MAX}: send them in \
                 several requests",
                changes.len()
            )));
        }
        let name = stream_name(topic)?;
        self.permit(Code::TopicDenied, KNOWS_STREAM, Some(&name))?;
        // Only differences are sent, so a stale catalog would turn a change into nothing.
        if !alteration.is_confirmed {
            self.front.parts.node.confirmed_catalog().await?;
            alteration.is_confirmed = true;
        }
        let stream = serving(&self.catalog(), &name)?;
        topic_partitions(&stream)?;
        let before = TopicConfigs::of(&stream);
        let after = if alteration.replaces_all { before.replaced(changes) } else { before.changed(changes) }?;
        let patch = before.patch_to(&after);
        let hours = Some(after.retention_hours).filter(|hours| *hours != before.retention_hours);
        if hours.is_none() && patch == StreamPatch::default() {
            return Ok(());
        }
        self.permit(Code::TopicDenied, &required_actions(&patch, hours.is_some()), Some(&name))?;
        if alteration.validate_only {
            return Ok(());
        }
        // The patch comes first, because its cleanup policy decides which retention is allowed.
        let mut operations = Vec::new();
        if patch != StreamPatch::default() {
            let patch = Box::new(patch);
            operations.push(CatalogOperation::UpdateStream { stream: name.clone(), patch, rules: Rules::Free });
        }
        if let Some(hours) = hours {
            operations.push(CatalogOperation::SetRetention { stream: name, hours, change: RetentionChange::Set });
        }
        self.change_topic(&stream, operations, Code::InvalidConfig).await
    }
}

fn change(config: &AlterableConfig) -> Result<(&str, Change<'_>)> {
    let change = match (config.config_operation, config.value.as_ref().map(|value| value.as_str())) {
        (0, Some(value)) => Change::Set(value),
        (1, _) => Change::Delete,
        (2, Some(value)) => Change::Append(value),
        (3, Some(value)) => Change::Subtract(value),
        (operation, _) => {
            return Err(Code::InvalidRequest.because(format!(
                "operation {operation} on `{}` is unknown or lacks a value: use set, delete, append or subtract",
                visible(cut_for_log(&config.name))
            )));
        }
    };
    Ok((config.name.as_str(), change))
}

fn required_actions(patch: &StreamPatch, changes_retention: bool) -> Vec<OneOf> {
    let kafka = &patch.kafka;
    let names = || kafka.set.values.keys().chain(&kafka.set.explicit).chain(&kafka.remove);
    let marks = |wanted: &str| names().any(|name| name == wanted);
    let retention = changes_retention || marks(RETENTION_MS) || kafka.changes_policy();
    let stores = names().any(|name| !KafkaSettings::is_native(name));
    let actions: [(bool, OneOf); 6] = [
        (stores, &["UpdateStream"]),
        (retention, &["IncreaseStreamRetentionPeriod"]),
        (retention, &["DecreaseStreamRetentionPeriod"]),
        (patch.record_bytes_max.is_some() || marks(MAX_MESSAGE_BYTES), &["UpdateMaxRecordSize"]),
        (patch.size_limit != Edit::Keep || marks(RETENTION_BYTES), &["UpdateStreamLimits"]),
        (matches!(patch.size_limit, Edit::Set(_)), &["TrimStream"]),
    ];
    actions.into_iter().filter(|(is_required, _)| *is_required).map(|(_, action)| action).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_types::Partitions;

    use super::*;

    #[test]
    fn every_change_requires_the_actions_of_its_effects() {
        const RETENTION: &str = "IncreaseStreamRetentionPeriod DecreaseStreamRetentionPeriod";
        let before = TopicConfigs::new(Partitions(1), 3);
        let required = |name, value| {
            let after = before.changed(&[(name, Change::Set(value))]).unwrap();
            let changes_retention = after.retention_hours != before.retention_hours;
            required_actions(&before.patch_to(&after), changes_retention).concat().join(" ")
        };
        assert_eq!(required("segment.ms", "5"), "UpdateStream");
        assert_eq!(required("retention.ms", "-1"), RETENTION);
        assert_eq!(required("retention.ms", "604800000"), RETENTION);
        assert_eq!(required("cleanup.policy", "compact,delete"), format!("UpdateStream {RETENTION}"));
        assert_eq!(required("retention.bytes", "5"), "UpdateStreamLimits TrimStream");
        assert_eq!(required("max.message.bytes", "5"), "UpdateMaxRecordSize");

        let compact = before.changed(&[("cleanup.policy", Change::Set("compact"))]).unwrap();
        let deferring = compact.patch_to(&compact.changed(&[("retention.ms", Change::Set("5"))]).unwrap());
        assert_eq!(required_actions(&deferring, false).concat().join(" "), RETENTION);
    }
}
