//! What the objects of a delivery contain, and how they are called.
//!
//! A delivery writes the records of a stream to a bucket or a folder. This crate makes the bytes of an object from
//! records ([`ObjectWriter`]) and its name from a template ([`Prefix`], [`object_name`]), as Amazon Data Firehose does.
//! [`Selector`] takes partition keys from records, and [`FailedRecord`] is a record in the error output. The crate has no
//! network, no files and no clock.
//!
//! [`ParquetWriter`] is to Parquet what [`ObjectWriter`] is to lines. Its [`Schema`] has columns with types of Hive, which
//! are given or [inferred](Inference). It uses the `parquet` crate without Arrow, which would bring about twenty more
//! crates. Filters and queries read records by the same rules, with [`Json`], [`Picker`] and [`Scalar`].
//! [`TableWriter`] writes the data files of Iceberg, whose columns are [`Field`]s.
//!
//! Holds: the same records and settings give the same bytes and the same name. A node that takes over after a crash
//! writes an object again, and must replace it rather than add a second one. So compressed data has no time stamp,
//! random texts come from a number of the caller, and the time zones are part of the program. A record that does not
//! fit a schema changes nothing and stops nothing.

mod attributes;
mod choice;
mod content;
mod failed;
mod names;
mod parquet_writer;
mod partition;
mod rows;
mod schema;
mod table_writer;
mod value;

pub use attributes::{
    AttributeColumn, attribute_fields, header_text, headers_json, key_bytes, key_text, producer_micros,
};
pub use choice::ChoiceError;
pub use content::{
    Compression, DecodeError, Decompress, Extract, Format, ObjectRecord, ObjectWriter, Split, Unpack, UnpackError,
    decompress, gzip,
};
pub use failed::{FailedRecord, FailedRecordError};
pub use names::{NameFacts, Prefix, PrefixError, PrefixKind, TimeZoneError, object_name, short_object_name, time_zone};
pub use parquet_writer::{ParquetCompression, ParquetOptions, ParquetWriter};
pub use partition::{FolderRules, SelectError, Selector, SelectorError, partition_value};
pub use rows::{Matching, Picked, Picker, Scalar, Unfit, Unmapped, data_text, member};
pub use schema::{
    Column, ColumnType, Field, FieldType, Inference, KeptColumns, Numbers, REST, RecordColumn, Schema, SchemaError,
    column_name, format_columns, infer, parse_columns, widen_columns,
};
pub use table_writer::{ColumnFacts, TableFile, TableWriter};
pub use value::{Json, Number, TimeColumn, TimeMisfit, TimeUnit};
