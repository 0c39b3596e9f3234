//! Writes committed entries into the log of a group that is not open, so that the group later starts with
//! them. A restore needs this: entries keep their log indexes, which are part of sequence numbers, and
//! openraft would choose the indexes itself.
//!
//! The log begins with a snapshot that names this node as the only voter. So all entries are committed as
//! soon as they are durable here, and they are applied at once, which lets them leave the write-ahead log.
//! When the group is opened, this node is elected in a later term and adds the other members.
//!
//! Holds: a loader that was interrupted continues after the last durable entry. It must be dropped before
//! the group is opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::{EntryPayload, Membership, StoredMembership};
use thalweg_storage::{GroupLog, LogEntry, StorageError};
use thalweg_types::{GroupId, NodeId};

use super::RaftGroups;
use crate::adapter::applier::Applier;
use crate::adapter::codec::{self, Entry, SnapshotMeta, log_id};
use crate::log_io::{durable, read_entries};
use crate::read::{self, Page, ReadError};
use crate::{OpenError, Payload, StateMachine};

/// The term of loaded entries. An election always has a later one.
const TERM: u64 = 1;
/// Bytes that are read at once when a loader continues.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
/// How long entries wait for room in the write-ahead log.
const ROOM_TIMEOUT: Duration = Duration::from_secs(5);
const ROOM_POLL: Duration = Duration::from_millis(5);

/// Why entries were not loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The disk has no room for records.
    #[error("the disk is full")]
    DiskFull,
    /// The write-ahead log has had no room for a while.
    #[error("the write-ahead log is full; try again shortly")]
    Busy,
    /// The log cannot be read or written.
    #[error("cannot access the group's log: {0}")]
    Log(#[from] io::Error),
}

/// The log of a group that is not open.
pub struct LogLoader {
    log: GroupLog,
    applier: Applier,
    node: NodeId,
}

impl RaftGroups {
    /// Begins to load a group, or continues with what an earlier loader has written. The group must not be
    /// open.
    pub async fn load(&self, id: GroupId, machine: Box<dyn StateMachine>) -> Result<LogLoader, OpenError> {
        let log = self.0.node.log.group(id);
        if log.is_ending() {
            durable(|done| log.destroy(done)).await?;
        }
        let applier = Applier::open(log.clone(), machine)?;
        let loader = LogLoader { log, applier, node: self.0.node.id };
        loader.apply_written().await?;
        Ok(loader)
    }
}

impl LogLoader {
    /// The index of the next entry; `None` while the log has no beginning.
    pub fn next_index(&self) -> Option<u64> {
        self.log.state().last.map(|(last, _)| last + 1)
    }

    /// Begins the log after `index` with the state machine's snapshot as of `index`.
    pub async fn begin_after(&self, index: u64, snapshot: Bytes) -> Result<(), LoadError> {
        let voters = BTreeSet::from([self.node.0]);
        let nodes = BTreeMap::from([(self.node.0, ())]);
        let members = Membership::new(vec![voters], nodes).map_err(io::Error::other)?;
        let last = log_id(TERM, index);
        let meta =
            SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), members) };
        Ok(self.applier.install_snapshot_and_trim(&meta, snapshot).await?)
    }

    /// Adds entries in ascending order of their indexes, and applies them when they are durable. Indexes that are
    /// left out get blank entries.
    pub async fn append(&self, entries: Vec<(u64, Payload)>) -> Result<(), LoadError> {
        let mut next = self.next_index().ok_or_else(|| io::Error::other("the log has not been initialised"))?;
        let mut complete = Vec::with_capacity(entries.len());
        for (index, payload) in entries {
            complete.extend((next..index).map(|gap| Entry::new(log_id(TERM, gap), EntryPayload::Blank)));
            complete.push(Entry::new(log_id(TERM, index), EntryPayload::Normal(payload)));
            next = index + 1;
        }
        let stored: Vec<LogEntry> = complete.iter().cloned().map(codec::to_log_entry).collect();
        self.wait_for_room(&stored).await?;
        durable(|done| self.log.append(stored, true, done)).await?;
        self.applier.apply_loaded(complete);
        Ok(())
    }

    /// The commands from index `from` on, as [`Group::read`](crate::Group::read) returns them.
    pub async fn read(&self, from: u64, max_bytes: usize) -> Result<Page, ReadError> {
        read::read(&self.log, from, self.applier.last_applied(), max_bytes).await
    }

    /// Applies a command that moves the snapshot index and takes no index itself, and trims the log accordingly. The
    /// checkpoint that is saved with the trim contains its effect.
    pub async fn shorten(&self, command: &Payload) -> Result<(), LoadError> {
        let Some(index) = self.applier.apply_without_entry(command).map_err(io::Error::other)? else { return Ok(()) };
        Ok(durable(|done| self.log.trim(index, TERM, done)).await?)
    }

    async fn wait_for_room(&self, entries: &[LogEntry]) -> Result<(), LoadError> {
        let mut left = ROOM_TIMEOUT;
        loop {
            let room = if self.log.takes_records() { self.log.admits(entries) } else { Err(StorageError::Closed) };
            match room {
                Ok(()) => return Ok(()),
                Err(StorageError::Full { .. }) => return Err(LoadError::DiskFull),
                Err(_) if left.is_zero() => return Err(LoadError::Busy),
                Err(_) => {}
            }
            tokio::time::sleep(ROOM_POLL).await;
            left = left.saturating_sub(ROOM_POLL);
        }
    }

    /// Applies the entries that were written after the last checkpoint.
    async fn apply_written(&self) -> io::Result<()> {
        let Some((last, _)) = self.log.state().last else { return Ok(()) };
        let mut next = self.applier.applied_end();
        while next <= last {
            let page = read_entries(&self.log, next, last + 1, PAGE_BYTES).await?;
            let Some(end) = page.last().map(|entry| entry.index) else { break };
            let entries = page.into_iter().map(codec::from_log_entry).collect::<Result<Vec<_>, _>>();
            self.applier.apply_loaded(entries.map_err(io::Error::other)?);
            next = end + 1;
        }
        Ok(())
    }
}

impl std::fmt::Debug for LogLoader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogLoader").field("group", &self.log.id()).finish_non_exhaustive()
    }
}
