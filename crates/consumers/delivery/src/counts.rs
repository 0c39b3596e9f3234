//! Counts what a node has delivered, for its metrics and for the health of deliveries.

use thalweg_formats::Unmapped;
use thalweg_jobs::JobCounts;
use thalweg_types::{ReaderCounts, ReaderError, Tally, UnixMillis};

/// What has become of the records of one plan.
#[derive(Debug, Default)]
pub(crate) struct Written {
    pub(crate) records: u64,
    /// Those of them that went to the error output, and why the first one did.
    pub(crate) refused: u64,
    pub(crate) reason: Option<String>,
    /// Those of them that were neither refused nor dropped by the function or the filter.
    pub(crate) rows: u64,
    pub(crate) unmapped: Unmapped,
    /// The [table](crate::epoch::TableHistory::destination) that received them.
    pub(crate) destination: u64,
}

impl Written {
    pub(crate) fn into_counts(self, now: UnixMillis) -> ReaderCounts {
        ReaderCounts {
            done: Tally::new(self.records.saturating_sub(self.refused), now),
            refused: Tally::new(self.refused, now),
            error: self.reason.map(|reason| ReaderError::new(&reason, now)),
            ..ReaderCounts::default()
        }
    }
}

/// What this node has done for one delivery since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivered {
    /// Records written.
    pub records: u64,
    /// Their bytes, before compression.
    pub bytes: u64,
    /// Those of the records that went to the error output.
    pub refused: u64,
    /// Those of the records that had fields without a column.
    pub unmapped: u64,
    /// Attempts after which the delivery had to wait.
    pub failures: u64,
}

/// The counts of all deliveries, by name.
pub type DeliveryCounts = JobCounts<Delivered>;
