//! Keeps the reads of one source shard within a share of its limits.
//!
//! GetRecords limits a page only by its number of records. After a page of 10 MB, AWS refuses all readers of the shard for
//! five seconds, so the number follows from the size of the recent records.
//!
//! Holds: in any period, calls and bytes exceed their rates by no more than [`SLACK`] and one page.

use std::time::Duration;

/// What AWS allows all readers of one shard together.
pub const SHARD_BYTES_PER_SECOND: u64 = 2 * 1024 * 1024;
const SHARD_CALLS_PER_SECOND: f64 = 5.0;
/// A page is larger than the byte rate divided by the call rate, so that uneven pages do not lower the byte rate.
const PAGE_BYTES: usize = 512 * 1024;
/// The most records that GetRecords returns.
const RECORDS_MAX: usize = 10_000;
/// The limit of the first page, whose records may have 1 MiB each.
const RECORDS_FIRST: usize = 2;
/// A few small records say little about the next ones.
const GROWTH_MAX: usize = 16;
/// How much of a delay is made up for.
const SLACK: Duration = Duration::from_millis(250);
/// The least time between the calls of a reader that has caught up.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// When to read next, and how many records.
#[derive(Clone, Debug)]
pub(crate) struct Pace {
    bytes_per_second: f64,
    /// The time since the reader began.
    due: Duration,
    limit: usize,
}

impl Pace {
    pub(crate) fn new(bytes_per_second: u64) -> Pace {
        Pace { bytes_per_second: bytes_per_second as f64, due: Duration::ZERO, limit: RECORDS_FIRST }
    }

    pub(crate) fn due(&self) -> Duration {
        self.due
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Charges a page that was requested at the time `asked`.
    pub(crate) fn charge(&mut self, asked: Duration, records: usize, bytes: usize, is_newest: bool) {
        let share = self.bytes_per_second / SHARD_BYTES_PER_SECOND as f64;
        let seconds = (bytes as f64 / self.bytes_per_second).max(1.0 / (share * SHARD_CALLS_PER_SECOND));
        self.due = self.due.max(asked.saturating_sub(SLACK)) + Duration::from_secs_f64(seconds);
        if is_newest {
            self.due = self.due.max(asked + IDLE_INTERVAL);
        }
        if records > 0 {
            let fitting = (PAGE_BYTES * records).div_ceil(bytes.max(1));
            self.limit = fitting.min(self.limit.max(records * GROWTH_MAX)).clamp(1, RECORDS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_backlog_is_read_at_the_rate_and_within_the_share_of_calls(
            rate in 100_000..8_000_000u64,
            record_bytes in 60..1_048_576usize,
        ) {
            let mut pace = Pace::new(rate);
            let mut bytes = 0;
            for _ in 0..200 {
                let page = pace.limit() * record_bytes;
                prop_assert!(page < PAGE_BYTES + RECORDS_FIRST * record_bytes);
                pace.charge(pace.due(), pace.limit(), page, false);
                bytes += page;
            }
            let seconds = pace.due().as_secs_f64();
            let used = bytes as f64 / seconds / rate as f64;
            prop_assert!((0.97..1.001).contains(&used), "{used}");
            prop_assert!(200.0 / seconds <= 5.001 * rate as f64 / SHARD_BYTES_PER_SECOND as f64);
        }
    }

    #[test]
    fn a_pause_is_not_made_up_for_and_an_idle_shard_is_polled_once_per_second() {
        let mut pace = Pace::new(1024 * 1024);
        let minute = Duration::from_secs(60);
        pace.charge(minute, 1, 1024 * 1024, false);
        assert_eq!(pace.due(), minute + Duration::from_millis(750));
        pace.charge(2 * minute, 0, 0, true);
        assert_eq!(pace.due(), 2 * minute + IDLE_INTERVAL);
    }
}
