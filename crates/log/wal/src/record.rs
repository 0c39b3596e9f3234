//! A record of the log, and its position.

use bytes::Bytes;
use thalweg_types::GroupId;

/// What a record means to the storage layer. The log treats all kinds alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum RecordKind {
    /// A Raft entry.
    Entry = 1,
    /// A Raft vote.
    Vote = 2,
    /// Removes the entries from an index on.
    Truncate = 3,
    /// Gives up the entries up to an index.
    Trim = 4,
    /// The group was removed from this node.
    Destroy = 5,
}

impl RecordKind {
    pub(crate) fn from_byte(byte: u8) -> Option<RecordKind> {
        [RecordKind::Entry, RecordKind::Vote, RecordKind::Truncate, RecordKind::Trim, RecordKind::Destroy]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// One record of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalRecord {
    /// The Raft group of the record.
    pub group: GroupId,
    /// What the record means.
    pub kind: RecordKind,
    /// Raft log index; its meaning depends on `kind`.
    pub index: u64,
    /// Raft term; its meaning depends on `kind`.
    pub term: u64,
    /// A small first part, written unchanged.
    pub head: Bytes,
    /// The payload, written unchanged.
    pub body: Bytes,
}

/// Position of a record: enough to read and verify it with one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WalPosition {
    /// Number of the segment.
    pub segment: u64,
    /// Offset of the record's frame in the segment.
    pub offset: u32,
    /// Length of the frame: header, head and body.
    pub len: u32,
}
