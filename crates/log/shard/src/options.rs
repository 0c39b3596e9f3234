//! Bounds and intervals of the shards on a node, as data.

use std::time::Duration;

use thalweg_encryption::Keyring;
use thalweg_memory::Budget;

/// How this node runs its shard replicas.
#[derive(Clone, Debug)]
pub struct Options {
    /// The memory of the node. Default: that of a very large machine.
    pub memory: Budget,
    /// The encryption keys of the node. Default: none.
    pub keyring: Keyring,
    /// Bytes of batches on their way to commit in one shard. Default 16 MiB.
    pub shard_in_flight_bytes_max: usize,
    /// How long an append waits for a shard that the catalog is about to open. Default 2 s.
    pub opening_wait_max: Duration,
    /// A tail without new records sends an empty page this often. Default 5 s.
    pub tail_heartbeat: Duration,
    /// Named tails of one shard. Default 1,000.
    pub subscriptions_max: usize,
    /// A named tail cannot be taken over by another of its name for this long. Default 5 s.
    pub subscription_hold: Duration,
    /// Replicas that open or close at the same time. Default 32.
    pub opens_max: usize,
    /// How often failed duties are tried again. Default 1 s.
    pub sweep_interval: Duration,
    /// The least number of idle replicas that each periodic check visits in one pass. Default 64.
    pub idle_visits_min: usize,
    /// How often leaders look for records past retention. Default 60 s.
    pub retention_interval: Duration,
    /// How often a leader compares the states of its shard's replicas. Default 5 min.
    pub compare_interval: Duration,
    /// How often a leader measures what is written to its shards. Default 5 s.
    pub rate_interval: Duration,
    /// Over how long that is averaged. Default 60 s.
    pub rate_window: Duration,
    /// If the wall clock gains more than this on the monotonic clock, retention does not trust it.
    /// Default 1 h.
    pub clock_jump_max: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            memory: Budget::default(),
            keyring: Keyring::default(),
            shard_in_flight_bytes_max: 16 * 1024 * 1024,
            opening_wait_max: Duration::from_secs(2),
            tail_heartbeat: Duration::from_secs(5),
            subscriptions_max: 1_000,
            subscription_hold: Duration::from_secs(5),
            opens_max: 32,
            sweep_interval: Duration::from_secs(1),
            idle_visits_min: 64,
            retention_interval: Duration::from_secs(60),
            compare_interval: Duration::from_secs(300),
            rate_interval: Duration::from_secs(5),
            rate_window: Duration::from_secs(60),
            clock_jump_max: Duration::from_secs(3_600),
        }
    }
}
