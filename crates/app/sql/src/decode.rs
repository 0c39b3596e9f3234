//! The formats of records, and the columns that they have. Pure.
//!
//! Every format is first read as values of JSON, so that all of them are converted to columns by the same rules.

mod avro;
mod csv;
#[cfg(test)]
mod decode_test;
mod protobuf;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use thalweg_formats::{Column, Picked, Picker, member};

use crate::SqlError;
use crate::rows::RECORD_COLUMNS;

/// Most columns that are inferred from lines of CSV.
const INFERRED_COLUMNS_MAX: usize = 500;
/// Types of a schema that lie deeper within others become JSON in a text. So do those that contain themselves.
const DEPTH_MAX: usize = 8;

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
}

/// Reads records of one format.
#[derive(Debug)]
pub(crate) enum Decoder {
    Json,
    Csv(csv::Csv),
    Avro(avro::Avro),
    Protobuf(protobuf::Protobuf),
}

impl RecordFormat {
    /// Whether it leaves something open that only records can show.
    pub(crate) fn needs_sample(&self) -> bool {
        matches!(self, RecordFormat::Csv { separator: None })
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
            RecordFormat::Csv { separator } => {
                let separator = *separator.get_or_insert_with(|| csv::separator(sample));
                let columns = given.unwrap_or_else(|| csv::infer(separator, sample));
                (Decoder::Csv(csv::Csv::new(separator, &columns)), columns)
            }
            RecordFormat::Avro { schema } => {
                let avro = avro::Avro::new(schema)?;
                let columns = given.unwrap_or_else(|| avro.columns());
                (Decoder::Avro(avro), columns)
            }
            RecordFormat::Protobuf { descriptors, message } => {
                let protobuf = protobuf::Protobuf::new(descriptors, message)?;
                let columns = given.unwrap_or_else(|| protobuf.columns());
                (Decoder::Protobuf(protobuf), columns)
            }
        };
        Ok((TableDefinition { format, columns: Some(columns) }, decoder))
    }

    /// The columns that the table has of its records: those whose names are not taken.
    pub(crate) fn visible_columns(&self) -> Vec<Column> {
        let mut taken = BTreeSet::from(RECORD_COLUMNS.map(str::to_owned));
        self.columns.iter().flatten().filter(|column| taken.insert(column.name.to_lowercase())).cloned().collect()
    }
}

impl Decoder {
    /// Appends the values of the wanted columns for each row of a record, and returns the number of rows; or else appends
    /// nothing, and returns the reason.
    pub(crate) fn decode(
        &self,
        record: &[u8],
        (columns, picker): (&[Column], &Picker),
        values: &mut Picked,
    ) -> Result<usize, String> {
        let rows = match self {
            Decoder::Json => return picker.pick(record, values).map_err(|unfit| unfit.to_string()),
            Decoder::Csv(csv) => csv.decode(record)?,
            Decoder::Avro(avro) => vec![avro.decode(record)?],
            Decoder::Protobuf(protobuf) => vec![protobuf.decode(record)?],
        };
        for row in &rows {
            let value = |column: &Column| member(row.as_object()?, &column.name);
            columns.iter().for_each(|column| values.push(value(column).unwrap_or(&Value::Null)));
        }
        Ok(rows.len())
    }
}

/// What follows the five bytes with which the clients of a schema registry begin a record: a zero, and the schema's id.
fn after_registry_head(record: &[u8]) -> Option<&[u8]> {
    record.strip_prefix(&[0])?.get(4..)
}
