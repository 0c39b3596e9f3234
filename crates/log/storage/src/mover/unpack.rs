//! Copies the entries of [kept segments](crate::kept) into the record store, and gives up the files.
//!
//! There they lie in the order of their logs, and take no more space than they need. Entries that are dropped before are
//! never copied. What is unpacked depends on the [`Load`] of the log, whose syncs wait for the copies:
//!
//! | load | the oldest segment is unpacked |
//! |---|---|
//! | idle | always |
//! | light | unless it [stays](crate::kept::staying), and so counts as part of the record store |
//! | heavy | the same, but only when the kept segments take half of the disk space that they may |
//!
//! [Sparse](crate::kept::sparse) segments come first, at any load. On a full disk, no others are unpacked.
//!
//! Holds: a segment's file is given up only after a commit that leaves no reference to it.

use std::cell::LazyCell;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use thalweg_types::GroupId;
use thalweg_wal::{Wal, WalReader};

use super::copy::{RoundBytes, copy};
use super::{commit, pace, room};
use crate::entry::ReadBudget;
use crate::group::GroupMemory;
use crate::kept::contents::Part;
use crate::kept::sparse::Limits;
use crate::kept::staying::Usage;
use crate::mover::state::Backlog;
use crate::shared::Shared;
use crate::store::{AtEntry, Reference};
use crate::{Driver, LogEntry, ReadError, StoreError, read, space};

/// The most segments that are kept, besides those that stay.
const SEGMENTS_MAX: u64 = 512;
/// Kept segments may take this share of the disk space that is free without them.
const SHARE_OF_DISK: u64 = 2;
/// While kept segments take all that they may, the writer is ahead of the mover by this part of a segment at most.
const SLACK: u64 = 16;
/// Payload bytes that one call copies at most. Between the calls, the mover does what is more urgent.
const CALL_BYTES: u64 = 256 * 1024 * 1024;
/// A call ends with a small file, so it continues with further segments until it has filled this many others ...
const FILES_PER_CALL: u64 = 4;
/// ... or has read this many segments.
const SEGMENTS_PER_CALL: usize = 16;
/// Payload bytes put into the record store at once.
const CHUNK_BYTES: usize = 1024 * 1024;
const REFERENCES_MAX: usize = 1024;
/// Segments that one call measures.
const MEASURED_MAX: usize = 16;
/// The log is idle if it grows more slowly.
const IDLE_BYTES_PER_SECOND: f64 = 16.0 * 1024.0;
/// Its load is light if it grows more slowly.
const LIGHT_BYTES_PER_SECOND: f64 = 1024.0 * 1024.0;

/// How fast the log grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    Idle,
    Light,
    Heavy,
}

impl Load {
    fn of(shared: &Shared) -> Load {
        let appended = shared.counters.appended_bytes.load(Relaxed);
        match shared.driver {
            Driver::Threads => Load::at(shared.mover.log_speed.lock().at(Instant::now(), appended)),
            Driver::Manual if shared.mover.appended_before.swap(appended, Relaxed) == appended => Load::Idle,
            Driver::Manual => Load::Heavy,
        }
    }

    fn at(bytes_per_second: f64) -> Load {
        match bytes_per_second {
            speed if speed < IDLE_BYTES_PER_SECOND => Load::Idle,
            speed if speed < LIGHT_BYTES_PER_SECOND => Load::Light,
            _ => Load::Heavy,
        }
    }
}

/// The state of the kept segments when the mover has nothing more urgent to do.
#[derive(Clone, Copy, Debug)]
struct Pressure {
    kept_bytes: u64,
    limit_bytes: u64,
    load: Load,
}

impl Pressure {
    fn of(shared: &Shared, backlog: &Backlog, load: Load, free_bytes: u64) -> Pressure {
        let kept_bytes = bytes_to_unpack(shared, backlog, load);
        let limit_bytes = limit_bytes(shared.options.segment_bytes, free_bytes, kept_bytes);
        Pressure { kept_bytes, limit_bytes: limit_bytes.min(shared.options.kept_bytes_max), load }
    }

