//! The same schema in the terms of Parquet.
//!
//! Every column may be null. A list is a group with a repeated group `list`, which has an `element`, as the format asks.
//! A map has a repeated group `key_value` instead, whose `key` is never null.

use std::sync::Arc;

use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::schema::types::{Type, TypePtr};

use super::{ColumnType, Schema};

/// Bytes of a decimal with more digits than 64 bits have.
pub(crate) const LONG_DECIMAL_BYTES: usize = 16;
/// The most digits of a decimal that fits in 64 bits.
pub(crate) const SHORT_DECIMAL_DIGITS: u8 = 18;

/// The schema of a whole file.
pub(crate) fn message(schema: &Schema) -> Result<TypePtr, ParquetError> {
    let columns = schema.columns().iter().map(|column| field(&column.name, &column.kind));
    let record_columns = schema.record_columns().iter().map(|column| field(column.name(), &column.kind()));
    let attribute_columns = schema.attribute_columns.iter().map(|(column, name)| field(name, &column.kind()));
    let fields = columns.chain(record_columns).chain(attribute_columns).collect::<Result<_, _>>()?;
    Type::group_type_builder("records").with_fields(fields).build().map(Arc::new)
}

pub(super) fn field(name: &str, kind: &ColumnType) -> Result<TypePtr, ParquetError> {
    field_with(name, kind, Repetition::OPTIONAL)
}

fn field_with(name: &str, kind: &ColumnType, repetition: Repetition) -> Result<TypePtr, ParquetError> {
    let (physical, logical) = match kind {
        ColumnType::Struct(columns) => {
            let fields = columns.iter().map(|column| field(&column.name, &column.kind)).collect::<Result<_, _>>()?;
            let group = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL).with_fields(fields);
            return group.build().map(Arc::new);
        }
        ColumnType::Array(element) => return list(name, element),
        ColumnType::Map(key, value) => return map(name, key, value),
        ColumnType::String => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        ColumnType::Binary => (Physical::BYTE_ARRAY, None),
        ColumnType::Boolean => (Physical::BOOLEAN, None),
        ColumnType::TinyInt => (Physical::INT32, Some(LogicalType::integer(8, true))),
        ColumnType::SmallInt => (Physical::INT32, Some(LogicalType::integer(16, true))),
        ColumnType::Void => (Physical::INT32, Some(LogicalType::Unknown)),
        ColumnType::Int => (Physical::INT32, None),
        ColumnType::BigInt => (Physical::INT64, None),
        ColumnType::Float => (Physical::FLOAT, None),
        ColumnType::Double => (Physical::DOUBLE, None),
        ColumnType::Date => (Physical::INT32, Some(LogicalType::Date)),
        ColumnType::Timestamp => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        ColumnType::Decimal { precision, scale } => {
            let is_short = *precision <= SHORT_DECIMAL_DIGITS;
            let physical = if is_short { Physical::INT64 } else { Physical::FIXED_LEN_BYTE_ARRAY };
            (physical, Some(LogicalType::decimal(i32::from(*scale), i32::from(*precision))))
        }
    };
    let mut column =
        Type::primitive_type_builder(name, physical).with_repetition(repetition).with_logical_type(logical);
    if let ColumnType::Decimal { precision, scale } = kind {
        column = column.with_precision(i32::from(*precision)).with_scale(i32::from(*scale));
    }
    if physical == Physical::FIXED_LEN_BYTE_ARRAY {
        column = column.with_length(LONG_DECIMAL_BYTES as i32);
    }
    column.build().map(Arc::new)
}

fn list(name: &str, element: &ColumnType) -> Result<TypePtr, ParquetError> {
    let values = Type::group_type_builder("list")
        .with_repetition(Repetition::REPEATED)
        .with_fields(vec![field("element", element)?])
        .build()?;
    let list = Type::group_type_builder(name)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(Some(LogicalType::List))
        .with_converted_type(ConvertedType::LIST)
        .with_fields(vec![Arc::new(values)]);
    list.build().map(Arc::new)
}

fn map(name: &str, key: &ColumnType, value: &ColumnType) -> Result<TypePtr, ParquetError> {
    let pairs = Type::group_type_builder("key_value")
        .with_repetition(Repetition::REPEATED)
        .with_fields(vec![field_with("key", key, Repetition::REQUIRED)?, field("value", value)?])
        .build()?;
    let map = Type::group_type_builder(name)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(Some(LogicalType::Map))
        .with_converted_type(ConvertedType::MAP)
        .with_fields(vec![Arc::new(pairs)]);
    map.build().map(Arc::new)
}
