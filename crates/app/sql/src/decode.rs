//! The formats of records, and the columns that they have. Pure.
//!
//! Every format is first read as values of JSON, so that all of them are converted to columns by the same rules.

mod csv;
#[cfg(test)]
mod decode_test;
mod protobuf;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use thalweg_formats::{Column, ColumnType, Picked, TimeUnit, column_name, member};
use thalweg_mapping::Purpose;

pub use self::csv::CsvHead;
use crate::SqlError;
use crate::rows::{Projection, RECORD_COLUMNS};
use crate::statement::Caveats;
use crate::widening::has_leaf;

/// The members of a row, or why it has none.
type Row = Result<Value, String>;

/// How the records of a stream are written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "format", rename_all = "snake_case")]
pub enum RecordFormat {
    /// JSON objects.
    #[default]
    Json,
    /// Lines with separated values.
    Csv {
        /// By default, the comma, semicolon or tab that the records have most often.
        separator: Option<u8>,
        /// By default, the one that a sample shows.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        head: Option<CsvHead>,
    },
    /// One datum of Avro.
    Avro {
        /// The schema with which it was written, as JSON.
        schema: String,
    },
    /// One message of Protobuf.
    Protobuf {
        /// A `FileDescriptorSet`, in base64.
        descriptors: String,
        /// The full name of the message.
        message: String,
    },
}

/// How a stream becomes a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDefinition {
    /// The format of its records.
    pub format: RecordFormat,
    /// By default, they follow from the schema of the format or from a sample.
    pub columns: Option<Vec<Column>>,
    /// Whether a number that does not fit widens its column. By default, only if the columns are not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub widens: Option<bool>,
    /// The unit of numbers in timestamp and date columns. By default that of the engine's options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_unit: Option<TimeUnit>,
}

/// Reads records of one format.
#[derive(Debug)]
pub(crate) enum Decoder {
    Json,
    Csv(csv::Csv),
    /// Avro or Protobuf.
    Binary(thalweg_mapping::Decoder),
}

impl RecordFormat {
    /// Whether it leaves something open that only records can show.
    pub(crate) fn needs_sample(&self) -> bool {
        matches!(self, RecordFormat::Csv { separator: None, .. })
    }
}

impl TableDefinition {
    /// The definition with all that was left open, and its decoder.
    pub(crate) fn complete(&self, sample: &[Bytes]) -> Result<(TableDefinition, Decoder), SqlError> {
        let mut format = self.format.clone();
        let given = self.columns.clone();
        let (decoder, columns) = match &mut format {
            RecordFormat::Json => {
                let inferred = || thalweg_formats::infer(sample.iter().map(|record| &record[..]));
                (Decoder::Json, given.unwrap_or_else(inferred))
            }
            RecordFormat::Csv { separator, head } => {
                let separator =
                    *separator.get_or_insert_with(|| csv::separator(given.as_deref().unwrap_or_default(), sample));
                let columns = given.unwrap_or_else(|| csv::infer(separator, sample));
                *head = head.take().or_else(|| csv::head(separator, &columns, sample));
                let csv = csv::Csv::new(separator, &columns, head.as_ref());
                // A scan with bounds would not meet a header that contradicts this one.
                sample
                    .iter()
                    .filter(|_| head.is_some())
                    .try_for_each(|record| csv.decode(record, &mut Caveats::default()).map(drop))?;
                (Decoder::Csv(csv), columns)
            }
            RecordFormat::Avro { schema } => {
                let avro = thalweg_mapping::Decoder::avro(schema, Purpose::Query).map_err(SqlError::Invalid)?;
                let columns = given.unwrap_or_else(|| distinct(avro.columns(), &RECORD_COLUMNS));
                (Decoder::Binary(avro), columns)
            }
            RecordFormat::Protobuf { descriptors, message } => {
                let protobuf = protobuf::decoder(descriptors, message)?;
                let columns = given.unwrap_or_else(|| distinct(protobuf.columns(), &RECORD_COLUMNS));
                (Decoder::Binary(protobuf), columns)
            }
        };
        let widens = self.widens.or(Some(self.columns.is_none()));
        Ok((TableDefinition { format, columns: Some(columns), widens, time_unit: self.time_unit }, decoder))
    }

