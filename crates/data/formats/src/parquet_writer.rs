//! Writes records into one Parquet file in memory.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::properties::{WriterProperties, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::TypePtr;
use serde::{Deserialize, Serialize};

use crate::rows::{Cell, Columns, Leaf, Matching, Place, RowBuffer, Unfit, Unmapped};
use crate::schema::{ColumnType, Field, RecordColumn, Schema, message};
use crate::{AttributeColumn, ObjectRecord, TimeUnit, headers_json, key_bytes, key_text, producer_micros};

/// Records of this length together form a row group, which a reader can skip as a whole.
const GROUP_BYTES: usize = 64 * 1024 * 1024;

const PAGE_BYTES: usize = 1024 * 1024;

/// The headers in all rows of a record may be this many times as large as the record, so that a file grows with its records.
const REPETITION_MAX: usize = 64;

const IN_MEMORY: &str = "a file in memory takes the columns of its own schema";

/// The compression within a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ParquetCompression {
    /// Every reader has it.
    #[default]
    Snappy,
    /// Smaller files.
    Zstd,
    /// Larger files.
    None,
}

/// How a file is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParquetOptions {
    /// The compression of its pages.
    pub compression: ParquetCompression,
    /// Which members of records fill its columns, unless those are inferred.
    pub matching: Matching,
    /// The file of a table drops fractions of a microsecond too, as other files always do.
    pub cut_times: bool,
    /// The unit of numbers in date and timestamp columns. Without one, it is [inferred](TimeUnit::infer).
    pub time_unit: Option<TimeUnit>,
    /// A record with an [unmapped](Unmapped) field does not fit.
    pub refuse_unmapped: bool,
    /// The dotted paths of fields that never count as unmapped, with all fields within them.
    pub ignored_fields: Vec<String>,
    /// In a `binary` column, a string of `\x` and hex digits stands for those bytes.
    pub hex_bytes: bool,
    /// The types of a table were inferred, so a value that one of them would change goes to `_rest`, if that exists.
    pub is_inferred: bool,
    /// The ids of the fields whose values never go to `_rest`: partition sources, and columns that a user declared.
    pub partition_sources: Vec<i32>,
    /// Repeated values are not kept in a dictionary.
    pub no_dictionary: bool,
    /// Pages of version 2 of the format.
    pub version_2: bool,
    /// Bytes of a page; by default 1 MiB.
    pub page_bytes: Option<usize>,
    /// Bytes of the records of a row group; by default 64 MiB.
    pub row_group_bytes: Option<usize>,
}

impl ParquetOptions {
    pub(crate) fn may_divert(&self, field: &Field) -> bool {
        !field.is_required && !self.partition_sources.contains(&field.id)
    }
}

impl From<ParquetCompression> for ParquetOptions {
    fn from(compression: ParquetCompression) -> ParquetOptions {
        ParquetOptions { compression, ..ParquetOptions::default() }
    }
}

/// Writes records into one Parquet file. The caller decides when the object is large enough.
pub struct ParquetWriter {
    pub(crate) columns: RowBuffer,
    record_columns: Vec<(RecordColumn, Leaf)>,
    attribute_columns: Vec<(AttributeColumn, Leaf)>,
    file: SerializedFileWriter<Vec<u8>>,
    raw_bytes: usize,
    records: u64,
    /// Length of the records that are not in the file yet.
    group_bytes: usize,
    group_rows: usize,
    group_bytes_max: usize,
}

impl ParquetWriter {
    /// What objects of Parquet end with, whatever compression they have.
    pub const EXTENSION: &'static str = ".parquet";

    /// A file without records.
    pub fn new(schema: &Schema, options: impl Into<ParquetOptions>) -> Self {
        let options = options.into();
        let message = message(schema).expect("the schema has been checked");
        let columns = Columns::of_schema(schema, &options);
        let leaf = |column: &RecordColumn| (*column, Leaf::new(&column.kind(), &options));
        let record_columns = schema.record_columns().iter().map(leaf).collect();
        let attribute_columns =
            schema.attribute_columns.iter().map(|(it, _)| (*it, Leaf::new(&it.kind(), &options))).collect();
        ParquetWriter { attribute_columns, ..ParquetWriter::of_columns(message, columns, record_columns, &options) }
    }

    /// `message` has the `columns`, and then the `record_columns`.
    pub(crate) fn of_columns(
        message: TypePtr,
        columns: Columns,
        record_columns: Vec<(RecordColumn, Leaf)>,
        options: &ParquetOptions,
    ) -> Self {
        let compression = match options.compression {
            ParquetCompression::None => Compression::UNCOMPRESSED,
            ParquetCompression::Snappy => Compression::SNAPPY,
            ParquetCompression::Zstd => Compression::ZSTD(ZstdLevel::default()),
        };
        let properties = WriterProperties::builder()
            .set_compression(compression)
            .set_writer_version(if options.version_2 { WriterVersion::PARQUET_2_0 } else { WriterVersion::PARQUET_1_0 })
            .set_dictionary_enabled(!options.no_dictionary)
            .set_data_page_size_limit(options.page_bytes.unwrap_or(PAGE_BYTES))
            .build();
        ParquetWriter {
            columns: RowBuffer::new(columns, options),
            record_columns,
            attribute_columns: Vec::new(),
            file: SerializedFileWriter::new(Vec::new(), message, Arc::new(properties)).expect(IN_MEMORY),
            raw_bytes: 0,
            records: 0,
            group_bytes: 0,
            group_rows: 0,
            group_bytes_max: options.row_group_bytes.unwrap_or(GROUP_BYTES),
        }
    }

