//! Delivers records into a table of PostgreSQL.
//!
//! ```text
//!   BEGIN ─► table: lock, describe ─► positions: lock, read ─► rows ─► load ─► error output ─► positions: move ─► COMMIT
//! ```
//! [`sink`] opens a [`transaction`], which takes these steps in a [`session`]. [`load`] finds the records that the server
//! refuses, [`order`] groups rows as far as the table's [`properties`] allow, and [`mod@write`] sends each [`statement`].
//! [`waits`] handles foreign keys, [`retry`] the error output, and [`advice`] explains how to fix a table.
//!
//! Holds: no setting, lock or prepared statement outlives its transaction, so a pooler may be in between. Values of
//! records are only sent as parameters.

mod address;
mod advice;
mod error;
mod key_log;
mod layout;
mod load;
mod order;
mod positions;
mod properties;
mod retry;
mod rows;
mod session;
mod sink;
mod statement;
mod table;
mod transaction;
mod value;
mod waits;
mod write;

pub use address::{Address, server_url};
pub use sink::open;
