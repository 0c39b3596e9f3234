//! SQL over streams. Queries end, and are computed where they are asked, so that none can harm the cluster.
//!
//! ```text
//!   session ──► catalog ──► table ──► bounds ──► log ──► pages ──► decode ──► rows ──► DataFusion ──► output
//!      ▲        (sample)      └─────► history ──► objects of a delivery ───────┘
//!      ├── postgres: one process and session a connection, with the key of its user
//!      └── schedule: one session a window, in a process of the worker
//! ```
//! Holds: a query sees each record once that was acknowledged before it began, also while shards split and merge. What is
//! pushed down only spares reading: DataFusion evaluates every condition again. A record that does not fit gives nulls and a
//! reason, and never ends a query. This crate uses only the public client, and no node depends on it.
//!
//! Read in this order: [`session`], [`table`], [`bounds`], [`log`], [`rows`], [`widening`]; then [`history`] and [`schedule`].
//! [`limits`] and [`process`] keep a statement from harming others, and [`dialect`] gives it the meaning that it has in Postgres.

mod arrays;
mod bounds;
mod catalog;
mod decode;
mod dialect;
mod error;
mod history;
mod limits;
mod log;
pub mod output;
pub mod postgres;
pub mod process;
mod rare_fields;
mod result;
mod rows;
mod sample;
pub mod schedule;
mod session;
mod statement;
mod table;
mod widening;

pub use decode::{CsvHead, RecordFormat, TableDefinition};
pub use error::SqlError;
pub use history::ArchiveAccess;
pub use session::{Engine, Options, Query, Session};
pub use statement::Figures;
pub use thalweg_egress::S3Access;
pub use thalweg_formats::{TimeUnit, parse_columns};
