//! The shares of one node, and the replicated state that shrinks them.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::division::Division;
use crate::{Purpose, Share, StorageBytes};

/// All memory of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    division: Division,
    shares: [Share; Purpose::ALL.len()],
    replicated_bytes: Mutex<u64>,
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
        let shares = Purpose::ALL.map(|purpose| Share::new(division.share_bytes(purpose, 0)));
        Budget(Arc::new(Inner { division, shares, replicated_bytes: Mutex::new(0) }))
    }

    /// All of it.
    pub fn limit_bytes(&self) -> u64 {
        self.0.division.memory_bytes
    }

    /// The share for a purpose.
    pub fn share(&self, purpose: Purpose) -> &Share {
        &self.0.shares[purpose as usize]
    }

    /// The parts of the storage.
    pub fn storage(&self) -> StorageBytes {
        self.0.division.storage()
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
        for purpose in Purpose::ALL {
            self.budget.share(purpose).set_limit(self.budget.0.division.share_bytes(purpose, *all));
        }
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
}