    fn fullness(self) -> f64 {
        self.kept_bytes as f64 / self.limit_bytes.max(1) as f64
    }

    /// Without pressure, segments wait until they can fill a call of `batch_bytes`.
    fn is_due(self, batch_bytes: u64) -> bool {
        self.kept_bytes > self.limit_bytes / 2 || (self.load != Load::Heavy && self.kept_bytes > batch_bytes)
    }
}

/// The size of the kept segments; without those that stay, unless the log is idle.
fn bytes_to_unpack(shared: &Shared, backlog: &Backlog, load: Load) -> u64 {
    let staying = if load == Load::Idle { 0 } else { backlog.kept.staying_count() };
    shared.counters.kept_bytes.load(Relaxed).saturating_sub(staying * shared.options.segment_bytes)
}

/// Disk space that kept segments may take, of which they take `kept_bytes`.
fn limit_bytes(segment_bytes: u64, free_bytes: u64, kept_bytes: u64) -> u64 {
    (SEGMENTS_MAX * segment_bytes).min(free_bytes.saturating_add(kept_bytes) / SHARE_OF_DISK)
}

/// Gives up the segments that have left the log and of which nothing is needed. Counts the others.
pub(super) fn give_up_emptied(shared: &Shared, backlog: &mut Backlog) {
    let Some(oldest) = shared.wal.lock().as_ref().map(Wal::oldest_segment) else { return };
    let emptied = backlog.kept.emptied_before(oldest);
    if !emptied.is_empty() && !note_commit(shared, backlog.node.commit) {
        return;
    }
    // A file that is kept for reuse takes as much space as before.
    let reuse = !space::is_disk_full(shared);
    for segment in emptied {
        // The writer may go on between two files.
        let given_up = shared.wal.lock().as_mut().map(|wal| wal.give_up_kept(segment, reuse));
        match given_up {
            Some(Ok(())) => backlog.kept.forget(segment),
            // It left the log without being kept.
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => backlog.kept.forget(segment),
            Some(Err(error)) => tracing::warn!(segment, %error, "cannot reuse a segment of the write-ahead log"),
            None => return,
        }
    }
    shared.counters.kept_bytes.store(backlog.kept.count_before(oldest) * shared.options.segment_bytes, Relaxed);
}

/// Notes in the log which commit it relies on, so that the next start notices if an older copy of the record store, which
/// still refers to the segments, has taken its place. False if that failed.
fn note_commit(shared: &Shared, commit: u64) -> bool {
    shared.wal.lock().as_mut().is_some_and(|wal| {
        wal.remember_for_owner(commit);
        wal.write_fence().is_ok()
    })
}

/// Copies a part of the oldest kept segment, if it is time for that. False if there was nothing to do.
pub(super) fn run_if_due(shared: &Shared, backlog: &mut Backlog) -> Result<bool, StoreError> {
    let load = match Load::of(shared) {
        // On a nearly full disk, a copy that frees nothing would make the log refuse records for a moment.
        Load::Idle if space::spares_max(shared).is_some() => Load::Light,
        load => load,
    };
    // What damage has cut off stays as long as possible while a group lacks entries.
    run(shared, backlog, if backlog.any_fenced { Load::Heavy } else { load })
}

/// Does the same only if kept segments take much space.
pub(super) fn run_if_pressing(shared: &Shared, backlog: &mut Backlog) -> Result<bool, StoreError> {
    run(shared, backlog, Load::Heavy)
}

/// What a call has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    None,
    /// It has measured as many segments as one call may.
    Measured,
    /// It has copied entries.
    Copied {
        /// Whether kept segments still take more space than they may.
        is_full: bool,
    },
}

fn run(shared: &Shared, backlog: &mut Backlog, load: Load) -> Result<bool, StoreError> {
    let work = unpack_oldest(shared, backlog, load);
    let is_full = matches!(work, Ok(Work::Copied { is_full: true }));
    let [appended, copied] = shared.counters.appended_and_moved();
    shared.mover.kept_brake.lock().set(is_full, appended, copied, shared.options.segment_bytes / SLACK);
    work.map(|work| work != Work::None)
}

