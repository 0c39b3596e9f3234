//! How long clients may wait while one node or link is faulty, in the simulation and with real processes.

/// Maximum time from the beginning of a fault until every probe works again.
pub const RECOVERY_MS: u64 = 10_000;
/// After [`RECOVERY_MS`], a wait of this length counts as an outage.
pub const STALL_MS: u64 = 3_000;
/// The limit for clients of the other nodes after a machine has stopped.
pub const FAILOVER_MS: u64 = 1_500;
