//! The figures of compaction on one node, for metrics.

use std::sync::atomic::AtomicU64;

/// Counters since the start of the node, and gauges of the shards that it leads.
#[derive(Debug, Default)]
pub struct Report {
    /// Completed rounds.
    pub rounds: AtomicU64,
    /// Failed attempts.
    pub failures: AtomicU64,
    /// Records that rounds have left out of their bases.
    pub removed_records: AtomicU64,
    /// Bytes of appended base batches.
    pub written_bytes: AtomicU64,
    /// Shards whose round is waiting or running.
    pub due_shards: AtomicU64,
    /// For how long the oldest of these rounds has been due.
    pub overdue_seconds: AtomicU64,
    /// Shards whose compaction keeps failing.
    pub failing_shards: AtomicU64,
}