/// While a segment is due, lets the oldest one stay if it may, and otherwise copies entries of it.
fn unpack_oldest(shared: &Shared, backlog: &mut Backlog, load: Load) -> Result<Work, StoreError> {
    let is_full = space::is_disk_full(shared);
    if !is_full && bytes_to_unpack(shared, backlog, load) == 0 {
        return Ok(Work::None);
    }
    let in_log = shared.wal.lock().as_ref().map_or(0, Wal::oldest_segment);
    let free_bytes = space::bytes_for_store(shared);
    let is_measured = measure_changed(shared, backlog, in_log);
    // The store is measured only when that can change the decision.
    let batch_bytes =
        LazyCell::new(|| CALL_BYTES.min(FILES_PER_CALL * pace::file_bytes_min(shared.store.bytes_on_disk())));
    let limits = match is_full {
        true => Limits::on_full_disk(shared.options.segment_bytes, room(shared)),
        false => Limits::usual(shared.options.segment_bytes, shared.counters.kept_bytes.load(Relaxed)),
    };
    let mut measured = 0;
    while measured < MEASURED_MAX {
        let pressure = Pressure::of(shared, backlog, load, free_bytes);
        let is_due = !is_full && pressure.is_due(0) && pressure.is_due(*batch_bytes);
        let oldest = || backlog.kept.oldest_to_unpack(0..in_log, load == Load::Idle).filter(|_| is_due);
        let Some(segment) = backlog.kept.emptiest_to_unpack(limits).or_else(oldest) else {
            return Ok(if is_measured { Work::None } else { Work::Measured });
        };
        if !is_full && load != Load::Idle && let_stay(shared, backlog, segment) {
            measured += 1;
            continue;
        }
        if room(shared) < backlog.unpacking_needs {
            return Ok(Work::None);
        }
        let expected_bytes = shared.options.segment_bytes.clamp(*batch_bytes, CALL_BYTES);
        let mut bytes = RoundBytes::unpacking(shared, expected_bytes, pressure.fullness());
        let call =
            Call { segments: segment..in_log, batch_bytes: if is_full { 0 } else { *batch_bytes }, load, is_due };
        let (has_copied, obstacle) = unpack(shared, backlog, &call, &mut bytes)?;
        // The copies of a failed attempt still take disk space. What is left then is for votes.
        let lacks_room = !has_copied && obstacle == Some(Obstacle::DiskIsFull);
        backlog.unpacking_needs = if lacks_room { shared.options.segment_bytes } else { 0 };
        match obstacle {
            _ if has_copied => {
                return Ok(Work::Copied { is_full: bytes_to_unpack(shared, backlog, load) > pressure.limit_bytes });
            }
            Some(Obstacle::Damage) => backlog.kept.block(segment),
            _ => return Ok(Work::None),
        }
    }
    Ok(Work::Measured)
}

/// Finds the sparse ones among the segments that have changed. False if some are left for the next call.
fn measure_changed(shared: &Shared, backlog: &mut Backlog, in_log: u64) -> bool {
    let segment_bytes = shared.options.segment_bytes;
    for _ in 0..MEASURED_MAX {
        let Some(segment) = backlog.kept.sparse.unmeasured_before(in_log) else { return true };
        let live_bytes = usage(shared, backlog, segment).map_or(segment_bytes, |usage| usage.bytes);
        backlog.kept.sparse.on_measured(segment, live_bytes, segment_bytes);
    }
    false
}

/// Measures a segment. True if it stays.
fn let_stay(shared: &Shared, backlog: &mut Backlog, segment: u64) -> bool {
    // Unpacking reports references that cannot be read.
    let usage = usage(shared, backlog, segment).unwrap_or_default();
    let segments_max = (shared.options.kept_bytes_max / shared.options.segment_bytes).saturating_sub(SEGMENTS_MAX);
    backlog.kept.let_stay(segment, usage, shared.options.segment_bytes, segments_max as usize)
}

