//! The write-ahead log of a node. It contains the hot tail of every Raft log, in one sequence of segments.
//!
//! All calls block; nothing here is async. A [`Wal`] has one owner, which appends blocks (group commits)
//! and syncs them. Any number of [`WalReader`]s read appended records from other threads.
//!
//! ```text
//!            released         in use                      to come
//!      ┌──────────────┐┌───────────┬───────────┐┌ ─ ─ ─ ─ ─ ─ ─ ┐
//!      │ spare files  ││ segment 7 │ segment 8 │  spare → segment 9
//!      └──────────────┘└───────────┴──▲──────▲─┘└ ─ ─ ─ ─ ─ ─ ─ ┘
//!                              durable LSN   last LSN       fence: a file of its own that
//!                                                           remembers first segment and durable LSN
//! ```
//! Positions: `fence durable ≤ durable ≤ last appended`. Only durable records may be acknowledged.
//!
//! Holds:
//! - After any crash, a record whose sync succeeded is read back byte for byte, or recovery reports
//!   [`Integrity::Damaged`]. Other records are read back only if they belong to an unacknowledged tail that
//!   reached the disk completely.
//! - After a failed write or sync the log accepts nothing until it is opened again. The exception is a
//!   lack of disk space, file descriptors or memory: the owner may then try again.
//!
//! Read the modules in this order: [`disk`] (the interface to the file system), `format` (bytes), `segments`
//! (files), `wal` (writing), `reader`, `fence_file`, `recovery` (what is accepted at a start, and why).

pub mod disk;
mod fence_file;
mod format;
mod options;
mod reader;
mod record;
mod recovery;
mod segments;
mod wal;
mod zero_ahead;

pub use disk::{Disk, DiskFile, OpenMode, RealDisk, SimDisk, is_exhausted};
pub use options::{Options, PageCache};
pub use reader::{ReadError, WalReader};
pub use record::{RecordKind, WalPosition, WalRecord};
pub use recovery::{Integrity, OpenError, RecoveryReport};
pub use wal::{AppendError, FenceError, ReleaseError, SyncError, Wal};
