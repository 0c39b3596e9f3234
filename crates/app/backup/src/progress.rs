//! What a running backup, check or restore has done so far, for people who wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counters of one call. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    bytes: AtomicU64,
    records: AtomicU64,
    shards: AtomicU64,
}

impl Progress {
    /// Bytes of record objects that were written or read.
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Relaxed)
    }

    /// Records in them.
    pub fn records(&self) -> u64 {
        self.0.records.load(Relaxed)
    }

    /// Shards that are complete.
    pub fn shards(&self) -> u64 {
        self.0.shards.load(Relaxed)
    }

    pub(crate) fn add(&self, records: u64, bytes: u64) {
        self.0.records.fetch_add(records, Relaxed);
        self.0.bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn add_shard(&self) {
        self.0.shards.fetch_add(1, Relaxed);
    }
}
