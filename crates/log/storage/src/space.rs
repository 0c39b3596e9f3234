//! Which writes are accepted when the disk or the log runs full.
//!
//! ```text
//!  free bytes   0              a quarter             three quarters          the reserve
//!               ├─ votes, trims ─┼─ entries that must ─┼─ records that other ──┼─ new records ─►
//!               │  and the like  │  go on, the mover   │  leaders accepted     │
//! ```
//! With less than the reserve free, new records are refused before anything is written. The other entries
//! go on: entries that are on their way already, without which nothing behind them is ever committed, and
//! entries that make room. A leader on another node may have room for a long time, so its records are
//! accepted only down to three quarters; with less, one of them might have to wait for room inside its
//! group. The last quarter is for votes, truncations and trims. Reads always go on. When there is space
//! again, the log accepts everything again by itself. Reclaiming may use nearly all of the reserve, for a moment.

pub(crate) mod reserve;

use std::sync::atomic::Ordering::Relaxed;

use thalweg_wal::Wal;

pub(crate) use self::reserve::Reserve;
use crate::shared::Shared;
use crate::{Health, StorageError};

/// Bytes that an append takes in the log besides twice its own: the rest of a page, twice.
const PADDING_BYTES: u64 = 8 * 1024;

/// Why the record store takes no writes while a reclaim pass keeps the mover from writing.
pub(crate) const PAUSED: &str = "it is reclaiming disk space, which is running low";

/// Sets the health by the free space of the disk and the log.
pub(crate) fn update_health(shared: &Shared) {
    let Ok(free_bytes) = shared.reserve.free_bytes() else { return };
    let need_bytes = shared.reserve.bytes();
    let is_log_full = || shared.counters.wal_bytes.load(Relaxed) > shared.log_bytes_for_records();
    let is_paused = shared.mover.is_paused.load(Relaxed);
    let paused = is_paused.then(|| PAUSED.to_owned());
    let outage = shared.store_outage.reason.borrow().clone().or(paused);
    let health = match outage {
        _ if free_bytes < need_bytes => Health::DiskFull { free_bytes, need_bytes },
        Some(reason) if is_log_full() => Health::LogFull { reason },
        _ => Health::Ok,
    };
    set_health(shared, health);
}

/// Refuses new records on a full disk or log. Updates the health first, so that the reserve does not depend on
/// how much is written between two updates.
pub(crate) fn require_room_for_records(shared: &Shared) -> Result<(), StorageError> {
    update_health(shared);
    match &*shared.health.borrow() {
        Health::DiskFull { free_bytes, need_bytes } => {
            Err(StorageError::Full { free_bytes: *free_bytes, need_bytes: *need_bytes })
        }
        Health::LogFull { .. } => {
            let wal_bytes = shared.counters.wal_bytes.load(Relaxed);
            Err(StorageError::LogFull { wal_bytes, limit_bytes: shared.log_bytes_for_records() })
        }
        Health::Ok | Health::Failed(_) => Ok(()),
    }
}

/// Refuses an append of `bytes`, whose largest entry has `largest`, unless disk, queue and log have room for it.
pub(crate) fn require_room_for_append(shared: &Shared, bytes: u64, largest: u64) -> Result<(), StorageError> {
    if let Some(failure) = shared.failure() {
        return Err(failure);
    }
    let waiting_bytes = shared.queue.bytes();
    let queued_bytes = waiting_bytes + bytes;
    require_room_for_entries(shared, queued_bytes)?;
    let wal_bytes = shared.counters.wal_bytes.load(Relaxed) + queued_bytes;
    let options = &shared.options;
    if largest > shared.entry_bytes_max {
        Err(StorageError::TooLarge { bytes: largest, limit_bytes: shared.entry_bytes_max })
    } else if waiting_bytes > 0 && queued_bytes > options.queue_bytes_max {
        Err(StorageError::Overloaded { queued_bytes, limit_bytes: options.queue_bytes_max })
    } else if wal_bytes > options.wal_bytes_max {
        Err(StorageError::LogFull { wal_bytes, limit_bytes: options.wal_bytes_max })
    } else {
        Ok(())
    }
}

/// Refuses entries of any kind on a full disk. `queued_bytes` are those in the writer's queue, with the new
/// ones. Bytes that fit into the log's files as they are need no disk space.
pub(crate) fn require_room_for_entries(shared: &Shared, queued_bytes: u64) -> Result<(), StorageError> {
    let log_bytes = 2 * queued_bytes + PADDING_BYTES;
    if log_bytes <= shared.counters.wal_room.load(Relaxed) {
        return Ok(());
    }
    require_free(shared, bytes_for_votes(&shared.reserve) + log_bytes.next_multiple_of(shared.options.segment_bytes))
}

