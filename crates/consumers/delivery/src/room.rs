//! The memory for the objects that a node makes, shared by all its deliveries.
//!
//! Holds: objects that are written again, after a failure, take at most half of it unless one alone needs more. So
//! destinations that hang do not stop the deliveries to others.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory is given out in units of so many bytes.
const UNIT_BYTES: u64 = 64 * 1024;

/// The memory of all deliveries. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Room {
    all: Arc<Semaphore>,
    /// The share of objects that are written again. They take their memory from `all` too.
    repeats: Arc<Semaphore>,
    units: u32,
}

/// Memory for one object. It is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct Reserved {
    units: OwnedSemaphorePermit,
    _repeat: Option<OwnedSemaphorePermit>,
}

impl Room {
    pub(crate) fn new(bytes: u64) -> Room {
        let units = units(bytes, u32::MAX >> 4);
        let semaphore = |units: u32| Arc::new(Semaphore::new(units as usize));
        Room { all: semaphore(units), repeats: semaphore(units.div_ceil(2)), units }
    }

    /// Waits until so many bytes are free, or all if there are fewer.
    pub(crate) async fn reserve(&self, bytes: u64) -> Reserved {
        Reserved { units: acquire(&self.all, units(bytes, self.units)).await, _repeat: None }
    }

    /// As [`Room::reserve`], for an object that is written again.
    pub(crate) async fn reserve_again(&self, bytes: u64) -> Reserved {
        let repeat = acquire(&self.repeats, units(bytes, self.units.div_ceil(2))).await;
        Reserved { _repeat: Some(repeat), ..self.reserve(bytes).await }
    }
}

impl Reserved {
    /// Takes more memory if it is free now. Returns whether so many bytes are reserved. It never waits, because two objects
    /// could wait for each other.
    pub(crate) fn grow_to(&mut self, bytes: u64) -> bool {
        let more = (units(bytes, u32::MAX) as usize).saturating_sub(self.units.num_permits());
        if more == 0 {
            return true;
        }
        let taken = self.units.semaphore().clone().try_acquire_many_owned(more as u32);
        taken.map(|taken| self.units.merge(taken)).is_ok()
    }
}

fn units(bytes: u64, most: u32) -> u32 {
    bytes.div_ceil(UNIT_BYTES).clamp(1, u64::from(most)) as u32
}

async fn acquire(semaphore: &Arc<Semaphore>, units: u32) -> OwnedSemaphorePermit {
    semaphore.clone().acquire_many_owned(units).await.expect("the semaphore is never closed")
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn an_object_grows_only_into_memory_that_is_free() {
        let room = Room::new(10 * UNIT_BYTES);
        let (mut one, other) = (room.reserve(1).await, room.reserve(6 * UNIT_BYTES).await);
        assert!(one.grow_to(4 * UNIT_BYTES) && !one.grow_to(4 * UNIT_BYTES + 1));
        drop(other);
        assert!(one.grow_to(10 * UNIT_BYTES) && !one.grow_to(11 * UNIT_BYTES));
    }

    #[tokio::test]
    async fn destinations_that_hang_leave_half_of_the_memory_to_the_others() {
        let room = Room::new(10 * UNIT_BYTES);
        let _hangs = room.reserve_again(5 * UNIT_BYTES).await;
        assert!(room.reserve_again(1).now_or_never().is_none());
        assert!(room.reserve(5 * UNIT_BYTES).now_or_never().is_some());
    }

    #[tokio::test]
    async fn an_object_of_a_larger_node_gets_all_memory() {
        assert!(Room::new(UNIT_BYTES).reserve_again(u64::MAX).now_or_never().is_some());
    }
}
