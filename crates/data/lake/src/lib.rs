//! Records of JSON as Parquet, for the objects of a delivery.
//!
//! [`ParquetWriter`] is to Parquet what [`ObjectWriter`](thalweg_formats::ObjectWriter) is to lines: it takes records and
//! gives the bytes of an object. Its [`Schema`] has columns with types of Hive, which are given or [`inferred`](infer).
//! It has no network, no files and no clock. It uses the `parquet` crate without Arrow, which would bring about twenty more
//! crates. Filters and queries read records by the same rules, with [`Picker`] and [`Scalar`].
//!
//! Holds: a record that does not fit changes nothing and stops nothing. The same records and schema give the same bytes.

mod rows;
mod schema;
mod writer;

pub use rows::{Matching, Picker, Scalar, Unfit, data_text, member};
pub use schema::{Column, ColumnType, RecordColumn, Schema, SchemaError, format_columns, infer, parse_columns};
pub use writer::{ParquetCompression, ParquetOptions, ParquetWriter};
