//! Appends records to a table of Apache Iceberg, format version 2, through a REST catalog.
//!
//! ```text
//!   batch ──► load the table ──► data files ──► error output ──► manifest, list ──► commit ──► delete expired metadata
//!             create, evolve     `part`                          `snapshot`         `commit`   `expiry`
//! ```
//! [`table`] takes these steps. [`progress`] keeps the positions in a property of the table, and [`rollback`] checks
//! that they still describe its rows. [`properties`] and [`warnings`] cover the settings of the table's owner.
//!
//! Holds: a commit that moves positions adds a snapshot, and requires the snapshot at which it has read them. So of two
//! commits with the same records a catalog takes one, if its commits are atomic. Each file has a new name, and is deleted only
//! if no snapshot can name it.

mod address;
mod advice;
mod catalog;
mod commit;
mod creation;
mod expiry;
mod layout;
mod manifest;
mod metadata;
mod part;
mod partition;
mod progress;
mod properties;
mod rollback;
mod schema;
mod snapshot;
mod store;
mod table;
mod upload;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use thalweg_egress::Outgoing;
use thalweg_sink::{Files, Login, Settings, Sink, SinkError};

pub use address::Address;

/// The time limit for one commit, and for storing one group of files.
const STEP_TIMEOUT: Duration = Duration::from_secs(900);

type Result<T> = std::result::Result<T, SinkError>;

/// Checks the settings, the host and the login. It makes no connection yet.
pub fn open(
    address: Address,
    login: Option<Login>,
    settings: Settings,
    outgoing: &Outgoing,
    files: Arc<dyn Files>,
) -> Result<Arc<dyn Sink>> {
    creation::check_settings(&settings)?;
    let catalog = catalog::Catalog::new(address, login, &settings.rows.warehouse, outgoing)?;
    Ok(Arc::new(table::Table::new(catalog, store::Store::new(files), settings)))
}

async fn in_time<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(STEP_TIMEOUT, step).await.map_err(|_| {
        failed(format!("writing to the table timed out after {STEP_TIMEOUT:?}: check its storage, or lower `--size`"))
    })?
}

/// The reason may have names from a catalog or from records.
fn failed(reason: impl ToString) -> SinkError {
    SinkError::Failed(thalweg_types::visible(&reason.to_string()).to_string())
}
