//! Parses Avro schemas.
//!
//! The `apache-avro` crate discards the attributes of primitive types. Those include `connect.name`, which alone says that
//! one of Debezium's `long` fields is a timestamp.

use std::collections::BTreeMap;

use serde_json::Value;
use thalweg_formats::TimeUnit::{Microseconds, Milliseconds, Nanoseconds};

use super::{Decoder, Format};
use crate::value::logical::Logical;
use crate::value::spelling::shown;
use crate::value::types::{Purpose, Type, TypeId, Types};

/// A namespace is repeated in the full name of every type within it.
const NAME_BYTES_MAX: usize = 1_024;
/// With the value `false`, this attribute of a schema declares that no record has a prefix.
const PREFIX_ATTRIBUTE: &str = "thalweg.prefix";

/// `references` are schemas that define named types, each before its first use.
pub(super) fn parse(schema: &str, references: &[&str], purpose: Purpose) -> Result<Decoder, String> {
    let mut parser = Parser { types: Types::new(purpose), named: BTreeMap::new(), is_from_connect: false };
    let mut parse = |text: &str| {
        let json = serde_json::from_str::<Value>(text).map_err(|error| error.to_string());
        json.and_then(|json| Ok((parser.parse(&json, "")?, json[PREFIX_ATTRIBUTE] != false)))
            .map_err(|why| format!("the Avro schema is not valid: {why}"))
    };
    references.iter().try_for_each(|reference| parse(reference).map(drop))?;
    let (root, may_have_prefix) = parse(schema)?;
    let format = Format::Avro { may_have_prefix };
    Ok(Decoder { format, types: parser.types, root, is_from_connect: parser.is_from_connect })
}

struct Parser {
    types: Types,
    /// By full name.
    named: BTreeMap<String, TypeId>,
    is_from_connect: bool,
}

impl Parser {
    fn parse(&mut self, schema: &Value, namespace: &str) -> Result<TypeId, String> {
        let kind = match (schema, schema["type"].as_str()) {
            (Value::String(name), _) => return self.by_name(name, namespace),
            (Value::Array(variants), _) => {
                let variants = variants.iter().map(|variant| self.parse(variant, namespace));
                let variants = variants.collect::<Result<Vec<_>, _>>()?;
                if variants.iter().any(|variant| matches!(self.types[*variant], Type::Union(_))) {
                    return Err("a union directly contains another union".to_owned());
                }
                Type::Union(variants)
            }
            (_, Some("record" | "error" | "enum" | "fixed")) => return self.define(schema, namespace),
            (_, Some("array")) => Type::Array(self.parse(&schema["items"], namespace)?),
            (_, Some("map")) => Type::Map(self.types.add(Type::String), self.parse(&schema["values"], namespace)?),
            (_, Some("bytes")) if schema["logicalType"] == "big-decimal" => Type::BigDecimal,
            (Value::Object(_), name) => match name.and_then(primitive) {
                Some(kind) => self.annotated(kind, schema),
                None => return self.parse(&schema["type"], namespace),
            },
            _ => return Err(format!("expected a type, but found {schema}")),
        };
        Ok(self.types.add(kind))
    }

    fn by_name(&mut self, name: &str, namespace: &str) -> Result<TypeId, String> {
        if let Some(kind) = primitive(name) {
            return Ok(self.types.add(kind));
        }
        let found = self.named.get(&full_name(name, namespace)).or_else(|| self.named.get(&full_name(name, "")));
        found.copied().ok_or_else(|| format!("the type `{}` is not defined", shown(name)))
    }

    fn define(&mut self, schema: &Value, namespace: &str) -> Result<TypeId, String> {
        let name = full_name(&name_in(&schema["name"])?, schema["namespace"].as_str().unwrap_or(namespace));
        if name.len() > NAME_BYTES_MAX {
            return Err(format!("the name `{}` exceeds the maximum of {NAME_BYTES_MAX} bytes", shown(&name)));
        }
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        let missing =
            |attribute: &str| format!("the type `{}` has no `{attribute}`", shown(name.trim_start_matches('.')));
        let list = |attribute: &str| schema[attribute].as_array().ok_or_else(|| missing(attribute));
        // A record's fields may refer to the record.
        let id = self.types.add(Type::Null);
        self.named.insert(name.clone(), id);
        let kind = match schema["type"].as_str() {
            Some("fixed") => Type::Fixed(schema["size"].as_u64().ok_or_else(|| missing("size"))? as usize),
            Some("enum") => Type::Enum(list("symbols")?.iter().map(name_in).collect::<Result<_, _>>()?),
            _ => {
                let field = |field: &Value| Ok((name_in(&field["name"])?, self.parse(&field["type"], namespace)?));
                Type::Record(list("fields")?.iter().map(field).collect::<Result<_, String>>()?)
            }
        };
        self.types[id] = self.annotated(kind, schema);
        Ok(id)
    }

    /// The type with the logical type that its attributes name, if any.
    fn annotated(&mut self, kind: Type, schema: &Value) -> Type {
        let connect_name = schema["connect.name"].as_str();
        self.is_from_connect |= connect_name.is_some();
        let logical = match self.types.purpose {
            Purpose::Delivery => connect_name
                .and_then(|name| Logical::of_connect(name, &schema["connect.parameters"]))
                .or_else(|| logical_type(&kind, schema)),
            Purpose::Query => logical_type(&kind, schema).filter(|logical| !matches!(logical, Logical::Time { .. })),
        };
        match logical {
            Some(logical) => Type::Logical(logical, self.types.add(kind)),
            None => kind,
        }
    }
}

/// As the specification requires, a logical type that is unknown or invalid is ignored.
fn logical_type(kind: &Type, schema: &Value) -> Option<Logical> {
    let name = schema["logicalType"].as_str()?;
    let has_zone = !name.starts_with("local-");
    Some(match (name.trim_start_matches("local-"), kind) {
        ("decimal", Type::Bytes | Type::Fixed(_)) => Logical::Decimal {
            precision: Some(schema["precision"].as_u64()?.try_into().ok()?),
            scale: schema.get("scale").map_or(Some(0), Value::as_i64)?.try_into().ok()?,
        },
        ("uuid", Type::String | Type::Bytes | Type::Fixed(16)) => Logical::Uuid,
        ("date", Type::Int) => Logical::Date,
        ("time-millis", Type::Int) => Logical::Time { unit: Milliseconds, has_zone: false },
        ("time-micros", Type::Long) => Logical::Time { unit: Microseconds, has_zone: false },
        ("timestamp-millis", Type::Long) => Logical::Timestamp { unit: Milliseconds, has_zone },
        ("timestamp-micros", Type::Long) => Logical::Timestamp { unit: Microseconds, has_zone },
        ("timestamp-nanos", Type::Long) => Logical::Timestamp { unit: Nanoseconds, has_zone },
        ("duration", Type::Fixed(12)) => Logical::Duration(Milliseconds),
        _ => return None,
    })
}

fn primitive(name: &str) -> Option<Type> {
    Some(match name {
        "null" => Type::Null,
        "boolean" => Type::Boolean,
        "int" => Type::Int,
        "long" => Type::Long,
        "float" => Type::Float,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        _ => return None,
    })
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn name_in(value: &Value) -> Result<String, String> {
    value.as_str().map(str::to_owned).ok_or_else(|| "a type, a field or a symbol has no name".to_owned())
}
