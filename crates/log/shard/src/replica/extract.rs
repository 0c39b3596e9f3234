//! Reads the records of a replica on a stopped node, for an operator who wants them back after a recovery.
//!
//! Holds: it returns the records that the replica would serve if its whole log were committed. The last of them may never
//! have been acknowledged. Records that are only in tiered objects are not among them.

use std::ops::ControlFlow;

use serde_json::Value;
use thalweg_raft::{CommittedEntry, OpenError, ReadError, StoredLog};

use super::machine::{ShardMachine, SharedState};
use super::withdrawn::describe;
use crate::command::{EntryFacts, ShardCommand};
use crate::state::ReplicatedState;

/// Bytes that are read at once.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// Why the records of a replica cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ExtractError {
    /// The replica's state cannot be rebuilt.
    #[error(transparent)]
    State(#[from] OpenError),
    /// An entry cannot be read.
    #[error(transparent)]
    Entry(#[from] ReadError),
}

/// Calls `visit` with each record as a JSON object, oldest first, until it breaks. An encrypted batch is one object.
pub async fn extract_records<B>(
    log: &StoredLog,
    mut visit: impl AsyncFnMut(Value) -> ControlFlow<B>,
) -> Result<ControlFlow<B>, ExtractError> {
    let shared = SharedState::new();
    log.replay(Box::new(ShardMachine(shared.clone()))).await?;
    let state = shared.with(ReplicatedState::clone);
    let mut visit_entry = async |entry: &CommittedEntry, facts| {
        for object in describe(facts, &entry.payload.body) {
            visit(object).await?;
        }
        ControlFlow::Continue(())
    };
    // The survivors of a compaction are older than the appends that precede them in the log.
    for index in base_indexes(&state) {
        for entry in log.read(index, 1).await?.entries.iter().filter(|entry| entry.index == index) {
            let facts = EntryFacts { index, arrived: Default::default(), record_count: 0 };
            if let stopped @ ControlFlow::Break(_) = visit_entry(entry, facts).await {
                return Ok(stopped);
            }
        }
    }
    let indexes = log.indexes();
    let mut next = indexes.start.max(state.horizon());
    while next < indexes.end {
        let page = log.read(next, PAGE_BYTES).await?;
        for entry in page.entries.iter().filter(|entry| state.is_data(entry.index)) {
            let appended = ShardCommand::decode(&entry.payload.head).ok().and_then(|command| command.appended());
            let Some((arrived, record_count)) = appended else { continue };
            let facts = EntryFacts { index: entry.index, arrived, record_count };
            if let stopped @ ControlFlow::Break(_) = visit_entry(entry, facts).await {
                return Ok(stopped);
            }
        }
        next = page.next_index.max(next + 1);
    }
    Ok(ControlFlow::Continue(()))
}

/// The batches that replace the compacted part of the log. A replica that is catching up may have only some of them.
fn base_indexes(state: &ReplicatedState) -> Vec<u64> {
    let bases = state.bases();
    let partial = bases.growing.as_deref().filter(|_| bases.cut.is_some());
    let base = bases.current.as_ref().map(|closed| &closed.base).or(partial);
    base.map(|base| base.indexes.clone()).unwrap_or_default()
}
