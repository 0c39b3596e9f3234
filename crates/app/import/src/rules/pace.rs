//! Keeps the reads of one source shard within a share of its limits.
//!
//! GetRecords limits a page only by its number of records. After a page of 10 MB, AWS refuses all readers of the shard for
//! five seconds, so the number follows from the size of the recent records. A page is still too large if its
//! records are much larger than those: any number that suffices for small records allows 10 MB of large ones.
//!
//! Holds: in any period, calls and bytes exceed their rates by no more than [`SLACK`] and one page.

use std::time::Duration;

/// What AWS allows all readers of one shard together.
pub const SHARD_BYTES_PER_SECOND: u64 = 2 * 1024 * 1024;
const SHARD_CALLS_PER_SECOND: f64 = 5.0;
/// The usual page. A reader that is late, because of short pages or a slow network, requests up to twice as much.
const PAGE_BYTES: usize = 512 * 1024;
/// The most records that GetRecords returns.
const RECORDS_MAX: usize = 10_000;
/// The limit of the first page, whose records may have 1 MiB each.
const RECORDS_FIRST: usize = 2;
/// A few small records say little about the next ones.
const GROWTH_MAX: usize = 16;
/// How much of a delay is made up for.
const SLACK: Duration = Duration::from_millis(500);
/// The least time between the calls of a reader that has caught up.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// When to read next, and how many records. Times count from the start of the reader.
#[derive(Clone, Debug)]
pub(crate) struct Pace {
    bytes_per_second: f64,
    bytes_due: Duration,
    call_due: Duration,
    /// The mean of the last page with records.
    record_bytes: usize,
    records_max: usize,
}

impl Pace {
    pub(crate) fn new(bytes_per_second: u64) -> Pace {
        Pace {
            bytes_per_second: bytes_per_second as f64,
            bytes_due: Duration::ZERO,
            call_due: Duration::ZERO,
            record_bytes: 1,
            records_max: RECORDS_FIRST,
        }
    }

    pub(crate) fn due(&self) -> Duration {
        self.bytes_due.max(self.call_due)
    }

    pub(crate) fn limit(&self, now: Duration) -> usize {
        let owed = now.saturating_sub(self.bytes_due).min(SLACK).as_secs_f64() * self.bytes_per_second;
        (PAGE_BYTES + PAGE_BYTES.min(owed as usize)).div_ceil(self.record_bytes).min(self.records_max)
    }

    /// Charges a page that was requested at the time `asked`.
    pub(crate) fn charge(&mut self, asked: Duration, records: usize, bytes: usize, is_newest: bool) {
        let share = self.bytes_per_second / SHARD_BYTES_PER_SECOND as f64;
        let later = |due: Duration, secs| due.max(asked.saturating_sub(SLACK)) + Duration::from_secs_f64(secs);
        self.bytes_due = later(self.bytes_due, bytes as f64 / self.bytes_per_second);
        self.call_due = later(self.call_due, 1.0 / (share * SHARD_CALLS_PER_SECOND));
        if is_newest {
            self.call_due = self.call_due.max(asked + IDLE_INTERVAL);
        }
        if let Some(mean) = bytes.checked_div(records) {
            self.record_bytes = mean.max(1);
            self.records_max = self.records_max.max(records * GROWTH_MAX).min(RECORDS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MIB: usize = 1024 * 1024;

    /// Reads 400 pages of a backlog, and returns the used shares of the bytes and the calls that `rate` allows.
    fn shares(
        rate: u64,
        record_bytes: usize,
        latency: Duration,
        mut returned: impl FnMut(usize) -> usize,
    ) -> (f64, f64) {
        let mut pace = Pace::new(rate);
        let mut now = Duration::ZERO;
        let mut bytes = 0;
        for _ in 0..400 {
            let records = returned(pace.limit(now));
            assert!(records * record_bytes <= MIB + RECORDS_FIRST * record_bytes);
            pace.charge(now, records, records * record_bytes, false);
            bytes += records * record_bytes;
            now = pace.due().max(now + latency);
        }
        let allowed = now.as_secs_f64() * rate as f64;
        (bytes as f64 / allowed, 400.0 / (5.0 * allowed / (2 * MIB) as f64))
    }

    proptest! {
        #[test]
        fn a_backlog_is_read_at_the_rate_and_within_the_share_of_calls(
            rate in 100_000..8_000_000u64,
            record_bytes in 60..MIB,
        ) {
            let (bytes, calls) = shares(rate, record_bytes, Duration::ZERO, |limit| limit);
            prop_assert!((0.97..1.001).contains(&bytes) && calls < 1.001, "{bytes} {calls}");
        }
    }

    #[test]
    fn short_pages_and_a_slow_network_do_not_lower_the_rate() {
        let mut stored_batches = [253, 3].into_iter().cycle();
        let mut left = 0;
        let until_batch_ends = |limit: usize| {
            if left == 0 {
                left = stored_batches.next().unwrap();
            }
            let records = limit.min(left);
            left -= records;
            records
        };
        assert!(shares(MIB as u64, 4_096, Duration::ZERO, until_batch_ends).0 > 0.95);
        assert!(shares(MIB as u64, 4_096, Duration::from_millis(900), |limit| limit).0 > 0.95);
    }

    #[test]
    fn a_page_of_unexpectedly_large_records_is_paid_for_and_not_repeated() {
        let mut pace = Pace::new(MIB as u64);
        pace.charge(Duration::ZERO, 3_000, 30_000, false);
        pace.charge(Duration::ZERO, 25, 10 * MIB, false);
        assert!(pace.due() >= Duration::from_secs(10));
        assert_eq!(pace.limit(pace.due()), 2);
    }

    #[test]
    fn a_pause_is_not_made_up_for_and_an_idle_shard_is_polled_once_per_second() {
        let mut pace = Pace::new(MIB as u64);
        let minute = Duration::from_secs(60);
        pace.charge(minute, 1, MIB, false);
        assert_eq!(pace.due(), minute + Duration::from_millis(500));
        pace.charge(2 * minute, 0, 0, true);
        assert_eq!(pace.due(), 2 * minute + IDLE_INTERVAL);
    }
}
