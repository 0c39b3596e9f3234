//! Reading a group: its committed commands, here, and the index that a fresh read must wait for, in
//! [`read_index`].

pub(crate) mod read_index;

use std::io;

use thalweg_storage::{GroupLog, LogEntry};

use crate::adapter::codec;
use crate::log_io::{read_entries, read_entries_at};
use crate::{Payload, compare};

/// A committed command and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Index in the group's log.
    pub index: u64,
    /// Raft term in which it was proposed.
    pub term: u64,
    /// The command.
    pub payload: Payload,
}

/// Some committed commands, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The commands; entries of Raft's own (blank, membership, marker) are left out.
    pub entries: Vec<CommittedEntry>,
    /// Where to continue: all entries below were read.
    pub next_index: u64,
}

/// Why committed commands cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// They were trimmed.
    #[error("entries below {first} are trimmed")]
    Trimmed {
        /// The first index that is still there.
        first: u64,
    },
    /// Their bytes fail the checksum; a peer may have an intact copy.
    #[error("entry {index} is corrupt")]
    Corrupt {
        /// The first corrupt index.
        index: u64,
    },
    /// The disk reports an error.
    #[error("cannot read the log: {0}")]
    Io(#[from] io::Error),
}

/// Why a read barrier was not reached.
#[derive(Debug, Clone, thiserror::Error)]
#[error("no majority confirmed the leader: {0}")]
pub struct ReadBarrierError(pub String);

/// What must be applied before a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadIndex {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// Commands from index `from` up to `applied`, at most `max_bytes` but at least one if there is any.
pub(crate) async fn read(log: &GroupLog, from: u64, applied: u64, max_bytes: usize) -> Result<Page, ReadError> {
    let first = log.state().trimmed.map_or(0, |(index, _)| index + 1);
    if from < first && from != 0 {
        return Err(ReadError::Trimmed { first });
    }
    let from = from.max(first);
    if from > applied {
        return Ok(Page { entries: Vec::new(), next_index: from });
    }
    let stored = read_entries(log, from, applied + 1, max_bytes).await.map_err(classify)?;
    let next_index = stored.last().map_or(from, |entry| entry.index + 1);
    Ok(Page { entries: stored.into_iter().filter_map(committed).collect(), next_index })
}

/// The commands at the first of these rising indexes, up to `applied`.
pub(crate) async fn read_at(log: &GroupLog, indexes: &[u64], applied: u64, max_bytes: usize) -> Vec<CommittedEntry> {
    let indexes = &indexes[..indexes.partition_point(|index| *index <= applied)];
    read_entries_at(log, indexes, max_bytes).await.into_iter().map_while(committed).collect()
}

/// `None` for an entry of Raft's own.
fn committed(entry: LogEntry) -> Option<CommittedEntry> {
    let (index, term) = (entry.index, entry.term);
    let command = codec::command_of(entry).filter(|payload| !compare::is_marker(payload));
    command.map(|payload| CommittedEntry { index, term, payload })
}

/// Extracts the storage error from the I/O error that wraps it.
fn classify(error: io::Error) -> ReadError {
    match error.get_ref().and_then(|source| source.downcast_ref::<thalweg_storage::ReadError>()) {
        Some(thalweg_storage::ReadError::Trimmed { first }) => ReadError::Trimmed { first: *first },
        Some(thalweg_storage::ReadError::Corrupt { index, .. }) => ReadError::Corrupt { index: *index },
        _ => ReadError::Io(error),
    }
}
