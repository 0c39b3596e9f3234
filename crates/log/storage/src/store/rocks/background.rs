//! Errors of RocksDB's background work.
//!
//! RocksDB accepts no writes after a failed compaction, although a compaction only frees disk space. So the listener
//! here hides the error from RocksDB and records it. Holds: a store whose compactions fail still accepts writes.
//! Compactions are then tried again with each reclaim pass, and not all the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use rocksdb::event_listener::{DBBackgroundErrorReason, EventListener, MutableStatus};
use rocksdb::{Error, ErrorKind};

/// State that stays when the database is closed and opened again.
#[derive(Debug, Default)]
pub(super) struct Background {
    /// The store accepts no more writes.
    stopped: AtomicBool,
    /// The database is about to be closed and opened again.
    reopening: AtomicBool,
    lacks_space: AtomicBool,
    compaction_failed: AtomicBool,
    damage: Mutex<Option<String>>,
}

impl Background {
    pub(super) fn stop(&self) {
        self.stopped.store(true, Relaxed);
    }

    pub(super) fn set_reopening(&self, reopening: bool) {
        self.reopening.store(reopening, Relaxed);
    }

    /// Whether a running reclaim pass should end early.
    pub(super) fn is_stopping(&self) -> bool {
        self.stopped.load(Relaxed) || self.reopening.load(Relaxed)
    }

    /// RocksDB refused a write.
    pub(super) fn on_refusal(&self, error: &Error) {
        self.lacks_space.store(error.as_ref().contains("No space left"), Relaxed);
        self.record_damage(error);
    }

    /// Whether the last refused write lacked disk space.
    pub(super) fn lacked_space(&self) -> bool {
        self.lacks_space.load(Relaxed)
    }

    /// Whether a compaction has failed since the last call.
    pub(super) fn take_failed_compaction(&self) -> bool {
        self.compaction_failed.swap(false, Relaxed)
    }

    /// The first damage that was found.
    pub(super) fn damage(&self) -> Option<String> {
        self.damage.lock().clone()
    }

    fn record_damage(&self, error: &Error) {
        if error.kind() == ErrorKind::Corruption {
            self.damage.lock().get_or_insert_with(|| error.to_string());
        }
    }
}

/// RocksDB calls it before it acts on an error.
pub(super) struct Listener(pub(super) Arc<Background>);

impl EventListener for Listener {
    fn on_background_error(&self, reason: DBBackgroundErrorReason, status: MutableStatus) {
        if reason != DBBackgroundErrorReason::KCompaction {
            return;
        }
        if let Err(error) = status.result() {
            tracing::warn!(
                %error,
                "a compaction failed; some disk space cannot be reclaimed until a compaction succeeds"
            );
            self.0.record_damage(error);
        }
        self.0.compaction_failed.store(true, Relaxed);
        status.reset();
    }
}
