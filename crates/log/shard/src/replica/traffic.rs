//! How much is written to a shard in a second, measured by its leader.
//!
//! ```text
//!   appends ──► Written (two counters) ──► Meter, every few seconds ──► a rate, when it has changed
//! ```
//! The rate is a moving average whose weights fall exponentially with age. Holds: the first rates after a
//! start are right on average, not too low, because the missing weights are divided out. A rate that
//! stays about the same is reported once.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_catalog::WriteRate;

/// Rates that differ by no more than this count as equal.
const CHANGE_MIN: WriteRate = WriteRate { bytes_per_s: 4 * 1024, records_per_s: 4 };
/// A change by less than one part in this many does not count either.
const CHANGE_MIN_PART: u64 = 16;

/// Whether the change from `before` to `now` is large enough to be reported.
fn is_new_rate(now: WriteRate, before: WriteRate) -> bool {
    let differs =
        |now: u64, before: u64, change_min: u64| now.abs_diff(before) > change_min.max(before / CHANGE_MIN_PART);
    differs(now.bytes_per_s, before.bytes_per_s, CHANGE_MIN.bytes_per_s)
        || differs(now.records_per_s, before.records_per_s, CHANGE_MIN.records_per_s)
}

/// Everything acknowledged by one replica while it led.
#[derive(Debug, Default)]
pub(crate) struct WriteCounters {
    bytes: AtomicU64,
    records: AtomicU64,
}

impl WriteCounters {
    pub(crate) fn add(&self, bytes: u64, records: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.records.fetch_add(records, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn counts(&self) -> Counts {
        Counts { bytes: self.bytes.load(Ordering::Relaxed), records: self.records.load(Ordering::Relaxed) }
    }
}

/// The counters at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) bytes: u64,
    pub(crate) records: u64,
}

/// Computes rates from the counters.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Meter {
    /// The counts at the last sample; `None` before the first.
    last: Option<Counts>,
    bytes: f64,
    records: f64,
    /// Sum of the weights of all samples; 1 after a long time.
    weight: f64,
    reported: Option<WriteRate>,
}

impl Meter {
    /// Adds the counts that were read `took` after the last sample. Returns whether the rate to report
    /// has changed.
    pub(crate) fn sample(&mut self, counts: Counts, took: Duration, window: Duration) -> bool {
        let Some(last) = self.last.replace(counts) else { return false };
        let secs = took.as_secs_f64().max(1e-3);
        let share = 1.0 - (-secs / window.as_secs_f64().max(1e-3)).exp();
        let blend = |average: &mut f64, sample: f64| *average += share * (sample - *average);
        blend(&mut self.bytes, counts.bytes.saturating_sub(last.bytes) as f64 / secs);
        blend(&mut self.records, counts.records.saturating_sub(last.records) as f64 / secs);
        blend(&mut self.weight, 1.0);
        let now = WriteRate {
            bytes_per_s: (self.bytes / self.weight) as u64,
            records_per_s: (self.records / self.weight) as u64,
        };
        let is_new_rate = self.reported.is_none_or(|before| is_new_rate(now, before));
        if is_new_rate {
            self.reported = Some(now);
        }
        is_new_rate
    }

    /// The last rate that was reported; `None` before the first.
    pub(crate) fn reported(&self) -> Option<WriteRate> {
        self.reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const WINDOW: Duration = Duration::from_secs(60);

    /// Samples every second; how often the rate was reported.
    fn write(meter: &mut Meter, written: &WriteCounters, bytes_per_s: u64, secs: u64) -> usize {
        let second = |_: &u64| {
            written.add(bytes_per_s, bytes_per_s / 1_024);
            meter.sample(written.counts(), SECOND, WINDOW)
        };
        (0..secs).filter(second).count()
    }

    #[test]
    fn a_steady_rate_is_right_from_the_first_sample_and_reported_once() {
        let (mut meter, written) = (Meter::default(), WriteCounters::default());
        assert!(!meter.sample(written.counts(), SECOND, WINDOW), "there is nothing to compare with");
        assert_eq!(meter.reported(), None);
        assert_eq!(write(&mut meter, &written, 512 * 1024, 600), 1);
        assert_eq!(meter.reported(), Some(WriteRate { bytes_per_s: 512 * 1024, records_per_s: 512 }));
    }

    #[test]
    fn what_was_written_before_the_replica_led_does_not_count() {
        let (mut meter, written) = (Meter::default(), WriteCounters::default());
        written.add(1 << 40, 9);
        meter.sample(written.counts(), SECOND, WINDOW);
        meter.sample(written.counts(), SECOND, WINDOW);
        assert_eq!(meter.reported(), Some(WriteRate::default()));
    }

    #[test]
    fn a_burst_is_averaged_over_the_window_and_forgotten() {
        let (mut meter, written) = (Meter::default(), WriteCounters::default());
        write(&mut meter, &written, 0, 600);
        write(&mut meter, &written, 60 << 20, 1);
        let burst = meter.reported().unwrap().bytes_per_s;
        assert!((900_000..1_200_000).contains(&burst), "a second of 60 MiB is {burst} B/s over a minute");
        let reports = write(&mut meter, &written, 0, 1_200);
        assert!(reports < 120, "{reports} reports while it fades");
        assert!(meter.reported().unwrap().bytes_per_s <= CHANGE_MIN.bytes_per_s);
    }
}
