//! Reads the log of a group without Raft, including the entries that may not be committed.

use thalweg_storage::GroupLog;

use crate::adapter::applier;
use crate::read::{self, Page, ReadError};
use crate::{OpenError, StateMachine};

/// The log of a group as it is stored. Reading it changes nothing, so the group may be open.
pub struct StoredLog(GroupLog);

impl StoredLog {
    /// Wraps the log of a group.
    pub fn new(log: GroupLog) -> StoredLog {
        StoredLog(log)
    }

    /// Restores `machine` from the last checkpoint, and applies all later entries to it.
    pub async fn replay(&self, machine: Box<dyn StateMachine>) -> Result<(), OpenError> {
        applier::replay(&self.0, machine).await
    }

    /// The indexes of the entries that are not trimmed.
    pub fn indexes(&self) -> std::ops::Range<u64> {
        let state = self.0.state();
        let after = |entry: Option<(u64, u64)>| entry.map_or(0, |(index, _)| index + 1);
        after(state.trimmed)..after(state.last)
    }

    /// The commands from index `from` on, as [`Group::read`](crate::Group::read) returns them.
    pub async fn read(&self, from: u64, max_bytes: usize) -> Result<Page, ReadError> {
        read::read(&self.0, from, self.indexes().end.saturating_sub(1), max_bytes).await
    }
}

impl std::fmt::Debug for StoredLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("StoredLog").field(&self.0.id()).finish()
    }
}
