//! Counts the calls that a node has served for queues, for its metrics.

use thalweg_jobs::JobCounts;

/// What this node has done for one queue since it started. Dead letters are not among the first three.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Served {
    /// Records that were handed out.
    pub received: u64,
    /// Records that were acknowledged.
    pub acknowledged: u64,
    /// Receives that ended without a record.
    pub empty_receives: u64,
    /// Records whose handling has failed.
    pub rejected: u64,
    /// Dead letters that were restored.
    pub restored: u64,
}

/// The counts of all queues, by name.
pub type QueueCounts = JobCounts<Served>;
