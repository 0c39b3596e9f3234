//! Estimates the time until a reader has caught up.
//!
//! Kinesis does not report the size of a backlog, only its age. So the estimate follows from how fast that age falls.

use std::collections::VecDeque;
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_MAX: usize = 30;
/// A shorter series of samples gives no estimate.
const SPAN_MIN: Duration = Duration::from_secs(3);
/// A reader that follows a busy shard is always about a page behind.
const LAG_CAUGHT_UP: Duration = Duration::from_secs(2);

/// When a reader will have caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeLeft {
    /// There are too few samples.
    Unknown,
    /// It has caught up.
    CaughtUp,
    /// After about this time.
    About(Duration),
    /// The lag has not fallen recently.
    NotGaining,
}

impl TimeLeft {
    /// For a reader that has read `done` of `all` records in the time `spent`.
    pub(crate) fn of_count(done: u64, all: u64, spent: Duration) -> TimeLeft {
        match done > 0 && spent >= SPAN_MIN {
            true => TimeLeft::About(spent.mul_f64(all.saturating_sub(done) as f64 / done as f64)),
            false => TimeLeft::Unknown,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// The time since the run began.
    pub(crate) at: Duration,
    pub(crate) lag: Duration,
    pub(crate) bytes: u64,
}

/// The recent samples.
#[derive(Default)]
pub(crate) struct Forecast(VecDeque<Sample>);

impl Forecast {
    /// Returns the time left, and the recent rate in bytes per second.
    pub(crate) fn add(&mut self, now: Sample) -> (TimeLeft, u64) {
        if self.0.back().is_none_or(|last| now.at >= last.at + SAMPLE_INTERVAL) {
            self.0.push_back(now);
        }
        if self.0.len() > SAMPLES_MAX {
            self.0.pop_front();
        }
        let first = self.0[0];
        let span = now.at - first.at;
        let gained = first.lag.saturating_sub(now.lag);
        let time_left = match () {
            () if now.lag < LAG_CAUGHT_UP => TimeLeft::CaughtUp,
            () if span < SPAN_MIN => TimeLeft::Unknown,
            () if gained < span / 100 => TimeLeft::NotGaining,
            () => TimeLeft::About(now.lag.mul_f64(span.div_duration_f64(gained))),
        };
        (time_left, ((now.bytes - first.bytes) as f64 / span.max(SAMPLE_INTERVAL).as_secs_f64()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_a_minute(lag_secs: impl Fn(u64) -> u64) -> (TimeLeft, u64) {
        let mut forecast = Forecast::default();
        let sample = |at| Sample { at: Duration::from_secs(at), lag: Duration::from_secs(lag_secs(at)), bytes: at * 7 };
        (0..=60).map(|at| forecast.add(sample(at))).last().unwrap()
    }

    #[test]
    fn a_known_number_of_records_takes_as_long_as_the_first_ones_suggest() {
        let minute = Duration::from_secs(60);
        assert_eq!(TimeLeft::of_count(10, 40, minute), TimeLeft::About(3 * minute));
        assert_eq!(TimeLeft::of_count(0, 40, minute), TimeLeft::Unknown);
    }

    #[test]
    fn the_time_left_follows_from_how_fast_the_lag_falls() {
        assert_eq!(after_a_minute(|at| 1_000 - 4 * at), (TimeLeft::About(Duration::from_secs(190)), 7));
        assert_eq!(after_a_minute(|at| 1_000 + at).0, TimeLeft::NotGaining);
        assert_eq!(after_a_minute(|at| 60 - at).0, TimeLeft::CaughtUp);
    }
}
