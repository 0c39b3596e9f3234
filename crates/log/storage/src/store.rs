//! The record store: it keeps applied entries after they have left the write-ahead log.
//!
//! [`RocksStore`] is the one on disk, [`MemoryStore`] the one for simulation. The same tests run on both
//! (`store/suite.rs`).
//!
//! # Guarantees that an implementation must give
//! - A crash may lose what [`RecordStore::put`] staged, until the next [`RecordStore::commit`] has returned. Then all
//!   of it and all changes of that commit are durable.
//! - A commit is atomic: after a crash either all its changes exist or none.
//! - A value that differs from what was put is never returned, but reported as [`StoreError::Corrupt`].
//!
//! The format on disk is in `store/keys.rs` and `store/value.rs`.

mod keys;
mod memory;
mod rocks;
#[cfg(test)]
mod suite;
mod value;

use bytes::Bytes;
use thalweg_types::GroupId;
use thalweg_wal::WalPosition;

pub use memory::MemoryStore;
pub use rocks::{RocksOptions, RocksStore};

use crate::{LogEntry, StoreError};

/// A change of metadata, or entries to drop; see [`RecordStore::commit`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Replaces the metadata of a group.
    Meta {
        /// The group.
        group: GroupId,
        /// Its metadata. When the store opens, it reads from this which entries are live.
        meta: Bytes,
    },
    /// Drops a group's entries below an index. The same commit must save this trim point in the group's metadata.
    DropBelow {
        /// The group.
        group: GroupId,
        /// First index that stays.
        first: u64,
    },
    /// Drops all entries and the metadata of a group.
    DropGroup {
        /// The group.
        group: GroupId,
    },
    /// Replaces the metadata of the node.
    Node {
        /// Its metadata, which the store does not interpret.
        meta: Bytes,
    },
    /// Replaces what the store knows of a segment to which entries refer.
    Segment {
        /// The number of the segment.
        segment: u64,
        /// Its contents, which the store does not interpret; none if no entry refers to it any more.
        contents: Option<Bytes>,
    },
}

/// Where a segment of the write-ahead log contains an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Log index of the entry.
    pub index: u64,
    /// Its place.
    pub position: WalPosition,
}

/// What a search for references does at an entry that the store has itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AtEntry {
    /// It ends, so that it finds neighbouring references only.
    Stop,
    /// It goes on.
    GoOn,
}

/// The disk space that [`RecordStore::reclaim`] may use before it frees any.
#[derive(Clone, Copy)]
pub struct Room<'a> {
    /// Bytes that it can use while the log still accepts records.
    pub spare_bytes: u64,
    /// Bytes that it can use at most.
    pub bytes_max: u64,
    /// The log refuses records, so even a small gain is worth a rewrite.
    pub is_full: bool,
    /// Must be called before this many bytes are written. False if they are not free.
    pub claim: &'a dyn Fn(u64) -> bool,
}

impl Room<'_> {
    /// No limit.
    pub const PLENTY: Room<'static> =
        Room { spare_bytes: u64::MAX, bytes_max: u64::MAX, is_full: false, claim: &|_| true };
}

/// The result of [`RecordStore::reclaim`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reclaimed {
    /// Another call may achieve more.
    pub has_progressed: bool,
    /// Damaged entries, by group and index, that keep space from being freed until they are repaired.
    pub unreadable: Vec<(GroupId, u64)>,
}

/// Applied entries and metadata of all groups of a node. Only the mover writes to it.
pub trait RecordStore: Send + Sync + 'static {
    /// The metadata of all groups.
    fn metas(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError>;

    /// The metadata of the node, unless the store is new.
    fn node(&self) -> Result<Option<Bytes>, StoreError>;

    /// Stages entries of a group, in rising order. An entry with the same index is replaced.
    fn put(&self, group: GroupId, entries: &[LogEntry]) -> Result<(), StoreError>;

    /// Does the same with entries that stay in segments of the write-ahead log.
    fn refer(&self, group: GroupId, references: &[Reference]) -> Result<(), StoreError>;

    /// Writes the staged entries to the disk already, so that the next commit has less to write.
    fn write_out(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Does the same in the background.
    fn begin_write_out(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Applies the changes in order, and makes them and all staged entries durable.
    fn commit(&self, changes: &[Change]) -> Result<(), StoreError>;

    /// Reads contiguous entries from `from` up to `to` (exclusive) and about `max_bytes`, but at least one. None if
    /// there is no entry at `from`. Stops before a gap and before a reference.
    fn read(&self, group: GroupId, from: u64, to: u64, max_bytes: usize) -> Result<Vec<LogEntry>, StoreError>;

    /// Reads up to `max` references from `from` up to `to` (exclusive).
    fn references(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max: usize,
        at_entry: AtEntry,
    ) -> Result<Vec<Reference>, StoreError>;

    /// The contents of all segments to which entries refer, see [`Change::Segment`].
    fn segments(&self) -> Result<Vec<(u64, Bytes)>, StoreError>;

    /// Whether [`RecordStore::reclaim`] may have new work since its last call. Cheap.
    fn is_reclaim_due(&self) -> bool;

    /// Does a bounded part of the work that frees the space of dropped entries, keeps the files few, and replaces damaged
    /// ones. Other calls continue meanwhile.
    fn reclaim(&self, room: Room<'_>) -> Reclaimed;

    /// Makes a store that refused a write accept writes again, if that is possible now. Entries that were put since the
    /// last commit may be lost. After [`StoreError::Damaged`] it will never be possible.
    fn recover(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Damage in its own files that the store cannot repair, if any. It still works, but frees less disk space until
    /// it is rebuilt.
    fn damage(&self) -> Option<String> {
        None
    }

    /// Ends a running call of [`reclaim`](Self::reclaim) early. The store accepts no more writes; reads continue.
    fn stop(&self);

    /// Closes the files of a stopped store, so that they can be opened again. Reads may fail afterwards.
    fn close(&self) {}

    /// Bytes on disk.
    fn bytes_on_disk(&self) -> u64;
}
