//! The record store in memory, for simulation and tests.
//!
//! Holds: [`MemoryStore::crash`] leaves exactly what the last commit made durable.

use std::collections::BTreeMap;
use std::sync::{Arc, Barrier};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_types::GroupId;

use super::value::Stored;
use super::{AtEntry, Change, Reclaimed, RecordStore, Reference, Room, value};
use crate::entry::ReadBudget;
use crate::{LogEntry, StoreError};

/// A record store in memory. Clones share the contents, which are lost with the last one.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    log: BTreeMap<(GroupId, u64), Bytes>,
    meta: BTreeMap<GroupId, Bytes>,
    node: Option<Bytes>,
    segments: BTreeMap<u64, Bytes>,
    /// The values before each change since the last commit, newest last.
    undo: Vec<Undo>,
    failing: Option<String>,
    /// How many commits succeed before writes fail.
    commits_left: Option<u64>,
    reads_fail: bool,
    /// Whether writes have failed since the store was opened.
    needs_recovery: bool,
    /// How long each put takes.
    put_time: Duration,
    is_reclaim_due: bool,
    reclaim_barrier: Option<Arc<Barrier>>,
}

/// The value before a change.
#[derive(Debug)]
enum Undo {
    Log((GroupId, u64), Option<Bytes>),
    Meta(GroupId, Option<Bytes>),
    Node(Option<Bytes>),
    Segment(u64, Option<Bytes>),
}

impl MemoryStore {
    /// An empty store.
    pub fn new() -> MemoryStore {
        MemoryStore::default()
    }

    /// Simulates a power cut: the changes since the last commit are lost.
    pub fn crash(&self) {
        let mut inner = self.0.lock();
        inner.roll_back();
        (inner.failing, inner.commits_left) = (None, None);
    }

    /// Ends the failure of writes. The store accepts them again after [`RecordStore::recover`].
    pub fn heal(&self) {
        let mut inner = self.0.lock();
        (inner.failing, inner.commits_left) = (None, None);
        inner.needs_recovery = true;
    }

    /// An independent copy.
    pub fn fork(&self) -> MemoryStore {
        let inner = self.0.lock();
        let (log, meta, node) = (inner.log.clone(), inner.meta.clone(), inner.node.clone());
        let segments = inner.segments.clone();
        MemoryStore(Arc::new(Mutex::new(Inner { log, meta, node, segments, ..Inner::default() })))
    }

    /// Makes every later write fail, until [`MemoryStore::crash`] or [`MemoryStore::heal`].
    pub fn fail_writes(&self, reason: &str) {
        self.0.lock().failing = Some(reason.to_owned());
    }

    /// Makes every write after `commits` more commits fail, until [`MemoryStore::crash`].
    pub fn fail_after_commits(&self, commits: u64) {
        self.0.lock().commits_left = Some(commits);
    }

    /// Makes every later put of entries take this long.
    pub fn slow_down(&self, put_time: Duration) {
        self.0.lock().put_time = put_time;
    }

    /// Makes the next reclaim pass wait at this barrier when it begins, and again before it ends.
    pub fn hold_next_reclaim(&self, barrier: Arc<Barrier>) {
        self.0.lock().reclaim_barrier = Some(barrier);
    }

    /// Makes later reads fail, or succeed again.
    pub fn fail_reads(&self, fail: bool) {
        self.0.lock().reads_fail = fail;
    }

    /// Flips one bit of a stored entry. Returns `false` if the entry does not exist.
    pub fn corrupt(&self, group: GroupId, index: u64) -> bool {
        let mut inner = self.0.lock();
        let Some(value) = inner.log.get_mut(&(group, index)) else { return false };
        let mut bytes = value.to_vec();
        let at = bytes.len() / 2;
        bytes[at] ^= 1;
        *value = Bytes::from(bytes);
        true
    }
}

impl Inner {
    fn check(&self) -> Result<(), StoreError> {
        let ended = || (self.commits_left == Some(0)).then(|| "simulated failure after a commit".to_owned());
        let refused = || self.needs_recovery.then(|| "the store has not recovered yet".to_owned());
        self.failing.clone().or_else(ended).or_else(refused).map_or(Ok(()), |reason| Err(StoreError::Failed(reason)))
    }

