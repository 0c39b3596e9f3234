//! Puts entries into the record store: large ones as references to the write-ahead log, the others as copies.
//!
//! Holds: copies are written in slices with pauses between them, so that the log's syncs do not wait for all of them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use super::{pace, room};
use crate::group::GroupMemory;
use crate::kept::contents::Contents;
use crate::shared::Shared;
use crate::store::Reference;
use crate::{Driver, Health, LogEntry, ReadError, StoreError, read, space};

/// Bytes put into the record store at once.
const CHUNK_BYTES: usize = 4 * 1024 * 1024;
/// A round without time for pauses lets the record store write this much at least, while it reads the next entries.
const BACKGROUND_BYTES_MIN: u64 = 16 * 1024 * 1024;
/// A smaller entry is copied, because its reference would take about as much.
const REFERRED_BYTES_MIN: u32 = 1024;
/// The most entries that are looked at under a group's lock.
const BATCH_ENTRIES_MAX: usize = 4096;
/// About what a reference takes in the record store.
const REFERENCE_BYTES: u64 = 64;

/// Movable bytes or the size of the log, whichever is nearer to the limit at which the writer waits for the mover, as a
/// share of that limit.
fn fullness(shared: &Shared) -> f64 {
    let movable = shared.gauges.movable_bytes.load(Relaxed) as f64 / shared.options.movable_bytes_max() as f64;
    movable.max(shared.counters.wal_bytes.load(Relaxed) as f64 / shared.log_bytes_for_records() as f64)
}

/// Bytes of a round, or of a call that unpacks a segment.
pub(super) struct RoundBytes {
    /// How much waited when the round began.
    fullness_before: f64,
    /// What to copy and how full the disk space for kept segments is, if a segment is unpacked. Otherwise everything
    /// movable is to be put.
    unpacking: Option<(u64, f64)>,
    /// How fast the record store wrote the last slice; 0 before the first. Each round measures it anew, because a round
    /// without time for slices does not learn that the disk is faster again.
    store_bytes_per_second: u64,
    /// May still be written without filling the disk.
    room: u64,
    /// Bytes of the entries put in this round.
    pub(super) put: u64,
    /// Written since the record store was last told to write.
    unwritten: u64,
    /// The part of them that the record store is writing in the background.
    writing: u64,
    /// After this many, the record store is told to write.
    slice: u64,
    /// What this round refers to, by segment.
    pub(super) referred: BTreeMap<u64, Contents>,
}

impl RoundBytes {
    pub(super) fn new(shared: &Shared) -> RoundBytes {
        Self::begin(shared, None)
    }

    /// For a call that copies `bytes` out of kept segments, which take this share of the disk space for them.
    pub(super) fn unpacking(shared: &Shared, bytes: u64, fullness: f64) -> RoundBytes {
        Self::begin(shared, Some((bytes, fullness)))
    }

    fn begin(shared: &Shared, unpacking: Option<(u64, f64)>) -> RoundBytes {
        let mut bytes = RoundBytes {
            fullness_before: 0.0,
            unpacking,
            store_bytes_per_second: 0,
            room: 0,
            put: 0,
            unwritten: 0,
            writing: 0,
            slice: 0,
            referred: BTreeMap::new(),
        };
        bytes.fullness_before = bytes.fullness(shared);
        bytes.begin_slice(shared);
        bytes
    }

    fn fullness(&self, shared: &Shared) -> f64 {
        fullness(shared).max(self.unpacking.map_or(0.0, |(_, kept)| kept))
    }

    fn begin_slice(&mut self, shared: &Shared) {
        self.slice = pace::slice_bytes(self.store_bytes_per_second, shared.store.bytes_on_disk());
        (self.room, self.unwritten) = (room(shared), 0);
        self.writing = 0;
    }

    fn progress(&self, shared: &Shared) -> pace::Progress {
        let appended_bytes = shared.counters.appended_bytes.load(Relaxed);
        let all = self.unpacking.map_or_else(|| shared.gauges.movable_bytes.load(Relaxed), |(bytes, _)| bytes);
        pace::Progress {
            left_bytes: all.saturating_sub(self.put),
            store_bytes_per_second: self.store_bytes_per_second,
            log_bytes_per_second: shared.mover.log_speed.lock().at(Instant::now(), appended_bytes),
            fullness_before: self.fullness_before,
            fullness: self.fullness(shared),
            waiting_bytes_max: shared.options.movable_bytes_max().min(shared.log_bytes_for_records()),
        }
    }

    /// Whether the disk has room for so many bytes. If not, no round is due for entries before it has.
    fn has_room(&self, shared: &Shared, bytes: u64) -> bool {
        if self.room < bytes {
            shared.mover.missing_disk_bytes.store(bytes, Relaxed);
            return false;
        }
        // A claim queries the file system, which is unnecessary far from the reserve.
        if self.room - bytes < 2 * shared.reserve.bytes() {
            space::claim_for_store(shared, self.unwritten + bytes);
        }
        true
    }

