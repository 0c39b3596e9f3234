//! Finds the schema of a record's value or key, and decodes it.

use std::borrow::Cow;
use std::sync::Arc;

use thalweg_formats::{Json, data_text};

use crate::cache::Cache;
use crate::decode::connect::{self, Envelope};
use crate::decode::{Unknown, split_prefix};
use crate::value::spelling;
use crate::{Allowance, Decoder, Options, OptionsError, ProtoFile, Purpose, Schemas};

const FILE_NAME: &str = "schema.proto";
const NOT_JSON: &str = "the record is not JSON: for Avro or Protobuf, set --registry or --input-schema";
const NO_PREFIX: &str = "the record is not JSON, and does not begin with a schema registry's five-byte prefix";

/// A decoded value or key.
pub(super) struct Document<'r> {
    /// Not yet validated if it has no decoder.
    pub(super) json: Cow<'r, str>,
    pub(super) decoder: Option<Arc<Decoder>>,
    pub(super) unknown: Unknown,
}

impl<'r> Document<'r> {
    fn new(json: Cow<'r, str>, decoder: Option<Arc<Decoder>>) -> Document<'r> {
        Document { json, decoder, unknown: Unknown::new() }
    }
}

#[derive(Debug)]
pub(super) struct Reader {
    pub(super) stored: Option<Arc<Decoder>>,
    has_registry: bool,
    accepts_json: bool,
    /// Whether a value with `schema` and `payload` comes from Kafka Connect, rather than being a row with those fields.
    unwraps_connect: bool,
    connect_schemas: Cache<String, Decoder>,
}

impl Reader {
    pub(super) fn new(options: &Options) -> Result<Reader, OptionsError> {
        let (has_schema, has_registry) = (!options.schema.is_empty(), !options.registry.is_empty());
        let format = match options.decode.as_str() {
            "" if has_schema && options.schema.trim_start().starts_with('{') => "avro",
            "" if has_schema => "protobuf",
            format => format,
        };
        let usage = |message| Err(OptionsError::Usage(message));
        let stored = match (format, has_schema) {
            (_, true) if has_registry => return usage("use either --input-schema or --registry, not both"),
            given if given != ("protobuf", true) && !options.message.is_empty() => {
                return usage("a message name requires a Protobuf schema");
            }
            ("json", true) => return usage("--input-schema applies only to Avro and Protobuf"),
            ("avro" | "protobuf", false) if !has_registry => {
                return usage("Avro and Protobuf need a schema: add --input-schema FILE or --registry CONNECTION");
            }
            ("avro", true) => Some(Decoder::avro(&options.schema, Purpose::Delivery)),
            ("protobuf", true) => Some(protobuf(options)),
            ("" | "json" | "avro" | "protobuf", false) => None,
            _ => return usage("--input-format must be json, avro or protobuf"),
        };
        Ok(Reader {
            stored: stored.transpose().map_err(OptionsError::Schema)?.map(Arc::new),
            has_registry,
            accepts_json: matches!(format, "" | "json"),
            unwraps_connect: format == "json" || !options.changes.is_empty(),
            connect_schemas: Cache::new(),
        })
    }

    /// The id to look up in the registry, and the bytes after it.
    pub(super) fn registered<'r>(&self, bytes: &'r [u8]) -> Option<(u32, &'r [u8])> {
        split_prefix(bytes).filter(|_| self.has_registry)
    }

