//! A node's log: one write-ahead log and one record store for all its groups.
//!
//! Appends go to the write-ahead log. In the background, applied entries move to the record store. A read gets an
//! entry from memory, from the write-ahead log or from the record store. ARCHITECTURE.md, "Positions", names and draws
//! the positions of a log.
//!
//! ```text
//!  GroupLog calls ──► memory ──► queue ──► writer ──► write-ahead log ──► done
//!                        │                                  │
//!                        └───── mover: applied entries ◄────┘──► record store
//! ```
//! Holds:
//! - `done` of an append runs only after a sync that covers it.
//! - An acknowledged entry is read back byte for byte, or the reader gets [`ReadError::Corrupt`], or the groups are
//!   fenced.
//! - No uncommitted entry enters the record store.
//!
//! This crate stores terms and votes without interpreting them.
//!
//! Read in this order: [`GroupLog`] (the calls), `group.rs` and `group/log_index.rs` (state and positions), `writer.rs`
//! (durability), `read.rs`, `mover.rs` (into the record store), [`store`], `recovery.rs`.

mod entry;
mod errors;
mod fence;
mod group;
mod group_log;
mod health;
mod kept;
mod mover;
mod node_log;
mod options;
mod read;
mod recovery;
mod sealing;
mod shared;
mod space;
pub mod store;
mod threads;
mod withdrawn;
mod writer;

pub use entry::{Done, HEAD_BYTES_MAX, LogEntry};
pub use errors::{OpenError, ReadError, StorageError, StoreError};
pub use fence::Fence;
pub use group::CheckpointSource;
pub use group_log::{GroupLog, GroupState};
pub use health::{Health, SYNC_BUCKETS, Stats};
pub use node_log::{NodeLog, WrittenShare};
pub use options::{Driver, Options};
pub use read::meter::ReadPace;
pub use recovery::OpenReport;
pub use sealing::Sealing;
pub use space::reserve::claim_space_to_start;
pub use store::{MemoryStore, RecordStore, RocksOptions, RocksStore};
pub use thalweg_sealing::{SealingKey, Unopened};
pub use withdrawn::WITHDRAWN_FILE_BYTES_MAX;
pub use writer::pace::WritePace;
