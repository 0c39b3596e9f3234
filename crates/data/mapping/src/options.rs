//! The options of a [`Stage`](crate::Stage), as a delivery stores them.

use serde::{Deserialize, Serialize};
use thalweg_sql_filter::FilterError;
use thalweg_types::visible;

/// How records become rows. An empty string means that the option is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// `json`, `avro` or `protobuf`. It may be omitted if the registry or the schema shows the format.
    pub decode: String,
    /// The text of an `.avsc` or `.proto` file.
    pub schema: String,
    /// The Protobuf message in `schema`; by default the first.
    pub message: String,
    /// The name of the connection to a schema registry.
    pub registry: String,
    /// `debezium` or `dms`.
    pub changes: String,
    /// Rules of the form `COLUMN=SOURCE[::CONVERSION]`, or `FIELD=` to drop a field.
    pub map: Vec<String>,
    /// The condition that a decoded record must meet.
    pub filter: String,
    /// Whether a Kafka tombstone deletes its row.
    pub tombstones: bool,
}

impl Options {
    /// Whether no option is set, so that records need no stage.
    pub fn is_empty(&self) -> bool {
        *self == Options::default()
    }
}

/// Why [`Options`] cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionsError {
    /// An option has an unknown value, needs another option, or contradicts one.
    #[error("{0}")]
    Usage(&'static str),
    /// The schema cannot be parsed.
    #[error("--input-schema: {0}")]
    Schema(String),
    /// A rule, and what is wrong with it.
    #[error("--map `{rule}`: {1}", rule = visible(.0))]
    Rule(String, &'static str),
    /// The condition cannot be parsed.
    #[error("--where: {0}")]
    Filter(#[from] FilterError),
}
