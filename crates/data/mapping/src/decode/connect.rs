//! Parses the schema that Kafka Connect's `JsonConverter` includes in every record.

use serde::Deserialize;
use serde_json::Value;
use thalweg_formats::Json;

use super::{Decoder, Format, SCHEMA_BYTES_MAX};
use crate::value::logical::Logical;
use crate::value::spelling::shown;
use crate::value::types::{Purpose, Type, TypeId, Types};

/// A record with exactly these two fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Envelope<'r> {
    #[serde(borrow)]
    pub(crate) schema: Json<'r>,
    #[serde(borrow)]
    pub(crate) payload: Json<'r>,
}

impl Envelope<'_> {
    pub(crate) fn of(record: &str) -> Option<Envelope<'_>> {
        // Serde would also accept an array of two elements.
        let envelope: Envelope<'_> =
            record.trim_start().starts_with('{').then(|| serde_json::from_str(record).ok())??;
        (envelope.schema.is_object() || envelope.schema.is_null()).then_some(envelope)
    }
}

pub(crate) fn decoder(schema: &str) -> Result<Decoder, String> {
    if schema.len() > SCHEMA_BYTES_MAX {
        return Err(format!("the record's schema exceeds the maximum of {SCHEMA_BYTES_MAX} bytes"));
    }
    let mut types = Types::new(Purpose::Delivery);
    let root = serde_json::from_str::<Value>(schema)
        .map_err(|error| error.to_string())
        .and_then(|schema| parse(&schema, &mut types))
        .map_err(|why| format!("the record's Kafka Connect schema is not valid: {why}"))?;
    Ok(Decoder { format: Format::ConnectJson, types, root, is_from_connect: true })
}

fn parse(schema: &Value, types: &mut Types) -> Result<TypeId, String> {
    let kind = match schema["type"].as_str().ok_or("a type is missing")? {
        "boolean" => Type::Boolean,
        "int8" | "int16" | "int32" => Type::Int,
        "int64" => Type::Long,
        "float" | "float32" => Type::Float,
        "double" | "float64" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "array" => Type::Array(parse(&schema["items"], types)?),
        "map" => Type::Map(types.add(Type::String), parse(&schema["values"], types)?),
        "struct" => {
            let fields = schema["fields"].as_array().ok_or("a struct has no fields")?.iter().map(|field| {
                Ok((field["field"].as_str().ok_or("a field has no name")?.to_owned(), parse(field, types)?))
            });
            Type::Record(fields.collect::<Result<_, String>>()?)
        }
        other => return Err(format!("the type `{}` is unknown", shown(other))),
    };
    let encoding = types.add(kind);
    let logical = schema["name"].as_str().and_then(|name| Logical::of_connect(name, &schema["parameters"]));
    Ok(logical.map_or(encoding, |logical| types.add(Type::Logical(logical, encoding))))
}
