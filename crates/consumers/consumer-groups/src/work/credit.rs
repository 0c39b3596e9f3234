//! Flow control: the memory that a client offers for records that it has not acknowledged. It is not the node's memory.
//!
//! Half of it is common to all shards of the call. The other half is divided among them, so that a shard whose records
//! are handled slowly, or never, leaves room to the others.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};

/// The common room counts as stalled if too little of it comes back in this time.
const STALL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug)]
pub(super) struct Credit {
    bytes: u32,
    common: Arc<Semaphore>,
    shards: Arc<AtomicU32>,
    /// All bytes that were given back.
    returned: Arc<AtomicU64>,
}

impl Credit {
    pub(super) fn new(bytes: u64) -> Credit {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let common = Arc::new(Semaphore::new(half(bytes) as usize));
        Credit { bytes, common, shards: Arc::default(), returned: Arc::default() }
    }

    /// All of it.
    pub(super) fn bytes(&self) -> u32 {
        self.bytes
    }

    /// What all shards share.
    pub(super) fn common_bytes(&self) -> u32 {
        half(self.bytes)
    }

    /// Divides the other half among so many shards.
    pub(super) fn divide(&self, shards: usize) {
        self.shards.store(u32::try_from(shards).unwrap_or(u32::MAX), Relaxed);
    }

    /// The number of shards, but at least 1.
    pub(super) fn shards(&self) -> u32 {
        self.shards.load(Relaxed).max(1)
    }

    /// What one shard has for itself.
    pub(super) fn share_bytes(&self) -> usize {
        (half(self.bytes) / self.shards()) as usize
    }

    /// Takes bytes of the common part, if they are free. A record that is larger takes all of it.
    pub(super) fn try_borrow(&self, bytes: u32) -> Option<SemaphorePermit<'_>> {
        self.common.try_acquire_many(bytes.min(self.common_bytes())).ok()
    }

    /// Waits for them.
    pub(super) async fn borrow(&self, bytes: u32) -> Result<SemaphorePermit<'_>, AcquireError> {
        self.common.acquire_many(bytes.min(self.common_bytes())).await
    }

    /// Gives borrowed bytes back.
    pub(super) fn give_back(&self, bytes: usize) {
        self.returned.fetch_add(bytes as u64, Relaxed);
        self.common.add_permits(bytes);
    }

    /// Waits for `turn` as long as so many bytes come back in each [`STALL`]. Then the shards only stand in line for a
    /// busy client. Otherwise one of them may keep the common room, and the result is `None`.
    pub(super) async fn unless_stalled<T>(&self, bytes: u32, turn: impl Future<Output = T>) -> Option<T> {
        let mut turn = pin!(turn);
        loop {
            let before = self.returned.load(Relaxed);
            match tokio::time::timeout(STALL, &mut turn).await {
                Ok(got) => return Some(got),
                Err(_) if self.returned.load(Relaxed) - before < u64::from(bytes) => return None,
                Err(_) => {}
            }
        }
    }
}

/// Never nothing, or the client would get no record at all.
fn half(bytes: u32) -> u32 {
    (bytes / 2).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_shard_that_has_taken_all_common_room_leaves_their_shares_to_the_others() {
        let room = Credit::new(1_000);
        room.divide(5);
        room.try_borrow(400).unwrap().forget();
        assert!(room.try_borrow(200).is_none());
        assert_eq!(room.share_bytes(), 100);
        room.give_back(400);
        // A large record takes all of it, and waits until it is free.
        room.borrow(9_999).await.unwrap().forget();
        assert!(room.try_borrow(1).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_line_is_no_stall_but_a_trickle_is() {
        for (returned, is_stalled) in [(100, false), (10, true)] {
            let room = Credit::new(10_000);
            room.try_borrow(5_000).unwrap().forget();
            let client = async {
                for _ in 0..50 {
                    tokio::time::sleep(STALL / 3).await;
                    room.give_back(returned);
                }
            };
            let (got, ()) = tokio::join!(room.unless_stalled(100, room.borrow(5_000)), client);
            assert_eq!(got.is_none(), is_stalled);
        }
    }

    #[test]
    fn the_smallest_room_is_for_one_record() {
        let room = Credit::new(1);
        room.try_borrow(500).unwrap().forget();
        assert!(room.try_borrow(500).is_none());
    }
}
