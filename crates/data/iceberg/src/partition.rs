//! Partition specs, and the partition of a row. Pure.

mod transform;
mod value;
mod wanted;

use serde::{Deserialize, Serialize};
use thalweg_formats::{
    Column, ColumnType, Field, Json, ParquetOptions, Picked, RecordColumn, Scalar, Unfit, column_name, key_bytes,
    key_text,
};
use thalweg_sink::Record;

use crate::schema::Schema;
use crate::{Result, failed};
pub(crate) use transform::Transform;
use value::VALUE_BYTES_MAX;
pub(crate) use value::{PartitionValue, ValueType, decimal_from_bytes, decimal_to_bytes};
pub(crate) use wanted::Wanted;

const FIRST_FIELD_ID: i32 = 1_000;

/// A partition spec as the catalog has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Spec {
    pub(crate) spec_id: i32,
    pub(crate) fields: Vec<SpecField>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SpecField {
    pub(crate) source_id: i32,
    field_id: i32,
    name: String,
    transform: String,
}

/// A partition field that can be written.
#[derive(Debug)]
pub(crate) struct Partitioner {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) kind: ValueType,
    pub(crate) source: Source,
    column: Column,
    transform: Transform,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    Record(RecordColumn),
    /// Its place among the columns that members fill.
    Member(usize),
    /// The transform is `void`, and its column may have been dropped.
    None,
}

impl Spec {
    /// The first spec of a table.
    pub(crate) fn new(partitions: &[Wanted], schema: &Schema) -> Result<Spec> {
        let mut fields = Vec::new();
        for (wanted, field_id) in partitions.iter().zip(FIRST_FIELD_ID..) {
            let Some(source) = schema.fields.iter().find(|field| wanted.is_of(&field.name)) else {
                return Err(failed(format!(
                    "the new table would have no column `{}`: correct `partitions`, or declare it in `columns`",
                    wanted.column
                )));
            };
            let is_taken = |name: &str| schema.fields.iter().any(|field| field.name.to_lowercase() == name);
            let name = match wanted.transform {
                Transform::Identity => source.name.clone(),
                other => column_name(&format!("{}_{}", source.name, other.name()), is_taken),
            };
            fields.push(SpecField { source_id: source.id, field_id, name, transform: wanted.transform.to_string() });
        }
        Ok(Spec { spec_id: 0, fields })
    }

    /// The names of the fields that are no columns.
    pub(crate) fn derived_names(&self) -> Vec<String> {
        let derived = self.fields.iter().filter(|field| field.transform != Transform::Identity.name());
        derived.map(|field| field.name.clone()).collect()
    }
}

impl Partitioner {
    pub(crate) fn new(field: &SpecField, columns: &[Field]) -> Result<Partitioner> {
        let unsupported = |what: &str| {
            failed(format!(
                "the partition field `{}` applies `{}` to {what}, which is not supported: change the partitioning",
                field.name, field.transform
            ))
        };
        let transform = Transform::parse(&field.transform).ok_or_else(|| unsupported("a column"))?;
        let place = columns.iter().position(|column| column.id == field.source_id);
        let column =
            place.map_or(Column { name: String::new(), kind: ColumnType::Int }, |place| columns[place].column());
        let source = match place {
            _ if transform == Transform::Void => Source::None,
            None => return Err(unsupported("a nested column")),
            Some(place) => {
                let before = columns[..place].iter().filter(|column| RecordColumn::named(&column.name).is_none());
                RecordColumn::named(&column.name).map_or(Source::Member(before.count()), Source::Record)
            }
        };
        let kind =
            transform.result_type(&column.kind).ok_or_else(|| unsupported(&format!("the type `{}`", column.kind)))?;
        Ok(Partitioner { id: field.field_id, name: field.name.clone(), kind, source, column, transform })
    }

    pub(crate) fn is(&self, wanted: &Wanted) -> bool {
        wanted.transform == self.transform && wanted.is_of(&self.column.name)
    }

    /// The value for a row with these fields, or why it has none. `options` must be those of the row's writer.
    pub(crate) fn value(
        &self,
        record: &Record,
        fields: &Picked,
        options: &ParquetOptions,
    ) -> std::result::Result<PartitionValue, String> {
        let Column { name, kind } = &self.column;
        let source = match self.source {
            Source::None => PartitionValue::Null,
            Source::Record(column) => of_record(record, column, kind),
            Source::Member(place) => of_field(fields.get(place), kind, options)
                .ok_or_else(|| Unfit::of_value(fields.get(place), kind).within(name).to_string())?,
        };
        self.transform.apply(source, kind).filter(|value| self.kind.holds(value)).ok_or_else(|| match self.kind {
            ValueType::Text | ValueType::Binary => {
                format!("the partition value of `{name}` exceeds the maximum of {VALUE_BYTES_MAX} bytes")
            }
            _ => format!("the value of `{name}` is out of range for the partition transform `{}`", self.transform),
        })
    }
}

fn of_record(record: &Record, column: RecordColumn, kind: &ColumnType) -> PartitionValue {
    use PartitionValue::{Bytes, Integer, Null, Text};
    let attributes = record.attributes.view();
    match column {
        RecordColumn::Time => Integer(record.arrived.0.cast_signed().saturating_mul(1_000)),
        RecordColumn::Key if *kind == ColumnType::Binary => {
            key_bytes(&record.partition_key, attributes).map_or(Null, |key| Bytes(key.to_vec()))
        }
        RecordColumn::Key => key_text(&record.partition_key, attributes).map_or(Null, |key| Text(key.into_owned())),
        RecordColumn::Shard => Text(record.sequence_number.shard().to_string()),
        RecordColumn::Seq => Text(record.sequence_number.to_string()),
    }
}

/// The value that the writer stores in a column of this type. `None` if it does not fit.
fn of_field(value: Json<'_>, kind: &ColumnType, options: &ParquetOptions) -> Option<PartitionValue> {
    if value.is_null() {
        return Some(PartitionValue::Null);
    }
    Some(match Scalar::convert_in(value, kind, options.time_unit)? {
        Scalar::Boolean(is_true) => PartitionValue::Boolean(is_true),
        Scalar::Integer(number) => PartitionValue::Integer(number),
        Scalar::Decimal(unscaled) => PartitionValue::Decimal(unscaled),
        Scalar::Text(text) if *kind == ColumnType::Binary => {
            let digits = text.strip_prefix("\\x").filter(|_| options.hex_bytes);
            let decoded = digits.and_then(|digits| base16ct::mixed::decode_vec(digits).ok());
            PartitionValue::Bytes(decoded.unwrap_or_else(|| text.as_bytes().to_vec()))
        }
        Scalar::Text(text) => PartitionValue::Text(text.into_owned()),
        Scalar::Number(_) => return None,
    })
}
