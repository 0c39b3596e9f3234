//! The errors of a node's log: one enum an operation.
//!
//! Holds: the variants of [`StorageError`] distinguish *nothing was written* from *perhaps written*.

use thalweg_types::GroupId;

/// Why an append, vote, truncation, trim or repair is not durable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    // Nothing was written: the log is as it was before the call.
    /// The disk has less free space than the reserve.
    #[error("disk is full: {free_bytes} bytes free, {need_bytes} are kept in reserve")]
    Full {
        /// Free bytes at the last check.
        free_bytes: u64,
        /// Bytes that must stay free.
        need_bytes: u64,
    },
    /// The write-ahead log is full. Entries that are not applied or not moved keep its segments.
    #[error("the write-ahead log is full: it holds {wal_bytes} bytes, and its limit is {limit_bytes}")]
    LogFull {
        /// Bytes in the write-ahead log.
        wal_bytes: u64,
        /// Its limit.
        limit_bytes: u64,
    },
    /// The writer's queue is full.
    #[error("the write queue is full: it holds {queued_bytes} bytes, and its limit is {limit_bytes}")]
    Overloaded {
        /// Bytes in the queue.
        queued_bytes: u64,
        /// Its limit.
        limit_bytes: u64,
    },
    /// An entry does not fit into a segment of the write-ahead log.
    #[error("entry size of {bytes} bytes exceeds the maximum of {limit_bytes} bytes")]
    TooLarge {
        /// Bytes of the entry.
        bytes: u64,
        /// The limit.
        limit_bytes: u64,
    },
    /// The entries do not continue the log. An append that follows a refused one gets this, too.
    #[error("append to {group} starts at index {found}, expected {expected}")]
    NotContiguous {
        /// The group.
        group: GroupId,
        /// The index that follows the last entry.
        expected: u64,
        /// The index of the first entry given.
        found: u64,
    },
    /// Applied entries are never truncated.
    #[error("truncating {group} after {index} would remove applied entries up to {applied}")]
    Applied {
        /// The group.
        group: GroupId,
        /// Last index to keep.
        index: u64,
        /// Last applied index.
        applied: u64,
    },
    /// The entry to repair is trimmed, does not exist, or has another term.
    #[error("nothing to repair at index {index} of {group}")]
    NotRepairable {
        /// The group.
        group: GroupId,
        /// The index of the entry.
        index: u64,
    },
    /// The record store refuses writes. The log goes on, and the mover tries the store again.
    #[error("the record store is rejecting writes: {reason}")]
    StoreRefuses {
        /// The store's error.
        reason: String,
    },
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    // Perhaps written: the content of the disk is unknown until the node restarts.
    /// A write or sync failed. The log accepts nothing until the node restarts.
    #[error("storage failed: {reason}")]
    Failed {
        /// The first failure.
        reason: String,
    },
}

/// Why entries could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The entry is trimmed.
    #[error("entries below {first} are trimmed")]
    Trimmed {
        /// The first index that can be read.
        first: u64,
    },
    /// The log ends before the index.
    #[error("no entry at this index")]
    Missing,
    /// The entry's bytes are not those that were written, or cannot be read. A peer has an intact copy.
    #[error("entry {index} of {group} is corrupt")]
    Corrupt {
        /// The group.
        group: GroupId,
        /// The entry.
        index: u64,
    },
    /// The record store failed.
    #[error("read failed: {0}")]
    Io(String),
}

/// Why a node's log did not open.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The write-ahead log did not open.
    #[error("write-ahead log: {0}")]
    Wal(String),
    /// The record store did not open, or failed.
    #[error("record store: {0}")]
    Store(#[from] StoreError),
    /// A group's metadata cannot be decoded.
    #[error("metadata of {group}: {reason}")]
    Meta {
        /// The group.
        group: GroupId,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The node's metadata cannot be decoded.
    #[error("metadata of the node: {0}")]
    NodeMeta(&'static str),
    /// A thread could not be started.
    #[error("starting the storage threads: {0}")]
    Threads(std::io::Error),
}

/// Why an operation of a record store failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The bytes of this entry are damaged.
    #[error("entry {index} of {group} is corrupt")]
    Corrupt {
        /// The group.
        group: GroupId,
        /// The entry.
        index: u64,
    },
    /// The store's own files are damaged, so that it cannot go on.
    #[error("{0}")]
    Damaged(String),
    /// Another error.
    #[error("{0}")]
    Failed(String),
}
