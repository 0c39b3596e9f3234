//! Sealed secrets: encrypted with a key that is not part of the data.
//!
//! ```text
//!   sealing_key_file ──► key_file ──► key ──► bytes, for the log
//!                                      └────► text, for files ──► operator
//! ```
//! A node seals, and the command line opens the operator's secret. This crate is apart from the node, so that a program
//! without a node can do that.
//!
//! Holds: what was sealed for one place opens for no other.

mod key;
mod key_file;
mod operator;
mod text;

pub use key::{SealingKey, Unopened};
pub use key_file::{KeyFileError, Opened, SealingKeys};
pub use operator::{OPERATOR_FILE, open_secret};
pub use text::{is_sealed, open, seal};
