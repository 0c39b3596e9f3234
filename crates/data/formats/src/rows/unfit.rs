//! Why a record does not fit a schema.

use serde_json::Value;
use thalweg_types::visible;

use crate::schema::ColumnType;

/// Characters of a value that an error repeats.
const SHOWN_CHARS: usize = 64;

/// Why a record is not in the file. The others are not affected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// The record is not JSON.
    #[error("the record is not JSON: {reason}")]
    NotJson {
        /// Where reading it failed.
        reason: String,
    },
    /// The record is JSON, and has no columns.
    #[error("the record is {found}, and only a JSON object has columns")]
    NoObject {
        /// What it is.
        found: &'static str,
    },
    /// A value does not fit its column.
    #[error("column `{}` is {expected}, and the record has {} there", visible(.column), visible(.found))]
    Value {
        /// The path of the column, with dots.
        column: String,
        /// The type of the column.
        expected: String,
        /// The value, cut to 64 characters.
        found: String,
    },
}

impl Unfit {
    /// The error for a value that does not fit a type.
    pub fn of_value(value: &Value, kind: &ColumnType) -> Unfit {
        let shown = |text: String| text.chars().take(SHOWN_CHARS).collect();
        Unfit::Value { column: String::new(), expected: shown(kind.to_string()), found: shown(value.to_string()) }
    }

    /// The error for a record that is not a sequence of JSON objects.
    pub(crate) fn of_record(record: &[u8]) -> Unfit {
        let mut values = serde_json::Deserializer::from_slice(record).into_iter::<Value>();
        let found = match values.find(|value| !value.as_ref().is_ok_and(Value::is_object)) {
            Some(Err(error)) => return Unfit::NotJson { reason: error.to_string() },
            Some(Ok(Value::Null)) => "null",
            Some(Ok(Value::Bool(_))) => "a boolean",
            Some(Ok(Value::Number(_))) => "a number",
            Some(Ok(Value::String(_))) => "a text",
            Some(Ok(_)) => "an array",
            None => "empty",
        };
        Unfit::NoObject { found }
    }

    /// The word for it that Amazon Data Firehose has in error outputs.
    pub fn code(&self) -> &'static str {
        match self {
            Unfit::NotJson { .. } => "DataFormatConversion.ParseError",
            Unfit::NoObject { .. } | Unfit::Value { .. } => "DataFormatConversion.MalformedData",
        }
    }

    /// The same error, seen from the column around it.
    pub fn within(self, outer: &str) -> Unfit {
        match self {
            Unfit::Value { column, expected, found } if column.is_empty() => {
                Unfit::Value { column: outer.to_owned(), expected, found }
            }
            Unfit::Value { column, expected, found } => {
                Unfit::Value { column: format!("{outer}.{column}"), expected, found }
            }
            other => other,
        }
    }
}
