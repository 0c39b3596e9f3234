//! Counts the rows that windows by event time miss. Pure.
//!
//! Holds: a row is read for several windows, and only the first of them counts it.

use std::ops::Add;

use serde::{Deserialize, Serialize};
use thalweg_client::UnixMillis;

use crate::Timing;

/// Rows that a window of their time lacks, or that have no time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missed {
    /// They arrived after the window and its delay.
    pub late_rows: u64,
    /// They arrived more than the delay before the window.
    pub early_rows: u64,
    /// Their column with the time is null.
    pub untimed_rows: u64,
}

impl Missed {
    /// Counts a row if it is missed.
    pub fn count(&mut self, timing: &Timing, arrived: UnixMillis, time: Option<UnixMillis>) {
        let last_end = |time: UnixMillis| UnixMillis((time.0 + timing.over_ms) / timing.every_ms * timing.every_ms);
        match time {
            None => self.untimed_rows += 1,
            Some(time) if arrived >= timing.arrivals(timing.end_after(time)).end => self.late_rows += 1,
            Some(time) if arrived < timing.arrivals(last_end(time)).start => self.early_rows += 1,
            Some(_) => {}
        }
    }
}

impl Add for Missed {
    type Output = Missed;

    fn add(self, other: Missed) -> Missed {
        Missed {
            late_rows: self.late_rows + other.late_rows,
            early_rows: self.early_rows + other.early_rows,
            untimed_rows: self.untimed_rows + other.untimed_rows,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_row_is_in_all_windows_of_its_time_or_is_counted(
            every_ms in 1..6u64, longer in 0..9u64, delay_ms in 1..6u64, time in 50..70u64, arrived in 50..70u64,
        ) {
            let timing = Timing { every_ms, over_ms: every_ms + longer, by: Some("at".to_owned()), delay_ms };
            let ends = (0..100).map(|nth| UnixMillis(nth * every_ms));
            let mut own = ends.filter(|end| timing.window(*end).contains(&UnixMillis(time)));
            let is_missed = own.any(|end| !timing.arrivals(end).contains(&UnixMillis(arrived)));
            let mut missed = Missed::default();
            missed.count(&timing, UnixMillis(arrived), Some(UnixMillis(time)));
            prop_assert_eq!(missed.late_rows + missed.early_rows, u64::from(is_missed));
        }
    }
}
