//! Counts what a node has delivered, for its metrics.

use thalweg_jobs::JobCounts;

/// What this node has done for one delivery since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivered {
    /// Records written.
    pub records: u64,
    /// Their bytes, before compression.
    pub bytes: u64,
    /// Those of the records that went to the error output.
    pub refused: u64,
    /// Attempts after which the delivery had to wait.
    pub failures: u64,
}

/// The counts of all deliveries, by name.
pub type DeliveryCounts = JobCounts<Delivered>;
