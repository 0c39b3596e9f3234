//! What the programs `thalweg` and `thalweg-sql` share, so that all commands connect, print and fail alike.
//!
//! ```text
//!   program ─ parse ─► args, sql, names, human ─► a command ─► connection (context, credentials) ─► thalweg-client
//!                                                     │
//!                        output (tables, JSON lines) · progress (stderr) · exit (codes and next steps)
//! ```
//! Holds: this crate contains neither a node nor DataFusion, so a change in one program does not rebuild the other.

pub mod args;
pub mod command_line;
pub mod confirm;
pub mod connection;
pub mod context;
mod credentials;
pub mod dev_key;
pub mod exit;
pub mod health;
pub mod human;
pub mod logging;
pub mod member;
pub mod moment;
pub mod names;
pub mod output;
pub mod program;
pub mod progress;
pub mod s3;
pub mod signals;
pub mod sql;
pub mod text_file;
pub mod unread;
