//! The attributes of a record as members of a JSON object: in commands, webhooks and deliveries.
//!
//! Holds: all attributes come back unchanged. A record without any has no members for them.

use serde::{Deserialize, Serialize};

use crate::{AttributeView, Attributes, Header, Marks, OriginalKey};

/// The members. The caller brings the functions for base64, which this crate does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AttributeFields {
    /// In their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<HeaderFields>,
    #[serde(skip_serializing_if = "Option::is_none")]
    producer_time_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_key_base64: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    null_key: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    tombstone: bool,
}

/// A header. One with Kafka's null has only its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeaderFields {
    /// Its name.
    pub name: String,
    /// A value that is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Any other value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
}

impl AttributeFields {
    /// The members for these attributes.
    pub fn of(attributes: AttributeView<'_>, base64: impl Fn(&[u8]) -> String) -> AttributeFields {
        let header = |Header { name, value }| {
            let text = value.and_then(|value| str::from_utf8(value).ok()).map(str::to_owned);
            let value_base64 = value.filter(|_| text.is_none()).map(&base64);
            HeaderFields { name: name.to_owned(), value: text, value_base64 }
        };
        let Marks { producer_time_ms, key, is_tombstone } = attributes.marks();
        AttributeFields {
            headers: attributes.headers().map(header).collect(),
            producer_time_ms,
            binary_key_base64: if let OriginalKey::Binary(key) = key { Some(base64(key)) } else { None },
            null_key: key == OriginalKey::Null,
            tombstone: is_tombstone,
        }
    }

    /// The attributes, or what is wrong with the members.
    pub fn attributes(&self, from_base64: impl Fn(&str) -> Option<Vec<u8>>) -> Result<Attributes, String> {
        let decoded = |member: &str, text: &Option<String>| {
            text.as_deref()
                .map(|text| from_base64(text).ok_or_else(|| format!("`{member}` is not valid base64")))
                .transpose()
        };
        let value = |header: &HeaderFields| match (&header.value, decoded("value_base64", &header.value_base64)?) {
            (Some(_), Some(_)) => {
                Err("a header cannot have both `value` and `value_base64`: remove one of them".to_owned())
            }
            (text, bytes) => Ok(bytes.or_else(|| text.clone().map(String::into_bytes))),
        };
        let values = self.headers.iter().map(value).collect::<Result<Vec<_>, String>>()?;
        let binary_key = decoded("binary_key_base64", &self.binary_key_base64)?;
        let key = match (&binary_key, self.null_key) {
            (Some(_), true) => {
                return Err(
                    "a record cannot have both `binary_key_base64` and `null_key`: remove one of them".to_owned()
                );
            }
            (Some(key), false) => OriginalKey::Binary(key),
            (None, true) => OriginalKey::Null,
            (None, false) => OriginalKey::PartitionKey,
        };
        let marks = Marks { producer_time_ms: self.producer_time_ms, key, is_tombstone: self.tombstone };
        let headers = self.headers.iter().zip(&values);
        let headers = headers.map(|(header, value)| Header { name: &header.name, value: value.as_deref() });
        Attributes::new(marks, headers).map_err(|error| error.to_string())
    }
}
