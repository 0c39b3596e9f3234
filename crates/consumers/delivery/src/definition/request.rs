//! The settings of requests to an HTTP endpoint.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What requests have beside their records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestOptions {
    /// The ARN of the delivery stream; empty for other deliveries.
    pub source_arn: String,
    /// The same for all records.
    pub attributes: BTreeMap<String, String>,
    /// Whether the body is compressed.
    pub gzip: bool,
}
