//! The partitions of a table, and the one of a row. Pure.

use serde::{Deserialize, Serialize};
use thalweg_formats::{Column, ColumnType, Field, Picked, RecordColumn, Scalar, Unfit, column_name};
use thalweg_sink::Record;

use crate::schema::Schema;
use crate::{Result, failed};

const FIRST_FIELD_ID: i32 = 1_000;
const HOUR_MICROS: i64 = 3_600_000_000;
/// Each manifest list repeats such values in full.
const VALUE_BYTES_MAX: usize = 1_024;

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
    source_id: i32,
    field_id: i32,
    name: String,
    transform: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transform {
    Identity,
    Day,
    Hour,
}

/// A partition field as the settings have it.
#[derive(Debug)]
pub(crate) struct Wanted {
    pub(crate) column: String,
    pub(crate) transform: Transform,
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Boolean,
    Int,
    Long,
    Date,
    Text,
}

/// The value of one partition field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PartitionValue {
    Null,
    Boolean(bool),
    Integer(i64),
    Text(String),
}

impl Transform {
    fn name(self) -> &'static str {
        match self {
            Transform::Identity => "identity",
            Transform::Day => "day",
            Transform::Hour => "hour",
        }
    }

    fn named(name: &str) -> Result<Transform> {
        let known = [Transform::Identity, Transform::Day, Transform::Hour].into_iter();
        // Spark also has `days` and `hours`.
        let mut same = known.filter(|known| known.name() == name.to_lowercase().trim_end_matches('s'));
        same.next().ok_or_else(|| {
            failed(format!(
                "the partition transform `{name}` is not supported: use COLUMN, day(COLUMN) or hour(COLUMN)"
            ))
        })
    }
}

impl Wanted {
    pub(crate) fn parse_all(texts: &[String]) -> Result<Vec<Wanted>> {
        let mut all: Vec<Wanted> = Vec::new();
        for text in texts {
            let (transform, column) = match text.trim().split_once('(') {
                Some((name, rest)) => {
                    (Transform::named(name.trim())?, rest.strip_suffix(')').unwrap_or_default().trim())
                }
                None => (Transform::Identity, text.trim()),
            };
            if column.is_empty() || column.contains(['(', ')']) {
                return Err(failed(format!("`{text}` is no partition: write COLUMN, day(COLUMN) or hour(COLUMN)")));
            }
            if all.iter().any(|known| known.is_of(column)) {
                return Err(failed(format!("`partitions` has the column `{column}` twice: keep one")));
            }
            all.push(Wanted { column: column.to_owned(), transform });
        }
        Ok(all)
    }

    pub(crate) fn is_of(&self, column: &str) -> bool {
        self.column.to_lowercase() == column.to_lowercase()
    }
}

impl Spec {
    /// The first spec of a table.
    pub(crate) fn new(partitions: &[Wanted], schema: &Schema) -> Result<Spec> {
        let mut fields = Vec::new();
        for (wanted, field_id) in partitions.iter().zip(FIRST_FIELD_ID..) {
            let Some(source) = schema.fields.iter().find(|field| wanted.is_of(&field.name)) else {
                return Err(failed(format!(
                    "the new table would have no column `{}`: correct `partitions`, or name it in `columns`",
                    wanted.column
                )));
            };
            let is_taken = |name: &str| schema.fields.iter().any(|field| field.name.to_lowercase() == name);
            let name = match wanted.transform {
                Transform::Identity => source.name.clone(),
                other => column_name(&format!("{}_{}", source.name, other.name()), is_taken),
            };
            fields.push(SpecField {
                source_id: source.id,
                field_id,
                name,
                transform: wanted.transform.name().to_owned(),
            });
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
        let transform = Transform::named(&field.transform)?;
        let unsupported = |what: &str| {
            failed(format!(
                "the partition `{}` is {} of {what}, which is not supported: partition by another column",
                field.name, field.transform
            ))
        };
        let place = columns
            .iter()
            .position(|column| column.id == field.source_id)
            .ok_or_else(|| unsupported("a nested column"))?;
        let column = columns[place].column();
        let kind = match (transform, &column.kind) {
            (Transform::Identity, ColumnType::String) => ValueType::Text,
            (Transform::Identity, ColumnType::Boolean) => ValueType::Boolean,
            (Transform::Identity, ColumnType::BigInt) => ValueType::Long,
            (Transform::Identity, ColumnType::Int) | (Transform::Hour, ColumnType::Timestamp) => ValueType::Int,
            (Transform::Identity, ColumnType::Date) | (Transform::Day, ColumnType::Date | ColumnType::Timestamp) => {
                ValueType::Date
            }
            (_, other) => return Err(unsupported(&format!("the type `{other}`"))),
        };
        let members_before =
            columns[..place].iter().filter(|column| RecordColumn::named(&column.name).is_none()).count();
        let source = RecordColumn::named(&column.name).map_or(Source::Member(members_before), Source::Record);
        Ok(Partitioner { id: field.field_id, name: field.name.clone(), kind, source, column, transform })
    }

    pub(crate) fn is(&self, wanted: &Wanted) -> bool {
        wanted.transform == self.transform && wanted.is_of(&self.column.name)
    }

    /// The value for a row with these members, or why it has none.
    pub(crate) fn value(&self, record: &Record, members: &Picked) -> std::result::Result<PartitionValue, String> {
        let Column { name, kind } = &self.column;
        let scalar = match self.source {
            Source::Record(RecordColumn::Time) => Scalar::Integer(record.arrived.0.cast_signed().saturating_mul(1_000)),
            Source::Record(RecordColumn::Key) => Scalar::Text(record.partition_key.as_str().into()),
            Source::Record(RecordColumn::Shard) => Scalar::Text(record.sequence_number.shard().to_string().into()),
            Source::Record(RecordColumn::Seq) => Scalar::Text(record.sequence_number.to_string().into()),
            Source::Member(place) => match members.get(place) {
                value if value.is_null() => return Ok(PartitionValue::Null),
                value => {
                    Scalar::convert(value, kind).ok_or_else(|| Unfit::of_value(value, kind).within(name).to_string())?
                }
            },
        };
        Ok(match scalar {
            Scalar::Integer(micros) if self.transform == Transform::Hour => {
                PartitionValue::Integer(micros.div_euclid(HOUR_MICROS))
            }
            Scalar::Integer(micros) if *kind == ColumnType::Timestamp => {
                PartitionValue::Integer(micros.div_euclid(24 * HOUR_MICROS))
            }
            Scalar::Integer(number) => PartitionValue::Integer(number),
            Scalar::Boolean(is_true) => PartitionValue::Boolean(is_true),
            Scalar::Text(text) if text.len() <= VALUE_BYTES_MAX => PartitionValue::Text(text.into_owned()),
            Scalar::Text(_) => {
                return Err(format!("the value of the partition `{name}` has more than {VALUE_BYTES_MAX} bytes"));
            }
            Scalar::Number(_) | Scalar::Decimal(_) => unreachable!("`new` refuses these types"),
        })
    }
}
