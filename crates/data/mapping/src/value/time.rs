//! Writes dates, times and durations in ISO 8601.
//!
//! Holds: no digit is dropped, and any 64-bit count has a spelling. The destination decides which years it supports.

use jiff::{SignedDuration, civil};
use thalweg_formats::TimeUnit;

pub(crate) const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;
/// The Gregorian calendar repeats after 400 years.
const CYCLE_DAYS: i128 = 146_097;

pub(crate) fn nanos(count: i64, unit: TimeUnit) -> i128 {
    let unit_nanos = match unit {
        TimeUnit::Days => DAY_NANOS,
        TimeUnit::Seconds => SECOND_NANOS,
        TimeUnit::Milliseconds => 1_000_000,
        TimeUnit::Microseconds => 1_000,
        TimeUnit::Nanoseconds => 1,
    };
    i128::from(count) * unit_nanos
}

/// The date so many days after 1 January 1970.
pub(crate) fn date(days: i128) -> String {
    let date = civil::date(1970, 1, 1) + SignedDuration::from_hours(days.rem_euclid(CYCLE_DAYS) as i64 * 24);
    calendar_date(i128::from(date.year()) + days.div_euclid(CYCLE_DAYS) * 400, date.month().into(), date.day().into())
}

pub(crate) fn calendar_date(year: i128, month: i128, day: i128) -> String {
    match year {
        0..=9999 => format!("{year:04}-{month:02}-{day:02}"),
        _ => format!("{year:+07}-{month:02}-{day:02}"),
    }
}

pub(crate) fn timestamp(nanos: i128) -> String {
    format!("{}T{}Z", date(nanos.div_euclid(DAY_NANOS)), time_of_day(nanos.rem_euclid(DAY_NANOS)))
}

/// MySQL's `TIME` may be negative or exceed 24 hours.
pub(crate) fn time_of_day(nanos: i128) -> String {
    let seconds = nanos.abs() / SECOND_NANOS;
    format!("{}{:02}:{:02}:{:02}{}", sign(nanos), seconds / 3_600, seconds / 60 % 60, seconds % 60, fraction(nanos))
}

pub(crate) fn zone_offset(seconds: i128) -> String {
    let time = time_of_day(seconds * SECOND_NANOS);
    format!("{}{}", if seconds < 0 { "" } else { "+" }, time.strip_suffix(":00").unwrap_or(&time))
}

/// A length of time that does not say whether it was originally given in months.
pub(crate) fn duration(nanos: i128) -> String {
    format!("P{}DT{}S", nanos / DAY_NANOS, seconds(nanos % DAY_NANOS))
}

pub(crate) fn interval(months: i128, days: i128, nanos: i128) -> String {
    format!("P{months}M{days}DT{}S", seconds(nanos))
}

fn seconds(nanos: i128) -> String {
    format!("{}{}{}", sign(nanos), nanos.abs() / SECOND_NANOS, fraction(nanos))
}

fn sign(nanos: i128) -> &'static str {
    if nanos < 0 { "-" } else { "" }
}

fn fraction(nanos: i128) -> String {
    format!(".{:09}", nanos.abs() % SECOND_NANOS).trim_end_matches("000").trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_timestamp_is_read_back_exactly(seconds in -377_000_000_000..253_000_000_000_i128, rest in 0..SECOND_NANOS) {
            let nanos = seconds * SECOND_NANOS + rest;
            prop_assert_eq!(timestamp(nanos).parse::<jiff::Timestamp>().unwrap().as_nanosecond(), nanos);
        }
    }
}
