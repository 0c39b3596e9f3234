//! Finds the jobs and lease tables whose data is not encrypted, although a setting suggests that it is.
//!
//! A stream that is only marked gets no notice here, because its description includes its encryption state.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use serde_json::{Value as Json, json};
use thalweg_catalog::{Catalog, Job, JobKind, Stream};
use thalweg_client::tables::{Operation, TableError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::EncryptionNotice;
use thalweg_types::StreamName;

use crate::{Health, actions_to_see, kind_of, name_of};

/// The maximum number of notices about jobs, which keeps the response within one message.
const JOB_NOTICES_MAX: usize = 2_000;
const TABLES_TIMEOUT: Duration = Duration::from_secs(3);
const TABLES_AT_ONCE: usize = 32;

impl Health {
    pub(crate) async fn encryption_notices(&self, permit: &CallerPermit) -> Vec<EncryptionNotice> {
        let catalog = self.node.catalog.borrow().clone();
        let mut notices = self.job_notices(&catalog, permit);
        if permit.covers(Shown::Action("AdministerCluster", None))
            && catalog.stream(&StreamName::of_lease_tables()).is_some()
        {
            let texts = match tokio::time::timeout(TABLES_TIMEOUT, self.table_notices()).await {
                Ok(Ok(texts)) => texts,
                _ => vec![
                    "cannot check the lease tables for encryption settings: their leader is not responding".to_owned(),
                ],
            };
            notices.extend(texts.into_iter().map(|text| EncryptionNotice { stream_name: String::new(), text }));
        }
        notices
    }

    fn job_notices(&self, catalog: &Catalog, permit: &CallerPermit) -> Vec<EncryptionNotice> {
        let mut notices = Vec::new();
        for (stream, group, job) in catalog.jobs() {
            let actions = actions_to_see(kind_of(group));
            if !actions.iter().any(|action| permit.covers(Shown::Action(action, Some(stream.id)))) {
                continue;
            }
            let texts = match job.kind {
                JobKind::Deliver => of_delivery(stream, name_of(group), job),
                JobKind::Trigger => Vec::from_iter(self.of_trigger(catalog, stream, name_of(group), job)),
                JobKind::Queue => Vec::new(),
            };
            notices
                .extend(texts.into_iter().map(|text| EncryptionNotice { stream_name: stream.name.to_string(), text }));
        }
        if notices.len() > JOB_NOTICES_MAX {
            let text = format!("{} more notices about encryption are omitted", notices.len() - JOB_NOTICES_MAX);
            notices.truncate(JOB_NOTICES_MAX);
            notices.push(EncryptionNotice { stream_name: String::new(), text });
        }
        notices
    }

    fn of_trigger(&self, catalog: &Catalog, stream: &Stream, name: &str, job: &Job) -> Option<String> {
        let key = &stream.encryption.key.as_ref()?.name;
        let letters = (self.settings_of)(job).dead_letters?;
        catalog.stream(&letters)?.encryption.key.is_none().then(|| {
            format!(
                "trigger `{name}` writes dead letters of the encrypted stream `{}` to `{letters}`, which is not \
                 encrypted: run `thalweg stream change {letters} --encryption-key {key}`",
                stream.name
            )
        })
    }

    async fn table_notices(&self) -> Result<Vec<String>, TableError> {
        let lookups = Vec::from_iter(self.tables.names().await?.into_iter().map(|name| self.of_table(name)));
        let notices: Vec<_> = futures::stream::iter(lookups).buffered(TABLES_AT_ONCE).try_collect().await?;
        Ok(notices.into_iter().flatten().collect())
    }

    async fn of_table(&self, name: String) -> Result<Option<String>, TableError> {
        let described = match self.tables.call_json(Operation::DescribeTable, &json!({ "TableName": name })).await {
            // The table was deleted after it had been listed.
            Err(TableError::Refused(_)) => return Ok(None),
            described => described?,
        };
        Ok(described.pointer("/Table/SSEDescription").map(|_| {
            format!("lease table `{name}` is marked, not encrypted: only an encrypted disk protects lease tables")
        }))
    }
}

fn of_delivery(stream: &Stream, name: &str, job: &Job) -> Vec<String> {
    let definition: Json = serde_json::from_str(&job.definition).unwrap_or_default();
    let request = &definition["aws"]["request"];
    let mut texts = Vec::new();
    if request.get("DeliveryStreamEncryptionConfigurationInput").is_some() && stream.encryption.key.is_none() {
        texts.push(format!(
            "Firehose delivery stream `{name}` is marked, not encrypted: give the nodes a key, and run `thalweg admin \
             encryption enable`"
        ));
    }
    if names_destination_key(request) {
        texts.push(format!(
            "the output of delivery `{name}` is marked, not encrypted: its KMS key is ignored, so set the default \
             encryption of the destination bucket instead"
        ));
    }
    texts
}

/// Whether the request for a delivery stream or a channel names a KMS key for any of its buckets.
fn names_destination_key(request: &Json) -> bool {
    let configuration = &request["EncryptionConfiguration"];
    ["KMSEncryptionConfig", "KeyId"].iter().any(|field| configuration.get(*field).is_some())
        || request.as_object().is_some_and(|fields| fields.values().any(names_destination_key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_for_a_channel_and_for_a_nested_bucket() {
        let nested = |encryption: Json| json!({"Destination": {"Backup": {"EncryptionConfiguration": encryption}}});
        assert!(names_destination_key(&json!({"EncryptionConfiguration": {"KeyId": "k"}})));
        assert!(names_destination_key(&nested(json!({"KMSEncryptionConfig": {"AWSKMSKeyARN": "k"}}))));
        assert!(!names_destination_key(&nested(json!({"NoEncryptionConfig": "NoEncryption"}))));
        assert!(!names_destination_key(&Json::Null));
    }
}
