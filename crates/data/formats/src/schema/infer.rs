//! Finds columns that hold given records.
//!
//! ```text
//!   records ──► seen: what each member has been ──► choose: widens the columns so far, and adds others
//! ```
//! Texts stay texts, also if they look like times: a later record may have another text.
//!
//! Holds: every record of JSON objects fits the columns that were widened for it, whatever they were before. So the
//! records of a file do not depend on which other records a delivery has seen.

mod choose;
#[cfg(test)]
mod infer_test;
mod permanent;
mod seen;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Deserializer;

use super::naming::folded;
use super::{Column, ColumnType, RecordColumn, Schema};
use crate::value::Members;
use choose::Purpose;
use seen::{NAMES_MAX, Objects};

/// With more names, rare ones are forgotten, so that the next record has room for its own.
const FORGET_ABOVE_NAMES: usize = NAMES_MAX / 4 * 3;
/// Levels with so many names are the first to forget some.
const WIDE_NAMES: usize = 128;

/// The place of a column at each level.
type ColumnPath = Vec<usize>;

/// What records have shown of their members so far.
#[derive(Clone, Debug, Default)]
pub struct Inference {
    records: Objects,
    name_count: usize,
}

/// The inferred columns of the files that a delivery has written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptColumns {
    columns: Vec<Column>,
    /// The columns that have had an integer that no double holds.
    large_integers: BTreeSet<ColumnPath>,
}

/// The columns of these records, for a query. See [`Inference::columns`].
pub fn infer<'r>(records: impl IntoIterator<Item = &'r [u8]>) -> Vec<Column> {
    Inference::of(records).columns()
}

/// The columns of a query with types that also hold these records, followed by those of further members.
pub fn widen_columns<'r>(columns: &[Column], records: impl IntoIterator<Item = &'r [u8]>) -> Vec<Column> {
    let known = KeptColumns { columns: columns.to_vec(), ..KeptColumns::default() };
    choose::widened(known, &Inference::of(records).records, Purpose::Query).columns
}

impl Inference {
    /// What these records show.
    pub fn of<'r>(records: impl IntoIterator<Item = &'r [u8]>) -> Inference {
        let mut inference = Inference::default();
        records.into_iter().for_each(|record| inference.add(record));
        inference
    }

    /// Notes a record. One that is no sequence of JSON objects is ignored.
    pub fn add(&mut self, record: &[u8]) {
        let Ok(text) = std::str::from_utf8(record) else { return };
        let objects: Result<Vec<Members<'_>>, _> = Deserializer::from_str(text).into_iter().collect();
        for members in objects.unwrap_or_default() {
            self.records.add(members, 0, &mut self.name_count);
            if self.name_count > FORGET_ABOVE_NAMES {
                self.forget_rare_names();
            }
        }
    }

    /// Notes the types that a schema gives to top-level fields. They take precedence over the types of the values. A
    /// type that exceeds the bounds of a [`Schema`] is ignored.
    pub fn declare(&mut self, columns: &[Column]) {
        let is_valid = |column: &&Column| {
            column.kind != ColumnType::Void
                && column.kind.to_string().parse().as_ref() == Ok(&column.kind)
                && Schema::new(vec![(*column).clone()], &[]).is_ok()
        };
        self.records.declare(&columns.iter().filter(is_valid).collect::<Vec<_>>(), &mut self.name_count);
    }

    /// The columns for a query, in the order of their names. Where records differ, the type holds all values: a column
    /// with integers and other numbers is a double or a decimal, one with numbers and texts a string.
    pub fn columns(&self) -> Vec<Column> {
        choose::widened(KeptColumns::default(), &self.records, Purpose::Query).columns
    }

    /// The columns for files with these records, after files with the `kept` ones. If the files have got a record column
    /// of the name of a kept one, they are another table, and begin anew.
    pub fn widen(&self, kept: &KeptColumns, record_columns: &[RecordColumn]) -> KeptColumns {
        let collides = |column: &Column| record_columns.iter().any(|own| own.name() == folded(&column.name));
        let kept = if kept.columns.iter().any(collides) { KeptColumns::default() } else { kept.clone() };
        choose::widened(kept, &self.records, Purpose::Files(record_columns))
    }

    /// The columns of a table, with those for further members at the end of each level. The type of a column can
    /// never change, so new columns get types with room for later values.
    pub fn extend(&self, columns: Vec<Column>) -> Vec<Column> {
        let known = KeptColumns { columns, ..KeptColumns::default() };
        choose::widened(known, &self.records, Purpose::Table { is_inferred: false }).columns
    }

    /// The same for a table whose columns were all inferred. A level also gets `_rest` if a column cannot hold a value.
    pub fn extend_inferred(&self, columns: Vec<Column>) -> Vec<Column> {
        let known = KeptColumns { columns, ..KeptColumns::default() };
        choose::widened(known, &self.records, Purpose::Table { is_inferred: true }).columns
    }

    /// An inferred schema without the columns that these records leave empty.
    pub fn filled(&self, schema: &Schema) -> Schema {
        let columns = choose::filled(&schema.columns, &self.records);
        Schema {
            columns,
            record_columns: schema.record_columns.clone(),
            attribute_columns: Vec::new(),
            is_inferred: true,
        }
    }

    fn forget_rare_names(&mut self) {
        let mut count_max = 1;
        while self.name_count > NAMES_MAX / 2 {
            self.records.forget(count_max, WIDE_NAMES / count_max as usize);
            self.name_count = self.records.name_count();
            count_max *= 2;
        }
    }
}

impl KeptColumns {
    /// The schema of the next files, with the record columns for which these were [widened](Inference::widen).
    pub fn schema(&self, record_columns: &[RecordColumn]) -> Schema {
        let columns = if self.columns.is_empty() { vec![choose::rest()] } else { self.columns.clone() };
        Schema { columns, record_columns: record_columns.to_vec(), attribute_columns: Vec::new(), is_inferred: true }
    }
}
