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
//! Read in this order: [`thalweg_schedules`], [`worker`], [`computing`], [`window`], [`results`].

mod computing;
mod results;
pub(crate) mod untyped;
mod window;
mod worker;

use thalweg_client::{Client, Distribution, Reason};
pub use thalweg_schedules::{Missed, Owner, Progress, ScheduleError, Timing};
use thalweg_types::visible;

use crate::{Engine, SqlError, TableDefinition};
pub use computing::WindowProcesses;
pub(crate) use computing::serve_windows;
pub(crate) use window::WindowScope;
pub use worker::Worker;

const NAME_CHARS_MAX: usize = 64;

/// A query with its windows.
pub type Schedule = thalweg_schedules::Schedule<TableDefinition>;
/// A schedule with its progress.
pub type Stored = thalweg_schedules::Stored<TableDefinition>;
/// The schedules of a cluster.
pub type Schedules = thalweg_schedules::Schedules<TableDefinition>;

/// Checks the query against the cluster, and fills in `tables`.
pub async fn complete(mut schedule: Schedule, engine: &Engine, client: &Client) -> Result<Schedule, SqlError> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-.".contains(letter);
    if !(1..=NAME_CHARS_MAX).contains(&schedule.name.len()) || !schedule.name.chars().all(is_allowed) {
        let name = visible(&schedule.name);
        return Err(SqlError::Invalid(format!(
            "`{name}` is not a valid schedule name: use 1 to {NAME_CHARS_MAX} letters, digits, _, - and ."
        )));
    }
    schedule.timing.check().map_err(SqlError::invalid)?;
    if client.streams().describe(&schedule.into).await?.settings.distribution == Distribution::Auto {
        let why = format!(
            "`{}` assigns records to shards at random, so rows would lose their order: choose another output stream",
            schedule.into
        );
        return Err(SqlError::Invalid(why));
    }
    check_output_not_compacted(&schedule, client).await?;
    schedule.tables = window::tables(&schedule, engine, client).await?;
    if schedule.tables.is_empty() || schedule.tables.contains_key(&schedule.into) {
        return Err(SqlError::invalid("a scheduled query must read a stream, and write to another one"));
    }
    Ok(schedule)
}

/// All rows of a schedule have the same key, so compaction would keep only the last one.
async fn check_output_not_compacted(schedule: &Schedule, client: &Client) -> Result<(), SqlError> {
    let kafka = match client.streams().describe(&schedule.into).await {
        // The write reports a missing stream, and a window without rows does not need the stream.
        Err(error) if error.reason() == Some(Reason::StreamNotFound) => return Ok(()),
        described => described?.settings.kafka,
    };
    let checked = kafka.check_keeps_all(&schedule.into, "the rows of a scheduled query");
    checked.map_err(|refusal| SqlError::Invalid(refusal.to_string()))
}
