//! The result of a seed, as a value and as one line of JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::world::Violation;

/// The result of a seed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SeedResult {
    /// The seed.
    pub seed: u64,
    /// Violated invariants.
    pub violations: Vec<Violation>,
    /// Whether a wrong assertion of openraft has ended the run before its history could be judged.
    pub is_cut_short: bool,
    /// Faults, operations and their effects, each with the number of occurrences.
    pub coverage: BTreeMap<String, u64>,
    /// Numbers of the events that took place.
    pub events: Vec<u32>,
    /// Simulated milliseconds from the first start to the end.
    pub simulated_ms: u64,
    /// Real CPU time in milliseconds.
    pub cpu_ms: u64,
    /// Number of nodes that formed the cluster.
    pub nodes: u64,
    /// Number of acknowledged records.
    pub acked: u64,
    /// Number of records with an unknown outcome.
    pub indefinite: u64,
    /// Number of records that all readers read.
    pub records_read: u64,
    /// Number of acknowledged records that the checker could not judge.
    pub acked_unjudged: u64,
    /// Hash of the trace, and its number of lines.
    pub trace: (u64, u64),
}

/// CPU time of this process so far, in milliseconds.
pub fn cpu_ms() -> u64 {
    // The clocks of the process are simulated, but `/proc` shows the real CPU time.
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|ticks| ticks.parse::<u64>().ok()).unwrap_or(0);
    // Fields 14 and 15 of the file, in hundredths of a second.
    (ticks(11) + ticks(12)) * 10
}
