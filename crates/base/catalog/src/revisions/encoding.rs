//! The encoding of catalogs, commands and their results, in the Raft log and on the wire.
//!
//! Everything is JSON: it is small compared to records, readable in a hex dump, and lets a later version
//! add fields. A catalog contains the number of its format, because a snapshot may be older than the
//! program that reads it.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::revisions::summary::Summary;
use crate::{Catalog, CatalogOperation, Changes, Command, EventLog, EventPage, Outcome, Refusal, scale};

/// Format of [`Catalog::encode`].
const FORMAT: u32 = 1;

/// Most bytes that one more shard adds to an encoded catalog, including its reshard and its closing.
pub(crate) const SHARD_BYTES_MAX: u64 = 1_024;

/// The bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// They are not an encoded value of this type.
    #[error("cannot decode the {what}: {source}")]
    Malformed {
        /// The expected type.
        what: &'static str,
        /// The error of the JSON parser.
        source: serde_json::Error,
    },
    /// Written by a later version of this program.
    #[error("unsupported catalog format {found}; this version reads format {FORMAT}")]
    Format {
        /// The format that the bytes name.
        found: u32,
    },
}

#[derive(Serialize)]
struct StoredRef<'c> {
    format: u32,
    catalog: &'c Catalog,
    #[serde(skip_serializing_if = "Option::is_none")]
    events: Option<&'c EventLog>,
}

#[derive(Deserialize)]
struct Stored {
    catalog: Catalog,
    #[serde(default)]
    events: EventLog,
}

#[derive(Deserialize)]
struct Format {
    format: u32,
}

impl Catalog {
    /// Encodes the catalog of an image.
    pub fn encode(&self) -> Vec<u8> {
        to_bytes(&StoredRef { format: FORMAT, catalog: self, events: None })
    }

    /// The length of the encoded catalog, plus the most that running scalings will still add.
    pub fn bytes(&self) -> u64 {
        let to_come = |name| {
            let stream = self.streams.get(name)?;
            Some(scale::shards_to_come(stream, stream.scaling?.target))
        };
        let shards: usize = self.summary.scaling().filter_map(to_come).sum();
        self.encoded_len() + shards as u64 * SHARD_BYTES_MAX
    }

    /// Encodes a snapshot: the catalog and the event log.
    pub fn encode_with(&self, events: &EventLog) -> Vec<u8> {
        to_bytes(&StoredRef { format: FORMAT, catalog: self, events: Some(events) })
    }

    /// Decodes the result of [`Catalog::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Catalog, DecodeError> {
        Catalog::decode_with(bytes).map(|(catalog, _)| catalog)
    }

    /// Decodes the result of [`Catalog::encode_with`]. If it contains no events, the event log is empty.
    pub fn decode_with(bytes: &[u8]) -> Result<(Catalog, EventLog), DecodeError> {
        let Format { format } = from_bytes("catalog", bytes)?;
        if format != FORMAT {
            return Err(DecodeError::Format { found: format });
        }
        let Stored { mut catalog, events } = from_bytes("catalog", bytes)?;
        catalog.summary = Summary::of(&catalog);
        Ok((catalog, events))
    }
}

impl Changes {
    /// Encodes the changes.
    pub fn encode(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the result of [`Changes::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Changes, DecodeError> {
        from_bytes("catalog change", bytes)
    }
}

impl EventPage {
    /// Encodes the page for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the result of [`EventPage::encode`].
    pub fn decode(bytes: &[u8]) -> Result<EventPage, DecodeError> {
        from_bytes("page of events", bytes)
    }
}

impl Command {
    /// Encodes the body of a Raft entry.
    pub fn encode(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the result of [`Command::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        from_bytes("catalog command", bytes)
    }
}

impl CatalogOperation {
    /// Encodes the operation for the controller's leader.
    pub fn encode(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the result of [`CatalogOperation::encode`].
    pub fn decode(bytes: &[u8]) -> Result<CatalogOperation, DecodeError> {
        from_bytes("catalog operation", bytes)
    }
}

/// Encodes the result of a command for its caller.
pub fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
    to_bytes(outcome)
}

/// Decodes the result of [`encode_outcome`].
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, DecodeError> {
    from_bytes("catalog outcome", bytes)
}

/// Decodes the JSON of a refusal. Other crates call this so that its large deserializer is compiled only here.
pub fn decode_refusal(bytes: &[u8]) -> Result<Refusal, DecodeError> {
    from_bytes("refusal", bytes)
}

pub(crate) fn to_bytes(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("every part of a catalog has a JSON form with text or number keys")
}

pub(crate) fn from_bytes<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, DecodeError> {
    serde_json::from_slice(bytes).map_err(|source| DecodeError::Malformed { what, source })
}
