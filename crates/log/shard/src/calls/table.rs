//! The calls that one replica remembers, and the rule that tells a retry from another call. Pure.
//!
//! A table that is not empty precedes the rest of a checkpoint or snapshot. Little endian:
//!
//! ```text
//! 0x83 │ count u32: [index u64 │ time, ms u64 │ 0 not stored, 1 plain, 2 encrypted │ length u16 │ calls] …
//! ```
//! Holds: entries are forgotten oldest first, so no record outlasts the attempts that followed it.

use std::collections::{BTreeSet, VecDeque};

use bytes::{Buf, BufMut, Bytes};
use thalweg_types::UnixMillis;
use thalweg_types::calls::{BatchCalls, CallAttempt};

/// How long a call is remembered. boto3 begins its last attempt after four timeouts of a minute.
pub(crate) const WINDOW_MS: u64 = 5 * 60 * 1_000;
/// The memory of one table. Its encoding is less than a third of this, and fits into one message.
const TABLE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory of an entry without its calls: in the queue, and in checkpoints.
const ENTRY_BYTES: usize = 128;
/// The memory of a part in the index.
const INDEX_BYTES: usize = 16;
/// Calls are in the table, in the last checkpoint, and in the next one on its way to the disk.
const COPIES: usize = 3;
/// The checkpoint of a smaller table is not worth a log entry.
const RELEASED_BYTES_MIN: usize = 16 * 1024;
/// Bounds a lookup. A call has one part per attempt and batch.
const PARTS_MAX: usize = 128;
const SAVED_WITH_CALLS: u8 = 0x83;

/// What a log entry did with the records of its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    No = 0,
    Plain = 1,
    Encrypted = 2,
}

/// The calls of one applied log entry.
#[derive(Debug)]
pub(crate) struct CallEntry {
    pub(crate) index: u64,
    pub(crate) at: UnixMillis,
    pub(crate) stored: Stored,
    pub(crate) calls: BatchCalls,
}

impl CallEntry {
    fn memory_bytes(&self) -> usize {
        ENTRY_BYTES + self.calls.bytes().len() * COPIES + self.calls.parts().count() * INDEX_BYTES
    }
}

/// The position of a record in the shard of a table.
pub(super) struct FoundRecord {
    pub(super) index: u64,
    pub(super) record: u32,
    pub(super) arrived: UnixMillis,
    pub(super) is_encrypted: bool,
}

/// An arriving attempt, and the attempts with its call id that were found so far.
pub(super) struct CallHistory {
    arriving: CallAttempt,
    seen: Vec<CallAttempt>,
    is_ambiguous: bool,
}

impl CallHistory {
    pub(super) fn of(arriving: CallAttempt) -> CallHistory {
        CallHistory { arriving, seen: Vec::new(), is_ambiguous: false }
    }

    /// An SDK sends each attempt number once. If two requests have the same, then several calls share the id, and no
    /// request with that id is known to be a retry.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.is_ambiguous
    }

    fn add(&mut self, found: CallAttempt) {
        let collides = |other: &CallAttempt| other.collides_with(found);
        self.is_ambiguous |= self.seen.len() >= PARTS_MAX || collides(&self.arriving) || self.seen.iter().any(collides);
        self.seen.push(found);
    }
}

/// The recent entries of a shard that have calls.
#[derive(Debug, Default)]
pub(crate) struct CallTable {
    entries: VecDeque<CallEntry>,
    /// The serial number of the oldest entry. It wraps around.
    first_serial: u32,
    /// The low bits of each call id, with the serial number of an entry that contains it.
    by_call: BTreeSet<(u32, u32)>,
    memory_bytes: usize,
    /// The largest size since the last entry without calls.
    peak_bytes: usize,
    evicted_calls: u64,
}

impl CallTable {
    pub(crate) fn add(&mut self, entry: CallEntry) {
        self.expire(entry.at);
        if entry.calls.is_empty() {
            self.peak_bytes = self.memory_bytes;
            return;
        }
        let serial = self.first_serial.wrapping_add(self.entries.len() as u32);
        self.by_call.extend(entry.calls.parts().map(|part| (part.attempt.call_id as u32, serial)));
        self.memory_bytes += entry.memory_bytes();
        self.peak_bytes = self.peak_bytes.max(self.memory_bytes);
        self.entries.push_back(entry);
        self.shrink_to(TABLE_BYTES_MAX);
    }

