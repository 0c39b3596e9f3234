//! What the objects of a delivery look like inside.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use thalweg_client::UserRecord;
use thalweg_formats::{
    ChoiceError, Column, Compression, Format, Inference, KeptColumns, Matching, ObjectRecord, ParquetCompression,
    ParquetOptions, ParquetWriter, RecordColumn, Schema, SchemaError, Unmapped,
};

use crate::failed::{Cause, Failed};

/// The most bytes of records in an object.
pub(crate) const SIZE_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// The least bytes of a page and of a row group. Each of them has a header, and a file has at most 32,767 row groups.
const PAGE_BYTES_MIN: u64 = 64 * 1024;
const ROW_GROUP_BYTES_MIN: u64 = 1024 * 1024;
/// Most inferred columns of all objects of a plan together. Each takes some hundred bytes of memory, even if it is empty.
const PLAN_COLUMNS_MAX: usize = 16_000;

/// How records stand in an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Layout {
    /// Record after record.
    Raw,
    /// A line break after each record that does not end with one.
    #[default]
    Lines,
    /// A JSON object for each record, with its key, time and number.
    JsonLines,
    /// A table with a row for each record, which is a JSON object.
    Parquet,
}

impl Layout {
    const ALL: [Layout; 4] = [Layout::Lines, Layout::JsonLines, Layout::Raw, Layout::Parquet];

    fn name(self) -> &'static str {
        self.format().map_or("parquet", Format::name)
    }

    /// How records follow each other; `None` for a table.
    pub(crate) fn format(self) -> Option<Format> {
        match self {
            Layout::Raw => Some(Format::Raw),
            Layout::Lines => Some(Format::Lines),
            Layout::JsonLines => Some(Format::JsonLines),
            Layout::Parquet => None,
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Layout {
    type Err = ChoiceError;

    fn from_str(given: &str) -> Result<Layout, ChoiceError> {
        let wanted = given.trim().replace('-', "_").to_ascii_lowercase();
        let found = Layout::ALL.into_iter().find(|layout| layout.name() == wanted);
        found.ok_or_else(|| ChoiceError {
            setting: "format",
            given: given.chars().take(64).collect(),
            words: Layout::ALL.map(Layout::name).to_vec(),
        })
    }
}

/// The records that objects take. Others go to the error output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Accepts {
    /// Any bytes.
    #[default]
    Any,
    /// UTF-8.
    Text,
    /// One value of JSON.
    Json,
}

impl Accepts {
    /// The word for it in settings.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Accepts::Any => "",
            Accepts::Text => "text",
            Accepts::Json => "json",
        }
    }

    pub(crate) fn parse(given: &str) -> Result<Accepts, ChoiceError> {
        let found = [Accepts::Any, Accepts::Text, Accepts::Json].into_iter().find(|known| known.name() == given);
        found.ok_or_else(|| ChoiceError {
            setting: "accepts",
            given: given.chars().take(64).collect(),
            words: vec![Accepts::Json.name(), Accepts::Text.name()],
        })
    }

    /// Says why a record is not taken.
    pub(crate) fn check(self, data: &[u8]) -> Result<(), String> {
        let text = || std::str::from_utf8(data).map_err(|error| format!("the record is not UTF-8: {error}"));
        match self {
            Accepts::Any => Ok(()),
            Accepts::Text => text().map(drop),
            Accepts::Json => match serde_json::from_str::<IgnoredAny>(text()?) {
                Ok(_) => Ok(()),
                Err(error) => Err(format!("the record is not JSON: {error}")),
            },
        }
    }
}

/// How records of JSON become a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableOptions {
    /// Leaves out the columns with the time, the key, the position and the headers of a record.
    pub only_columns: bool,
    /// Which members of records fill the columns.
    pub matching: Matching,
    /// Without another compression, pages are not compressed with Snappy either.
    pub uncompressed: bool,
    /// Repeated values are not kept in a dictionary.
    pub no_dictionary: bool,
    /// Pages of version 2 of the format.
    pub version_2: bool,
    /// Bytes of a page; 0 for the default.
    pub page_bytes: u64,
    /// Bytes of the records of a row group; 0 for the default.
    pub row_group_bytes: u64,
}

