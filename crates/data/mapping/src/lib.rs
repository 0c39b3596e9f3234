//! The stage between a record and its row, which deliveries to PostgreSQL, Iceberg and Parquet share. Pure.
//!
//! ```text
//!   record ──► decode ──► unwrap the change event ──► map columns ──► filter ──► JSON and RowFacts
//! ```
//! A [`Stage`] runs these steps. Its result is JSON, so the writers convert all records by the same rules. [`RowFacts`] adds
//! what JSON cannot express: deletes, unchanged columns and declared types. The caller fetches the schemas that a record
//! needs, guided by [`SchemaFetch`]. SQL queries use the same [`Decoder`].
//!
//! | value | JSON |
//! |---|---|
//! | decimal | a number with all its digits |
//! | date, time, timestamp, interval | a string in ISO 8601 |
//! | bytes | a string with `\x` and hex digits |
//! | JSON document from a database | a string, so that the document `null` differs from SQL's `NULL` |
//!
//! Holds: the same record, options and schemas give the same result on every node. A value is converted exactly, or its
//! record is refused.

mod allowance;
mod cache;
mod decode;
mod facts;
mod options;
mod stage;
mod value;

pub use allowance::Allowance;
pub use decode::{Decoder, ProtoFile, ROW_BYTES_MAX, SCHEMA_BYTES_MAX, Schema, SchemaFetch, Schemas};
pub use facts::{Encoding, Literal, Operation, RowFacts, Target};
pub use options::{Options, OptionsError};
pub use stage::{Mapped, Stage, UsedRules, rule_for};
pub use value::types::Purpose;
