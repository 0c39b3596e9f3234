//! Shares a node's threads between writes and the conversion of large reads, whichever API they use.
//!
//! Holds: only half of the threads convert large reads at once, and they yield after each slice. A write passes through
//! many tasks, and would otherwise wait for all readers of backlogs at each of them. A read of one slice never waits.

use std::sync::{Arc, OnceLock};

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

/// The work between two yields, in bytes of JSON. It takes about a tenth of a millisecond.
const SLICE_BYTES: usize = 64 * 1024;
/// After so many slices, a read queues again. A reader of recent records therefore never waits for a whole large page.
const TURN_SLICES: usize = 16;

/// The turns of one node. They are created at their first use, when the runtime is known.
#[derive(Debug, Default)]
pub(crate) struct BulkTurns(OnceLock<Arc<Semaphore>>);

impl BulkTurns {
    pub(crate) fn begin(&self) -> BulkWork {
        let turns = self.0.get_or_init(|| {
            let workers = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
            Arc::new(Semaphore::new(workers.div_ceil(2)))
        });
        BulkWork { turns: turns.clone(), turn: None, slices: 0, slice_bytes: 0 }
    }
}

/// The conversion of one read. It may hold a turn, so drop it before waiting for anything else.
#[derive(Debug)]
pub struct BulkWork {
    turns: Arc<Semaphore>,
    turn: Option<OwnedSemaphorePermit>,
    /// The slices that have ended.
    slices: usize,
    slice_bytes: usize,
}

impl BulkWork {
    /// Waits until the read may convert so many further bytes.
    pub async fn before(&mut self, bytes: usize) {
        self.slice_bytes += bytes;
        if self.slice_bytes <= SLICE_BYTES {
            return;
        }
        self.slice_bytes = bytes;
        // With the turn held, or the next reader would take over the thread before it has looked at the sockets.
        yield_now().await;
        if self.slices.is_multiple_of(TURN_SLICES) {
            self.turn = None;
            self.turn = self.turns.clone().acquire_owned().await.ok();
        }
        self.slices += 1;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn large_reads_alternate_by_turns_and_a_small_one_does_not_wait() {
        let turns = BulkTurns::default();
        let order = Mutex::new(Vec::new());
        let read = async |reader: char| {
            let mut work = turns.begin();
            work.before(SLICE_BYTES).await;
            for _ in 0..2 * TURN_SLICES {
                work.before(SLICE_BYTES).await;
                order.lock().push(reader);
                assert!(turns.begin().before(SLICE_BYTES).now_or_never().is_some());
            }
        };
        futures::join!(read('a'), read('b'));
        let lengths = Vec::from_iter(order.lock().chunk_by(PartialEq::eq).map(<[char]>::len));
        assert_eq!(lengths, [TURN_SLICES; 4]);
    }
}
