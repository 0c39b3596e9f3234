//! The record prefix and the REST API of a Confluent-compatible schema registry. The caller makes the requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::{Decoder, ProtoFile, avro_schema, protobuf};
use crate::cache::Cache;
use crate::value::spelling::shown;
use crate::value::types::Purpose;

/// The largest size of a schema together with those that it references.
pub const SCHEMA_BYTES_MAX: usize = 1024 * 1024;
const REFERENCES_MAX: usize = 100;
/// Roughly how much larger a parsed schema is than its text.
const AVRO_EXPANSION: usize = 4;
const PROTOBUF_EXPANSION: usize = 64;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// The registry does not store the name of a `.proto` file.
const FILE_NAME: &str = "registered-schema.proto";

/// Schemas by id. An error is the reason for refusing the records with that id.
pub type Schemas = BTreeMap<u32, Result<Arc<Schema>, String>>;

/// Splits off the five-byte prefix, which is a zero and the schema id.
pub(crate) fn split_prefix(record: &[u8]) -> Option<(u32, &[u8])> {
    let (id, rest) = record.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), rest))
}

/// A parsed schema from a registry.
#[derive(Debug)]
pub struct Schema {
    kind: Kind,
    text_bytes: usize,
}

#[derive(Debug)]
enum Kind {
    Avro(Arc<Decoder>),
    Protobuf(ProtoFile, Cache<Vec<usize>, Decoder>),
    Json,
}

impl Schema {
    /// An estimate of its memory.
    pub fn bytes(&self) -> usize {
        self.text_bytes * if let Kind::Protobuf(..) = self.kind { PROTOBUF_EXPANSION } else { AVRO_EXPANSION }
    }

    /// The decoder for the bytes after the prefix, from which it removes Protobuf's message indexes. JSON needs none.
    pub(crate) fn decoder(&self, bytes: &mut &[u8]) -> Result<Option<Arc<Decoder>>, String> {
        let (file, decoders) = match &self.kind {
            Kind::Json => return Ok(None),
            Kind::Avro(decoder) => return Ok(Some(decoder.clone())),
            Kind::Protobuf(file, decoders) => (file, decoders),
        };
        let unknown = "the record's message indexes do not identify a message in its Protobuf schema";
        let (indexes, rest) = protobuf::split_indexes(bytes).ok_or(unknown)?;
        *bytes = rest;
        if let Some(decoder) = decoders.find(|known| *known == indexes) {
            return Ok(Some(decoder));
        }
        let decoder = protobuf::decoder(file.message_at(&indexes).ok_or(unknown)?, Purpose::Delivery);
        Ok(Some(decoders.insert(indexes, decoder, self.text_bytes)))
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Clone, Debug, Deserialize)]
struct Reference {
    /// The Avro type or the imported file.
    name: String,
    subject: String,
    version: i64,
}

/// Collects a schema and everything that it references, one request at a time.
#[derive(Debug)]
pub struct SchemaFetch {
    id: u32,
    /// The schema itself is first.
    responses: Vec<Response>,
    /// Distinct by name. Reference `n` is answered by response `n + 1`.
    references: Vec<Reference>,
    bytes: usize,
}

impl SchemaFetch {
    /// Begins with the id in a record's prefix.
    pub fn new(id: u32) -> SchemaFetch {
        SchemaFetch { id, responses: Vec::new(), references: Vec::new(), bytes: 0 }
    }

    /// The path to `GET` next, below the registry's URL. `None` when it is time to [`finish`](Self::finish).
    pub fn next_path(&self) -> Option<String> {
        let Some(next) = self.responses.len().checked_sub(1) else { return Some(format!("/schemas/ids/{}", self.id)) };
        let Reference { subject, version, .. } = self.references.get(next).filter(|_| self.is_within_limits())?;
        // A soft-deleted version is hidden by default, but the records that use it remain valid.
        Some(format!("/subjects/{}/versions/{version}?deleted=true", utf8_percent_encode(subject, ESCAPED)))
    }

    /// Takes the body of a successful response. An error means that it did not come from a schema registry.
    pub fn accept(&mut self, body: &[u8]) -> Result<(), String> {
        // The parser's message could quote the response of an unrelated service.
        let response: Response = serde_json::from_slice(body)
            .map_err(|_| "the response contains no schema: check that the connection's URL is a schema registry")?;
        self.bytes += body.len();
        let is_json = response.schema_type.as_deref() == Some("JSON");
        for reference in response.references.iter().flatten().filter(|_| !is_json) {
            if self.is_within_limits() && self.references.iter().all(|known| known.name != reference.name) {
                self.references.push(reference.clone());
            }
        }
        self.responses.push(response);
        Ok(())
    }

    /// Parses the schema. An error means that it can never be used.
    pub fn finish(self) -> Result<Schema, String> {
        if !self.is_within_limits() {
            return Err(format!(
                "the schema exceeds the maximum of {REFERENCES_MAX} references or {SCHEMA_BYTES_MAX} bytes"
            ));
        }
        let main = self.responses.first().filter(|_| self.next_path().is_none()).ok_or("the schema is incomplete")?;
        let kind = match main.schema_type.as_deref().unwrap_or("AVRO") {
            "AVRO" => {
                let references = self.dependencies(main, &mut vec![false; self.references.len()]);
                Kind::Avro(avro_schema::parse(&main.schema, &references, Purpose::Delivery)?.into())
            }
            "PROTOBUF" => {
                let names = [FILE_NAME.to_owned()].into_iter().chain(self.references.into_iter().map(|it| it.name));
                let files: BTreeMap<_, _> = names.zip(self.responses.into_iter().map(|it| it.schema)).collect();
                let file = ProtoFile::compile(FILE_NAME, move |name| files.get(name).cloned().map(Ok))?;
                Kind::Protobuf(file, Cache::new())
            }
            "JSON" => Kind::Json,
            other => return Err(format!("the schema type `{}` is not supported", shown(other))),
        };
        Ok(Schema { kind, text_bytes: self.bytes })
    }

    fn is_within_limits(&self) -> bool {
        self.references.len() <= REFERENCES_MAX && self.bytes <= SCHEMA_BYTES_MAX
    }

    /// The schemas that a response needs and that are not yet `listed`, each after its own dependencies.
    fn dependencies(&self, response: &Response, listed: &mut [bool]) -> Vec<&str> {
        let mut schemas = Vec::new();
        for reference in response.references.iter().flatten() {
            if let Some(index) = self.references.iter().position(|known| known.name == reference.name)
                && !std::mem::replace(&mut listed[index], true)
            {
                schemas.extend(self.dependencies(&self.responses[index + 1], listed));
                schemas.push(self.responses[index + 1].schema.as_str());
            }
        }
        schemas
    }
}
