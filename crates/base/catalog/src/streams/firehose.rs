//! The encryption and the connections that a client of the Firehose API has requested for its delivery stream.
//!
//! The request is part of the delivery's definition, where earlier releases have stored it too.

use serde_json::Value as Json;
use thalweg_types::{KeyName, StreamName};

use crate::{Catalog, FIREHOSE_PREFIX, JobKind, JobResource, Stream};

/// The hexadecimal digits that follow the stream's name in the name of such a connection.
const HASH_CHARS: usize = 32;

impl Stream {
    /// The key that the stream's own Firehose delivery stream names; `None` if there is no such delivery stream, or its
    /// encryption is off. A key that AWS would own is the key `default`.
    pub fn firehose_key(&self) -> Option<String> {
        let delivery = self.name.local().strip_prefix(FIREHOSE_PREFIX)?;
        let job = self.groups.get(&JobKind::Deliver.group_name(delivery))?.job.as_ref()?;
        let definition: Json = serde_json::from_str(&job.definition).ok()?;
        let requested = definition.pointer("/aws/request/DeliveryStreamEncryptionConfigurationInput")?;
        Some(requested["KeyARN"].as_str().unwrap_or(KeyName::DEFAULT).to_owned())
    }
}

impl Catalog {
    /// The connections that the Firehose API has created for this stream, unless a job of another stream uses them.
    pub(crate) fn firehose_connections(&self, stream: &StreamName) -> Vec<String> {
        let prefix = format!("{}.", stream.local());
        let is_hash = |hash: &str| hash.len() == HASH_CHARS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_own =
            |name: &str| stream.local().starts_with(FIREHOSE_PREFIX) && name.strip_prefix(&prefix).is_some_and(is_hash);
        let is_shared = |name: &str| {
            self.jobs()
                .any(|(other, _, job)| other.name != *stream && JobResource::is_place_used(name, &job.settings()))
        };
        self.places().map(|place| &place.name).filter(|name| is_own(name) && !is_shared(name)).cloned().collect()
    }
}
