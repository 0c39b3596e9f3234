//! Records as the rows of a table. Pure.
//!
//! Holds: which rows there are, and the value of each column, do not depend on the columns that a query asks for.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, StringArray, TimestampMicrosecondArray,
};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use thalweg_client::{UnixMillis, UserRecord};
use thalweg_formats::{
    AttributeColumn, Column, ColumnType, Picked, Picker, TimeUnit, data_text, headers_json, key_text, producer_micros,
};

use crate::SqlError;
use crate::arrays::{self, Remarks, UTC};
use crate::decode::Decoder;
use crate::statement::Caveats;

pub(crate) const TIME: &str = "_time";
pub(crate) const KEY: &str = "_key";
pub(crate) const SHARD: &str = "_shard";
pub(crate) const SEQ: &str = "_seq";
pub(crate) const DATA: &str = "_data";
pub(crate) const ERROR: &str = "_error";
pub(crate) const HEADERS: &str = AttributeColumn::Headers.name();
pub(crate) const PRODUCER_TIME: &str = AttributeColumn::ProducerTime.name();
pub(crate) const TOMBSTONE: &str = AttributeColumn::Tombstone.name();
/// The columns that every table has, after those of its records.
pub(crate) const RECORD_COLUMNS: [&str; 6] = [TIME, KEY, SHARD, SEQ, DATA, ERROR];

pub(crate) const BATCH_ROWS: usize = 8_192;
const BATCH_BYTES: usize = 4 * 1024 * 1024;
/// Most bytes of headers in the rows of one record, each of which repeats them.
const REPEATED_HEADER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The schema of a table whose records have these columns.
pub(crate) fn schema(columns: &[Column]) -> SchemaRef {
    let own = |name: &str| match name {
        TIME => Field::new(name, arrays::data_type(&ColumnType::Timestamp), false),
        _ => Field::new(name, DataType::Utf8, matches!(name, KEY | DATA | ERROR)),
    };
    Arc::new(Schema::new(columns.iter().map(arrays::field).chain(RECORD_COLUMNS.map(own)).collect::<Vec<_>>()))
}

/// The same schema with these columns, unless a column of the records has that name.
pub(crate) fn with_attributes(schema: SchemaRef, columns: &[AttributeColumn]) -> SchemaRef {
    let added = columns.iter().filter(|column| schema.column_with_name(column.name()).is_none());
    let added = added.map(|column| Arc::new(Field::new(column.name(), arrays::data_type(&column.kind()), true)));
    Arc::new(Schema::new(schema.fields().iter().cloned().chain(added).collect::<Vec<_>>()))
}

/// What a scan makes of each record.
#[derive(Debug)]
pub(crate) struct Projection {
    pub(crate) schema: SchemaRef,
    /// `None` if the records have no columns, such as lines of text.
    decoder: Option<Arc<Decoder>>,
    /// The columns that are converted: those in `schema`, or all if that has `_error`.
    pub(crate) columns: Vec<Column>,
    pub(crate) picker: Picker,
    /// Whether a column may have another name than its member, such as `E__2`.
    pub(crate) has_numbered_names: bool,
    pub(crate) time_unit: Option<TimeUnit>,
    has_headers: bool,
}

/// Rows with the columns of a scan.
pub(crate) struct Converted {
    pub(crate) batch: RecordBatch,
    pub(crate) remarks: Remarks,
}

impl Projection {
    pub(crate) fn new(schema: SchemaRef, all: &[Column], decoder: &Arc<Decoder>) -> Projection {
        let has = |name: &str| schema.column_with_name(name).is_some();
        let needs_all = has(ERROR);
        let columns: Vec<_> =
            all.iter().filter(|column| needs_all || has(&column.name.to_lowercase())).cloned().collect();
        let picker = Picker::of_columns(all, &columns);
        let has_numbered_names = all.iter().any(|column| column.name.contains("__"));
        let has_headers = has(HEADERS);
        Projection {
            has_headers,
            time_unit: None,
            decoder: (!all.is_empty()).then(|| decoder.clone()),
            schema,
            columns,
            picker,
            has_numbered_names,
        }
    }
}

/// The rows of the next batch.
pub(crate) struct Rows {
    projection: Arc<Projection>,
    /// A record with several rows is here once for each, and with its data only for the first.
    records: Vec<UserRecord>,
    /// One for each converted column, row after row.
    values: Picked,
    reasons: Vec<Option<String>>,
    caveats: Caveats,
    bytes: usize,
    rows_max: usize,
}

impl Rows {
    pub(crate) fn new(projection: Arc<Projection>, limit: Option<usize>) -> Rows {
        let rows_max = limit.unwrap_or(usize::MAX).clamp(1, BATCH_ROWS);
        Rows {
            projection,
            records: Vec::new(),
            values: Picked::default(),
            reasons: Vec::new(),
            caveats: Caveats::default(),
            bytes: 0,
            rows_max,
        }
    }

