//! Decodes Avro, Protobuf and Kafka Connect's JSON to JSON that can be read without a schema.
//!
//! Holds: the memory, the time and the stack depth for a record are bounded, whatever its bytes and its schema are.

mod avro;
mod avro_schema;
pub(crate) mod connect;
#[cfg(test)]
mod decode_test;
mod output;
mod proto_schema;
mod protobuf;
mod registry;
pub(crate) mod typed_json;

use prost_reflect::MessageDescriptor;
use thalweg_formats::Column;

pub use self::output::ROW_BYTES_MAX;
pub use self::proto_schema::ProtoFile;
pub(crate) use self::protobuf::Unknown;
pub(crate) use self::registry::split_prefix;
pub use self::registry::{SCHEMA_BYTES_MAX, Schema, SchemaFetch, Schemas};
use crate::Allowance;
use crate::value::types::{Purpose, TypeId, Types};

/// Avro's single-object encoding begins with this marker and a fingerprint of the schema.
const SINGLE_OBJECT_MARKER: [u8; 2] = [0xC3, 0x01];
const FINGERPRINT_BYTES: usize = 8;
/// Registries count their ids upwards, from 1 or from 100,001.
const USUAL_IDS_END: u32 = 1 << 20;

/// Decodes the records of one schema.
#[derive(Debug)]
pub struct Decoder {
    format: Format,
    pub(crate) types: Types,
    pub(crate) root: TypeId,
    /// Whether Kafka Connect generated the schema.
    pub(crate) is_from_connect: bool,
}

#[derive(Debug)]
enum Format {
    Avro { may_have_prefix: bool },
    Protobuf(MessageDescriptor),
    ConnectJson,
}

impl Decoder {
    /// A decoder for the text of an `.avsc` file, which must define a record.
    pub fn avro(schema: &str, purpose: Purpose) -> Result<Decoder, String> {
        let decoder = avro_schema::parse(schema, &[], purpose)?;
        if decoder.types.fields(decoder.root).is_empty() {
            return Err("the Avro schema must be a record with at least one field".to_owned());
        }
        Ok(decoder)
    }

    /// A decoder for a message in [`ProtoFile::descriptors`], given its full name.
    pub fn protobuf(descriptors: &[u8], message: &str, purpose: Purpose) -> Result<Decoder, String> {
        Ok(protobuf::decoder(proto_schema::find_message(descriptors, message)?, purpose))
    }

    /// One column for each top-level field.
    pub fn columns(&self) -> Vec<Column> {
        self.types.columns(self.root)
    }

    /// The record as JSON. A schema registry's prefix is skipped without looking at its id.
    pub fn decode(&self, record: &[u8]) -> Result<String, String> {
        self.decode_with_unknown(record, &Allowance::default()).map(|(json, _)| json)
    }

    /// Also returns the fields that were dropped because the Protobuf schema lacks them.
    pub(crate) fn decode_with_unknown(
        &self,
        record: &[u8],
        allowance: &Allowance,
    ) -> Result<(String, Unknown), String> {
        if let Format::Protobuf(message) = &self.format {
            let unprefixed = split_prefix(record).map(|(_, rest)| rest);
            // No message begins with a zero, because no field has that number.
            let (indexes, bare) = unprefixed.and_then(protobuf::split_indexes).unwrap_or((Vec::new(), record));
            return match ProtoFile(message.parent_file()).message_at(&indexes) {
                Some(other) if other != *message && self.types.purpose == Purpose::Delivery => Err(format!(
                    "the record's prefix identifies the message `{0}`, not `{1}`: use --input-schema FILE#{0} or --registry",
                    other.name(),
                    message.name()
                )),
                _ => self.decode_bare(bare, allowance),
            };
        }
        self.decode_avro(record, allowance).map(|(json, _)| (json, Unknown::new()))
    }

    /// Whether an Avro record is read as having a prefix; `None` if it is not a valid Avro record.
    pub(crate) fn skips_prefix(&self, record: &[u8]) -> Option<bool> {
        (!self.is_protobuf()).then(|| Some(self.decode_avro(record, &Allowance::default()).ok()?.1))?
    }

    /// Also returns whether a prefix was skipped. A bare datum may begin like a prefix, so this uses the likelier reading
    /// that consumes the whole record.
    fn decode_avro(&self, record: &[u8], allowance: &Allowance) -> Result<(String, bool), String> {
        let read = |bytes: &[u8]| Ok((self.decode_bare(bytes, allowance)?.0, bytes.len() < record.len()));
        let single_object = record.strip_prefix(&SINGLE_OBJECT_MARKER).and_then(|rest| rest.get(FINGERPRINT_BYTES..));
        let [likelier, other] = match (split_prefix(record), single_object) {
            _ if matches!(self.format, Format::Avro { may_have_prefix: false }) => return read(record),
            (Some((..USUAL_IDS_END, rest)), _) | (None, Some(rest)) => [rest, record],
            (Some((_, rest)), _) => [record, rest],
            (None, None) => return read(record),
        };
        read(likelier).or_else(|why: String| read(other).map_err(|_| why))
    }

    pub(crate) fn decode_bare(&self, bytes: &[u8], allowance: &Allowance) -> Result<(String, Unknown), String> {
        let complete = |json| (json, Unknown::new());
        match &self.format {
            Format::Avro { .. } => avro::decode(&self.types, self.root, bytes, allowance)
                .map(complete)
                .map_err(|why| format!("the record does not match the Avro schema: {why}")),
            Format::Protobuf(message) => protobuf::decode(message, bytes, allowance)
                .and_then(|(json, unknown)| {
                    Ok((typed_json::decode(&self.types, self.root, &json, allowance)?, unknown))
                })
                .map_err(|why| format!("the record is not a valid `{}` message: {why}", message.name())),
            Format::ConnectJson => typed_json::decode(&self.types, self.root, bytes, allowance)
                .map(complete)
                .map_err(|why| format!("the record's payload does not match its schema: {why}")),
        }
    }

    pub(crate) fn is_protobuf(&self) -> bool {
        matches!(self.format, Format::Protobuf(_))
    }
}