/// Counts the references of the record store to a segment.
fn usage(shared: &Shared, backlog: &Backlog, segment: u64) -> Result<Usage, StoreError> {
    let mut usage = Usage::default();
    for ((group, _), part) in backlog.kept.parts(segment) {
        let (mut next, to) = (part.first, part.last.saturating_add(1));
        while next < to {
            let references = shared.store.references(group, next, to, REFERENCES_MAX, AtEntry::GoOn)?;
            for reference in references.iter().filter(|reference| reference.position.segment == segment) {
                usage.entries += 1;
                usage.bytes += u64::from(reference.position.len);
            }
            next = references.last().map_or(to, |last| last.index + 1);
        }
    }
    Ok(usage)
}

/// Why the record store still refers to a segment after an attempt to unpack it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    /// The rest is copied in another call.
    CallIsFull,
    /// An entry cannot be read.
    Damage,
    DiskIsFull,
}

/// What one call unpacks.
struct Call {
    /// It begins with the first of these, and continues with later ones until it has copied `batch_bytes`.
    segments: Range<u64>,
    batch_bytes: u64,
    load: Load,
    /// Whether segments are due even if they are not sparse.
    is_due: bool,
}

/// A part of a segment that is copied, up to `rest` or completely.
struct Copied {
    segment: u64,
    key: (GroupId, u64),
    rest: Option<u64>,
}

/// Copies entries and commits them. Returns whether it has copied any, and the last obstacle.
fn unpack(
    shared: &Shared,
    backlog: &mut Backlog,
    call: &Call,
    bytes: &mut RoundBytes,
) -> Result<(bool, Option<Obstacle>), StoreError> {
    let mut copied = Vec::new();
    let mut obstacle = None;
    let mut segment = call.segments.start;
    for _ in 0..SEGMENTS_PER_CALL {
        let is_idle = call.load == Load::Idle;
        let next = backlog.kept.oldest_to_unpack(segment + 1..call.segments.end, is_idle);
        let next = next.filter(|next| is_idle || !let_stay(shared, backlog, *next));
        if call.is_due {
            // The disk reads whole files in order, while the entries are copied group by group.
            for wanted in [segment].into_iter().chain(next) {
                let _ = shared.reader.prefetch(wanted);
            }
        }
        obstacle = copy_segment(shared, backlog, segment, bytes, &mut copied)?;
        match next {
            Some(next) if obstacle.is_none() && bytes.put < call.batch_bytes => segment = next,
            _ => break,
        }
    }
    if !copied.is_empty() {
        commit(shared, backlog, Vec::new())?;
        for Copied { segment, key, rest } in &copied {
            backlog.kept.copied_until(*segment, *key, *rest);
        }
        give_up_emptied(shared, backlog);
    }
    Ok((!copied.is_empty(), obstacle))
}

/// Returns the last obstacle.
fn copy_segment(
    shared: &Shared,
    backlog: &Backlog,
    segment: u64,
    bytes: &mut RoundBytes,
    copied: &mut Vec<Copied>,
) -> Result<Option<Obstacle>, StoreError> {
    let reader = shared.reader.for_segment(segment);
    let mut last_obstacle = None;
    for (key, part) in backlog.kept.parts(segment) {
        let group = shared.groups.read().get(&key.0).cloned();
        let (next, obstacle) = match group {
            Some(group) => copy_part(shared, &reader, &group, segment, part, bytes)?,
            None => (part.last, None),
        };
        if obstacle.is_none() || next > part.first {
            copied.push(Copied { segment, key, rest: obstacle.map(|_| next) });
        }
        last_obstacle = obstacle.or(last_obstacle);
        if matches!(obstacle, Some(Obstacle::CallIsFull | Obstacle::DiskIsFull)) {
            break;
        }
    }
    Ok(last_obstacle)
}

