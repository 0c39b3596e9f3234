//! The memory that all triggers of a node share.
//!
//! Holds: the reservations together never exceed the room. While a page waits for room, [`Room::wanted`] tells the shards
//! to drop the records that they cannot hand out, so a receiver that is stuck holds up no other shard or trigger.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};

/// Most pages of a node that are being read, or wait for room.
const READS_MAX: usize = 8;
/// The largest share of a shard: two of the largest calls.
const SHARE_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(crate) struct Room {
    bytes: u32,
    free: Arc<Semaphore>,
    reads: Semaphore,
    shards: watch::Sender<usize>,
    waiting_pages: watch::Sender<usize>,
}

/// Bytes of the room. They are free when this is dropped.
pub(crate) type Reservation = OwnedSemaphorePermit;

/// Adds one to a count until it is dropped.
pub(crate) struct Counted<'a>(&'a watch::Sender<usize>);

impl Counted<'_> {
    fn of(count: &watch::Sender<usize>) -> Counted<'_> {
        count.send_modify(|count| *count += 1);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Room {
    pub(crate) fn new(bytes: u64) -> Room {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let (free, reads) = (Arc::new(Semaphore::new(bytes as usize)), Semaphore::new(READS_MAX));
        Room { bytes, free, reads, shards: watch::Sender::new(0), waiting_pages: watch::Sender::new(0) }
    }

    /// Gives a shard a share.
    pub(crate) fn enter(&self) -> Counted<'_> {
        Counted::of(&self.shards)
    }

    /// How far a shard may read ahead. Half of the room is divided. The other half is for the last page of each shard,
    /// which may exceed its share.
    pub(crate) fn share_bytes(&self) -> usize {
        (self.bytes as usize / 2 / (*self.shards.borrow()).max(1)).clamp(1, SHARE_BYTES_MAX)
    }

    /// Waits until one more page may be read. The permit is to be kept until the page has room.
    pub(crate) async fn read_turn(&self) -> SemaphorePermit<'_> {
        self.reads.acquire().await.expect("it is never closed")
    }

    /// Reserves bytes if they are free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        self.free.clone().try_acquire_many_owned(self.permits(bytes)).ok()
    }

    /// Reserves bytes, in the order of the calls.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(bytes) {
            return reservation;
        }
        let _waiting = Counted::of(&self.waiting_pages);
        self.free.clone().acquire_many_owned(self.permits(bytes)).await.expect("it is never closed")
    }

    /// Ends as soon as a page waits for room.
    pub(crate) async fn wanted(&self) {
        let _ = self.waiting_pages.subscribe().wait_for(|pages| *pages > 0).await;
    }

    /// A page that is larger than the room takes all of it.
    fn permits(&self, bytes: usize) -> u32 {
        bytes.min(self.bytes as usize) as u32
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_shards_of_all_triggers_divide_one_room() {
        let room = Room::new(1_000);
        let shards = [room.enter(), room.enter(), room.enter(), room.enter(), room.enter()];
        assert_eq!(room.share_bytes(), 100);
        drop(shards);
        assert_eq!(room.share_bytes(), 500);
        let reserved = [room.try_reserve(600), room.try_reserve(401), room.try_reserve(400)];
        assert_eq!(reserved.each_ref().map(Option::is_some), [true, false, true]);
    }

    #[test]
    fn room_is_wanted_only_while_a_page_waits() {
        let room = Room::new(1_000);
        let is_wanted = || room.wanted().now_or_never().is_some();
        let larger_than_the_room = room.reserve(5_000).now_or_never().unwrap();
        assert!(!is_wanted());
        let mut next = Box::pin(room.reserve(1));
        assert!(next.as_mut().now_or_never().is_none() && is_wanted());
        drop(larger_than_the_room);
        assert!(next.now_or_never().is_some() && !is_wanted());
    }
}