    /// Adds a record of JSON. Each object in it becomes a row. A record that does not fit leaves no trace.
    pub fn add(&mut self, record: &ObjectRecord<'_>) -> Result<(), Unfit> {
        let is_tombstone = record.attributes.marks().is_tombstone;
        let data = match record.data {
            [] if is_tombstone && self.has_column(AttributeColumn::Tombstone) => b"{}",
            [] if is_tombstone => return Err(Unfit::Tombstone),
            data => data,
        };
        let requires_key = |(column, leaf): &(RecordColumn, Leaf)| *column == RecordColumn::Key && leaf.is_required();
        if self.record_columns.iter().any(requires_key) && key_bytes(record.partition_key, record.attributes).is_none()
        {
            return Err(Unfit::of_required().within(RecordColumn::Key.name()));
        }
        let rows = self.columns.add_record(data, self.rows_max(record))?;
        for (column, leaf) in &mut self.record_columns {
            std::iter::repeat_n(cell(*column, &leaf.kind, record), rows).for_each(|cell| leaf.push_optional(cell));
        }
        for (column, leaf) in &mut self.attribute_columns {
            let cell = match column {
                AttributeColumn::Headers => headers_json(record.attributes).map(Cell::text),
                AttributeColumn::ProducerTime => producer_micros(record.attributes).map(Cell::Int64),
                AttributeColumn::Tombstone => Some(Cell::Boolean(is_tombstone)),
            };
            std::iter::repeat_n(cell, rows).for_each(|cell| leaf.push_optional(cell));
        }
        self.group_rows += rows;
        self.records += 1;
        self.raw_bytes += record.data.len();
        self.group_bytes += data.len();
        if self.group_bytes >= self.group_bytes_max {
            self.write_group();
        }
        Ok(())
    }

    /// The fields of the added records that filled no column.
    pub fn unmapped(&mut self) -> &Unmapped {
        self.columns.unmapped()
    }

    fn has_column(&self, wanted: AttributeColumn) -> bool {
        self.attribute_columns.iter().any(|(column, _)| *column == wanted)
    }

    fn rows_max(&self, record: &ObjectRecord<'_>) -> usize {
        let has_column = self.has_column(AttributeColumn::Headers);
        let has_headers = has_column && AttributeColumn::Headers.is_filled_by(record.attributes);
        let repeated_bytes = if has_headers { record.attributes.bytes().len() } else { 0 };
        (REPETITION_MAX * (record.data.len() + repeated_bytes)).checked_div(repeated_bytes).unwrap_or(usize::MAX)
    }

    /// About the memory that the values of a record take in a writer, besides their text.
    pub fn overhead_bytes(data: &[u8]) -> usize {
        data.iter().filter(|byte| matches!(byte, b',' | b'{')).count() * size_of::<Cell>()
    }

    /// Length of the records.
    pub fn raw_bytes(&self) -> usize {
        self.raw_bytes
    }

    /// How many records it has.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// The bytes of the file.
    pub fn finish(mut self) -> Vec<Bytes> {
        self.flush();
        vec![self.file.into_inner().expect(IN_MEMORY).into()]
    }

    /// Ends the current row group, and describes all of them.
    pub(crate) fn flush(&mut self) -> &[RowGroupMetaData] {
        if self.group_bytes > 0 {
            self.write_group();
        }
        self.file.flushed_row_groups()
    }

    fn write_group(&mut self) {
        let (columns, record_columns) = (&mut self.columns, &mut self.record_columns);
        let mut group = self.file.next_row_group().expect(IN_MEMORY);
        let rows = vec![Place::First; std::mem::take(&mut self.group_rows)];
        let mut write = |leaf: &mut Leaf, outer: &[Place]| {
            let column = group.next_column().expect(IN_MEMORY).expect(IN_MEMORY);
            leaf.write(outer, column).expect(IN_MEMORY);
        };
        columns.write(&rows, &mut write);
        record_columns.iter_mut().for_each(|(_, leaf)| write(leaf, &rows));
        self.attribute_columns.iter_mut().for_each(|(_, leaf)| write(leaf, &rows));
        group.close().expect(IN_MEMORY);
        self.group_bytes = 0;
    }
}

fn cell(column: RecordColumn, kind: &ColumnType, record: &ObjectRecord<'_>) -> Option<Cell> {
    Some(match column {
        RecordColumn::Time => Cell::Int64(i64::try_from(record.arrived.0).unwrap_or(i64::MAX).saturating_mul(1_000)),
        RecordColumn::Key if *kind == ColumnType::Binary => {
            Cell::Bytes(key_bytes(record.partition_key, record.attributes)?.to_vec().into())
        }
        RecordColumn::Key => Cell::text(key_text(record.partition_key, record.attributes)?.into_owned()),
        RecordColumn::Shard => Cell::text(record.shard.to_string()),
        RecordColumn::Seq => Cell::text(record.sequence_number.to_owned()),
    })
}

#[cfg(test)]
#[path = "parquet_writer_test.rs"]
mod tests;
