//! Encryption of records at rest. The leader of a shard encrypts each batch, and a node decrypts it for each reader.
//!
//! ```text
//!   encryption_key_file ──► key_file ──┐
//!                                      ├──► Keyring ──► Key ──► batch ◄─► envelope
//!   AWS KMS ──────────────► KeyService ┘       └──► recent failures, for the node's health
//! ```
//! [`thalweg_types::Envelope`] defines the stored format, so that code without keys can handle encrypted batches.
//!
//! Holds: no function, error or `Debug` output of this crate reveals a key.

mod error;
mod failures;
mod key;
mod key_file;
mod keyring;

pub use error::{FailureKind, KeyError};
pub use key::Key;
pub use key_file::{KeyFileError, parse_keys, read_key_file};
pub use keyring::{Fingerprints, KeyService, Keyring, Usage};