/// Refuses records that another node's leader has accepted. Also refuses them when the log has so little room
/// that one of them might have to wait inside its group.
pub(crate) fn require_room_to_follow(shared: &Shared, reserve_quarters: u64) -> Result<(), StorageError> {
    let (wal_bytes, limit_bytes) = (shared.counters.wal_bytes.load(Relaxed), shared.options.wal_bytes_max / 16 * 15);
    let is_released = !shared.store_outage.is_active() && !shared.mover.is_paused.load(Relaxed);
    if !is_released && wal_bytes > limit_bytes {
        return Err(StorageError::LogFull { wal_bytes, limit_bytes });
    }
    require_free(shared, shared.reserve.bytes() / 4 * reserve_quarters)
}

/// Refuses a round of the mover on a disk so full that the record store cannot even save what it is to drop.
pub(crate) fn require_room_to_drop(shared: &Shared) -> Result<(), StorageError> {
    require_free(shared, bytes_to_drop(&shared.reserve))
}

/// Free bytes of the disk that the record store may take.
pub(crate) fn bytes_for_store(shared: &Shared) -> u64 {
    shared.reserve.free_bytes().unwrap_or(u64::MAX).saturating_sub(bytes_for_votes(&shared.reserve))
}

/// Claims the space for `bytes` of entries and a commit, and for a segment if the writer may create one meanwhile.
pub(crate) fn claim_for_store(shared: &Shared, bytes: u64) {
    let segment_bytes = shared.options.segment_bytes;
    let for_writer = if shared.counters.wal_room.load(Relaxed) < segment_bytes / 4 { segment_bytes } else { 0 };
    // Keys and indexes add to the size of small entries.
    shared.reserve.claim(bytes + bytes / 4 + bytes_to_drop(&shared.reserve) + for_writer);
}

/// Each start takes a new segment. If that has cut into the reserve, the unused end of the previous segment makes up for
/// it, so that restarts do not use the reserve up.
pub(crate) fn refund_start(shared: &Shared) {
    if shared.options.reserve_file.is_none() || require_free(shared, shared.reserve.bytes()).is_ok() {
        return;
    }
    let shrunk = shared.wal.lock().as_ref().map(Wal::shrink_previous_segment);
    if let Some(Err(error)) = shrunk {
        tracing::warn!(%error, "cannot free the unused end of a segment of the write-ahead log");
    }
    adjust_reserve(shared, 0);
}

/// Leaves `writer_bytes` outside the file, because the writer may have claimed them for a segment.
pub(crate) fn adjust_reserve(shared: &Shared, writer_bytes: u64) {
    // A simulated store is slow to measure, and is not on the disk.
    if shared.options.reserve_file.is_some() {
        let log_bytes = shared.counters.kept_bytes.load(Relaxed) + shared.counters.wal_bytes.load(Relaxed);
        shared.reserve.adjust(&shared.options, shared.store.bytes_on_disk() + log_bytes, writer_bytes);
    }
}

pub(crate) fn is_disk_full(shared: &Shared) -> bool {
    matches!(&*shared.health.borrow(), Health::DiskFull { .. })
}

/// The spare segments to keep if the disk is nearly full, so that spares are never the reason for refusing records. The
/// next segment must come from a spare or from the reserve file.
pub(crate) fn spares_max(shared: &Shared) -> Option<u64> {
    let segment_bytes = shared.options.segment_bytes;
    let spare_bytes = shared.reserve.free_bytes().ok()?.saturating_sub(shared.reserve.bytes());
    (spare_bytes < 2 * segment_bytes).then(|| u64::from(shared.reserve.held_bytes() < segment_bytes))
}

/// The part of the reserve for votes, truncations and trims.
fn bytes_for_votes(reserve: &Reserve) -> u64 {
    reserve.bytes() / 4
}

/// The part of the reserve for a commit that only drops entries.
pub(crate) fn bytes_to_drop(reserve: &Reserve) -> u64 {
    bytes_for_votes(reserve) / 16
}

fn require_free(shared: &Shared, need_bytes: u64) -> Result<(), StorageError> {
    let Ok(free_bytes) = shared.reserve.free_bytes() else { return Ok(()) };
    if free_bytes < need_bytes { Err(StorageError::Full { free_bytes, need_bytes }) } else { Ok(()) }
}

/// A write failed because the disk is full.
pub(crate) fn on_disk_full(shared: &Shared) -> StorageError {
    let free_bytes = shared.reserve.free_bytes().unwrap_or(0);
    let need_bytes = shared.reserve.bytes().max(free_bytes + 1);
    set_health(shared, Health::DiskFull { free_bytes, need_bytes });
    StorageError::Full { free_bytes, need_bytes }
}

fn set_health(shared: &Shared, now: Health) {
    shared.health.send_if_modified(|health| {
        let changes =
            !matches!(health, Health::Failed(_)) && std::mem::discriminant(health) != std::mem::discriminant(&now);
        if changes {
            tracing::info!(health = ?now, "the health of the log has changed");
            *health = now;
        }
        changes
    });
}
