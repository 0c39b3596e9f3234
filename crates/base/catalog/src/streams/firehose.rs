//! The encryption that a client of the Firehose API has requested for the stream behind its delivery stream.
//!
//! The request is part of the delivery's definition, where earlier releases have stored it too.

use serde_json::Value as Json;
use thalweg_types::KeyName;

use crate::{FIREHOSE_PREFIX, JobKind, Stream};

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
