//! The windows of a schedule. Pure.
//!
//! ```text
//!        ◄─────── over ───────►
//!   ─────┼──────────┼──────────┼─────────►  windows end at the multiples of `every` since 1970
//!   ◄────┤          ◄─ every ──┼────►       with `by`: records that arrived up to `delay` outside are read too
//! ```

use std::ops::Range;

use serde::{Deserialize, Serialize};
use thalweg_client::UnixMillis;

/// The wait after the end of a window, for records that are on their way and clocks that differ.
const SETTLE_MS: u64 = 1_000;
/// No stream keeps its records longer.
const SPAN_MS_MAX: u64 = 365 * 86_400_000;

/// When the windows of a schedule begin and end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// From the end of one window to that of the next.
    pub every_ms: u64,
    /// The length of a window. If it is above `every_ms`, windows slide.
    pub over_ms: u64,
    /// The column with the time by which records belong to windows; by default their arrival.
    pub by: Option<String>,
    /// How far the arrival of a record may be from that time.
    pub delay_ms: u64,
}

impl Timing {
    /// Says why these times make no windows.
    pub fn check(&self) -> Result<(), &'static str> {
        let why = if self.every_ms == 0 || !self.every_ms.is_multiple_of(1_000) {
            "--every must be a whole number of seconds"
        } else if self.over_ms < self.every_ms {
            "--over must not be shorter than --every"
        } else if self.over_ms.saturating_add(self.delay_ms) > SPAN_MS_MAX {
            "the window length plus the delay must not exceed 365 days"
        } else if self.delay_ms > 0 && self.by.is_none() {
            "--delay applies only to event-time windows: specify the timestamp column with --by"
        } else if self.delay_ms == 0 && self.by.is_some() {
            "--by needs --delay, which sets how late a record may arrive"
        } else {
            return Ok(());
        };
        Err(why)
    }

    /// The end of the first window that ends after this time.
    pub fn end_after(&self, time: UnixMillis) -> UnixMillis {
        UnixMillis((time.0 / self.every_ms + 1) * self.every_ms)
    }

    /// The times of the window with this end.
    pub fn window(&self, end: UnixMillis) -> Range<UnixMillis> {
        UnixMillis(end.0.saturating_sub(self.over_ms))..end
    }

    /// When the records arrived that are read for a window.
    pub fn arrivals(&self, end: UnixMillis) -> Range<UnixMillis> {
        UnixMillis(end.0.saturating_sub(self.over_ms + self.delay_ms))..UnixMillis(end.0 + self.delay_ms)
    }

    /// When a window may be computed.
    pub fn due(&self, end: UnixMillis) -> UnixMillis {
        UnixMillis(self.arrivals(end).end.0 + SETTLE_MS)
    }

    /// Whether all records of a window are still there when it is due.
    pub fn fits(&self, retention_ms: u64) -> bool {
        self.over_ms + 2 * self.delay_ms + SETTLE_MS < retention_ms
    }

    /// Whether each window reads on from where the one before it ended.
    pub fn tiles(&self) -> bool {
        self.over_ms == self.every_ms && self.delay_ms == 0
    }

    /// The end of the first window that has records which arrived at `oldest` or later, and all of them.
    pub fn first_whole_end(&self, oldest: UnixMillis) -> UnixMillis {
        UnixMillis((oldest.0 + self.over_ms + self.delay_ms).next_multiple_of(self.every_ms))
    }

    /// How often each record is read.
    pub fn reads_per_record(&self) -> u64 {
        (self.over_ms + 2 * self.delay_ms).div_ceil(self.every_ms)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_within_the_delay_is_read_for_each_window_that_has_its_time(
            every in 1..9u64, steps in 1..4u64, delay_ms in 0..9_000u64, time in 100_000..200_000u64, late in 0..=200u64,
        ) {
            let (every_ms, by) = (every * 1_000, Some("at".to_owned()));
            let timing = Timing { every_ms, over_ms: every_ms * steps, by, delay_ms };
            let arrived = UnixMillis(time - delay_ms + delay_ms * late / 100);
            let ends = (0..8).map(|step| UnixMillis(timing.end_after(UnixMillis(time)).0 + step * every_ms - every_ms));
            let within: Vec<_> = ends.filter(|end| timing.window(*end).contains(&UnixMillis(time))).collect();
            prop_assert_eq!(within.len() as u64, steps);
            prop_assert!(within.iter().all(|end| timing.arrivals(*end).contains(&arrived) && timing.due(*end) > arrived));
            prop_assert!(timing.arrivals(timing.first_whole_end(arrived)).start >= arrived);
        }
    }
}