    /// The definition as a window uses it. A stored one may not say whether its columns were given. They widen then, unless
    /// one is a decimal: such definitions have no inferred decimals, and a given one is meant to round.
    pub(crate) fn of_schedule(self) -> TableDefinition {
        let has_decimal = |column: &Column| has_leaf(&column.kind, |kind| matches!(kind, ColumnType::Decimal { .. }));
        TableDefinition { widens: self.widens.or(Some(!self.columns.iter().flatten().any(has_decimal))), ..self }
    }

    /// The columns that the table has of its records: those whose names are not taken.
    pub(crate) fn visible_columns(&self) -> Vec<Column> {
        let mut taken = BTreeSet::from(RECORD_COLUMNS.map(str::to_owned));
        self.columns.iter().flatten().filter(|column| taken.insert(column.name.to_lowercase())).cloned().collect()
    }
}

impl Decoder {
    /// Appends for each row of a record the values of the projection's columns, and the reason if it has none.
    pub(crate) fn decode(
        &self,
        record: &[u8],
        projection: &Projection,
        values: &mut Picked,
        reasons: &mut Vec<Option<String>>,
        caveats: &mut Caveats,
    ) -> Result<(), SqlError> {
        let Projection { columns, picker, .. } = projection;
        let rows = match self {
            Decoder::Json => match picker.pick(record, values) {
                Ok(rows) => {
                    reasons.resize(reasons.len() + rows, None);
                    return Ok(());
                }
                Err(unfit) => vec![Err(unfit.to_string())],
            },
            Decoder::Csv(csv) => csv.decode(record, caveats)?,
            Decoder::Binary(decoder) => {
                vec![decoder.decode(record).and_then(|json| json.parse::<Value>().map_err(|error| error.to_string()))]
            }
        };
        for row in rows {
            let added = row.and_then(|row| self.add(&row, projection, values));
            // A title is counted as a row, so also a query without columns has to mention it.
            reasons.push(added.err().filter(|_| !columns.is_empty() || matches!(self, Decoder::Csv(_))));
            values.resize(reasons.len() * columns.len());
        }
        Ok(())
    }

    fn add(&self, row: &Value, projection: &Projection, values: &mut Picked) -> Result<(), String> {
        // The members of a line have the names of their columns already.
        if projection.has_numbered_names && !matches!(self, Decoder::Csv(_)) {
            return projection
                .picker
                .pick(row.to_string().as_bytes(), values)
                .map(drop)
                .map_err(|unfit| unfit.to_string());
        }
        let value = |column: &Column| member(row.as_object()?, &column.name);
        projection.columns.iter().for_each(|column| values.push(value(column).unwrap_or(&Value::Null)));
        Ok(())
    }
}

/// The columns of a schema with names that differ in more than case, and from the `reserved` ones, as those of JSON do.
fn distinct(columns: Vec<Column>, reserved: &[&str]) -> Vec<Column> {
    fn within(kind: ColumnType) -> ColumnType {
        match kind {
            ColumnType::Array(element) => ColumnType::Array(within(*element).into()),
            ColumnType::Map(key, value) => ColumnType::Map(key, within(*value).into()),
            ColumnType::Struct(columns) => ColumnType::Struct(distinct(columns, &[])),
            simple => simple,
        }
    }
    let mut taken = BTreeSet::<String>::new();
    let column = |Column { name, kind }| {
        let name = column_name(&name, |name| reserved.contains(&name) || taken.contains(name));
        taken.insert(name.to_lowercase());
        Column { name, kind: within(kind) }
    };
    columns.into_iter().map(column).collect()
}
