//! The shares of one node, and what shrinks them: replicated state and video.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::bulk::{BulkTurns, BulkWork};
use crate::division::Division;
use crate::share::UseObserver;
use crate::{Purpose, Share, StorageBytes};

/// All memory of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    division: Division,
    shares: [Share; Purpose::ALL.len()],
    replicated_bytes: Mutex<u64>,
    closed_replica_bytes: AtomicU64,
    pools: Mutex<BTreeMap<&'static str, Share>>,
    bulk_turns: BulkTurns,
}

impl Inner {
    /// The caller holds the lock of the replicated bytes, so that the last change sets the limits last.
    fn set_limits(&self, replicated_bytes: u64) {
        let replicated_bytes = replicated_bytes + self.closed_replica_bytes.load(Ordering::Relaxed);
        let mut first_bytes = 0;
        for (purpose, share) in Purpose::ALL.into_iter().zip(&self.shares).filter(|(purpose, _)| purpose.takes_first())
        {
            share.set_limit(self.division.share_bytes(purpose, replicated_bytes, 0));
            first_bytes += share.used_bytes() as u64;
        }
        // The other shares without a part may take all spare memory together, so they have to shrink as well.
        let replicated_bytes = replicated_bytes.saturating_add(first_bytes);
        let shares = || Purpose::ALL.into_iter().zip(&self.shares).filter(|(purpose, _)| !purpose.takes_first());
        let takers = shares().filter(|(purpose, _)| purpose.takes_from_others());
        let taken_bytes = takers.map(|(_, share)| share.used_bytes() as u64).sum();
        for (purpose, share) in shares() {
            share.set_limit(self.division.share_bytes(purpose, replicated_bytes, taken_bytes));
        }
    }
}

impl UseObserver for Inner {
    fn on_use_changed(&self) {
        let replicated_bytes = self.replicated_bytes.lock();
        self.set_limits(*replicated_bytes);
    }
}

/// Memory that a replica cannot refuse, because the other replicas have the same state. It counts until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Replicated {
    budget: Budget,
    bytes: u64,
}

impl Default for Budget {
    /// That of a very large machine.
    fn default() -> Budget {
        Budget::new(u64::MAX, 0)
    }
}

impl Budget {
    /// Divides `memory_bytes`, of which recent records get up to `cache_bytes`.
    pub fn new(memory_bytes: u64, cache_bytes: u64) -> Budget {
        let division = Division::new(memory_bytes, cache_bytes);
        Budget(Arc::new_cyclic(|inner: &Weak<Inner>| {
            let shares = Purpose::ALL.map(|purpose| {
                let observer: Weak<dyn UseObserver> = inner.clone();
                Share::with_observer(
                    division.share_bytes(purpose, 0, 0),
                    purpose.takes_from_others().then_some(observer),
                )
            });
            Inner {
                division,
                shares,
                replicated_bytes: Mutex::new(0),
                closed_replica_bytes: AtomicU64::new(0),
                pools: Mutex::default(),
                bulk_turns: BulkTurns::default(),
            }
        }))
    }

    /// Begins the conversion of a read that may be large.
    pub fn bulk_work(&self) -> BulkWork {
        self.0.bulk_turns.begin()
    }

    /// All of it.
    pub fn limit_bytes(&self) -> u64 {
        self.0.division.memory_bytes
    }

    /// The share for a purpose.
    pub fn share(&self, purpose: Purpose) -> &Share {
        &self.0.shares[purpose as usize]
    }

    /// A pool of fixed size, such as slots for connections, which metrics and `status` report under this name. The first
    /// call for a name sets the limit.
    pub fn pool(&self, name: &'static str, limit: usize) -> Share {
        self.0.pools.lock().entry(name).or_insert_with(|| Share::new(limit)).clone()
    }

