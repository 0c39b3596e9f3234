//! Delivers records into a table of PostgreSQL.
//!
//! ```text
//!   BEGIN ─► table: lock, describe ─► positions: lock, read ─► rows ─► load ─► error output ─► positions: move ─► COMMIT
//! ```
//! [`sink`] takes these steps in a [`session`]. [`value`] and [`statement`] say what the server gets, and [`advice`] how
//! to mend a table.
//!
//! Holds: no setting, lock or prepared statement outlives its transaction, so a pooler may be in between. Values of
//! records are only sent as parameters.

mod address;
mod advice;
mod error;
mod layout;
mod load;
mod positions;
mod rows;
mod session;
mod sink;
mod statement;
mod table;
mod value;

pub use address::{Address, server_url};
pub use sink::open;
