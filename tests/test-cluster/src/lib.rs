//! Runs real nodes as processes, and records what is written to and read from them, for the checker.
//! Used by `tests/` and `chaos/`.
//!
//! ```text
//!   TestCluster ── TestNode ── a `thalweg server` process: start, kill, pause, stop, wait
//!        │
//!        ├─ client() ──► Load      writes unique records, notes every call and every outcome
//!        └─ client() ──► read_all  every record of every shard, parents before children
//!                          │
//!   Written + ReadBack ──► history::check ──► thalweg-checker judges
//! ```
//! A node runs the binary in `THALWEG_BIN` if that is set, or else the one that the test names, such as
//! `test-node` of `tests/system`; both accept the same arguments. All processes end with their [`TestCluster`]. If
//! a test panics, it prints the end of every node's log.

mod admin_port;
mod cluster;
mod dynamodb;
pub mod history;
mod images;
mod load;
mod node;
mod ports;
mod read;
mod strace;
mod wait;

pub use cluster::{ClusterOptions, TestCluster};
pub use dynamodb::{DynamoDb, NoAnswer, TABLE_KEY};
pub use history::{Mark, ReadBack, Written};
pub use images::ImageWatch;
pub use load::{Load, LoadOptions};
pub use node::TestNode;
pub use ports::Port;
pub use read::{Tail, read_all, wait_applied};
pub use strace::Strace;
pub use wait::eventually;

/// The environment variable with the hours by which the clock of `test-node` is ahead. `thalweg server` does not have it.
pub const CLOCK_AHEAD_HOURS: &str = "TEST_CLOCK_AHEAD_HOURS";

/// Whether to run the long versions of the tests: `make soak`, or SOAK=1.
pub fn soaking() -> bool {
    std::env::var_os("SOAK").is_some_and(|value| value != "0")
}

/// The number of rounds of a test: few by default, many when soaking.
pub fn short_or_soak(short: u64, soak: u64) -> u64 {
    if soaking() { soak } else { short }
}
