//! Reads the end of a replica's log, of which the replica does not know whether it is committed. Only for backups of what
//! is left when a majority is lost: any other reader would see records that may never have been accepted.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_raft::{EntryId, Payload, RestoreError, StateMachine, UnknownCommand};

use super::ReadError;
use super::data::{Batches, DataEntry};
use crate::replica::Replica;
use crate::replica::machine::{ShardMachine, SharedState};

/// Batches that may be committed.
#[derive(Debug, Default)]
pub(crate) struct UnconfirmedPage {
    pub(crate) entries: Vec<DataEntry>,
    /// Where to continue; after the end of the log if nothing follows.
    pub(crate) next_index: u64,
    /// Term and index of the last entry of the log. Of several replicas, the one with the highest has everything that any
    /// of them knows to be committed.
    pub(crate) log_end: (u64, u64),
}

impl Replica {
    /// The batches from `from` on that are not applied: up to `max_bytes`, but at least one if there is any.
    pub(crate) async fn read_unconfirmed(&self, from: u64, max_bytes: usize) -> Result<UnconfirmedPage, ReadError> {
        let (index, term) = self.group().log().state().last.unwrap_or_default();
        let log_end = (term, index);
        if from > index {
            return Ok(UnconfirmedPage { entries: Vec::new(), next_index: from, log_end });
        }
        let found = Arc::new(Mutex::new(Found::default()));
        let machine = ShardMachine(SharedState::new());
        let first = from.max(self.applied() + 1);
        let collector = Collector { machine, first, max_bytes, found: found.clone() };
        let replayed = self.replay(Box::new(collector)).await;
        let Found { entries, bytes } = std::mem::take(&mut *found.lock());
        let next_index = match (replayed, entries.last()) {
            (Ok(()), _) => first.max(index + 1),
            // The page is full, or a later entry is damaged.
            (Err(_), Some(last)) if bytes > 0 => last.facts.index + 1,
            (Err(error), _) => return Err(ReadError::Io { reason: error.to_string() }),
        };
        Ok(UnconfirmedPage { entries, next_index, log_end })
    }
}

#[derive(Default)]
struct Found {
    entries: Vec<DataEntry>,
    bytes: usize,
}

/// Keeps the batches that the state machine takes.
struct Collector {
    machine: ShardMachine,
    first: u64,
    max_bytes: usize,
    found: Arc<Mutex<Found>>,
}

impl StateMachine for Collector {
    fn apply(&mut self, index: u64, payload: &Payload) -> Result<Bytes, UnknownCommand> {
        let response = self.machine.apply(index, payload)?;
        let is_data = index >= self.first && self.machine.0.with(|state| state.is_data(index));
        if let Some(entry) = Batches::WithBase.of(index, payload.clone()).filter(|_| is_data) {
            let mut found = self.found.lock();
            if !found.entries.is_empty() && found.bytes + entry.batch.len() > self.max_bytes {
                return Err(UnknownCommand { index, reason: "the page is full".to_owned() });
            }
            found.bytes += entry.batch.len();
            found.entries.push(entry);
        }
        Ok(response)
    }

    fn passed(&mut self, entry: EntryId) {
        self.machine.passed(entry);
    }

    fn checkpoint(&self) -> Bytes {
        self.machine.checkpoint()
    }

    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), RestoreError> {
        self.machine.restore(checkpoint)
    }

    fn snapshot_index(&self) -> Option<u64> {
        self.machine.snapshot_index()
    }

    fn snapshot(&self) -> Bytes {
        self.machine.snapshot()
    }

    fn install(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.machine.install(index, snapshot)
    }
}
