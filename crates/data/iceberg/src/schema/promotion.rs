//! Widens columns when the schema of the records has widened them, as far as Iceberg allows. Pure.
//!
//! Holds: existing data files stay readable, and their values and partitions do not change.

use thalweg_formats::{Column, ColumnType};

use super::{SchemaField, Type};

/// Returns whether any type has changed.
pub(crate) fn promote(fields: &mut [SchemaField], declared: &[Column]) -> bool {
    let mut has_changed = false;
    for field in fields {
        let similar = || declared.iter().find(|column| column.name.eq_ignore_ascii_case(&field.name));
        if let Some(column) = declared.iter().find(|column| column.name == field.name).or_else(similar) {
            has_changed |= promote_type(&mut field.kind, &column.kind);
        }
    }
    has_changed
}

fn promote_type(kind: &mut Type, declared: &ColumnType) -> bool {
    if kind.plain().is_some_and(|present| is_promotion(&present, declared)) {
        *kind = Type::primitive(declared);
        return true;
    }
    match (kind, declared) {
        (Type::Struct { fields }, ColumnType::Struct(columns)) => promote(fields, columns),
        (Type::List { element, .. }, ColumnType::Array(declared)) => promote_type(element, declared),
        (Type::Map { value, .. }, ColumnType::Map(_, declared)) => promote_type(value, declared),
        _ => false,
    }
}

fn is_promotion(from: &ColumnType, to: &ColumnType) -> bool {
    match (from, to) {
        (ColumnType::Int, ColumnType::BigInt) | (ColumnType::Float, ColumnType::Double) => true,
        (ColumnType::Decimal { precision, scale }, ColumnType::Decimal { precision: wider, scale: same }) => {
            wider > precision && same == scale
        }
        _ => false,
    }
}
