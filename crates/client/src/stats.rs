//! The state of a producer or a worker, for health checks and metrics.

use std::time::Duration;

/// A snapshot from [`Producer::stats`](crate::Producer::stats) or [`Control::stats`](crate::Control::stats).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The addresses of the nodes in use; empty while there is no connection. A producer uses the leaders of its shards.
    pub nodes: Vec<String>,
    /// Why records are waiting, such as a lost connection or a shard without a quorum. It is also set once a
    /// worker has stopped without being asked to.
    pub problem: Option<String>,
    /// The attempts that have failed so far.
    pub retries: u64,
    /// The records that were written or received so far.
    pub records: u64,
    /// The records whose write or handler has failed so far.
    pub failures: u64,
    /// The size of the records without an outcome or acknowledgement.
    pub buffered_bytes: u64,
    /// For a worker, the age of its oldest unacknowledged record.
    pub lag: Duration,
}
