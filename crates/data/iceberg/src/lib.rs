//! Appends records to a table of Apache Iceberg, format version 2, through a REST catalog.
//!
//! ```text
//!   batch ──► load the table ──► data files ──► error output ──► manifest, list ──► commit ──► delete expired metadata
//!             create, evolve     `layout`                        `snapshot`         `commit`   `expiry`
//! ```
//! [`table`] takes these steps. [`progress`] keeps the positions in a property of the table.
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
mod partition;
mod progress;
mod schema;
mod snapshot;
mod store;
mod table;

use std::sync::Arc;

use thalweg_egress::Outgoing;
use thalweg_sink::{Files, Login, Settings, Sink, SinkError};

pub use address::Address;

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

/// The reason may have names from a catalog or from records.
fn failed(reason: impl ToString) -> SinkError {
    SinkError::Failed(thalweg_types::visible(&reason.to_string()).to_string())
}
