//! Scheduled queries: the same query for each window of time, with its rows written to a stream.
//!
//! ```text
//!   worker ──► window is due ──► claim: note its ends ──► query ──► rows, in order ──► put, numbered ──► next window
//!                                └── one item of a lease table, changed only by conditional writes ────────┘
//! ```
//! A window needs no state, because the log can be read again. Its ends are log indexes, which are noted before the query
//! runs, and the next window begins at them.
//!
//! Holds: without `over` and `by`, each record is in exactly one window, whatever the clocks say. A worker that takes a window
//! over reads the same records, and writes only the rows that are missing.
//!
//! Read in this order: [`timing`], [`progress`], [`store`], [`worker`], [`computing`], [`window`], [`results`].

mod computing;
mod missed;
mod progress;
mod results;
mod store;
mod timing;
pub(crate) mod untyped;
mod window;
mod worker;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_client::{Client, Distribution, StreamName, UnixMillis};
use thalweg_types::visible;

use crate::{Engine, SqlError, TableDefinition};
pub use computing::WindowProcesses;
pub(crate) use computing::serve_windows;
pub use missed::Missed;
pub use progress::{Owner, Progress};
pub use store::{Schedules, Stored};
pub use timing::Timing;
pub(crate) use window::WindowScope;
pub use worker::Worker;

const NAME_CHARS_MAX: usize = 64;

/// A query with its windows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Its name, which is also the partition key of its rows.
    pub name: String,
    /// The text of the query.
    pub query: String,
    /// The stream for its rows.
    pub into: StreamName,
    /// Its windows.
    pub timing: Timing,
    /// The streams that it reads. Each window begins with the columns of its creation, so that each worker gets the same rows.
    pub tables: BTreeMap<StreamName, TableDefinition>,
    /// Tells it from an earlier schedule of its name.
    pub created: UnixMillis,
}

impl Schedule {
    /// Checks the query against the cluster, and fills in `tables`.
    pub async fn complete(mut self, engine: &Engine, client: &Client) -> Result<Schedule, SqlError> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-.".contains(letter);
        if !(1..=NAME_CHARS_MAX).contains(&self.name.len()) || !self.name.chars().all(is_allowed) {
            let name = visible(&self.name);
            return Err(SqlError::Invalid(format!(
                "`{name}` is no name: use 1 to {NAME_CHARS_MAX} letters, digits, _, - and ."
            )));
        }
        self.timing.check()?;
        if client.streams().describe(&self.into).await?.settings.distribution == Distribution::Auto {
            let why =
                format!("`{}` places records at random, so rows would lose their order: use another stream", self.into);
            return Err(SqlError::Invalid(why));
        }
        self.tables = window::tables(&self, engine, client).await?;
        if self.tables.is_empty() || self.tables.contains_key(&self.into) {
            return Err(SqlError::invalid("a scheduled query must read a stream, and write to another one"));
        }
        Ok(self)
    }
}
