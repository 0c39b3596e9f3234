//! Reads entries from memory, from the write-ahead log, or from the record store, which may refer to a kept segment.
//!
//! Holds: entries are returned in order and without gaps, and each is byte for byte what was appended. An
//! entry is located under the group's lock and read without it. If it has moved in between, it is located
//! again.

pub(crate) mod meter;

use std::sync::atomic::Ordering::Relaxed;

use thalweg_wal::{ReadError as WalError, RecordKind, WalPosition, WalReader};

use crate::entry::ReadBudget;
use crate::group::{GroupMemory, LogState};
use crate::shared::Shared;
use crate::store::AtEntry;
use crate::{LogEntry, ReadError, StoreError};

/// An entry moves once and is trimmed once, so this many attempts are more than enough.
const ATTEMPTS_MAX: usize = 8;
/// The most entries that are located at once.
const POSITIONS_MAX: usize = 1024;

/// Entries from `from` on within the limits, but at least one if there is one.
pub(crate) fn read(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    to: u64,
    max_bytes: usize,
) -> Result<Vec<LogEntry>, ReadError> {
    fill_page(from, to, max_bytes, |next, budget| read_some(shared, group, next, to, budget))
}

/// Calls `read_from` until the page is full. An error after the first entry is left to the next page.
fn fill_page(
    from: u64,
    to: u64,
    max_bytes: usize,
    read_from: impl Fn(u64, &mut ReadBudget) -> Result<Vec<LogEntry>, ReadError>,
) -> Result<Vec<LogEntry>, ReadError> {
    let mut entries = Vec::new();
    let mut budget = ReadBudget::new(max_bytes);
    while from + (entries.len() as u64) < to && !budget.is_spent() {
        match read_from(from + entries.len() as u64, &mut budget) {
            Ok(more) if more.is_empty() => break,
            Ok(more) => entries.extend(more),
            Err(error) if entries.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(entries)
}

/// Entries from `from` on from the record store only, even if memory has them, too. None if they have not moved
/// there.
pub(crate) fn read_at_rest(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    max_bytes: usize,
) -> Result<Vec<LogEntry>, ReadError> {
    let bounds = || {
        let state = group.lock();
        (state.log.first(), state.log.moved_end())
    };
    let (first, end) = bounds();
    if from < first {
        return Err(ReadError::Trimmed { first });
    }
    let read = fill_page(from, end, max_bytes, |next, budget| read_store(shared, group, next, end, budget));
    // The entry may have been trimmed during the read.
    let (first, _) = bounds();
    if read.is_err() && from < first { Err(ReadError::Trimmed { first }) } else { read }
}

/// The place from which entries can be read.
enum Location {
    Memory(Vec<LogEntry>),
    Wal(Vec<(WalPosition, Option<LogEntry>)>),
    Store { to: u64 },
}

/// Entries from one location; none when the budget is used up.
fn read_some(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    to: u64,
    budget: &mut ReadBudget,
) -> Result<Vec<LogEntry>, ReadError> {
    let mut problem = ReadError::Missing;
    for _ in 0..ATTEMPTS_MAX {
        let mut trial = *budget;
        let location = locate(&group.lock(), from, to, &mut trial)?;
        let wal_position = location.wal_position();
        if !matches!(location, Location::Memory(_)) {
            shared.counters.file_reads.fetch_add(1, Relaxed);
        }
        let read = match location {
            Location::Memory(entries) => Ok(entries),
            Location::Wal(places) => shared.reads.time(|| read_wal(shared, group, from, places, &mut trial)),
            Location::Store { to } => shared.reads.time(|| read_store(shared, group, from, to, &mut trial)),
        };
        match read {
            Ok(entries) => {
                *budget = trial;
                return Ok(entries);
            }
            Err(error) => problem = error,
        }
        if has_not_moved(&group.lock(), from, wal_position) {
            break;
        }
    }
    match problem {
        ReadError::Corrupt { .. } => drop(shared.counters.corrupt_entries.fetch_add(1, Relaxed)),
        ReadError::Io(_) => shared.reads.note_failure(group.id, from),
        ReadError::Trimmed { .. } | ReadError::Missing => {}
    }
    Err(problem)
}

impl Location {
    fn wal_position(&self) -> Option<WalPosition> {
        match self {
            Location::Wal(places) => places.first().map(|(position, _)| *position),
            Location::Memory(_) | Location::Store { .. } => None,
        }
    }
}

/// Whether the entry has not moved since a read of it failed, so that another attempt is of no use.
fn has_not_moved(state: &LogState, index: u64, wal_position: Option<WalPosition>) -> bool {
    match (wal_position, state.log.hot(index)) {
        (Some(_), Some(hot)) => hot.position == wal_position && hot.peer_copy.is_none(),
        (None, None) => (state.log.first()..state.log.moved_end()).contains(&index),
        _ => false,
    }
}

fn locate(state: &LogState, from: u64, to: u64, budget: &mut ReadBudget) -> Result<Location, ReadError> {
    let (first, end) = (state.log.first(), state.log.end());
    if from < first {
        return Err(ReadError::Trimmed { first });
    }
    if from >= end {
        return Err(ReadError::Missing);
    }
    let to = to.min(end);
    let memory_from = state.recent.first_from(from).unwrap_or(end);
    if memory_from == from {
        return Ok(Location::Memory(state.recent.read(from, to, budget)));
    }
    let to = to.min(memory_from);
    if from < state.log.moved_end() {
        return Ok(Location::Store { to: to.min(state.log.moved_end()) });
    }
    let hot = (from..to).take(positions_for(budget)).map_while(|index| state.log.hot(index));
    Ok(Location::Wal(hot.map_while(|hot| Some((hot.position?, hot.peer_copy.as_deref().cloned()))).collect()))
}

/// A page of large batches has two or three entries, and to look up a thousand takes longer than to read those.
fn positions_for(budget: &ReadBudget) -> usize {
    budget.expected_entries().min(POSITIONS_MAX)
}

fn read_wal(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    places: Vec<(WalPosition, Option<LogEntry>)>,
    budget: &mut ReadBudget,
) -> Result<Vec<LogEntry>, ReadError> {
    let mut entries = Vec::with_capacity(places.len());
    for (index, (position, peer_copy)) in (from..).zip(places) {
        // The frame is only a little longer than the payload, and the limit is approximate.
        if !budget.take(position.len as usize) {
            break;
        }
        let entry = peer_copy.map_or_else(|| read_frame(shared, &shared.reader, group, index, position), Ok);
        match entry {
            Ok(entry) => entries.push(entry),
            Err(error) if entries.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(entries)
}

pub(crate) fn read_frame(
    shared: &Shared,
    reader: &WalReader,
    group: &GroupMemory,
    index: u64,
    position: WalPosition,
) -> Result<LogEntry, ReadError> {
    let corrupt = || ReadError::Corrupt { group: group.id, index };
    match reader.read(position) {
        Ok(record) if (record.group, record.kind, record.index) == (group.id, RecordKind::Entry, index) => {
            Ok(LogEntry { index, term: record.term, head: record.head, body: record.body })
        }
        Ok(_) | Err(WalError::Corrupt { .. }) => Err(corrupt()),
        Err(WalError::Released { .. }) => Err(ReadError::Missing),
        Err(WalError::Io { source, .. }) if thalweg_wal::is_exhausted(&source) => {
            Err(ReadError::Io(source.to_string()))
        }
        Err(error @ WalError::Io { .. }) => {
            // Unreadable bytes are repaired from a peer like wrong ones.
            tracing::warn!(group = %group.id, index, %error, "a log entry cannot be read");
            shared.reads.note_failure(group.id, index);
            Err(corrupt())
        }
    }
}

fn read_store(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    to: u64,
    budget: &mut ReadBudget,
) -> Result<Vec<LogEntry>, ReadError> {
    for _ in 0..ATTEMPTS_MAX {
        let mut entries = shared.store.read(group.id, from, to, budget.left()).map_err(read_error)?;
        if !entries.is_empty() {
            let fitting = entries.iter().take_while(|entry| budget.take(entry.byte_count())).count();
            entries.truncate(fitting);
            budget.end_if_nearly_spent();
            return Ok(entries);
        }
        let mut trial = *budget;
        match read_referred(shared, group, from, to, &mut trial) {
            // Its segment was unpacked meanwhile, so the store has the entry itself.
            Err(ReadError::Missing) => {}
            read => {
                *budget = trial;
                return read;
            }
        }
    }
    // The store or a segment lost an entry that it had. Peers repair it like a corrupt one.
    Err(ReadError::Corrupt { group: group.id, index: from })
}

fn read_error(error: StoreError) -> ReadError {
    match error {
        StoreError::Corrupt { group, index } => ReadError::Corrupt { group, index },
        StoreError::Damaged(reason) | StoreError::Failed(reason) => ReadError::Io(reason),
    }
}

/// Entries to which the record store refers.
fn read_referred(
    shared: &Shared,
    group: &GroupMemory,
    from: u64,
    to: u64,
    budget: &mut ReadBudget,
) -> Result<Vec<LogEntry>, ReadError> {
    let references =
        shared.store.references(group.id, from, to, positions_for(budget), AtEntry::Stop).map_err(read_error)?;
    let contiguous = (from..).zip(references).take_while(|(index, reference)| *index == reference.index);
    let places: Vec<_> = contiguous.map(|(_, reference)| (reference.position, None)).collect();
    if places.is_empty() { Err(ReadError::Missing) } else { read_wal(shared, group, from, places, budget) }
}