    /// Restores the state of the last commit.
    fn roll_back(&mut self) {
        self.needs_recovery = false;
        while let Some(undo) = self.undo.pop() {
            match undo {
                Undo::Log(key, Some(value)) => drop(self.log.insert(key, value)),
                Undo::Log(key, None) => drop(self.log.remove(&key)),
                Undo::Meta(group, Some(meta)) => drop(self.meta.insert(group, meta)),
                Undo::Meta(group, None) => drop(self.meta.remove(&group)),
                Undo::Node(before) => self.node = before,
                Undo::Segment(segment, Some(contents)) => drop(self.segments.insert(segment, contents)),
                Undo::Segment(segment, None) => drop(self.segments.remove(&segment)),
            }
        }
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Meta { group, meta } => {
                let before = self.meta.insert(*group, meta.clone());
                self.undo.push(Undo::Meta(*group, before));
            }
            Change::DropBelow { group, first } => self.drop_range(*group, *first),
            Change::DropGroup { group } => {
                self.drop_range(*group, u64::MAX);
                let before = self.meta.remove(group);
                self.undo.push(Undo::Meta(*group, before));
            }
            Change::Node { meta } => {
                let before = self.node.replace(meta.clone());
                self.undo.push(Undo::Node(before));
            }
            Change::Segment { segment, contents } => {
                let before = match contents {
                    Some(contents) => self.segments.insert(*segment, contents.clone()),
                    None => self.segments.remove(segment),
                };
                self.undo.push(Undo::Segment(*segment, before));
            }
        }
    }

    fn put(&mut self, group: GroupId, index: u64, value: Vec<u8>) {
        let before = self.log.insert((group, index), value.into());
        self.undo.push(Undo::Log((group, index), before));
    }

    fn drop_range(&mut self, group: GroupId, end: u64) {
        let dropped: Vec<u64> = self.log.range((group, 0)..(group, end)).map(|((_, index), _)| *index).collect();
        self.is_reclaim_due |= !dropped.is_empty();
        for index in dropped {
            let before = self.log.remove(&(group, index));
            self.undo.push(Undo::Log((group, index), before));
        }
    }
}

impl RecordStore for MemoryStore {
    fn metas(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        Ok(self.0.lock().meta.iter().map(|(group, meta)| (*group, meta.clone())).collect())
    }

    fn node(&self) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.lock().node.clone())
    }

    // A slow disk blocks its thread.
    #[allow(clippy::disallowed_methods)]
    fn put(&self, group: GroupId, entries: &[LogEntry]) -> Result<(), StoreError> {
        let put_time = self.0.lock().put_time;
        if !put_time.is_zero() {
            std::thread::sleep(put_time);
        }
        let mut inner = self.0.lock();
        inner.check()?;
        for entry in entries {
            let mut bytes = Vec::new();
            value::encode(group, entry, &mut bytes);
            inner.put(group, entry.index, bytes);
        }
        Ok(())
    }

    fn refer(&self, group: GroupId, references: &[Reference]) -> Result<(), StoreError> {
        let mut inner = self.0.lock();
        inner.check()?;
        for reference in references {
            let mut bytes = Vec::new();
            value::encode_reference(group, reference.index, reference.position, &mut bytes);
            inner.put(group, reference.index, bytes);
        }
        Ok(())
    }

    fn commit(&self, changes: &[Change]) -> Result<(), StoreError> {
        let mut inner = self.0.lock();
        inner.check()?;
        changes.iter().for_each(|change| inner.apply(change));
        inner.undo.clear();
        inner.commits_left = inner.commits_left.map(|left| left - 1);
        Ok(())
    }

    fn read(&self, group: GroupId, from: u64, to: u64, max_bytes: usize) -> Result<Vec<LogEntry>, StoreError> {
        let inner = self.0.lock();
        if inner.reads_fail {
            return Err(StoreError::Failed("simulated failure of a read".to_owned()));
        }
        let mut budget = ReadBudget::new(max_bytes);
        let mut entries = Vec::new();
        for ((_, index), bytes) in inner.log.range((group, from)..(group, to.max(from))) {
            budget.end_if_nearly_spent();
            if budget.is_spent() || *index != from + entries.len() as u64 {
                break;
            }
            match value::decode(group, *index, bytes.clone()) {
                Some(Stored::Entry(entry)) if budget.take(entry.byte_count()) => entries.push(entry),
                Some(_) => break,
                None if entries.is_empty() => return Err(StoreError::Corrupt { group, index: *index }),
                None => break,
            }
        }
        Ok(entries)
    }

    fn references(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        max: usize,
        at_entry: AtEntry,
    ) -> Result<Vec<Reference>, StoreError> {
        let inner = self.0.lock();
        let decode = |((_, index), bytes): (&(GroupId, u64), &Bytes)| match value::decode(group, *index, bytes.clone())
        {
            Some(Stored::Reference(position)) => Some(Reference { index: *index, position }),
            _ => None,
        };
        let stored = inner.log.range((group, from)..(group, to.max(from))).map(decode);
        Ok(match at_entry {
            AtEntry::Stop => stored.map_while(|reference| reference).take(max).collect(),
            AtEntry::GoOn => stored.flatten().take(max).collect(),
        })
    }

    fn segments(&self) -> Result<Vec<(u64, Bytes)>, StoreError> {
        Ok(self.0.lock().segments.iter().map(|(segment, contents)| (*segment, contents.clone())).collect())
    }

    fn recover(&self) -> Result<(), StoreError> {
        let mut inner = self.0.lock();
        inner.roll_back();
        inner.check()
    }

    fn is_reclaim_due(&self) -> bool {
        self.0.lock().is_reclaim_due
    }

    fn reclaim(&self, _room: Room<'_>) -> Reclaimed {
        self.0.lock().is_reclaim_due = false;
        let barrier = self.0.lock().reclaim_barrier.take();
        if let Some(barrier) = barrier {
            barrier.wait();
            barrier.wait();
        }
        Reclaimed::default()
    }

    fn stop(&self) {}

    fn bytes_on_disk(&self) -> u64 {
        self.0.lock().log.values().map(|value| value.len() as u64).sum()
    }
}
