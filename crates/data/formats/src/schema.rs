//! The columns of a Parquet file, and their types.

mod column;
mod error;
mod field;
mod hive;
mod infer;
mod naming;
mod parquet_type;
mod text;
mod widen;

use std::collections::BTreeSet;

use thalweg_types::AttributeView;

use crate::AttributeColumn;

pub use column::{Column, ColumnType, RecordColumn};
pub use error::SchemaError;
pub use field::{Field, FieldType};
pub use infer::{Inference, KeptColumns, infer, widen_columns};
pub use text::{format_columns, parse_columns};
pub use widen::Numbers;

pub(crate) use field::{INT_DECIMAL_DIGITS, decimal_bytes, table_message};
pub use naming::{REST, column_name};
pub(crate) use naming::{folded, member_names};
pub(crate) use parquet_type::{SHORT_DECIMAL_DIGITS, message};

/// Every column keeps memory of its own, also one within another.
const COLUMNS_MAX: usize = 2_000;

/// The columns of a file: those that records fill, then those that Thalweg fills.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    columns: Vec<Column>,
    record_columns: Vec<RecordColumn>,
    /// Each with its name in the file.
    pub(crate) attribute_columns: Vec<(AttributeColumn, &'static str)>,
    /// Whether the columns follow from the records. Then no member is left out, and no value is converted.
    pub(crate) is_inferred: bool,
}

impl Schema {
    /// A schema with these columns. Names must differ in more than case, because most query engines ignore it.
    pub fn new(columns: Vec<Column>, record_columns: &[RecordColumn]) -> Result<Schema, SchemaError> {
        let record_columns: Vec<RecordColumn> =
            RecordColumn::ALL.into_iter().filter(|column| record_columns.contains(column)).collect();
        if columns.is_empty() {
            return Err(SchemaError::Empty);
        }
        if columns.iter().map(Column::count).sum::<usize>() > COLUMNS_MAX {
            return Err(SchemaError::TooMany { columns_max: COLUMNS_MAX });
        }
        let names = record_columns.iter().map(|column| column.name()).collect();
        check_names(&columns, names)?;
        Ok(Schema { columns, record_columns, attribute_columns: Vec::new(), is_inferred: false })
    }

    /// The same with the columns that these attributes fill. A column of the records keeps its name.
    #[must_use]
    pub fn with_attributes_of<'a>(mut self, records: impl Iterator<Item = AttributeView<'a>> + Clone) -> Schema {
        let is_filled = |column: &AttributeColumn| records.clone().any(|attributes| column.is_filled_by(attributes));
        let is_free = |name: &&str| !self.columns.iter().any(|own| own.name.eq_ignore_ascii_case(name));
        let named =
            |column: AttributeColumn| Some((column, [column.name(), column.second_name()].into_iter().find(is_free)?));
        self.attribute_columns = AttributeColumn::ALL.into_iter().filter(is_filled).filter_map(named).collect();
        self
    }

    /// The columns that records fill.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// How many columns records fill, with those within others.
    pub fn column_count(&self) -> usize {
        self.columns.iter().map(Column::count).sum()
    }

    /// The columns that Thalweg fills.
    pub fn record_columns(&self) -> &[RecordColumn] {
        &self.record_columns
    }
}

/// Checks the columns of one level, which follow those with `names`, and those within them.
fn check_names(columns: &[Column], names: BTreeSet<&str>) -> Result<(), SchemaError> {
    let mut names: BTreeSet<String> = names.into_iter().map(str::to_owned).collect();
    for column in columns {
        if column.name.is_empty() {
            return Err(SchemaError::NoName);
        }
        if !names.insert(column.name.to_lowercase()) {
            return Err(SchemaError::Repeated { name: column.name.clone() });
        }
        if let Some(inner) = column.kind.members() {
            check_names(inner, BTreeSet::new())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(text: &str) -> Vec<Column> {
        let kind: ColumnType = format!("struct<{text}>").parse().unwrap();
        kind.members().unwrap().to_vec()
    }

    #[test]
    fn names_differ_in_more_than_case() {
        let refused = |text, record_columns: &[RecordColumn]| Schema::new(columns(text), record_columns).unwrap_err();
        assert_eq!(refused("id:int,Id:int", &[]), SchemaError::Repeated { name: "Id".to_owned() });
        assert_eq!(refused("a:struct<b:int,B:int>", &[]), SchemaError::Repeated { name: "B".to_owned() });
        assert_eq!(refused("_time:int", &RecordColumn::ALL), SchemaError::Repeated { name: "_time".to_owned() });
        assert_eq!(Schema::new(Vec::new(), &RecordColumn::ALL), Err(SchemaError::Empty));
        assert!(Schema::new(columns("_time:int,a:struct<a:int>"), &[]).is_ok());
    }
}
