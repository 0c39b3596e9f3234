//! Counts what a node has done for triggers, for its metrics.

use thalweg_jobs::JobCounts;

/// What this node has done for one trigger since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Triggered {
    /// Calls of the receiver.
    pub calls: u64,
    /// Those of them that did not succeed as a whole.
    pub failed_calls: u64,
    /// Records that the receiver has taken.
    pub records: u64,
    /// Records that matched no filter.
    pub filtered: u64,
    /// Dead letters that were written.
    pub dead_letters: u64,
}

/// The counts of all triggers, by name.
pub type TriggerCounts = JobCounts<Triggered>;
