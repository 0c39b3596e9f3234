//! Applies a schema to JSON that has its bytes in base64, as Kafka Connect and Protobuf write it.

use std::borrow::Cow;
use std::fmt::Debug;
use std::str::FromStr;

use thalweg_formats::Json;

use super::output::{Output, in_field};
use crate::Allowance;
use crate::value::logical::Logical;
use crate::value::spelling::{self, shown};
use crate::value::types::{Purpose, Type, TypeId, Types};

pub(super) fn decode(types: &Types, root: TypeId, json: &[u8], allowance: &Allowance) -> Result<String, String> {
    let value: Json<'_> = serde_json::from_slice(json).map_err(|error| error.to_string())?;
    if types.purpose == Purpose::Query {
        return Ok(value.as_written().to_owned());
    }
    let mut output = Output::new(json.len(), types.purpose, allowance);
    write(types, root, value, &mut output)?;
    Ok(output.text)
}

fn write(types: &Types, id: TypeId, value: Json<'_>, output: &mut Output<'_>) -> Result<(), String> {
    let expected = |what: &str| format!("{} is not {what}", shown(value.as_written()));
    match &types[id] {
        _ if value.is_null() => output.push("null"),
        Type::Bytes => output.push(&spelling::bytes(&spelling::read_base64(value).ok_or_else(|| expected("base64"))?)),
        // Java may print other digits than the shortest ones, which a column would take for a loss of precision.
        Type::Float => output.push(&shortest::<f32>(value).ok_or_else(|| expected("a float"))?),
        Type::Double => output.push(&shortest::<f64>(value).ok_or_else(|| expected("a double"))?),
        Type::Logical(Logical::Verbatim(_), encoding) => write(types, *encoding, value, output),
        Type::Logical(logical, _) => output.push_logical(*logical, value.as_written()),
        Type::Array(element) => {
            output.open("[")?;
            for value in value.elements().ok_or_else(|| expected("an array"))? {
                output.begin_element()?;
                write(types, *element, value, output)?;
            }
            output.close("]")
        }
        Type::Map(_, id) => {
            output.open("{")?;
            for (key, value) in entries(value).ok_or_else(|| expected("a map"))? {
                output.begin_field(&key)?;
                write(types, *id, value, output)?;
            }
            output.close("}")
        }
        Type::Record(fields) => {
            let mut values = value.members().ok_or_else(|| expected("an object"))?;
            output.open("{")?;
            for (name, id) in fields {
                // An unset field is null, and must not take the default value of its column.
                let value = values.remove(name.as_str()).unwrap_or(Json::NULL);
                output.begin_field(name)?;
                write(types, *id, value, output).map_err(|why| in_field(name, why))?;
            }
            for (undeclared, value) in values {
                output.begin_field(&undeclared)?;
                output.push(value.as_written())?;
            }
            output.close("}")
        }
        _ => output.push(value.as_written()),
    }
}

fn shortest<F: FromStr + Into<f64> + Copy + Debug>(value: Json<'_>) -> Option<String> {
    let number: F = value.to_text()?.parse().ok()?;
    (Into::<f64>::into(number).is_finite() || value.number().is_none()).then(|| spelling::float(number))
}

/// The entries of a map. Unless its keys are strings, Kafka Connect writes an array: of pairs in JSON, and of records with
/// `key` and `value` in Avro.
pub(crate) fn entries(map: Json<'_>) -> Option<Vec<(Cow<'_, str>, Json<'_>)>> {
    fn entry(pair: Json<'_>) -> Option<(Cow<'_, str>, Json<'_>)> {
        match pair.elements().as_deref() {
            Some([key, value]) => Some((key.to_text()?, *value)),
            _ => Some((pair.get("key")?.to_text()?, pair.get("value")?)),
        }
    }
    map.members().map(Vec::from_iter).or_else(|| map.elements()?.into_iter().map(entry).collect())
}
