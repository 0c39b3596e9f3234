//! Errors of RocksDB's background work, and damage in its files.
//!
//! RocksDB accepts no writes after a failed compaction, although a compaction only frees disk space. So the listener
//! here hides the error from RocksDB and records it. Holds: a store whose compactions fail still accepts writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use rocksdb::event_listener::{DBBackgroundErrorReason, EventListener, MutableStatus};
use rocksdb::{Error, ErrorKind};

/// A damaged table counts as damage of the store if its [salvage](super::salvage) makes no progress for this long.
const SALVAGE_STALL_MAX: Duration = Duration::from_secs(300);

/// State that stays when the database is closed and opened again.
#[derive(Debug, Default)]
pub(super) struct Background {
    /// The store accepts no more writes.
    stopped: AtomicBool,
    /// The database is about to be closed and opened again.
    reopening: AtomicBool,
    lacks_space: AtomicBool,
    /// A compaction is running whose caller handles its error.
    has_own_compaction: AtomicBool,
    /// Something has changed since the last cycle of reclaiming began.
    pub(super) is_reclaim_due: AtomicBool,
    /// The first damage that the store cannot repair.
    damage: Mutex<Option<String>>,
    damaged_tables: Mutex<BTreeMap<u64, DamagedTable>>,
}

#[derive(Debug)]
pub(super) struct DamagedTable {
    reason: String,
    /// Since when the salvage has been waiting at the same entry.
    stalled_since: Option<Instant>,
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
        if error.kind() == ErrorKind::Corruption {
            self.record_damage(error.as_ref());
        }
    }

    /// Whether the last refused write lacked disk space.
    pub(super) fn lacked_space(&self) -> bool {
        self.lacks_space.load(Relaxed)
    }

    pub(super) fn with_own_compaction<T>(&self, compact: impl FnOnce() -> T) -> T {
        self.has_own_compaction.store(true, Relaxed);
        let result = compact();
        self.has_own_compaction.store(false, Relaxed);
        result
    }

    /// Damage that does not heal.
    pub(super) fn damage(&self, now: Instant) -> Option<String> {
        let tables = self.damaged_tables();
        let stalled =
            tables.values().find(|table| table.stalled_since.is_some_and(|since| now >= since + SALVAGE_STALL_MAX));
        self.damage.lock().clone().or_else(|| stalled.map(|table| table.reason.clone()))
    }

    pub(super) fn record_damage(&self, reason: &str) {
        self.damage.lock().get_or_insert_with(|| reason.to_owned());
    }

    /// The damaged tables of entries, by number.
    pub(super) fn damaged_tables(&self) -> MutexGuard<'_, BTreeMap<u64, DamagedTable>> {
        self.damaged_tables.lock()
    }

    /// Notes the table that an error reports as damaged. False if it reports something else.
    pub(super) fn note_damaged_table(&self, error: &Error) -> bool {
        let path = error.as_ref().rsplit_once(".sst").filter(|_| error.kind() == ErrorKind::Corruption);
        let Some(number) = path.and_then(|(path, _)| path.rsplit('/').next()?.parse().ok()) else { return false };
        self.damaged_tables().entry(number).or_insert_with(|| {
            tracing::warn!(%error, "a table of the record store is damaged, and will be replaced");
            self.is_reclaim_due.store(true, Relaxed);
            DamagedTable { reason: error.to_string(), stalled_since: None }
        });
        true
    }

    pub(super) fn set_salvage_stalled(&self, number: u64, is_stalled: bool) {
        let mut tables = self.damaged_tables();
        if let Some(table) = tables.get_mut(&number) {
            table.stalled_since = is_stalled.then(|| table.stalled_since.unwrap_or_else(Instant::now));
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
        // RocksDB repeats a failed compaction of the metadata, so an error that is skipped here is seen later.
        if let Err(error) = status.result()
            && !self.0.has_own_compaction.load(Relaxed)
        {
            tracing::warn!(%error, "a compaction of the record store's metadata failed");
            if error.kind() == ErrorKind::Corruption {
                self.0.record_damage(error.as_ref());
            }
        }
        status.reset();
    }
}