/// Copies the entries of a group to which the record store refers in this segment. Returns the first one that is not
/// copied, and why.
fn copy_part(
    shared: &Shared,
    reader: &WalReader,
    group: &GroupMemory,
    segment: u64,
    part: Part,
    bytes: &mut RoundBytes,
) -> Result<(u64, Option<Obstacle>), StoreError> {
    let mut next = part.first;
    while bytes.put < CALL_BYTES {
        let to = part.last.saturating_add(1);
        let references = match shared.store.references(group.id, next, to, REFERENCES_MAX, AtEntry::GoOn) {
            Ok(references) => references,
            Err(error) => {
                tracing::warn!(
                    group = %group.id,
                    index = next,
                    %error,
                    "cannot copy a retained write-ahead log segment to the record store yet"
                );
                if let StoreError::Corrupt { index, .. } = error {
                    group.unreadable.send_replace(Some(index));
                }
                return Ok((next, Some(Obstacle::Damage)));
            }
        };
        let Some(last) = references.last() else { return Ok((to, None)) };
        let here = references.iter().filter(|reference| reference.position.segment == segment);
        if let Some(obstacle) = copy_referred(shared, reader, group, here, bytes)? {
            return Ok((next, Some(obstacle)));
        }
        next = last.index + 1;
    }
    Ok((next, Some(Obstacle::CallIsFull)))
}

fn copy_referred<'a>(
    shared: &Shared,
    reader: &WalReader,
    group: &GroupMemory,
    references: impl Iterator<Item = &'a Reference>,
    bytes: &mut RoundBytes,
) -> Result<Option<Obstacle>, StoreError> {
    let (mut entries, mut chunk): (Vec<LogEntry>, usize) = (Vec::new(), 0);
    for Reference { index, position } in references {
        let in_memory = || group.lock().recent.read(*index, index + 1, &mut ReadBudget::new(1)).pop();
        match read::read_frame(shared, reader, group, *index, *position).or_else(|error| in_memory().ok_or(error)) {
            Ok(entry) => {
                chunk += entry.byte_count();
                entries.push(entry);
            }
            Err(error) => {
                tracing::warn!(
                    group = %group.id, index, %error,
                    "cannot copy an entry from a retained write-ahead log segment to the record store"
                );
                if matches!(error, ReadError::Corrupt { .. } | ReadError::Missing) {
                    // A peer's copy will replace it.
                    group.unreadable.send_replace(Some(*index));
                }
                return Ok(Some(Obstacle::Damage));
            }
        }
        if chunk >= CHUNK_BYTES {
            if !copy(shared, group, &std::mem::take(&mut entries), bytes)? {
                return Ok(Some(Obstacle::DiskIsFull));
            }
            chunk = 0;
        }
    }
    let has_room = entries.is_empty() || copy(shared, group, &entries, bytes)?;
    Ok((!has_room).then_some(Obstacle::DiskIsFull))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn kept_segments_take_half_of_the_free_disk_at_most() {
        assert_eq!(limit_bytes(64 << 20, 1000 * GIB, 10 * GIB), 32 * GIB);
        assert_eq!([0, 4, 8].map(|kept| limit_bytes(64 << 20, (8 - kept) * GIB, kept * GIB)), [4 * GIB; 3]);
    }

    #[test]
    fn under_heavy_load_segments_are_unpacked_only_when_their_space_is_half_full() {
        let due = |load| [0, 1, 5, 6].map(|kept_bytes| Pressure { kept_bytes, limit_bytes: 10, load }.is_due(0));
        assert_eq!(due(Load::Heavy), [false, false, false, true]);
        assert_eq!([due(Load::Idle), due(Load::Light)], [[false, true, true, true]; 2]);
    }

    /// Their syncs would wait for the copies of all that a burst has written before.
    #[test]
    fn a_log_that_takes_some_records_a_second_is_not_idle() {
        assert_eq!([100.0, 50e3, 1e6, 2e6].map(Load::at), [Load::Idle, Load::Light, Load::Light, Load::Heavy]);
    }
}
