//! Stores the retry of an AWS SDK's call once.
//!
//! ```text
//! batch + calls ─► has another attempt stored one of its records? ─ no ─► append; every replica adds the calls to its table
//!                    (the tables of the shard and its ancestors)  ─ yes ► commit the attempts ─► return the positions
//! ```
//! In the second case, the sender removes those records and sends the batch again. [`table`] has the rule, and
//! [`ancestors`] finds the tables of closed shards. `chaos/models` explores the protocol.
//!
//! Holds: a table contains only applied entries, and only leaders consult it, before they propose. Applying never depends
//! on it. Each node may therefore forget calls by its own clock and memory, which risks a duplicate but never a loss.

pub(crate) mod ancestors;
pub(crate) mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_proto::v1::RepeatedRecord;
use thalweg_types::calls::BatchCalls;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::append::AppendError;
use crate::command::ShardCommand;
use crate::node::NodeLimits;
use crate::replica::Replica;
pub use ancestors::FetchCalls;
use table::{CallHistory, CallTable};

/// The tables of a node use at most this fraction of its memory budget.
const BUDGET_DIVISOR: u64 = 16;
/// Each round of the mover saves the tables that have changed, so more memory would cost too many disk writes.
const NODE_BYTES_MAX: u64 = 128 * 1024 * 1024;

pub(crate) type SharedTable = Arc<Mutex<CallTable>>;

/// The table of a shard, and what its sequence numbers begin with.
pub(crate) struct ShardCalls {
    shard: ShardId,
    created_at: UnixMillis,
    table: SharedTable,
}

/// The calls of a batch, and the tables that may contain their other attempts.
#[derive(Default)]
pub(crate) struct CallCheck {
    pub(crate) calls: BatchCalls,
    tables: Vec<ShardCalls>,
}

impl CallCheck {
    /// The records of the batch that other attempts have stored, by rising index.
    pub(crate) fn repeated_records(&self) -> Vec<RepeatedRecord> {
        let mut repeated = Vec::new();
        for part in self.calls.parts() {
            let mut history = CallHistory::of(part.attempt);
            let mut stored = BTreeMap::new();
            for ShardCalls { shard, created_at, table } in &self.tables {
                let in_table = table.lock().find(&mut history);
                for (place, found) in in_table {
                    let number = SequenceNumber::new(*created_at, *shard, found.index, found.record, found.arrived);
                    stored.insert(place, (number, found.is_encrypted));
                }
            }
            if history.is_ambiguous() || stored.is_empty() {
                continue;
            }
            repeated.extend(part.records().filter_map(|(record, place)| {
                let (number, encrypted) = *stored.get(&place)?;
                Some(RepeatedRecord { record, sequence_number: number.to_string(), encrypted })
            }));
        }
        repeated
    }

    /// The repeated records that the caller may acknowledge. The attempts are committed first, so that every later
    /// leader writes a request that has one of their numbers again.
    pub(crate) async fn confirm(&self, replica: &Replica) -> Result<Vec<RepeatedRecord>, AppendError> {
        let attempts = ShardCommand::Attempts { calls: self.calls.clone(), at: replica.node().clock.now() };
        replica.commit(attempts, Bytes::new()).await.map_err(|error| match error {
            // Whatever becomes of this entry, the batch was not appended.
            AppendError::Timeout { .. } | AppendError::OutcomeUnknown { .. } => AppendError::Repeated,
            error => error,
        })?;
        // A child may have copied the table at the seal, without these attempts.
        let is_open = replica.state().with(|state| state.sealed().is_none());
        let repeated = if is_open { self.repeated_records() } else { Vec::new() };
        replica.node().metrics.repeated_records.add(repeated.len() as u64);
        Ok(repeated)
    }
}

/// Forgets the calls that have left the window, and shrinks the largest tables until all fit into their part of the
/// budget. Returns the memory that they use.
pub(crate) fn sweep(node: &NodeLimits, replicas: &[Arc<Replica>]) -> usize {
    let now = node.clock.now();
    let own = replicas.iter().map(|replica| replica.state().calls().clone());
    let mut tables = Vec::from_iter(own.chain(node.ancestors.sweep()));
    tables.iter().for_each(|table| table.lock().expire(now));
    let budget_bytes = (node.options.memory.limit_bytes() / BUDGET_DIVISOR).min(NODE_BYTES_MAX) as usize;
    let used_bytes = shrink_largest(&mut tables, budget_bytes);
    node.metrics.evicted_calls.add(tables.iter().map(|table| table.lock().take_evicted()).sum());
    used_bytes
}

/// Gives each table an equal part of what the smaller ones leave, so that a busy shard evicts no calls of a quiet one.
fn shrink_largest(tables: &mut [SharedTable], budget_bytes: usize) -> usize {
    tables.sort_by_cached_key(|table| table.lock().memory_bytes());
    let mut used_bytes = 0;
    for (done, table) in tables.iter().enumerate() {
        let mut table = table.lock();
        table.shrink_to((budget_bytes - used_bytes) / (tables.len() - done));
        used_bytes += table.memory_bytes();
    }
    used_bytes
}

/// Storage keeps the last checkpoint of a shard in memory, and replaces it only after another entry. The leader of an
/// idle or closed shard therefore writes an empty one when a large table has expired.
pub(crate) async fn release_checkpoint(replica: &Replica) {
    if replica.is_leading() && replica.state().calls().lock().has_outdated_checkpoint() {
        let empty = ShardCommand::Attempts { calls: BatchCalls::default(), at: replica.node().clock.now() };
        if let Err(error) = replica.commit(empty, Bytes::new()).await {
            tracing::debug!(group = %replica.spec().group, %error, "cannot release expired calls yet");
        }
    }
}

#[cfg(test)]
mod calls_test;
