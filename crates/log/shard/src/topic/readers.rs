//! What the readers of a shard's partitions share on one replica. None of it is replicated or stored.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_types::BatchOffsets;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use super::base::Summaries;
use super::cache::LogId;
use super::index::PartitionIndex;
use super::inherited::InheritedCommits;
use super::seek::Probes;
use super::waiters::Waiters;

/// It allocates nothing in a shard without partitions.
#[derive(Debug, Default)]
pub(crate) struct TopicReaders {
    pub(crate) index: Mutex<PartitionIndex>,
    pub(crate) probes: Probes,
    pub(crate) summaries: Summaries,
    pub(super) waiters: Waiters,
    pub(super) inherited: Mutex<InheritedCommits>,
    /// Assigned by the first reader.
    pub(super) log: Mutex<Option<LogId>>,
    /// The scans that are running, by the log index near which they begin.
    scans: Mutex<BTreeMap<u64, Weak<AsyncMutex<()>>>>,
}

impl TopicReaders {
    /// Indexes the batch that was just applied at `index`, and wakes its readers. It must be the first batch from `from` on.
    pub(crate) fn on_append(&self, from: u64, index: u64, offsets: BatchOffsets<'_>) {
        if offsets.runs().next().is_some() {
            self.index.lock().add(from, index, offsets);
            self.waiters.wake(offsets);
        }
    }

    /// Forgets what is known about the entries of the log. A snapshot may stand for other entries than those that this
    /// replica has applied, if its leader was elected without them after the loss of a disk.
    pub(crate) fn clear_caches(&self) {
        self.index.lock().clear();
        *self.log.lock() = None;
        self.clear_searches();
    }

    /// Forgets the results of the last searches.
    pub(crate) fn clear_searches(&self) {
        self.probes.clear();
        self.summaries.clear();
    }

    /// Waits until no other reader has locked a scan of the local log at this index. Consumers that start together need the
    /// same scans, so the caller should check whether the previous holder of the lock has cached the result.
    pub(super) async fn lock_scan(&self, from: u64) -> OwnedMutexGuard<()> {
        self.scan_lock(from).lock_owned().await
    }

    fn scan_lock(&self, from: u64) -> Arc<AsyncMutex<()>> {
        let mut scans = self.scans.lock();
        if let Some(running) = scans.get(&from).and_then(Weak::upgrade) {
            return running;
        }
        scans.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::new(AsyncMutex::new(()));
        scans.insert(from, Arc::downgrade(&lock));
        lock
    }
}