    /// All shares and pools, with their names.
    pub fn pools(&self) -> Vec<(&'static str, Share)> {
        let shares = Purpose::ALL.into_iter().map(|purpose| (purpose.name(), self.share(purpose).clone()));
        shares.chain(self.0.pools.lock().clone()).collect()
    }

    /// The parts of the storage.
    pub fn storage(&self) -> StorageBytes {
        self.0.division.storage()
    }

    /// Sets the memory of the replicas of closed shards, which shrinks the shares like replicated state.
    pub fn set_closed_replica_bytes(&self, bytes: u64) {
        self.0.closed_replica_bytes.store(bytes, Ordering::Relaxed);
        self.0.on_use_changed();
    }

    /// The memory of the replicas of closed shards.
    pub fn closed_replica_bytes(&self) -> u64 {
        self.0.closed_replica_bytes.load(Ordering::Relaxed)
    }

    /// Counts replicated state.
    pub fn count(&self, bytes: usize) -> Replicated {
        let mut replicated = Replicated { budget: self.clone(), bytes: 0 };
        replicated.set(bytes);
        replicated
    }

    /// All that is counted so.
    pub fn replicated_bytes(&self) -> u64 {
        *self.0.replicated_bytes.lock()
    }
}

impl Replicated {
    /// Changes its size. A share that shrinks below its use admits nothing until enough has been freed.
    pub fn set(&mut self, bytes: usize) {
        let mut all = self.budget.0.replicated_bytes.lock();
        *all = *all - self.bytes + bytes as u64;
        self.bytes = bytes as u64;
        self.budget.0.set_limits(*all);
    }
}

impl Drop for Replicated {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn replicated_state_shrinks_the_shares_for_as_long_as_it_exists() {
        let budget = Budget::new(crate::MEMORY_BYTES_MIN, u64::MAX);
        let share = budget.share(Purpose::Deliveries);
        let _half = share.try_reserve(12 << 20).unwrap();
        // Half of the 65 MiB that the shares have above their floors.
        let tables = budget.count(65 << 19);
        assert_eq!(share.limit_bytes(), 15 << 20);
        let mut other_half = Box::pin(share.reserve(12 << 20));
        assert!(other_half.as_mut().now_or_never().is_none());
        drop(tables);
        assert!(other_half.now_or_never().is_some());
    }

    #[test]
    fn video_shrinks_the_other_shares_only_by_what_it_uses() {
        let budget = Budget::new(crate::MEMORY_BYTES_MIN, u64::MAX);
        let deliveries = budget.share(Purpose::Deliveries);
        let uploads = budget.share(Purpose::VideoUploads);
        assert_eq!(deliveries.limit_bytes(), 24 << 20);
        let all = uploads.try_reserve(65 << 19).unwrap();
        assert_eq!((deliveries.limit_bytes(), uploads.limit_bytes()), (15 << 20, 65 << 19));
        let mut cancelled = Box::pin(uploads.reserve(65 << 19));
        assert!(cancelled.as_mut().now_or_never().is_none());
        drop(all);
        assert_eq!(deliveries.limit_bytes(), 15 << 20);
        drop(cancelled);
        assert_eq!(deliveries.limit_bytes(), 24 << 20);
    }

    #[test]
    fn compaction_shrinks_all_other_shares_while_it_runs() {
        let budget = Budget::new(crate::MEMORY_BYTES_MIN, u64::MAX);
        let limits = || [Purpose::VideoUploads, Purpose::Compaction].map(|purpose| budget.share(purpose).limit_bytes());
        let idle = limits();
        let key_map = budget.share(Purpose::Compaction).try_reserve(20 << 20).unwrap();
        assert_eq!(limits(), [idle[0] - (10 << 20), idle[1]]);
        drop(key_map);
        assert_eq!(limits(), idle);
    }

    #[test]
    fn a_node_of_two_gib_has_memory_for_a_hundred_cameras() {
        assert!(Budget::new(2 << 30, u64::MAX).share(Purpose::VideoUploads).limit_bytes() > 100 * 2_500_000);
    }
}
