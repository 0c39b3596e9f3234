//! Items and the values of their attributes. Their serialised form is DynamoDB's JSON, such as `{"N":"1"}`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use base64_simd::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::limits::VALUE_DEPTH_MAX;
use crate::members::FromJson;
use crate::refusal::excerpt;
use crate::{Number, Refusal, RefusalKind};

/// The attributes of an item by their names.
pub type Item = BTreeMap<String, Value>;

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    /// A string.
    S(String),
    /// A number.
    N(Number),
    /// Bytes.
    B(Binary),
    /// True or false.
    #[serde(rename = "BOOL")]
    Bool(bool),
    /// No value; always `true`.
    #[serde(rename = "NULL")]
    Null(bool),
    /// A set of strings; never empty.
    #[serde(rename = "SS")]
    Strings(BTreeSet<String>),
    /// A set of numbers; never empty.
    #[serde(rename = "NS")]
    Numbers(BTreeSet<Number>),
    /// A set of bytes; never empty.
    #[serde(rename = "BS")]
    Binaries(BTreeSet<Binary>),
    /// A list.
    L(Vec<Value>),
    /// A map.
    M(Item),
}

/// Bytes, which JSON has in Base64.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Binary(pub Vec<u8>);

impl Value {
    /// The order of two strings, numbers or bytes. Other values have none.
    pub(crate) fn order(&self, other: &Value) -> Option<Ordering> {
        match (self, other) {
            (Value::S(a), Value::S(b)) => Some(a.cmp(b)),
            (Value::N(a), Value::N(b)) => Some(a.cmp(b)),
            (Value::B(a), Value::B(b)) => Some(a.cmp(b)),
            _ => None,
        }
    }

    /// The string, if it is one.
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Value::S(text) => Some(text),
            _ => None,
        }
    }

    fn read(json: Json, depth: usize) -> Result<Value, Refusal> {
        if depth > VALUE_DEPTH_MAX {
            return Err(Refusal::invalid(format!("Nesting Levels have exceeded the limit of {VALUE_DEPTH_MAX}")));
        }
        let mut types = BTreeMap::<String, Json>::from_json(json)?.into_iter().filter(|(_, json)| !json.is_null());
        let (Some((name, json)), None) = (types.next(), types.next()) else {
            return Err(Refusal::invalid(
                "Supplied AttributeValue must contain exactly one of the supported datatypes",
            ));
        };
        let inner = |json| Value::read(json, depth + 1);
        Ok(match name.as_str() {
            "S" => Value::S(String::from_json(json)?),
            "N" => Value::N(String::from_json(json)?.try_into()?),
            "B" => Value::B(String::from_json(json)?.try_into()?),
            "BOOL" => Value::Bool(bool::from_json(json)?),
            "NULL" if json == Json::Bool(true) => Value::Null(true),
            "NULL" => return Err(Refusal::invalid_parameter("Null attribute value types must have the value of true")),
            "SS" => Value::Strings(set(json, Ok)?),
            "NS" => Value::Numbers(set(json, Number::try_from)?),
            "BS" => Value::Binaries(set(json, Binary::try_from)?),
            "L" => Value::L(Vec::<Json>::from_json(json)?.into_iter().map(inner).collect::<Result<_, _>>()?),
            "M" => {
                let entries = BTreeMap::<String, Json>::from_json(json)?.into_iter();
                Value::M(entries.map(|(name, json)| Ok((name, inner(json)?))).collect::<Result<_, Refusal>>()?)
            }
            other => {
                return Err(Refusal::invalid(format!("{} is not a valid AttributeValue datatype", excerpt(other))));
            }
        })
    }
}

impl FromJson for Value {
    fn from_json(json: Json) -> Result<Value, Refusal> {
        Value::read(json, 0)
    }
}

fn set<T: Ord>(json: Json, element: impl Fn(String) -> Result<T, Refusal>) -> Result<BTreeSet<T>, Refusal> {
    let texts = Vec::<String>::from_json(json)?;
    let count = texts.len();
    let set: BTreeSet<T> = texts.into_iter().map(element).collect::<Result<_, _>>()?;
    match set.len() {
        0 => Err(Refusal::invalid_parameter("A set may not be empty")),
        distinct if distinct < count => Err(Refusal::invalid_parameter("Input collection contains duplicates")),
        _ => Ok(set),
    }
}

impl TryFrom<String> for Binary {
    type Error = Refusal;

    fn try_from(text: String) -> Result<Binary, Refusal> {
        let refused = |_| Refusal::new(RefusalKind::Serialization, format!("not Base64: {}", excerpt(&text)));
        BASE64.decode_to_vec(&text).map(Binary).map_err(refused)
    }
}

impl From<Binary> for String {
    fn from(binary: Binary) -> String {
        BASE64.encode_to_string(binary.0)
    }
}

/// The JSON of any type of this crate.
pub(crate) fn to_json(value: &(impl Serialize + ?Sized)) -> String {
    serde_json::to_string(value).expect("the keys of all maps are strings")
}