    /// Adds the attempts of a call to its history. Returns the records that other attempts have stored, with their places
    /// in the call. They are valid only if the complete history is not ambiguous.
    pub(super) fn find(&self, history: &mut CallHistory) -> Vec<(u16, FoundRecord)> {
        let arriving = history.arriving;
        let low_bits = arriving.call_id as u32;
        let mut found = Vec::new();
        for (_, serial) in self.by_call.range((low_bits, 0)..=(low_bits, u32::MAX)) {
            let entry = &self.entries[serial.wrapping_sub(self.first_serial) as usize];
            for part in entry.calls.parts().filter(|part| part.attempt.call_id == arriving.call_id) {
                history.add(part.attempt);
                if history.is_ambiguous {
                    return Vec::new();
                }
                if entry.stored != Stored::No && part.attempt.may_repeat(arriving) {
                    let is_encrypted = entry.stored == Stored::Encrypted;
                    let at = |record| FoundRecord { index: entry.index, record, arrived: entry.at, is_encrypted };
                    found.extend(part.records().map(|(record, place)| (place, at(record))));
                }
            }
        }
        found
    }

    pub(super) fn expire(&mut self, now: UnixMillis) {
        while self.entries.front().is_some_and(|oldest| oldest.at < now.minus_ms(WINDOW_MS)) {
            self.forget_oldest();
        }
    }

    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.memory_bytes > bytes_max {
            self.evicted_calls += self.forget_oldest() as u64;
        }
    }

    /// Returns the number of calls in the entry.
    fn forget_oldest(&mut self) -> usize {
        let Some(oldest) = self.entries.pop_front() else { return 0 };
        let calls_before = self.by_call.len();
        for part in oldest.calls.parts() {
            self.by_call.remove(&(part.attempt.call_id as u32, self.first_serial));
        }
        self.first_serial = self.first_serial.wrapping_add(1);
        self.memory_bytes -= oldest.memory_bytes();
        if self.entries.len() < self.entries.capacity() / 3 {
            self.entries.shrink_to_fit();
        }
        calls_before - self.by_call.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The number of calls that were forgotten within the window, since this was last called.
    pub(super) fn take_evicted(&mut self) -> u64 {
        std::mem::take(&mut self.evicted_calls)
    }

    pub(super) fn has_outdated_checkpoint(&self) -> bool {
        self.entries.is_empty() && self.peak_bytes >= RELEASED_BYTES_MIN
    }

    /// Puts the entries up to a log index before the rest of a saved state.
    pub(crate) fn save_with(&self, through: u64, rest: Bytes) -> Bytes {
        let count = self.entries.partition_point(|entry| entry.index <= through);
        if count == 0 {
            return rest;
        }
        let mut to = vec![SAVED_WITH_CALLS];
        to.put_u32_le(count as u32);
        for entry in self.entries.range(..count) {
            to.put_u64_le(entry.index);
            to.put_u64_le(entry.at.0);
            to.put_u8(entry.stored as u8);
            to.put_u16_le(entry.calls.bytes().len() as u16);
            to.put_slice(entry.calls.bytes());
        }
        to.put_slice(&rest);
        to.into_boxed_slice().into()
    }

    /// The table at the start of a saved state, and the rest of that state.
    pub(crate) fn split(saved: &[u8]) -> Result<(CallTable, &[u8]), String> {
        let mut table = CallTable::default();
        let Some(mut from) = saved.strip_prefix(&[SAVED_WITH_CALLS]) else { return Ok((table, saved)) };
        let malformed = || "malformed calls in the saved state of a shard".to_owned();
        for _ in 0..from.try_get_u32_le().map_err(|_| malformed())? {
            table.add(decode_entry(&mut from).ok_or_else(malformed)?);
        }
        Ok((table, from))
    }
}

fn decode_entry(from: &mut &[u8]) -> Option<CallEntry> {
    let mut fixed = from.split_off(..19)?;
    let index = fixed.get_u64_le();
    let at = UnixMillis(fixed.get_u64_le());
    let stored = *[Stored::No, Stored::Plain, Stored::Encrypted].get(usize::from(fixed.get_u8()))?;
    let calls = BatchCalls::parse(from.split_off(..usize::from(fixed.get_u16_le()))?)?;
    Some(CallEntry { index, at, stored, calls })
}
