//! Keeps a round from delaying the writes of clients.
//!
//! Holds: a round yields its thread every few records, works for at most about half of the time, and has an append in
//! flight for about a third of the time. It therefore slows down when the processor, a disk or the network is busy.

use std::time::Duration;

use tokio::time::{Instant, sleep};

const RECORDS_PER_YIELD: u32 = 256;
/// The resolution of the runtime's timer.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A slower step has waited for something else than resources, such as an election.
const PAUSE_MAX: Duration = Duration::from_millis(200);
const PAUSE_PER_APPEND: u32 = 2;

/// The work since the last pause.
pub(crate) struct Pace {
    since: Instant,
    records: u32,
}

impl Pace {
    pub(crate) fn new() -> Pace {
        Pace { since: Instant::now(), records: 0 }
    }

    /// Counts a record, and returns whether it is time to [`rest`](Self::rest).
    pub(crate) fn count_record(&mut self) -> bool {
        self.records += 1;
        self.records >= RECORDS_PER_YIELD
    }

    pub(crate) async fn rest(&mut self) {
        self.records = 0;
        if self.since.elapsed() < PAUSE_MIN { tokio::task::yield_now().await } else { self.pause(1).await }
    }

    pub(crate) async fn rest_after_append(&mut self) {
        self.pause(PAUSE_PER_APPEND).await;
    }

    async fn pause(&mut self, factor: u32) {
        sleep((self.since.elapsed() * factor).min(PAUSE_MAX)).await;
        self.since = Instant::now();
    }
}