    pub(super) fn value<'r>(
        &self,
        data: &'r [u8],
        schemas: &Schemas,
        allowance: &Allowance,
    ) -> Result<Document<'r>, String> {
        // A bare Avro datum can begin with any bytes, so the framing only explains a failure.
        self.decode_value(data, schemas, allowance).map_err(|why| match unsupported_framing(data) {
            Some(framing) => format!("the record appears to have {framing}, which is not supported; {why}"),
            None => why,
        })
    }

    fn decode_value<'r>(
        &self,
        data: &'r [u8],
        schemas: &Schemas,
        allowance: &Allowance,
    ) -> Result<Document<'r>, String> {
        if let Some(decoder) = &self.stored {
            let (json, unknown) = decoder.decode_with_unknown(data, allowance)?;
            return Ok(Document { unknown, ..Document::new(json.into(), Some(decoder.clone())) });
        }
        if let Some((id, rest)) = self.registered(data) {
            return decode_registered(id, rest, schemas, allowance);
        }
        if !self.accepts_json {
            return Err("the record does not begin with a schema registry's five-byte prefix".to_owned());
        }
        let not_json = if self.has_registry { NO_PREFIX } else { NOT_JSON };
        let json = match split_prefix(data) {
            Some((_, rest)) if rest.trim_ascii_start().starts_with(b"{") => rest,
            Some(_) => return Err(not_json.to_owned()),
            None if unsupported_framing(data).is_some() => return Err(not_json.to_owned()),
            None => data,
        };
        let json = str::from_utf8(json).map_err(|_| not_json)?.trim_start_matches('\u{feff}');
        if self.unwraps_connect { self.unwrap(json, allowance) } else { Ok(Document::new(json.into(), None)) }
    }

    /// A key that is neither registered nor a JSON object or string becomes a string.
    pub(super) fn key<'r>(
        &self,
        key: &'r [u8],
        schemas: &Schemas,
        allowance: &Allowance,
    ) -> Result<Document<'r>, String> {
        if let Some((id, rest)) = self.registered(key) {
            return decode_registered(id, rest, schemas, allowance).map_err(|why| {
                format!("cannot decode the key (for a binary number, use --map COLUMN=_key::int64be): {why}")
            });
        }
        match serde_json::from_slice::<Json<'_>>(split_prefix(key).map_or(key, |(_, rest)| rest)) {
            Ok(json) if json.is_object() || json.text().is_some() => self.unwrap(json.as_written(), allowance),
            _ => Ok(Document::new(spelling::string(&data_text(key)).into(), None)),
        }
    }

    fn unwrap<'r>(&self, json: &'r str, allowance: &Allowance) -> Result<Document<'r>, String> {
        let Some(envelope) = Envelope::of(json) else { return Ok(Document::new(json.into(), None)) };
        let (schema, payload) = (envelope.schema.as_written(), envelope.payload.as_written());
        if envelope.schema.is_null() {
            return Ok(Document::new(payload.into(), None));
        }
        let decoder = match self.connect_schemas.find(|known| known == schema) {
            Some(decoder) => decoder,
            None => self.connect_schemas.insert(schema.to_owned(), connect::decoder(schema)?, 2 * schema.len()),
        };
        Ok(Document::new(decoder.decode_bare(payload.as_bytes(), allowance)?.0.into(), Some(decoder)))
    }
}

fn unsupported_framing(data: &[u8]) -> Option<&'static str> {
    const UUID_BYTES: usize = 16;
    match data {
        [3, 0 | 5, rest @ ..] if rest.len() >= UUID_BYTES => Some("the prefix of AWS Glue Schema Registry"),
        [0, 0, 0, 0, 0, _, _, _, _, ..] => Some("Apicurio's eight-byte schema id"),
        [b'O', b'b', b'j', 1, ..] => Some("the header of an Avro container file"),
        _ => None,
    }
}

fn decode_registered<'r>(
    id: u32,
    mut bytes: &'r [u8],
    schemas: &Schemas,
    allowance: &Allowance,
) -> Result<Document<'r>, String> {
    let schema = schemas.get(&id).ok_or_else(|| format!("schema {id} has not been fetched from the registry"))?;
    let decoder = schema.as_ref().map_err(String::clone)?.decoder(&mut bytes)?;
    let json = match &decoder {
        Some(decoder) => decoder.decode_bare(bytes, allowance)?.0.into(),
        None => str::from_utf8(bytes).map_err(|_| "the record has a JSON schema, but is not valid UTF-8")?.into(),
    };
    Ok(Document::new(json, decoder))
}

fn protobuf(options: &Options) -> Result<Decoder, String> {
    let text = options.schema.clone();
    let file = ProtoFile::compile(FILE_NAME, move |name| (name == FILE_NAME).then(|| Ok(text.clone())))?;
    let message = file.message_name(Some(options.message.as_str()).filter(|name| !name.is_empty()))?;
    Decoder::protobuf(&file.descriptors(), &message, Purpose::Delivery)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_of_glue_is_named() {
        let record = [&[3, 0][..], &[7; 16], b"{}"].concat();
        for decode in ["", "avro"] {
            let options = Options { decode: decode.to_owned(), registry: "r".to_owned(), ..Options::default() };
            let reason =
                Reader::new(&options).unwrap().value(&record, &Schemas::new(), &Allowance::default()).err().unwrap();
            assert!(reason.contains("AWS Glue") && !reason.contains("set --registry"), "{reason}");
        }
    }
}