impl TableOptions {
    pub(crate) fn schema(&self, columns: Vec<Column>) -> Result<Schema, SchemaError> {
        Schema::new(columns, self.record_columns())
    }

    pub(crate) fn record_columns(&self) -> &'static [RecordColumn] {
        if self.only_columns { &[] } else { &RecordColumn::ALL }
    }

    pub(crate) fn parquet(&self, compression: Compression) -> ParquetOptions {
        let given = |bytes: u64, min| (bytes > 0).then(|| bytes.clamp(min, SIZE_BYTES_MAX) as usize);
        ParquetOptions {
            cut_times: true,
            compression: match compression {
                Compression::Zstd => ParquetCompression::Zstd,
                _ if self.uncompressed => ParquetCompression::None,
                _ => ParquetCompression::Snappy,
            },
            matching: self.matching.clone(),
            no_dictionary: self.no_dictionary,
            version_2: self.version_2,
            page_bytes: given(self.page_bytes, PAGE_BYTES_MIN),
            row_group_bytes: given(self.row_group_bytes, ROW_GROUP_BYTES_MIN),
            ..ParquetOptions::default()
        }
    }
}

/// The columns of the objects of one plan.
pub(crate) enum TableColumns {
    /// The same for all.
    Same(Schema),
    /// Those of an inferred schema that the records of an object fill.
    Filled(Schema),
    /// Those of its own records, as in a preview.
    Own,
}

impl TableColumns {
    /// The columns of checked settings, which may give none.
    pub(crate) fn given(columns: Vec<Column>, options: &TableOptions) -> TableColumns {
        options.schema(columns).map_or(TableColumns::Own, TableColumns::Same)
    }

    /// The columns that were inferred for so many objects.
    pub(crate) fn inferred(schema: Schema, objects: usize) -> TableColumns {
        let is_large = schema.column_count() * objects > PLAN_COLUMNS_MAX;
        if is_large { TableColumns::Filled(schema) } else { TableColumns::Same(schema) }
    }

    fn schema(&self, records: &[UserRecord], record_columns: &[RecordColumn]) -> Schema {
        let inference = || Inference::of(records.iter().map(|record| record.data.as_ref()));
        match self {
            TableColumns::Same(schema) => schema.clone(),
            TableColumns::Filled(schema) => inference().filled(schema),
            TableColumns::Own => inference().widen(&KeptColumns::default(), record_columns).schema(record_columns),
        }
    }
}

/// Makes a table of records. Also returns the records that do not fit, and the fields that have no column.
pub(crate) fn table(
    records: Vec<UserRecord>,
    columns: &TableColumns,
    table: &TableOptions,
    options: ParquetOptions,
) -> (Vec<Bytes>, Vec<Failed>, Unmapped) {
    let mut schema = columns.schema(&records, table.record_columns());
    if !table.only_columns {
        schema = schema.with_attributes_of(records.iter().map(|record| record.attributes.view()));
    }
    let (mut writer, mut failed) = (ParquetWriter::new(&schema, options), Vec::new());
    for record in records {
        let added = writer.add(&ObjectRecord {
            sequence_number: &record.sequence_number.to_string(),
            sub_sequence_number: record.sub_sequence_number,
            shard: record.shard,
            arrived: record.arrived,
            partition_key: &record.partition_key,
            attributes: record.attributes.view(),
            data: &record.data,
        });
        if let Err(unfit) = added {
            failed.push(Failed::new(record, Cause::Format, unfit.to_string()));
        }
    }
    let unmapped = writer.unmapped().clone();
    let content = if writer.records() > 0 { writer.finish() } else { Vec::new() };
    (content, failed, unmapped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_taken_only_in_the_form_that_was_named() {
        let records: [&[u8]; 4] = [b"{\"a\": 1}\n", b"{} {}", b"hello", b"\"\xff\""];
        let taken = |accepts: Accepts| records.map(|data| accepts.check(data).is_ok());
        assert_eq!(taken(Accepts::Any), [true; 4]);
        assert_eq!(taken(Accepts::Text), [true, true, true, false]);
        assert_eq!(taken(Accepts::Json), [true, false, false, false]);
    }
}
