//! The health of a node's log, and its figures for metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use thalweg_wal::Wal;

/// Which writes the log accepts. Watch it with [`crate::NodeLog::health`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// All writes.
    Ok,
    /// No new records until the disk has room. Votes, truncations, trims and reads go on, and so do other
    /// entries, see [`crate::GroupLog::admits`].
    DiskFull {
        /// Free bytes at the last check.
        free_bytes: u64,
        /// Bytes that must stay free.
        need_bytes: u64,
    },
    /// No new records until the record store takes writes again: it refuses them, or gives back disk space that runs
    /// short, and the log is full.
    LogFull {
        /// Why the record store takes no writes.
        reason: String,
    },
    /// No writes until the node restarts, because one failed.
    Failed(String),
}

/// Upper bounds of [`Stats::sync_micros`]: bucket `i` counts syncs below `2^i` microseconds.
pub const SYNC_BUCKETS: usize = 24;

/// Values for metrics. Counters start with the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Payload bytes written to the write-ahead log.
    pub appended_bytes: u64,
    /// Blocks (group commits) written to it.
    pub blocks: u64,
    /// Syncs of it.
    pub syncs: u64,
    /// Number of syncs by duration: bucket `i` counts those below `2^i` microseconds that no lower bucket counts.
    pub sync_micros: [u64; SYNC_BUCKETS],
    /// Payload bytes moved to the record store.
    pub moved_bytes: u64,
    /// Number of mover rounds that committed something.
    pub moves: u64,
    /// Bytes in the writer's queue now.
    pub queued_bytes: u64,
    /// Payload bytes of entries that are not in the record store yet.
    pub hot_tail_bytes: u64,
    /// Those of them that are applied and may be moved, now.
    pub movable_bytes: u64,
    /// Bytes of recent entries in memory, now.
    pub cache_bytes: u64,
    /// Bytes of write-ahead log on disk, now.
    pub wal_bytes: u64,
    /// Bytes of the record store on disk, now, with those of the segments to which it refers.
    pub store_bytes: u64,
    /// Bytes of segments that have left the write-ahead log, and to which the record store refers, now.
    pub kept_bytes: u64,
    /// Free bytes of the disk, now, including the reserve file; 0 if the file system does not report them.
    pub free_bytes: u64,
    /// The size of the disk; 0 if the file system does not report it.
    pub disk_bytes: u64,
    /// Free bytes below which new records are refused.
    pub reserve_bytes: u64,
    /// Number of corrupt entries found by reads or by the mover.
    pub corrupt_entries: u64,
    /// The size of a segment of the write-ahead log.
    pub segment_bytes: u64,
}

impl Stats {
    /// Free bytes above the reserve, which new records may use.
    pub fn room_bytes(&self) -> u64 {
        self.free_bytes.saturating_sub(self.reserve_bytes)
    }
}

/// The counters behind [`Stats`].
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) appended_bytes: AtomicU64,
    pub(crate) blocks: AtomicU64,
    pub(crate) syncs: AtomicU64,
    pub(crate) sync_micros: [AtomicU64; SYNC_BUCKETS],
    pub(crate) moved_bytes: AtomicU64,
    pub(crate) moves: AtomicU64,
    pub(crate) wal_bytes: AtomicU64,
    pub(crate) kept_bytes: AtomicU64,
    /// Reads of entries that are not in memory any more, from the write-ahead log or the record store.
    pub(crate) file_reads: AtomicU64,
    /// Bytes that fit into the write-ahead log's files as they are.
    pub(crate) wal_room: AtomicU64,
    pub(crate) corrupt_entries: AtomicU64,
    pub(crate) durable_lsn: AtomicU64,
}

impl Counters {
    /// Bytes of entries that were written to the log, and of those that were copied into the record store.
    pub(crate) fn appended_and_moved(&self) -> [u64; 2] {
        [&self.appended_bytes, &self.moved_bytes].map(|bytes| bytes.load(Relaxed))
    }

    pub(crate) fn measure(&self, wal: &Wal) {
        self.wal_bytes.store(wal.bytes_in_use(), Relaxed);
        self.wal_room.store(wal.room(), Relaxed);
        self.durable_lsn.store(wal.durable_lsn(), Relaxed);
    }

    pub(crate) fn synced(&self, took: Duration) {
        let micros = took.as_micros() as u64;
        let bucket = (u64::BITS - micros.leading_zeros()) as usize;
        self.sync_micros[bucket.min(SYNC_BUCKETS - 1)].fetch_add(1, Relaxed);
        self.syncs.fetch_add(1, Relaxed);
    }

    /// The counters as [`Stats`], with all gauges at zero.
    pub(crate) fn stats(&self) -> Stats {
        Stats {
            appended_bytes: self.appended_bytes.load(Relaxed),
            blocks: self.blocks.load(Relaxed),
            syncs: self.syncs.load(Relaxed),
            sync_micros: std::array::from_fn(|i| self.sync_micros[i].load(Relaxed)),
            moved_bytes: self.moved_bytes.load(Relaxed),
            moves: self.moves.load(Relaxed),
            wal_bytes: self.wal_bytes.load(Relaxed),
            kept_bytes: self.kept_bytes.load(Relaxed),
            corrupt_entries: self.corrupt_entries.load(Relaxed),
            ..Stats::default()
        }
    }
}
