//! Why a record does not fit a schema.

use thalweg_types::visible;

use super::strict::time_note;
use super::unmapped::truncated;
use crate::schema::ColumnType;
use crate::value::{Json, Members, Number, TimeMisfit};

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
    #[error("the record is {found}, but a row requires a JSON object")]
    NoObject {
        /// What it is.
        found: &'static str,
    },
    /// A value does not fit its column.
    #[error(
        "column `{}` is {expected}, but the record has {}{}",
        visible(.column),
        visible(.found),
        .reason.map(|reason| format!(": {reason}")).unwrap_or_default()
    )]
    Value {
        /// The path of the column, with dots.
        column: String,
        /// The type of the column.
        expected: String,
        /// The value, cut to 64 characters.
        found: String,
        /// Why the value does not fit, unless that is obvious.
        reason: Option<&'static str>,
    },
    /// A field fills no column, and the settings refuse such records.
    #[error("field `{}` has no column: add the column, map the field with --map, or list it in --ignore-fields", visible(.field))]
    Unmapped {
        /// The path of the field, with dots.
        field: String,
    },
    /// The file has no column that could mark the record as a tombstone.
    #[error("the record is a Kafka tombstone, which has no value: `--tombstones delete` stores it as a delete")]
    Tombstone,
    /// The columns were inferred from other records.
    #[error("the record has a field for which no column was inferred")]
    NoColumn,
    /// Its row in a table would have only nulls.
    #[error("the record has no value for any column of the table")]
    NoValue,
    /// Each row would repeat its headers.
    #[error(
        "the record has {rows} objects, but a record's headers can be copied to at most {rows_max} rows: write fewer \
         objects per record"
    )]
    Rows {
        /// Its objects.
        rows: usize,
        /// How many it may have.
        rows_max: usize,
    },
}

impl Unfit {
    /// The error for a value that does not fit a type.
    pub fn of_value(value: Json<'_>, kind: &ColumnType) -> Unfit {
        let shown = |text: &str| text.chars().take(SHOWN_CHARS).collect();
        let is_time = matches!(kind, ColumnType::Date | ColumnType::Timestamp);
        let is_number = || value.to_text().is_some_and(|text| Number::parse(text.trim()).is_some());
        let reason = (is_time && is_number()).then(|| time_note(TimeMisfit::Unit));
        Unfit::Value {
            column: String::new(),
            expected: shown(&kind.to_string()),
            found: shown(value.as_written()),
            reason,
        }
    }

    /// The error for a record that is not JSON.
    fn of_syntax(record: &[u8], error: &serde_json::Error) -> Unfit {
        let line = record.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
        let unexpected = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
        let reason = match record {
            [0, 0, _, _, _, _, ..] => {
                "it begins with a schema registry's prefix, for which a delivery needs --registry".to_owned()
            }
            _ if unexpected.starts_with("\u{feff}".as_bytes()) => {
                format!("line {} has a byte order mark (BOM), which the producer must remove", error.line())
            }
            _ => error.to_string(),
        };
        Unfit::NotJson { reason }
    }

    /// The error for a field without a column.
    pub fn of_unmapped(path: &str) -> Unfit {
        Unfit::Unmapped { field: truncated(path).to_owned() }
    }

    /// The error for a required column without a value.
    pub(crate) fn of_required() -> Unfit {
        Unfit::Value {
            column: String::new(),
            expected: "required".to_owned(),
            found: "no value".to_owned(),
            reason: None,
        }
    }

    /// The same error, with a reason.
    pub(super) fn because(mut self, note: &'static str) -> Unfit {
        if let Unfit::Value { reason, .. } = &mut self {
            *reason = Some(note);
        }
        self
    }

    /// The error for a record whose members could not be picked.
    pub fn of_record(record: &[u8]) -> Unfit {
        let not_json = |error: serde_json::Error| Unfit::of_syntax(record, &error);
        let values = || serde_json::Deserializer::from_slice(record).into_iter::<Json<'_>>();
        // Syntax comes first, because a CSV row or a log line may begin with a valid number or string.
        if let Some(error) = values().find_map(Result::err) {
            return not_json(error);
        }
        let fault = |value: Json<'_>| {
            let found = match value {
                _ if value.is_object() => {
                    return serde_json::from_str::<Members<'_>>(value.as_written()).err().map(not_json);
                }
                _ if value.is_null() => "null",
                _ if value.is_array() => "an array",
                _ if value.boolean().is_some() => "a boolean",
                _ if value.number().is_some() => "a number",
                _ => "a string",
            };
            Some(Unfit::NoObject { found })
        };
        let otherwise =
            if record.trim_ascii().is_empty() { Unfit::NoObject { found: "empty" } } else { Unfit::NoColumn };
        values().flatten().find_map(fault).unwrap_or(otherwise)
    }

    /// The word for it that Amazon Data Firehose has in error outputs.
    pub fn code(&self) -> &'static str {
        match self {
            Unfit::NotJson { .. } => "DataFormatConversion.ParseError",
            Unfit::NoObject { .. }
            | Unfit::Value { .. }
            | Unfit::Unmapped { .. }
            | Unfit::Tombstone
            | Unfit::NoColumn
            | Unfit::NoValue
            | Unfit::Rows { .. } => "DataFormatConversion.MalformedData",
        }
    }

    /// The same error, seen from the column around it.
    pub fn within(mut self, outer: &str) -> Unfit {
        if let Unfit::Value { column, .. } = &mut self {
            *column = if column.is_empty() { outer.to_owned() } else { format!("{outer}.{column}") };
        }
        self
    }
}