    /// Counts entries of `payload` bytes that take `written` bytes in the record store.
    fn count(&mut self, payload: u64, written: u64) {
        self.put += payload;
        self.unwritten += written;
        self.room = self.room.saturating_sub(written);
    }
}

/// Has the record store write what was put, if that is a slice, and then leaves the disk to the write-ahead log for a
/// while.
fn write_slice(shared: &Shared, bytes: &mut RoundBytes) -> Result<(), StoreError> {
    let buffered = bytes.unwritten - bytes.writing;
    if buffered < bytes.slice {
        return Ok(());
    }
    if shared.mover.is_hurried() || !pace::may_pause(bytes.progress(shared)) {
        if buffered >= BACKGROUND_BYTES_MIN {
            bytes.writing = bytes.unwritten;
            shared.store.begin_write_out()?;
        }
        return Ok(());
    }
    let began = Instant::now();
    shared.store.write_out()?;
    let took = began.elapsed();
    bytes.store_bytes_per_second = (buffered as f64 / took.as_secs_f64().max(1e-3)) as u64;
    // A full disk takes no records, so there is little to yield to.
    if shared.driver == Driver::Threads && *shared.health.borrow() == Health::Ok {
        shared.mover.pause(pace::pause(bytes.progress(shared), took));
    }
    // Meanwhile the log has taken some of the disk.
    bytes.begin_slice(shared);
    Ok(())
}

/// Copies entries into the record store. False if the disk has no room for them.
pub(super) fn copy(
    shared: &Shared,
    group: &GroupMemory,
    entries: &[LogEntry],
    bytes: &mut RoundBytes,
) -> Result<bool, StoreError> {
    let count = entries.iter().map(|entry| entry.byte_count() as u64).sum();
    if !bytes.has_room(shared, count) {
        return Ok(false);
    }
    shared.store.put(group.id, entries)?;
    bytes.count(count, count);
    shared.counters.moved_bytes.fetch_add(count, Relaxed);
    // The writer may be waiting for this.
    shared.mover.progress.notify_all();
    write_slice(shared, bytes)?;
    Ok(true)
}

/// Neighbouring entries that move in the same way.
enum MoveBatch {
    Refer { incarnation: u64, entries: Vec<(Reference, u64)> },
    Copy { to: u64 },
}

fn next_batch(shared: &Shared, group: &GroupMemory, from: u64, upto: u64) -> MoveBatch {
    if !shared.keeps_segments.load(Relaxed) {
        return MoveBatch::Copy { to: upto };
    }
    let state = group.lock();
    // An entry without a position is not written yet, and a copy from a peer is better than the bytes in the log.
    let reference = |index: u64| {
        let hot = state.log.hot(index).filter(|hot| hot.bytes >= REFERRED_BYTES_MIN && hot.peer_copy.is_none())?;
        Some((Reference { index, position: hot.position? }, u64::from(hot.bytes)))
    };
    let entries: Vec<_> = (from..upto).take(BATCH_ENTRIES_MAX).map_while(reference).collect();
    if entries.is_empty() {
        let near = upto.min(from + BATCH_ENTRIES_MAX as u64);
        return MoveBatch::Copy { to: (from + 1..near).find(|index| reference(*index).is_some()).unwrap_or(near) };
    }
    MoveBatch::Refer { incarnation: state.incarnation, entries }
}

/// Puts applied entries from `from` on into the record store. Returns one past the last that it has.
pub(super) fn put_entries(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    upto: u64,
    bytes: &mut RoundBytes,
) -> Result<u64, StoreError> {
    let (mut next, mut unreadable) = (from, None);
    while next < upto {
        let to = match next_batch(shared, group, next, upto) {
            MoveBatch::Refer { incarnation, entries } => {
                if !bytes.has_room(shared, entries.len() as u64 * REFERENCE_BYTES) {
                    break;
                }
                let references: Vec<Reference> = entries.iter().map(|(reference, _)| *reference).collect();
                shared.store.refer(group.id, &references)?;
                for (Reference { index, position }, payload) in entries {
                    let contents = bytes.referred.entry(position.segment).or_default();
                    contents.add(group.id, incarnation, index);
                    bytes.count(payload, REFERENCE_BYTES);
                    next = index + 1;
                }
                continue;
            }
            MoveBatch::Copy { to } => to,
        };
        match read::read(shared, group, next, to, CHUNK_BYTES) {
            Ok(entries) if entries.is_empty() => break,
            Ok(entries) => {
                debug_assert!(
                    entries.iter().map(|entry| entry.index).eq((next..upto).take(entries.len())),
                    "entries move without a gap"
                );
                if !copy(shared, group, &entries, bytes)? {
                    break;
                }
                next += entries.len() as u64;
            }
            Err(ReadError::Trimmed { first }) => next = first,
            Err(error) => {
                // The entry stays in the write-ahead log, with its segment, until it is repaired.
                tracing::warn!(group = %group.id, index = next, %error, "cannot move an entry to the record store");
                unreadable = Some(next);
                break;
            }
        }
    }
    group.set_unreadable(unreadable);
    Ok(next)
}
