//! The columns of an Iceberg table, and their types in Parquet as its specification has them.

use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};

use super::{Column, ColumnType, SHORT_DECIMAL_DIGITS, parquet_type};

/// The most digits of a decimal that fits in 32 bits.
pub(crate) const INT_DECIMAL_DIGITS: u8 = 9;

/// A column of a table, or the elements, keys or values within one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Readers find the column by it, and not by its name.
    pub id: i32,
    /// As in [`Column`].
    pub name: String,
    /// Whether it is never null.
    pub is_required: bool,
    /// What it contains.
    pub kind: FieldType,
}

/// The type of a [`Field`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldType {
    /// A type that is not nested.
    Plain(ColumnType),
    /// A date and a time without a zone.
    LocalTimestamp,
    /// Its `element`.
    List(Box<Field>),
    /// Its `key`, which is required and not nested, and its `value`.
    Map(Box<[Field; 2]>),
    /// At least one field.
    Struct(Vec<Field>),
}

impl Field {
    /// The same column in the types of Hive.
    pub fn column(&self) -> Column {
        let kind = match &self.kind {
            FieldType::Plain(kind) => kind.clone(),
            FieldType::LocalTimestamp => ColumnType::Timestamp,
            FieldType::List(element) => ColumnType::Array(element.column().kind.into()),
            FieldType::Map(pair) => ColumnType::Map(pair[0].column().kind.into(), pair[1].column().kind.into()),
            FieldType::Struct(fields) => ColumnType::Struct(fields.iter().map(Field::column).collect()),
        };
        Column { name: self.name.clone(), kind }
    }

    /// The fields directly within it.
    pub fn inner(&self) -> &[Field] {
        match &self.kind {
            FieldType::Plain(_) | FieldType::LocalTimestamp => &[],
            FieldType::List(element) => std::slice::from_ref(&**element),
            FieldType::Map(pair) => &pair[..],
            FieldType::Struct(fields) => fields,
        }
    }

    fn parquet_type(&self) -> Result<TypePtr> {
        let repetition = if self.is_required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
        let group = || Type::group_type_builder(&self.name).with_repetition(repetition).with_id(Some(self.id));
        let leaf = |physical: Physical, logical: Option<LogicalType>| {
            let leaf = Type::primitive_type_builder(&self.name, physical).with_logical_type(logical);
            leaf.with_repetition(repetition).with_id(Some(self.id))
        };
        let repeated = |name: &str, logical: LogicalType| -> Result<Type> {
            let entries = Type::group_type_builder(name).with_repetition(Repetition::REPEATED);
            let entries = entries.with_fields(parquet_types(self.inner())?).build()?;
            group().with_logical_type(Some(logical)).with_fields(vec![Arc::new(entries)]).build()
        };
        let built = match &self.kind {
            FieldType::Struct(fields) => group().with_fields(parquet_types(fields)?).build(),
            FieldType::List(_) => repeated("list", LogicalType::List),
            FieldType::Map(_) => repeated("key_value", LogicalType::Map),
            FieldType::LocalTimestamp => {
                leaf(Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))).build()
            }
            &FieldType::Plain(ColumnType::Decimal { precision, scale }) => {
                let logical = Some(LogicalType::decimal(scale.into(), precision.into()));
                let decimal = if precision <= INT_DECIMAL_DIGITS {
                    leaf(Physical::INT32, logical)
                } else if precision <= SHORT_DECIMAL_DIGITS {
                    leaf(Physical::INT64, logical)
                } else {
                    leaf(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(decimal_bytes(precision) as i32)
                };
                decimal.with_precision(precision.into()).with_scale(scale.into()).build()
            }
            FieldType::Plain(kind) => {
                let usual = parquet_type::field(&self.name, kind)?;
                leaf(usual.get_physical_type(), usual.get_basic_info().logical_type_ref().cloned()).build()
            }
        };
        built.map(Arc::new)
    }
}

fn parquet_types(fields: &[Field]) -> Result<Vec<TypePtr>> {
    fields.iter().map(Field::parquet_type).collect()
}

/// The schema of a whole file.
pub(crate) fn table_message(fields: &[Field]) -> Result<TypePtr> {
    Type::group_type_builder("table").with_fields(parquet_types(fields)?).build().map(Arc::new)
}

/// The fewest bytes that hold so many digits and a sign.
pub(crate) fn decimal_bytes(precision: u8) -> usize {
    (10_u128.pow(precision.into()).ilog2() as usize + 2).div_ceil(8)
}
