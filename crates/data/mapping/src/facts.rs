//! What a table needs to know about a row beyond its JSON.

mod geometry;
mod literal;

use std::sync::Arc;

use bytes::Bytes;
use thalweg_formats::{Column, ColumnType, Json};

pub use self::literal::{Literal, Target};
use crate::stage::OP;
use crate::value::spelling::{self, shown};

/// What a record does to a table that has a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Operation {
    /// Inserts or replaces its row.
    #[default]
    Upsert,
    /// Deletes its row.
    Delete,
    /// Changes a row's key. The record has two objects: the key to delete, and the row to upsert.
    Rekey,
}

/// Where a row's values come from, which determines how a column reads them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// JSON that did not pass through the stage.
    #[default]
    Json,
    /// Bytes are `\x` and hex digits. The remaining variants write bytes in the same way where their type is known.
    Mapped,
    /// From Kafka Connect, with a schema. A JSON document is in a string.
    Connect,
    /// From Debezium, without a schema. Dates are still numbers, and bytes and decimals are still base64.
    Schemaless {
        /// Whether the user has stated the unit of timestamps.
        has_time_unit: bool,
    },
    /// From AWS DMS. A JSON document is in a string.
    Dms,
}

/// Accompanies the JSON of a record. The default describes plain JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowFacts {
    /// Always an upsert if the delivery has no key.
    pub operation: Operation,
    /// Fields that the source did not send because they have not changed. Their columns must keep their values.
    pub unchanged: Vec<String>,
    /// For each object, whether it matches `--delete-where`. The stage decides that, because rules may drop the fields
    /// that the condition reads. Empty without a stage or a condition.
    pub delete_matches: Vec<bool>,
    /// The types of those top-level fields for which one is declared.
    pub columns: Option<Arc<[Column]>>,
    /// See [`literal`](Self::literal) and [`conform`](Self::conform).
    pub encoding: Encoding,
    /// Whether this row of a change log stands for a delete or a truncation, which only its field `_op` shows.
    pub(crate) is_logged_removal: bool,
    /// One for each of `columns`.
    pub(crate) postgres_types: Option<Arc<[String]>>,
}

impl RowFacts {
    /// Whether the record's object with this index deletes its row.
    pub fn deletes(&self, object_index: usize) -> bool {
        self.operation == Operation::Delete || (self.operation == Operation::Rekey && object_index == 0)
    }

    /// Refuses a delete in a change log if a table with these columns would store it like an insert.
    pub fn check_operation<'c>(&self, mut columns: impl Iterator<Item = &'c str>) -> Result<(), &'static str> {
        if self.is_logged_removal && !columns.any(|column| column.eq_ignore_ascii_case(OP)) {
            return Err(
                "the record is a delete, but the table has no column `_op` to distinguish it from an insert: add that \
                 column, or set --key to delete rows in PostgreSQL",
            );
        }
        Ok(())
    }

    /// The declared fields, each with a PostgreSQL type that stores it.
    pub fn postgres_types(&self) -> Vec<(String, String)> {
        let names = self.columns.as_deref().unwrap_or_default().iter().map(|column| column.name.clone());
        names.zip(self.postgres_types.as_deref().unwrap_or_default().iter().cloned()).collect()
    }

    /// Converts a value that is not null for a column. An error continues a sentence that begins with the value.
    #[inline]
    pub fn literal(&self, value: Json<'_>, target: Target) -> Result<Literal, &'static str> {
        if self.encoding == Encoding::Json { Ok(Literal::Unchanged) } else { literal::of(value, self.encoding, target) }
    }

    /// Whether [`conform`](Self::conform) makes a copy of the row.
    pub fn needs_conforming(&self) -> bool {
        matches!(self.encoding, Encoding::Schemaless { .. } | Encoding::Dms)
    }

    /// Converts the values of a change event without a schema to the types of a table's columns. `None` if `data` needs no
    /// conversion.
    pub fn conform(&self, data: &[u8], table: &[Column]) -> Result<Option<Bytes>, String> {
        if !self.needs_conforming() {
            return Ok(None);
        }
        let Some(fields) = serde_json::from_slice(data).ok().and_then(Json::members) else { return Ok(None) };
        let convert = |name: &str, value: Json<'_>| {
            let similar = || table.iter().find(|column| column.name.to_lowercase() == name.to_lowercase());
            let column = table.iter().find(|column| column.name == name).or_else(similar);
            let kind = column.map_or(&ColumnType::String, |column| &column.kind);
            self.conform_value(value, kind)
                .map_err(|why| format!("column `{}` is {kind}, and {} {why}", shown(name), shown(value.as_written())))
        };
        let values = fields.iter().map(|(name, value)| convert(name, *value)).collect::<Result<Vec<_>, _>>()?;
        Ok(Some(spelling::object(fields.keys().map(|name| &**name).zip(values.iter().map(String::as_str))).into()))
    }

    fn conform_value(&self, value: Json<'_>, kind: &ColumnType) -> Result<String, &'static str> {
        if let (ColumnType::Array(kind), Some(elements)) = (kind, value.elements()) {
            let elements = elements.into_iter().map(|element| self.conform_value(element, kind));
            return Ok(format!("[{}]", elements.collect::<Result<Vec<_>, _>>()?.join(",")));
        }
        let target = if value.is_null() { Target::default() } else { Target::of_column(kind) };
        Ok(match self.literal(value, target)? {
            Literal::Unchanged => value.as_written().to_owned(),
            Literal::Json(json) => json,
            Literal::Text(text) => spelling::string(&text),
        })
    }
}