    pub(crate) fn add(&mut self, record: UserRecord) -> Result<(), SqlError> {
        match &self.projection.decoder {
            Some(_) if is_tombstone(&record) => {
                self.reasons.push(None);
                self.values.resize(self.reasons.len() * self.projection.columns.len());
            }
            Some(decoder) => decoder.decode(
                &record.data,
                &self.projection,
                &mut self.values,
                &mut self.reasons,
                &mut self.caveats,
            )?,
            None => self.reasons.push(None),
        }
        let rows = self.reasons.len() - self.records.len();
        let header_bytes = if self.projection.has_headers { rows * record.attributes.counted_bytes() } else { 0 };
        if header_bytes > REPEATED_HEADER_BYTES_MAX {
            let number = record.sequence_number;
            let text = format!("record {number} has {rows} rows, too many to repeat its headers in each row");
            return Err(SqlError::Invalid(format!("{text}: exclude it with a condition on _time, _shard or _key")));
        }
        self.bytes += record.data.len() + header_bytes;
        let further = (rows > 1).then(|| {
            // If each row repeated the data, memory would grow with the square of the record's size.
            let mut further = record.clone();
            further.data.clear();
            further
        });
        self.records.extend((rows > 0).then_some(record));
        self.records.extend(further.into_iter().flat_map(|further| std::iter::repeat_n(further, rows - 1)));
        Ok(())
    }

    pub(crate) fn arrivals(&self) -> Vec<UnixMillis> {
        self.records.iter().map(|record| record.arrived).collect()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.records.len() >= self.rows_max || self.bytes >= BATCH_BYTES
    }

    /// The rows so far.
    pub(crate) fn take(&mut self, widens: bool) -> Converted {
        let Projection { schema, columns, .. } = &*self.projection;
        let mut remarks = Remarks::new(std::mem::take(&mut self.reasons), widens);
        remarks.time_unit = self.projection.time_unit;
        remarks.caveats = std::mem::take(&mut self.caveats);
        let convert = |(place, column): (usize, &Column)| {
            let values: Vec<_> =
                (0..self.records.len()).map(|row| (row, self.values.get(row * columns.len() + place))).collect();
            remarks.within(&column.name, |remarks| arrays::array(&values, &column.kind, remarks))
        };
        let converted = by_name(columns, columns.iter().enumerate().map(convert).collect());
        let array = |name: &str| {
            converted.get(name).cloned().unwrap_or_else(|| record_column(name, &self.records, &remarks.reasons))
        };
        let arrays = schema.fields().iter().map(|field| array(field.name())).collect();
        let batch = batch(schema, arrays, self.records.len()).expect("the arrays are made for the schema");
        self.records.clear();
        self.values.clear();
        self.bytes = 0;
        Converted { batch, remarks }
    }
}

/// A batch that may have rows without columns, as `count(*)` needs it.
pub(crate) fn batch(schema: &SchemaRef, arrays: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch, ArrowError> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(schema.clone(), arrays, &options)
}

/// The arrays of these columns by their names in the table.
pub(crate) fn by_name(columns: &[Column], arrays: Vec<ArrayRef>) -> BTreeMap<String, ArrayRef> {
    columns.iter().map(|column| column.name.to_lowercase()).zip(arrays).collect()
}

/// The column `_error`.
pub(crate) fn errors(reasons: &[Option<String>]) -> ArrayRef {
    Arc::new(reasons.iter().map(Option::as_deref).collect::<StringArray>())
}

fn is_tombstone(record: &UserRecord) -> bool {
    record.attributes.view().marks().is_tombstone
}

fn record_column(name: &str, records: &[UserRecord], reasons: &[Option<String>]) -> ArrayRef {
    let texts =
        |text: fn(&UserRecord) -> Cow<'_, str>| Arc::new(StringArray::from_iter_values(records.iter().map(text)));
    match name {
        TIME => {
            let micros = records.iter().map(|record| record.arrived.0.cast_signed().saturating_mul(1_000));
            Arc::new(TimestampMicrosecondArray::from_iter_values(micros).with_timezone(UTC))
        }
        KEY => {
            let keys = records.iter().map(|record| key_text(&record.partition_key, record.attributes.view()));
            Arc::new(keys.collect::<StringArray>())
        }
        SHARD => texts(|record| record.shard.to_string().into()),
        SEQ => texts(|record| record.sequence_number.to_string().into()),
        DATA => {
            let data = records.iter().map(|record| (!is_tombstone(record)).then(|| data_text(&record.data)));
            Arc::new(data.collect::<StringArray>())
        }
        TOMBSTONE => Arc::new(records.iter().map(|record| Some(is_tombstone(record))).collect::<BooleanArray>()),
        HEADERS => Arc::new(records.iter().map(|it| headers_json(it.attributes.view())).collect::<StringArray>()),
        PRODUCER_TIME => {
            let micros = records.iter().map(|record| producer_micros(record.attributes.view()));
            Arc::new(micros.collect::<TimestampMicrosecondArray>().with_timezone(UTC))
        }
        _ => errors(reasons),
    }
}
