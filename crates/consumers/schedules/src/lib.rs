//! Scheduled queries as the cluster stores them.
//!
//! The crate `sql` computes them. Nodes, the console and `thalweg apply` use this crate, and need no query engine.
//!
//! Read in this order: [`timing`], [`progress`], [`missed`], [`short_form`], [`store`].

mod missed;
mod progress;
mod short_form;
mod store;
mod timing;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use thalweg_client::tables::TableError;
use thalweg_client::{StreamName, UnixMillis};
use thalweg_types::visible;

pub use missed::Missed;
pub use progress::{Begun, Counts, Cut, Cuts, LEASE_MS, Owner, Progress, ShardTimes};
pub use store::{Schedules, Stored};
pub use timing::Timing;

/// A query with its windows. `Table` says how a stream becomes a table; only the engine has a type for that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule<Table = Value> {
    /// Its name, which is also the partition key of its rows.
    pub name: String,
    /// The text of the query.
    pub query: String,
    /// The stream for its rows.
    pub into: StreamName,
    /// Its windows.
    pub timing: Timing,
    /// The streams that it reads. Each window begins with the columns of its creation, so that each worker gets the same rows.
    pub tables: BTreeMap<StreamName, Table>,
    /// Tells it from an earlier schedule of its name.
    pub created: UnixMillis,
}

/// Why a schedule cannot be read or stored.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    /// No schedule has this name.
    #[error("there is no schedule `{}`; `thalweg sql schedule ls` lists them", visible(.0))]
    NotFound(String),
    /// Another one has this name.
    #[error("schedule `{0}` already exists: delete it first, or use another name")]
    Exists(String),
    /// Rows of a window may be written already, and another query would have other rows.
    #[error(
        "schedule `{0}` is processing a window: try again when it has finished, or delete the schedule if the window \
         keeps failing"
    )]
    Busy(String),
    /// It cannot be resumed, because a stream that it reads or writes is missing or not open.
    #[error(
        "schedule `{name}` cannot run, because its stream `{stream}` does not exist or is not open: restore or \
         create the stream (on a standby, run `thalweg standby open`), and then resume the schedule"
    )]
    StreamMissing {
        /// The schedule.
        name: String,
        /// The stream.
        stream: StreamName,
    },
    /// Its item cannot be decoded.
    #[error("schedule `{}` is damaged or was written by a newer version; delete it or upgrade: {why}", visible(name))]
    Unreadable {
        /// The schedule.
        name: String,
        /// What the decoder says.
        why: String,
    },
    /// The call has failed.
    #[error(transparent)]
    Table(#[from] TableError),
}
