//! Separates the waits that a worker has chosen from those that make its group late. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_proto::v1::{Heartbeat, WorkerWaits};
use thalweg_types::ShardId;

/// The longest wait that the libraries allow. A worker that claims more would hide that it is stuck.
const BATCH_WAIT_MS_MAX: u64 = 24 * 3_600_000;

/// What a worker has reported in its last heartbeat.
#[derive(Debug, Default)]
pub(super) struct ChosenWaits {
    batch_wait_ms: u64,
    paused_leases: BTreeSet<u64>,
}

/// A lease that has unacknowledged records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unacknowledged {
    pub(super) lease: u64,
    pub(super) shard: ShardId,
    /// The age of the oldest one.
    pub(super) age_ms: u64,
}

impl ChosenWaits {
    /// Keeps only the leases that the worker holds, which bounds the memory.
    pub(super) fn of(heartbeat: Heartbeat, is_held: impl Fn(&u64) -> bool) -> ChosenWaits {
        ChosenWaits {
            batch_wait_ms: heartbeat.batch_wait_ms.min(BATCH_WAIT_MS_MAX),
            paused_leases: heartbeat.paused_leases.into_iter().filter(is_held).collect(),
        }
    }

    pub(super) fn is_paused(&self, lease: u64) -> bool {
        self.paused_leases.contains(&lease)
    }

    pub(super) fn batch_wait(&self) -> Duration {
        Duration::from_millis(self.batch_wait_ms)
    }

    pub(super) fn report(&self, leases: impl Iterator<Item = Unacknowledged>) -> WorkerWaits {
        let mut waits = WorkerWaits { batch_wait_ms: self.batch_wait_ms, ..WorkerWaits::default() };
        for Unacknowledged { lease, shard, age_ms } in leases {
            if self.is_paused(lease) {
                waits.paused_shards.push(shard.0);
                waits.paused_lag_ms = waits.paused_lag_ms.max(age_ms);
            } else {
                waits.overdue_ms = waits.overdue_ms.max(age_ms.saturating_sub(self.batch_wait_ms));
            }
        }
        waits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wait_beyond_the_batch_in_a_running_shard_is_overdue() {
        let heartbeat = Heartbeat { batch_wait_ms: 30_000, paused_leases: vec![1, 9], ..Heartbeat::default() };
        let chosen = ChosenWaits::of(heartbeat, |lease| *lease < 9);
        let leases = [(1, 500_000), (2, 29_000), (3, 34_000)];
        let leases = leases.map(|(lease, age_ms)| Unacknowledged { lease, shard: ShardId(lease as u32 + 4), age_ms });
        assert_eq!(
            chosen.report(leases.into_iter()),
            WorkerWaits { batch_wait_ms: 30_000, paused_shards: vec![5], paused_lag_ms: 500_000, overdue_ms: 4_000 }
        );
        assert!(!chosen.is_paused(9));
    }
}
