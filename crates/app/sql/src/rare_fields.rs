//! Searches a stream for a field that a statement names and the sample lacks.
//!
//! ```text
//!   plan ──► no field `coupon` ──► search the records ──► the session notes its column ──► plan again
//! ```
//! Holds: a search only adds columns. A name that no record has stays an error, so a typo does not read as null.

use std::collections::BTreeMap;
use std::pin::pin;

use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;
use futures::TryStreamExt;
use parking_lot::Mutex;
use thalweg_client::StreamId;
use thalweg_formats::{Column, ColumnType, Inference};

use crate::SqlError;
use crate::log::{Log, data_bytes};

/// A search reads no more of a stream, so that a typo is reported within seconds.
const SEARCH_BYTES_MAX: u64 = 1 << 30;
/// The maximum number of searches for one statement.
pub(crate) const SEARCHES_MAX: usize = 64;
/// A search ends early when this many records show the type of the field.
const EXAMPLES_WANTED: usize = 100;

/// A table of JSON records whose columns come from a sample.
#[derive(Debug)]
pub(crate) struct Sampled {
    pub(crate) log: Log,
    pub(crate) columns: Vec<Column>,
}

/// The columns that the searches of a session have found.
#[derive(Debug, Default)]
pub(crate) struct RareFields(Mutex<BTreeMap<StreamId, Vec<Column>>>);

impl RareFields {
    pub(crate) fn add_to(&self, stream: StreamId, columns: &mut Vec<Column>) {
        let by_stream = self.0.lock();
        if let Some(found) = by_stream.get(&stream) {
            add_missing(columns, found);
        }
    }

    /// Returns whether the table has gained a column of this name, at any level.
    pub(crate) async fn search(&self, table: &Sampled, name: &str, bytes_max: u64) -> Result<bool, SqlError> {
        let quoted = format!("\"{name}\"");
        let gained = |inference: &Inference| {
            let found = leading_to(name, inference.columns());
            add_missing(&mut table.columns.clone(), &found).then_some(found)
        };
        let mut inference = Inference::default();
        let mut examples = 0;
        let mut bytes = 0;
        let mut pages = pin!(table.log.read_all());
        while bytes < bytes_max.min(SEARCH_BYTES_MAX)
            && let Some((_, records)) = pages.try_next().await?
        {
            bytes += data_bytes(&records) as u64;
            for record in records.iter().filter(|record| may_contain(&record.data, &quoted)) {
                inference.add(&record.data);
                examples += 1;
            }
            if examples >= EXAMPLES_WANTED && gained(&inference).is_some() {
                break;
            }
        }
        let Some(found) = gained(&inference) else { return Ok(false) };
        Ok(add_missing(self.0.lock().entry(table.log.stream.id).or_default(), &found))
    }
}

/// The name of the field for whose absence planning failed.
pub(crate) fn missing_name(error: &DataFusionError) -> Option<String> {
    match error.find_root() {
        DataFusionError::SchemaError(cause, _) => match &**cause {
            SchemaError::FieldNotFound { field, .. } => Some(field.name.to_lowercase()),
            _ => None,
        },
        // DataFusion has no error variant for the field of a struct.
        DataFusionError::Plan(message) => {
            Some(message.strip_prefix("Field ")?.split_once(" not found in struct")?.0.to_lowercase())
        }
        _ => None,
    }
}

/// Avoids parsing most records. Letters outside ASCII may be written as escapes.
fn may_contain(record: &[u8], quoted: &str) -> bool {
    !quoted.is_ascii() || str::from_utf8(record).is_ok_and(|text| text.to_ascii_lowercase().contains(quoted))
}

fn inner(kind: &mut ColumnType) -> Option<&mut Vec<Column>> {
    match kind {
        ColumnType::Struct(columns) => Some(columns),
        ColumnType::Array(element) => inner(element),
        _ => None,
    }
}

/// The columns that have this name or contain one that has.
fn leading_to(name: &str, mut columns: Vec<Column>) -> Vec<Column> {
    fn leads(name: &str, column: &mut Column) -> bool {
        column.name.to_lowercase() == name
            || inner(&mut column.kind).is_some_and(|columns| columns.iter_mut().any(|column| leads(name, column)))
    }
    columns.retain_mut(|column| leads(name, column));
    columns
}

/// Returns whether a column was added at any level.
fn add_missing(columns: &mut Vec<Column>, found: &[Column]) -> bool {
    let mut has_added = false;
    for mut other in found.iter().cloned() {
        let name = other.name.to_lowercase();
        if let Some(column) = columns.iter_mut().find(|column| column.name.to_lowercase() == name) {
            let levels = inner(&mut column.kind).zip(inner(&mut other.kind));
            has_added |= levels.is_some_and(|(columns, found)| add_missing(columns, found));
        } else {
            columns.push(other);
            has_added = true;
        }
    }
    has_added
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse_columns;

    #[test]
    fn a_search_adds_the_named_field_once_and_changes_no_type() {
        let mut columns = parse_columns("id bigint, items array<struct<n:bigint>>").unwrap();
        let seen = parse_columns("id string, other int, Note string, items array<struct<n:double,note:int>>").unwrap();
        let found = leading_to("note", seen);
        assert!(add_missing(&mut columns, &found));
        assert!(!add_missing(&mut columns, &found));
        assert_eq!(columns, parse_columns("id bigint, items array<struct<n:bigint,note:int>>, Note string").unwrap());
    }
}
